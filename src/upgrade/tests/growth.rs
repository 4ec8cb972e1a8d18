//! Golden vectors of what level 13 stores beside released values.

use strongroom_domain::access::credentials::scope::Scope;
use strongroom_domain::access::credentials::source::Subject;
use strongroom_domain::latest::{self, Answer, AuditFields, Credential, Denial, LevelFields, RequestFields};
use strongroom_domain::salvage::{
    Change, Decision, HANDED_OVER_MAX, HandedOver, LastEnding, LastErasure, LostChange,
};
use strongroom_domain::state::growth::{AddedRow, Grown, Hosted};
use strongroom_values::ids::{DeviceId, Role};

use super::*;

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
        check(name, &command.stored());
    }
}

#[test]
fn a_move_of_a_node_keeps_its_bytes() {
    use strongroom_domain::state::growth::Grown;

    let [peer_address, api_address, zone] = ["h:7421", "h:7420", "east"].map(str::to_owned);
    let place = latest::NodePlace { node: 2, peer_address, api_address, zone };
    let action: latest::AnyAction = Grown::Added(latest::AddedAction::MoveNode(place.clone()));
    let latest::NodePlace { node, peer_address, api_address, zone } = place;
    let event: latest::Event =
        Grown::Added(latest::AddedEvent::NodeMoved { node, peer_address, api_address, zone });
    check("node moved", &(action, event));
}

#[test]
fn the_facts_about_devices_keep_their_bytes() {
    use latest::{DeviceFact, Listing, Stated, Tie};

    let (device, at) = (Uuid::from_u128(7), Some(Timestamp(9)));
    let listed =
        |tie| DeviceFact::Listed(machine(), Listing { device, users: vec![Uuid::max()], seen_at: at, tie });
    let mut facts = Vec::from([Tie::Namesake, Tie::Own, Tie::Serial].map(listed));
    facts.push(DeviceFact::Key(key_id(), device));
    let action: latest::AnyAction =
        Grown::Added(latest::AddedAction::JoinSources { links: Vec::new(), facts, sealings: Vec::new() });
    let devices = vec![Stated { fact: device, imports: vec![RequestId(Uuid::max())], waits_since: at }];
    let mut written = Written(Vec::new());
    strongroom_domain::access::records::key_past::KeyPast { devices, ..Default::default() }
        .put_into(&mut written, &[1]);
    check("facts about devices", &(action, written.0));
}

#[test]
fn the_sources_and_the_counts_of_imports_keep_their_bytes() {
    let label = strongroom_domain::access::records::labels::MachineLabel::read(machine(), "a", "b", "SN-1");
    let links = vec![latest::SourceLink {
        source: "host-fleet-7".parse().unwrap(),
        label,
        key: None,
        is_apart: false,
    }];
    let action: latest::AnyAction =
        Grown::Added(latest::AddedAction::JoinSources { links, facts: Vec::new(), sealings: Vec::new() });
    let mut written = Written(Vec::new());
    strongroom_domain::apply::ImportChanges { machines_added: 2, assignments_ended: 3, ..Default::default() }
        .put_into(&mut written, &[1]);
    check("sources and counts", &(action, written.0));
}

#[test]
fn denials_and_added_rows_keep_their_bytes() {
    let denial = Some(Denial::WrongUser(Role::Helpdesk));
    check("reply with denial", &Answer { reply: Reply::Refused(Refusal::Denied("no".to_owned())), denial });
    let mut written = Written(Vec::new());
    AuditFields { denial }.put_into(&mut written, &[1]);
    RequestFields { denial, ..RequestFields::default() }.put_into(&mut written, &[2]);
    LevelFields { proofs_since: Timestamp(3) }.put_into(&mut written, &[]);
    check("added rows", &written.0);
}

#[test]
fn two_person_control_keeps_its_bytes() {
    use strongroom_domain::access::approvals::UserChanges;
    use strongroom_domain::access::approvals::need::FormerLinks;
    use strongroom_domain::access::approvals::request::{Listed, Request, RequestedAction, UserChange};
    use strongroom_domain::access::approvals::reveal::Overruled;
    use strongroom_domain::access::credentials::invitations::{Invitee, Seat};
    use strongroom_domain::access::records::assignments::EndCause;
    use strongroom_domain::access::records::control::Control;
    use strongroom_domain::access::records::key_past::KeyPast;
    use strongroom_domain::access::records::usage::FormerUser;
    use strongroom_domain::latest::{AddedAction, AddedEvent};
    use strongroom_values::tally::Slots;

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
    Overruled { denial: Denial::Waits { request: id, until: at } }.put_into(&mut written, &[5]);
    RequestFields { denial: Some(Denial::QueueFull), is_for_other_user: true }.put_into(&mut written, &[6]);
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
    check("rows of the control", &written.0);
    let former = FormerUser { pattern: text(), end: (at, EndCause::Removed) };
    check("deeds", &Grown::<Action, _>::Added((deeds, former, Change::ControlSwitchedOn)));
    let (past, mut written) = (KeyPast { was_lost: true, ..KeyPast::default() }, Written(Vec::new()));
    strongroom_domain::salvage::AwaitedPast { past: past.clone() }.put_into(&mut written, &[8]);
    Listed { machine: machine(), users: UserChange { other: [text()].into(), ..UserChange::default() } }
        .put_into(&mut written, &[9]);
    let fingerprint = strongroom_values::sealed::Fingerprint([1; 32]);
    let guarded = Change::KeyGuarded { key_id: KeyId(id.0), fingerprint, past };
    check("the need of a lost key", &(written.0, Grown::<Action, _>::Added(guarded)));
    let reveal = Reveal { key_id: KeyId(id.0), user: Some(name()), reason: text() };
    let actions =
        [AddedAction::RequireApproval(true), AddedAction::Escalate(reveal), AddedAction::LiftBlock(text())];
    let events = [
        AddedEvent::ControlSwitched { is_on: true },
        AddedEvent::RequestMade { request: id, kind: text(), what: text(), asked_by: by.clone() },
        AddedEvent::RequestDecided {
            request: id,
            kind: text(),
            what: text(),
            machines: 1,
            asked_by: by,
            granted: true,
        },
        AddedEvent::UsersImported { import: Some(id), machines: vec![listed] },
        AddedEvent::BlockLifted { name: text() },
    ];
    check(
        "commands and events of the control",
        &(actions.map(latest::AnyAction::Added), events.map(latest::Event::Added)),
    );
}

#[test]
fn requests_for_many_keys_keep_their_bytes() {
    use strongroom_domain::access::approvals::many::{AskMany, RevealMany};
    use strongroom_domain::access::approvals::request::Request;
    use strongroom_domain::access::disclosure::wave::Wave;
    use strongroom_domain::latest::AddedAction;
    use strongroom_values::tally::Slots;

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
    let actions = [AddedAction::AskMany(asked), AddedAction::RevealMany(page)];
    check("many keys", &(actions.map(latest::AnyAction::Added), written.0));
}

#[test]
fn lost_changes_keep_their_bytes() {
    let change = Change::MachinePurged { machine: machine(), keys: Vec::new() };
    let changes = vec![LostChange { origin: None, at: Timestamp(3), by: None, change, first_seen: None }];
    let action: latest::AnyAction =
        Grown::Added(latest::AddedAction::SalvageChanges { changes, is_handed_over: true });
    let mut written = Written(Vec::new());
    Decision { at: Timestamp(3) }.put_into(&mut written, &[1]);
    HandedOver { cluster: ClusterId(Uuid::from_u128(7)), used: HANDED_OVER_MAX }.put_into(&mut written, &[]);
    LastEnding { index: 4 }.put_into(&mut written, &[]);
    check("lost changes", &(action, written.0));
    let mut written = Written(Vec::new());
    LastErasure { position: LogPosition { term: 2, index: 4 }, due: Timestamp(3) }
        .put_into(&mut written, &[]);
    check("last erasure", &written.0);
}

#[test]
fn the_reports_and_recoveries_of_agents_keep_their_bytes() {
    use strongroom_domain::machines::reported::{DeviceError, MachineReport};

    let report = MachineReport::from_json(
        r#"{"machine": "PC-0001", "at": "2026-01-01T00:00:00Z", "users": ["CORP\\ada"], "error": {"code": 1},
            "policy": {"enforcement": "enforced"}, "volumes": [{"volume": "C:", "kind": "os", "protection": "on",
            "conversion": "encrypting", "percent": 5, "protectors": ["tpm"], "reasons": [3],
            "recovery_keys": ["00000000-0000-0000-0000-000000000022"]}]}"#,
    );
    let at = Timestamp(3);
    let own = latest::AgentReport {
        errors: vec![DeviceError { code: DeviceError::NEEDS_PERSON, text: "a".to_owned() }],
        would_do: vec!["b".to_owned()],
        changed_at: Some(at),
        secure_boot_binding: latest::SecureBootBinding::Bound,
        hardware_test: latest::HardwareTest::Failed,
    };
    let report = report.unwrap();
    let action: latest::AnyAction =
        Grown::Added(latest::AddedAction::ReportAgent { report: Box::new(report.clone()), own: own.clone() });
    let event: latest::Event = Grown::Added(latest::AddedEvent::UnusualRecovery {
        machine: machine(),
        cause: latest::RecoveryCause::AfterChange,
        recovered_at: at,
        group: Some("pilot".to_owned()),
    });
    let mut written = Written(Vec::new());
    latest::AgentRecord {
        machine: machine(),
        report: Some(own),
        changed_at: Some(at),
        audited_at: Some(at),
        recovery: Some(latest::Recovery { first_at: at, last_at: at, key_id: key_id() }),
        unusual_at: Some(at),
        refused_at: Some(at),
        doubt: Some(latest::Doubt { device: DeviceId(Uuid::from_u128(7)), since: at, until: Some(at) }),
        other_reports: vec![latest::OtherReport { device: DeviceId(Uuid::from_u128(7)), report, at }],
    }
    .put_into(&mut written, &[1]);
    let change: latest::Event =
        Grown::Added(latest::AddedEvent::DriveChanged { machine: machine(), changed_at: at });
    check("agents", &(action, event, change, written.0));
}

#[test]
fn the_reasons_of_denials_keep_their_bytes() {
    use strongroom_domain::access::records::assignments::EndCause;

    let ended = latest::Reason::Ended(EndCause::Removed, Timestamp(3));
    let denials =
        latest::Reason::all().chain([ended]).map(|reason| Denial::NotTheirs(Role::Helpdesk, reason));
    check("denials with reasons", &Vec::from_iter(denials));
}

#[test]
fn the_usage_of_a_machine_and_the_namesakes_of_a_device_keep_their_bytes() {
    use strongroom_values::ids::{UserName, VolumeId};

    let (device, at) = (DeviceId(Uuid::from_u128(7)), Timestamp(3));
    let (user, volume): (UserName, VolumeId) = (r"CORP\ada".parse().unwrap(), "D:".parse().unwrap());
    let account = latest::Account {
        names: vec![user.clone()],
        last: at,
        days: vec![20_000],
        never_opened: Some(vec![volume.clone()]),
        is_from_importer: true,
    };
    let installation = latest::Installation {
        device: Some(device),
        heard_at: at,
        began_at: Some(at),
        successor: Some(DeviceId(Uuid::from_u128(8))),
        has_certificate: true,
        is_revoked: true,
        learnt: vec![key_id()],
        name: "pc-0001".to_owned(),
        serial: Some("SERIAL-1".parse().unwrap()),
        counts_days: true,
        settled_at: Some(at),
        accounts: vec![account],
    };
    let mut written = Written(Vec::new());
    latest::Usage {
        machine: machine(),
        installations: vec![installation],
        locked: vec![latest::LockedKey { key_id: key_id(), volume, since: at }],
        orders: vec![latest::OfficerAssignment { user, devices: vec![device] }],
        observed_since: at,
        former_users: Vec::new(),
        waiting_ends: [].into(),
        imported_needs: None,
        source_imports: Default::default(),
        unit_import: None,
        listings: Vec::new(),
        lost_users: Vec::new(),
        retired_by_import_at: None,
        repetitions: Vec::new(),
        renames: Default::default(),
        listed_serial: Some("SERIAL-2".parse().unwrap()),
    }
    .put_into(&mut written, &[1]);
    check("usage", &written.0);

    let earlier = DeviceRecord {
        machine: machine(),
        public_key: [5; 32],
        enrolment_key: ENROLMENT_KEY,
        enrolled_at: at,
        is_revoked: true,
    };
    let mut written = Written(Vec::new());
    latest::Namesakes { earlier: vec![earlier], vouched: vec![device] }.put_into(&mut written, &[1]);
    check("namesakes", &written.0);
}

#[test]
fn the_accounts_of_a_directory_keep_their_bytes() {
    use strongroom_domain::access::people::accounts::{
        AccountStatus, DirectoryRun, EndedAccount, ImportedAccount,
    };
    use strongroom_domain::access::people::leavers::{Disabled, FormerHolder};
    use strongroom_values::ids::UserName;

    let name: UserName = r"CORP\ada".parse().unwrap();
    let accounts = vec![ImportedAccount {
        names: vec![name.clone()],
        status: AccountStatus::DISABLED,
        is_of_directory: false,
        is_renamed: false,
    }];
    let action: latest::AnyAction = Grown::Added(latest::AddedAction::ImportAccounts(accounts));
    let event: latest::Event =
        Grown::Added(latest::AddedEvent::AccountSwitched { name: name.clone(), is_enabled: false });
    let sids = vec!["S-1-5-21-1-2-3-1001".parse().unwrap()];
    let ended = EndedAccount { name: name.clone(), sids, is_by_sid: true, status: AccountStatus::EXPIRED };
    let mark = Disabled { since: Timestamp(3), accounts: vec![ended], ..Disabled::default() };
    let lost = Grown::<Action, _>::Added(Change::AccountDisabled {
        name,
        mark: mark.clone(),
        other_names: Vec::new(),
    });
    let mut written = Written(Vec::new());
    mark.put_into(&mut written, &[1]);
    FormerHolder { until: Timestamp(3) }.put_into(&mut written, &[2]);
    DirectoryRun { at: Timestamp(4) }.put_into(&mut written, &[]);
    check("accounts of a directory", &(action, event, lost, written.0));
}

#[test]
fn a_renamed_account_keeps_its_bytes() {
    use strongroom_domain::access::people::accounts::{AccountStatus, ImportedAccount};

    let (names, status) = (vec![r"CORP\ada".parse().unwrap()], AccountStatus::DISABLED);
    let accounts = vec![ImportedAccount { names, status, is_of_directory: false, is_renamed: true }];
    let action: latest::AnyAction = Grown::Added(latest::AddedAction::ImportAccounts(accounts));
    check("renamed account", &action);
}

#[test]
fn a_revoking_list_keeps_its_bytes() {
    use strongroom_domain::access::credentials::revocation::ListPart;
    use strongroom_values::certificates::{ListHeading, ListVersion};

    let version = ListVersion { number: None, made_at: Timestamp(3) };
    let list =
        ListHeading { scope: [1; 32], version, name: "a".to_owned(), entries: 4, bytes: 1, digest: [5; 32] };
    let part = ListPart { list: list.digest, place: 0, content: vec![6] };
    check("revoking list", &latest::AnyAction::Added(latest::AddedAction::StoreRevokingList(list, part)));
}

/// The table, key and value of each row that was put.
struct Written(Vec<(u8, Vec<u8>, Vec<u8>)>);

trait PutInto: AddedRow {
    fn put_into(self, written: &mut Written, key: &[u8]) {
        let row = Hosted::new(key, self);
        assert_eq!(encode(&decode::<Hosted<Self>>(&encode(&row)).unwrap()), encode(&row));
        written.0.push((Hosted::<Self>::TABLE as u8, row.key(), encode(&row)));
    }
}

impl<A: AddedRow> PutInto for A {}
