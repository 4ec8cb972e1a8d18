//! Golden vectors of what the releases after 0.2.0 have added.

use serde::Deserialize;
use strongroom_domain::approvals::{self, ApprovalEvent, switch};
use strongroom_domain::callers::denial::Denial;
use strongroom_domain::callers::reason;
use strongroom_domain::callers::scope::Scope;
use strongroom_domain::callers::source::{Credential, Subject};
use strongroom_domain::cluster::ClusterEvent;
use strongroom_domain::cluster::members::NodePlace;
use strongroom_domain::compliance::ComplianceEvent;
use strongroom_domain::computers::devices::agent_record::{
    AgentRecord, Doubt, OtherReport, Recovery, RecoveryCause,
};
use strongroom_domain::computers::devices::enrolled::Namesakes;
use strongroom_domain::computers::devices::installations::{Installation, LockedKey};
use strongroom_domain::computers::names::labels;
use strongroom_domain::computers::need;
use strongroom_domain::computers::reported::agent::{AgentReport, HardwareTest, SecureBootBinding};
use strongroom_domain::context::requests::Remembered;
use strongroom_domain::denials::DenialEvent;
use strongroom_domain::dispatch::{self, Action};
use strongroom_domain::import_log::{ImportEvent, limit, totals};
use strongroom_domain::imports::sources::SourceLink;
use strongroom_domain::keys::past::KeyPast;
use strongroom_domain::people::{PersonEvent, links};
use strongroom_domain::reveals::many::wave;
use strongroom_domain::salvage::{
    self, Change, HANDED_OVER_MAX, HandedOver, LastEnding, LastErasure, LostChange,
};
use strongroom_domain::state::decision::Decision;
use strongroom_domain::state::keyed::{Keyed, KeyedRow};
use strongroom_domain::trail::AuditEvent;
use strongroom_domain::{directory, revocation};
use strongroom_rows::TablesMut as _;
use strongroom_values::ids::DeviceId;

use super::levels::RawRows;
use super::*;
use crate::commands::{OldLink, Replaced, Sealings};
use crate::load::load_row;
use crate::old::access::{KeyEvidence, convert_change, convert_denial};
use crate::old::edit::{read, set, tree_of};

/// The variants and tables that came after 0.2.0.
#[rustfmt::skip]
pub(super) const PINNED: &[&str] = &[
    "NodeMoved", "ChangeSalvaged", "UnusualRecovery", "DriveChanged", "ControlSwitched", "RequestMade",
    "RequestDecided", "UsersImported", "BlockLifted", "AccountSwitched", "ClusterUpgraded", "MoveNode",
    "HandedOverKeys", "SalvageChanges", "ReportAgent", "RequireApproval", "Escalate", "LiftBlock", "AskMany",
    "RevealMany", "JoinSources", "ImportAccounts", "StoreRevokingList", "KeyPast", "Namesakes",
    "Disabled", "Decision", "HandedOver", "LastEnding", "LastErasure", "Agent", "Control",
    "UserChanges", "SecondPerson", "Listed", "FormerLinks", "Wave", "AwaitedPast", "ImportChanges",
    "DirectoryRun", "FormerHolder", "Upgrade",
];

#[test]
fn credentials_keep_decoding() {
    let (id, subject) = (DeviceId(Uuid::from_u128(7)), Subject::new("issuer", "a").unwrap());
    for (name, credential) in [
        ("command by hand", Credential::IssuedByHand),
        ("command by device", Credential::Device(id)),
        ("command by profile", Credential::Profile(id)),
        ("command by account", Credential::Account { subject, scope: Scope::new(["lab"]).unwrap() }),
        ("command by service", Credential::ServiceToken),
    ] {
        let mut command = typed(Action::SignOut(1));
        command.source.credential = credential;
        assert_eq!(OldCommand::decode(&stored(name).unwrap()).unwrap().unwrap().command, command, "{name}");
    }
}

#[test]
fn a_move_of_a_node_keeps_decoding() {
    let [peer_address, api_address, zone] = ["h:7421", "h:7420", "east"].map(str::to_owned);
    let place = NodePlace { node: 2, peer_address, api_address, zone };
    let action: Action = Action::MoveNode(place.clone());
    let NodePlace { node, peer_address, api_address, zone } = place;
    let event: AuditEvent =
        AuditEvent::Cluster(ClusterEvent::NodeMoved { node, peer_address, api_address, zone });
    check("node moved", &(action, event));
}

#[test]
fn the_facts_about_devices_keep_decoding() {
    use crate::old::access::Stated;

    #[derive(Deserialize)]
    enum Action {
        JoinSources {},
    }
    let (Action::JoinSources {}, loaded): (Action, Written) =
        old::testing::decode_vector(&stored("facts about devices").unwrap());
    let (device, label) = (Uuid::from_u128(7), labels::MachineLabel::read(machine(), "", "", ""));
    let link = |source: &str, is_apart| OldLink {
        source: source.parse().unwrap(),
        label: label.clone(),
        key: None,
        is_apart,
    };
    let joined = SourceLink { source: "host-fleet-7".parse().unwrap(), label: label.clone(), key: None };
    let expected = dispatch::Action::JoinSources { links: vec![joined] };
    let links = vec![link("host-fleet-7", false), link("host-fleet-8", true)];
    let old = Replaced::JoinSources { links, sealings: Sealings::default() };
    let command = OldCommand::decode(&old_bytes(&typed(expected.clone()), old)).unwrap().unwrap().command;
    assert_eq!(command.action, expected);

    let devices = vec![Stated { fact: device, imports: vec![RequestId(Uuid::max())] }];
    let mut written = Written(Vec::new());
    KeyEvidence { devices, ..KeyEvidence::default() }.put_into(&mut written, &KeyEvidence::row_key(&[1]));
    KeyPast::default().put_into(&mut written, &[1]);
    assert_eq!(loaded, written);
}

/// The changes are written as 0.4.0 had them.
#[test]
fn salvaged_changes_of_kinds_that_have_changed_or_are_gone_keep_decoding() {
    use reason::EndCause;
    use rmpv::Value;
    use strongroom_domain::ties::assignments::{AssignedBy, Assignment};

    let record = |fields: &[(&str, Value)]| {
        Value::Map(fields.iter().map(|(name, value)| ((*name).into(), value.clone())).collect())
    };
    let (name, key, none) = (tree_of(&machine()), tree_of(&key_id()), || Value::Array(Vec::new()));
    let (user, end) = (r"CORP\ada".parse().unwrap(), Some((Timestamp(4), EndCause::Removed)));
    let ended = Assignment {
        last: Timestamp(2),
        end,
        ..Assignment::new(user, AssignedBy::Device(None), Timestamp(3))
    };
    let assignment = record(&[
        ("user", tree_of(&ended.user)),
        ("source", record(&[("Device", Value::Nil)])),
        ("first", 1.into()),
        ("last", 2.into()),
        ("rights_from", 3.into()),
        ("end", tree_of(&end)),
        ("is_still_named", true.into()),
    ]);
    let held = Change::KeysInUse { machine: machine(), keys: vec![key_id()], is_lasting: true };
    let past = KeyPast { was_lost: true, ..KeyPast::default() };
    let mut old_past = record(&[("machines", none()), ("patterns", none()), ("was_lost", true.into())]);
    set(&mut old_past, "user_waits_since", &5);
    let fingerprint = Fingerprint([1; 32]);
    #[rustfmt::skip]
    let cases = [
        ("AssignmentEnded", record(&[("machine", name.clone()), ("assignment", assignment)]),
            Change::AssignmentEnded { machine: machine(), assignment: ended.into() }),
        ("MachinePast", record(&[("machine", name.clone()), ("former_ids", none()), ("domain", "a".into()), ("first_seen", 1.into()), ("users", none())]),
            Change::MachinePast { machine: machine(), domain: "a".to_owned() }),
        ("MachineRenamed", record(&[("from", "OLD".into()), ("to", name.clone()), ("is_taken", false.into()), ("keys", vec![key.clone()].into())]),
            held.clone()),
        ("KeyMisfiled", record(&[("key_id", key.clone()), ("from", name), ("to", Value::Nil), ("leaves_nothing", false.into())]), held),
        ("KeyGuarded", record(&[("key_id", key), ("fingerprint", tree_of(&fingerprint)), ("past", old_past)]),
            Change::KeyGuarded { key_id: key_id(), fingerprint, past }),
    ];
    for (kind, fields, expected) in cases {
        let mut change = record(&[(kind, fields)]);
        convert_change(&mut change).unwrap();
        assert_eq!(read::<Change>(&change).unwrap(), expected, "{kind}");
    }
}

#[test]
fn a_denial_with_a_reason_that_is_gone_gets_the_nearest_one() {
    use reason::Reason;
    use strongroom_values::ids::Role;

    let gone =
        ["Locked", "BeforeTheirTime", "Unconfirmed", "OtherInstallation"].map(|old| (old, Reason::OtherKey));
    for (old, reason) in
        gone.into_iter().chain([("MainUser", Reason::SignedIn), ("NeverUser", Reason::NeverUser)])
    {
        let mut denial = rmpv::Value::Map(Vec::new());
        set(&mut denial, "NotTheirs", &(Role::Helpdesk, old));
        convert_denial(&mut denial);
        assert_eq!(read::<Denial>(&denial).unwrap(), Denial::NotTheirs(Role::Helpdesk, reason));
    }
}

#[test]
fn the_sources_and_the_counts_of_imports_keep_decoding() {
    let label = labels::MachineLabel::read(machine(), "a", "b", "SN-1");
    let links = vec![SourceLink { source: "host-fleet-7".parse().unwrap(), label, key: None }];
    let action: Action = Action::JoinSources { links };
    let mut written = Written(Vec::new());
    totals::ImportChanges { machines_added: 2, assignments_ended: 3, ..Default::default() }
        .put_into(&mut written, &[1]);
    check("sources and counts", &(action, written));
}

#[test]
fn two_person_control_keeps_decoding() {
    use limit::UserChanges;
    use links::FormerLinks;
    use need::FormerUser;
    use reason::EndCause;
    use strongroom_domain::approvals::request::{Listed, Request, RequestedAction, UserChange};
    use strongroom_domain::callers::invitee::{Invitee, Seat};
    use strongroom_values::tally::Slots;
    use switch::Control;

    let (id, at, by) = (RequestId(Uuid::from_u128(7)), Timestamp(3), typed(Action::SignOut(1)).by);
    let (text, name) = (|| "a".to_owned(), || r"CORP\ada".parse().unwrap());
    let invitee = Invitee::Nodes { count: 1, seat: Seat::Voter };
    let deeds = vec![
        RequestedAction::EndControl,
        RequestedAction::SetPolicy { policy: text(), replaces: 1 },
        RequestedAction::Admit { invitation: id, invitee, public_key: [1; 32], peer_address: text() },
        RequestedAction::AddMember { node: 2, peer_address: text(), recipient: text() },
        RequestedAction::AddRecipient { recipient: text() },
        RequestedAction::RemoveRecipients { recipients: vec![text()] },
        RequestedAction::Purge,
        RequestedAction::EndLoss,
        RequestedAction::ForgetLinks { names: [name()].into() },
        RequestedAction::ImportUsers,
        RequestedAction::UndoImport { import: id },
    ];
    let listed = Listed {
        machine: machine(),
        users: UserChange { added: [name()].into(), ended: [name()].into(), ..UserChange::default() },
    };
    let mut written = Written(Vec::new());
    Control { is_on: true, since: at, by: by.clone() }.put_into(&mut written, &[]);
    UserChanges { slots: Slots(vec![(1, 2)]) }.put_into(&mut written, &[1]);
    listed.clone().put_into(&mut written, &[2]);
    KeyPast { machines: vec![machine()], patterns: vec![text()], was_lost: true, ..KeyPast::default() }
        .put_into(&mut written, &[3]);
    FormerLinks { patterns: vec![text()] }.put_into(&mut written, &[4]);
    let (asked_by, granted_by) = (by.clone(), Some(by.clone()));
    Request {
        id,
        deed: RequestedAction::Purge,
        machines: 1,
        asked_by,
        needs_root: true,
        asked_at: at,
        expires_at: at,
        granted_by,
        asked_index: None,
    }
    .put_into(&mut written, &[7]);
    check("rows of the control", &written);
    let former = FormerUser { pattern: text(), end: (at, EndCause::Removed) };
    check("deeds", &Added((deeds, former, Change::ControlSwitchedOn)));
    let (past, mut written) = (KeyPast { was_lost: true, ..KeyPast::default() }, Written(Vec::new()));
    salvage::AwaitedPast { past: past.clone() }.put_into(&mut written, &[8]);
    Listed { machine: machine(), users: UserChange { other: [text()].into(), ..UserChange::default() } }
        .put_into(&mut written, &[9]);
    let fingerprint = strongroom_values::sealed::Fingerprint([1; 32]);
    let guarded = Change::KeyGuarded { key_id: KeyId(id.0), fingerprint, past };
    // The cluster knows a change that it has salvaged by the hash of these bytes.
    let bytes = rmp_serde::to_vec_named(&guarded).unwrap();
    assert!(stored("the need of a lost key").unwrap().ends_with(&bytes));
    check("the need of a lost key", &(written, Added(guarded)));
    let reveal = Reveal { key_id: KeyId(id.0), user: Some(name()), reason: text() };
    let actions = [Action::RequireApproval(true), Action::Escalate(reveal), Action::LiftBlock(text())];
    let events = [
        AuditEvent::Approvals(ApprovalEvent::ControlSwitched { is_on: true }),
        AuditEvent::Approvals(ApprovalEvent::RequestMade {
            request: id,
            kind: text(),
            what: text(),
            asked_by: by.clone(),
        }),
        AuditEvent::Approvals(ApprovalEvent::RequestDecided {
            request: id,
            kind: text(),
            what: text(),
            machines: 1,
            asked_by: by,
            granted: true,
        }),
        AuditEvent::Imports(ImportEvent::UsersImported { import: Some(id), machines: vec![listed] }),
        AuditEvent::Denials(DenialEvent::BlockLifted { name: text() }),
    ];
    check("commands and events of the control", &(actions, events));
}

#[test]
fn requests_for_many_keys_keep_decoding() {
    use approvals::Request;
    use strongroom_domain::reveals::many::{AskMany, RevealMany};
    use strongroom_values::tally::Slots;
    use wave::Wave;

    let (id, at, by) = (RequestId(Uuid::from_u128(7)), Timestamp(3), typed(Action::SignOut(1)).by);
    let asked = AskMany { reason: "a".to_owned(), selection: id, machines: vec![machine()] };
    let mut written = Written(Vec::new());
    Wave { shown: Slots(vec![(1, 2)]), last_at: Some(at), grants: vec![(id, by.clone())] }
        .put_into(&mut written, &[]);
    Request {
        id,
        deed: asked.deed(),
        machines: 1,
        asked_by: by,
        needs_root: false,
        asked_at: at,
        expires_at: at,
        granted_by: None,
        asked_index: Some(4),
    }
    .put_into(&mut written, &[1]);
    let page = RevealMany { request: id, keys: vec![KeyId(id.0)] };
    let actions = [Action::AskMany(asked), Action::RevealMany(page)];
    check("many keys", &(actions, written));
}

#[test]
fn lost_changes_keep_decoding() {
    let change = Change::MachinePurged { machine: machine(), keys: Vec::new() };
    let changes = vec![LostChange { origin: None, at: Timestamp(3), by: None, change, first_seen: None }];
    let action: Action = Action::SalvageChanges { changes, is_handed_over: true };
    let mut written = Written(Vec::new());
    Decision { at: Timestamp(3) }.put_into(&mut written, &[1]);
    HandedOver { cluster: ClusterId(Uuid::from_u128(7)), used: HANDED_OVER_MAX }.put_into(&mut written, &[]);
    LastEnding { index: 4 }.put_into(&mut written, &[]);
    check("lost changes", &(action, written));
    let mut written = Written(Vec::new());
    LastErasure { position: LogPosition { term: 2, index: 4 }, due: Timestamp(3) }
        .put_into(&mut written, &[]);
    check("last erasure", &written);
}

#[test]
fn the_reports_and_recoveries_of_agents_keep_decoding() {
    use strongroom_domain::computers::reported::{DeviceError, MachineReport};

    let report = MachineReport::from_json(
        r#"{"machine": "PC-0001", "at": "2026-01-01T00:00:00Z", "users": ["CORP\\ada"], "error": {"code": 1},
            "policy": {"enforcement": "enforced"}, "volumes": [{"volume": "C:", "kind": "os", "protection": "on",
            "conversion": "encrypting", "percent": 5, "protectors": ["tpm"], "reasons": [3],
            "recovery_keys": ["00000000-0000-0000-0000-000000000022"]}]}"#,
    );
    let at = Timestamp(3);
    let own = AgentReport {
        errors: vec![DeviceError { code: DeviceError::NEEDS_PERSON, text: "a".to_owned() }],
        would_do: vec!["b".to_owned()],
        changed_at: Some(at),
        secure_boot_binding: SecureBootBinding::Bound,
        hardware_test: HardwareTest::Failed,
    };
    let report = report.unwrap();
    let action: Action = Action::ReportAgent { report: Box::new(report.clone()), own: own.clone() };
    let event: AuditEvent = AuditEvent::Compliance(ComplianceEvent::UnusualRecovery {
        machine: machine(),
        cause: RecoveryCause::AfterChange,
        recovered_at: at,
        group: Some("pilot".to_owned()),
    });
    let agent = AgentRecord {
        report: Some(own),
        changed_at: Some(at),
        audited_at: Some(at),
        recovery: Some(Recovery { first_at: at, last_at: at, key_id: key_id() }),
        unusual_at: Some(at),
        refused_at: Some(at),
        doubt: Some(Doubt { device: DeviceId(Uuid::from_u128(7)), since: at, until: Some(at) }),
        other_reports: vec![OtherReport { device: DeviceId(Uuid::from_u128(7)), report, at }],
    };
    let change: AuditEvent =
        AuditEvent::Compliance(ComplianceEvent::DriveChanged { machine: machine(), changed_at: at });
    let (one, two, three, rows): (_, _, _, OldRows) = old::testing::decode_vector(&stored("agents").unwrap());
    assert_eq!((action, event, change), (one, two, three));
    assert_eq!(computer_with(rows).agent, Some(agent));
}

#[test]
fn the_usage_of_a_machine_and_the_namesakes_of_a_device_keep_decoding() {
    use strongroom_values::ids::VolumeId;

    let (device, at) = (DeviceId(Uuid::from_u128(7)), Timestamp(3));
    let volume: VolumeId = "D:".parse().unwrap();
    let installation = Installation {
        device: Some(device),
        heard_at: at,
        began_at: Some(at),
        successor: Some(DeviceId(Uuid::from_u128(8))),
        has_certificate: true,
        is_revoked: true,
        learnt: vec![key_id()],
        name: "pc-0001".to_owned(),
        serial: Some("SERIAL-1".parse().unwrap()),
    };
    let computer = computer_with(old::testing::decode_vector(&stored("usage").unwrap())).access;
    assert_eq!(computer.installations, [installation]);
    assert_eq!(computer.locked, [LockedKey { key_id: key_id(), volume, since: at }]);
    assert_eq!(computer.listed_serial, Some("SERIAL-2".parse().unwrap()));

    let earlier = DeviceRecord {
        machine: machine(),
        public_key: [5; 32],
        enrolment_key: ENROLMENT_KEY,
        enrolled_at: at,
        is_revoked: true,
    };
    let mut written = Written(Vec::new());
    Namesakes { earlier: vec![earlier], vouched: vec![device] }.put_into(&mut written, &[1]);
    check("namesakes", &written);
}

#[test]
fn the_accounts_of_a_directory_keep_decoding() {
    use directory::lookup::DirectoryRun;
    use strongroom_domain::people::accounts::{AccountStatus, EndedAccount, ImportedAccount};
    use strongroom_domain::people::leavers::{Disabled, FormerHolder};
    use strongroom_values::ids::UserName;

    let name: UserName = r"CORP\ada".parse().unwrap();
    let accounts = vec![ImportedAccount {
        names: vec![name.clone()],
        status: AccountStatus::DISABLED,
        is_of_directory: false,
        is_renamed: false,
        is_provisional: false,
    }];
    let action: Action = Action::ImportAccounts(accounts);
    let event: AuditEvent =
        AuditEvent::People(PersonEvent::AccountSwitched { name: name.clone(), is_enabled: false });
    let sids = vec!["S-1-5-21-1-2-3-1001".parse().unwrap()];
    let ended = EndedAccount { name: name.clone(), sids, is_by_sid: true, status: AccountStatus::EXPIRED };
    let mark = Disabled { since: Timestamp(3), accounts: vec![ended], ..Disabled::default() };
    let lost = Added(Change::AccountDisabled { name, mark: mark.clone(), other_names: Vec::new() });
    let mut written = Written(Vec::new());
    mark.put_into(&mut written, &[1]);
    FormerHolder { until: Timestamp(3) }.put_into(&mut written, &[2]);
    DirectoryRun { at: Timestamp(4) }.put_into(&mut written, &[]);
    check("accounts of a directory", &(action, event, lost, written));
}

#[test]
fn a_renamed_account_keeps_decoding() {
    use strongroom_domain::people::accounts::{AccountStatus, ImportedAccount};

    let (names, status) = (vec![r"CORP\ada".parse().unwrap()], AccountStatus::DISABLED);
    let accounts = vec![ImportedAccount {
        names,
        status,
        is_of_directory: false,
        is_renamed: true,
        is_provisional: false,
    }];
    let action: Action = Action::ImportAccounts(accounts);
    check("renamed account", &action);
}

#[test]
fn a_revoking_list_keeps_decoding() {
    use revocation::ListPart;
    use strongroom_values::certificates::{ListHeading, ListVersion};

    let version = ListVersion { number: None, made_at: Timestamp(3) };
    let list =
        ListHeading { scope: [1; 32], version, name: "a".to_owned(), entries: 4, bytes: 1, digest: [5; 32] };
    let part = ListPart { list: list.digest, place: 0, content: vec![6] };
    check("revoking list", &Action::StoreRevokingList(list, part));
}

#[test]
fn further_fields_join_their_rows() {
    let mut old = RawRows::default();
    let mut put = |table, key: &[u8], value: Vec<u8>| old.set(table, key, &|bytes| bytes.extend(&value));
    for name in ["added rows", "rows of the control"] {
        for (table, key, value) in old::testing::decode_vector::<OldRows>(&stored(name).unwrap()) {
            put(table, &key, value);
        }
    }
    for (table, key, name) in
        [(10, &[6][..], "row request refused"), (13, &[], "row feature-level"), (16, &[5], "row approval")]
    {
        put(table, key, stored(name).unwrap());
    }
    let rows = old.loaded();
    let [request] = &rows.all::<RequestRow>()[..] else { panic!() };
    assert_eq!(request.answer, Remembered::Denied(Denial::QueueFull));
    assert_eq!(rows.all::<FeatureLevelRecord>()[0].proofs_since, Some(Timestamp(3)));
    assert!(matches!(rows.all::<Approval>()[0].overruled, Some(Denial::Waits { until: Timestamp(3), .. })));

    old.set(10, &[6], &|bytes| bytes.extend(stored("row request revealed").unwrap()));
    assert_eq!(old.loaded().all::<RequestRow>()[0].answer, old_reveal(0, true));
}

/// What is remembered of the golden reveal.
fn old_reveal(policy_version: u64, is_for_other_user: bool) -> Remembered {
    let shown = Revealed { key_id: key_id(), audit_sequence: 13, at: Timestamp(9), position: position() };
    let limit = RepeatLimit { shown_at: shown.at, approved_until: None, policy_version };
    Remembered::of(&EarlierReveal::Shown { shown, limit, is_for_other_user })
}

#[test]
fn an_old_reveal_is_repeated_only_under_the_policy_of_its_time() {
    for (set_at, version) in [(9, 5), (10, 0)] {
        let (set_at, set_by) = (Timestamp(set_at), asked_by());
        let policy = PolicyRecord { version: 5, policy: "{}".to_owned(), set_at, set_by };
        let row =
            old::replies::convert(&stored("row request revealed").unwrap(), (None, false), Some(&policy));
        assert_eq!(row.unwrap().answer, old_reveal(version, false));
    }
}

/// A value that was stored as a variant of a release after 0.2.0.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Added<T>(T);

/// The table, the key and the value of each row.
type OldRows = Vec<(u8, Vec<u8>, Vec<u8>)>;

/// Today's rows. Old ones are loaded as they are read.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "OldRows")]
struct Written(OldRows);

impl From<OldRows> for Written {
    fn from(stored: OldRows) -> Self {
        let mut rows = Vec::new();
        for (table, key, value) in stored {
            let mut put = |table, key: &[u8], value| rows.push((table, key.to_vec(), value));
            match old::is_old(&value) {
                true => load_row(&RawRows::default(), table, &key, &value, &mut |table, key, value| {
                    put(table as u8, key, value)
                })
                .unwrap(),
                false => put(table, &key, value),
            }
        }
        Self(rows)
    }
}

/// The computer that is loaded from its golden rows and the further `rows`.
fn computer_with(rows: OldRows) -> Computer {
    let mut old = RawRows::default().with(5, &[1], "row machine").with(38, &[1], "row access");
    for (table, key, value) in rows {
        old.set(table, &key, &|bytes| bytes.extend(&value));
    }
    old.loaded().all().remove(0)
}

trait PutInto: KeyedRow {
    fn put_into(self, written: &mut Written, key: &[u8]) {
        let row = Keyed { key: key.to_vec(), row: self };
        written.0.push((Self::TABLE as u8, row.key(), record::encode(&row)));
    }
}

impl<R: KeyedRow> PutInto for R {}
