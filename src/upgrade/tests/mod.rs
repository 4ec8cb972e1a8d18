//! Golden vectors: what a release has written must keep decoding, and what must be refused stays refused for its
//! reason.

mod access;
mod agreement;
mod audit;
mod commands;
mod compliance;
mod corrections;
mod directory;
mod events;
mod growth;
mod invitations;
mod levels;
mod lineage;
mod notify;
mod recipients;
mod replies;
mod retention;
mod revocation;
mod rows;
mod tail;
mod ties;

use std::collections::BTreeSet;
use std::fmt::Debug;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use strongroom_domain::approvals::reveal::Approval;
use strongroom_domain::audit::Heads;
use strongroom_domain::backups::commands::BackupAction;
use strongroom_domain::backups::recover::RecoverCluster;
use strongroom_domain::backups::{BackupEvent, BackupPoint, BackupRecord, DrillOutcome, RestoreCluster};
use strongroom_domain::callers::source::RecordedSource;
use strongroom_domain::cluster::members::{AdmitNode, Initialize, RemoveNode};
use strongroom_domain::cluster::{ClusterEvent, ClusterRecord, DepartedNode, NodeRecord, ResealRecord};
use strongroom_domain::compliance::upload::UploadOutcome;
use strongroom_domain::computers::devices::enrolled::{DeviceRecord, EnrolmentKeyRecord, EnrolmentScope};
use strongroom_domain::computers::names::MachineName;
use strongroom_domain::computers::reported::Merged;
use strongroom_domain::computers::{Computer, ComputerEvent};
use strongroom_domain::context::requests::{Remembered, RequestRow, RequestSlot};
use strongroom_domain::denials::{DenialEvent, DenialTally};
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::enrolment::{EnrolmentAction, EnrolmentEvent};
use strongroom_domain::escrow::{Escrow, Escrowed};
use strongroom_domain::filing::KeyEvent;
use strongroom_domain::filing::rotation::{ConfirmKey, KeyConfirmed};
use strongroom_domain::imports::key_rows::EscrowAnswer;
use strongroom_domain::keys::{KeyHistory, KeyRecord, KeyringRecord};
use strongroom_domain::people::sessions::SessionGeneration;
use strongroom_domain::policy::commands::SetPolicy;
use strongroom_domain::policy::{PolicyEvent, PolicyRecord};
use strongroom_domain::reseal::{Reseal, ResealedKey};
use strongroom_domain::reveals::approval::UsedApproval;
use strongroom_domain::reveals::approver::DecideApproval;
use strongroom_domain::reveals::decide::RepeatLimit;
use strongroom_domain::reveals::journal::{
    DegradedAsk, DegradedDecision, DegradedReveal, JournalEntry, JournalEvent, Knowledge, ReconciledEntry,
};
use strongroom_domain::reveals::record::EarlierReveal;
use strongroom_domain::reveals::tallies::RevealTally;
use strongroom_domain::reveals::{ApprovalAsked, Reveal, RevealEvent, Revealed};
use strongroom_domain::salvage::keys::{SalvageOutcome, SalvagedKey};
use strongroom_domain::state::features::{FeatureLevel, FeatureLevelRecord, ReviewRecord};
use strongroom_domain::state::{Row, Table};
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_domain::{import_log, testing};
use strongroom_store::applied::Applied;
use strongroom_store::digest::{Digest, DigestValue};
use strongroom_store::format::{FormatError, Payload, VERSION, decode, encode, record};
use strongroom_trail::ChainHead;
use strongroom_values::ids::{
    ClusterId, EnrolmentKeyId, Identity, Invalid, JournalPlace, KeyId, LogPosition, MachineId, RequestId,
    Timestamp,
};
use strongroom_values::key_state::KeyState;
use strongroom_values::refusal::Refusal;
use strongroom_values::sealed::{Fingerprint, Sealed};
use strongroom_values::secrets::SecretKind;
use strongroom_values::tally::Slots;
use uuid::Uuid;

use crate::commands::OldCommand;
use crate::{OldEntry, old};

/// `name: hex`, one a line.
const GOLDEN: [&str; 11] = [
    include_str!("../testdata/golden.txt"),
    include_str!("../testdata/golden-invitations.txt"),
    include_str!("../testdata/golden-access.txt"),
    include_str!("../testdata/golden-compliance.txt"),
    include_str!("../testdata/golden-corrections.txt"),
    include_str!("../testdata/golden-lineage.txt"),
    include_str!("../testdata/golden-notify.txt"),
    include_str!("../testdata/golden-recipients.txt"),
    include_str!("../testdata/golden-retention.txt"),
    include_str!("../testdata/golden-revocation.txt"),
    include_str!("../testdata/golden-growth.txt"),
];
/// `expected failure: hex`, one a line; each is refused as a command.
const REFUSED: &str = include_str!("../testdata/refused.txt");

fn lines(text: &'static str) -> impl Iterator<Item = (&'static str, Vec<u8>)> {
    text.lines().filter(|line| !line.starts_with('#')).map(|line| {
        let (name, hex) = line.split_once(": ").unwrap();
        (name, data_encoding::HEXLOWER.decode(hex.as_bytes()).unwrap())
    })
}

fn stored(name: &str) -> Option<Vec<u8>> {
    GOLDEN.into_iter().flat_map(lines).find(|(found, _)| *found == name).map(|(_, bytes)| bytes)
}

/// The golden bytes decode to the value, which today's encoding keeps.
#[track_caller]
fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(name: &str, value: &T) {
    let bytes = stored(name).unwrap_or_else(|| panic!("no golden line {name}"));
    assert_eq!(old::testing::decode_vector::<T>(&bytes), *value, "{name}");
    assert_eq!(record::decode::<T>(&record::encode(value)).unwrap(), *value, "{name}");
}

/// The golden bytes decode to the value, and the value is still written as these bytes.
#[track_caller]
fn check_fixed<T: Serialize + DeserializeOwned + PartialEq + Debug>(name: &str, value: &T) {
    let bytes = stored(name).unwrap();
    assert_eq!((&decode::<T>(&bytes).unwrap(), encode(value)), (value, bytes), "{name}");
}

fn position() -> LogPosition {
    LogPosition { term: 3, index: 1_000 }
}

fn sealed() -> Sealed {
    Sealed { key_version: 2, nonce: [7; 12], ciphertext: vec![0xc0, 0xff, 0xee] }
}

/// A command as a log up to level 12 has it.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Logged<A = Action> {
    request: RequestId,
    at: Timestamp,
    by: Identity,
    source: RecordedSource,
    action: (Option<()>, A),
}

fn command(action: Action) -> Logged {
    logged(&typed(action.clone()), action)
}

/// `command` with this `action`. A device is named in the text of its address.
fn logged<A>(command: &Command, action: A) -> Logged<A> {
    let Command { request, at, by, source, .. } = command.clone();
    let device = source.device().map(|device| format!(" device={device}")).unwrap_or_default();
    let source = RecordedSource { node: source.node, address: source.address + &device };
    Logged { request, at, by, source, action: (None, action) }
}

fn old_bytes(command: &Command, action: impl Serialize) -> Vec<u8> {
    old::testing::encode("Command", &logged(command, action))
}

/// A log record with these commands, as releases up to 0.4.0 wrote it.
fn old_record(commands: &[&Command]) -> Vec<u8> {
    framed(commands.iter().map(|command| old_bytes(command, &command.action)))
}

fn framed(encoded: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    let encoded = encoded.into_iter();
    let framed = encoded.flat_map(|bytes| [(bytes.len() as u32).to_le_bytes().to_vec(), bytes].concat());
    [1, 1].into_iter().chain(framed).collect()
}

fn typed(action: Action) -> Command {
    Command {
        request: RequestId(Uuid::from_u128(0x11)),
        at: Timestamp(1_700_000_000_000),
        by: "spiffe://acme/helpdesk/d01".parse().unwrap(),
        source: RecordedSource { node: 2, address: "192.0.2.7".to_owned() }.into(),
        action,
    }
}

fn escrow() -> Escrow {
    Escrow {
        key_id: KeyId(Uuid::from_u128(0x22)),
        key_id_given: true,
        machine: "PC-0001".parse().unwrap(),
        volume: "C:".parse().unwrap(),
        kind: SecretKind::BitlockerPassword,
        sealed: sealed(),
        sealed_package: Some(sealed()),
        fingerprint: Fingerprint([9; 32]),
        user: Some(r"CORP\d01".parse().unwrap()),
    }
}

fn node() -> NodeRecord {
    NodeRecord {
        id: 2,
        peer_address: "node2:7421".to_owned(),
        api_address: "node2:7420".to_owned(),
        zone: "b".to_owned(),
        storage: Uuid::from_u128(0x33),
        recipient: "age1node".to_owned(),
        admitted_at: Timestamp(5),
    }
}

fn keyring() -> KeyringRecord {
    KeyringRecord { generation: 4, current_key_version: 2, age_file: vec![1, 2, 3] }
}

fn cluster() -> ClusterRecord {
    ClusterRecord {
        is_trial: false,
        id: ClusterId(Uuid::from_u128(0x44)),
        name: "acme".parse().unwrap(),
        created_at: Timestamp(6),
        offline_recipient: "age1offline".to_owned(),
    }
}

/// The variants and tables that no release up to 0.4.0 had.
const UNRELEASED: &[&str] =
    &["FormerFact", "FormerPolicy", "JournalMissing", "RevokedKeys", "Suspension", "TiesResumed", "Visits"];

/// All variants of `T` except those with files of their own, so that none can be forgotten here.
fn variants_of<T: DeserializeOwned>() -> BTreeSet<String> {
    let all = testing::variants_of::<T>().iter();
    all.filter(|name| !access::PINNED.contains(name) && !compliance::PINNED.contains(name))
        .filter(|name| !corrections::PINNED.contains(name) && !retention::PINNED.contains(name))
        .filter(|name| !invitations::PINNED.contains(name) && !lineage::PINNED.contains(name))
        .filter(|name| !revocation::PINNED.contains(name) && !notify::PINNED.contains(name))
        .filter(|name| !recipients::PINNED.contains(name) && !growth::PINNED.contains(name))
        .filter(|name| !UNRELEASED.contains(name))
        .map(ToString::to_string)
        .collect()
}

/// Every variant needs a vector with its name, which keeps decoding inside `wrap`.
#[track_caller]
fn check_every<T, W>(samples: Vec<(&str, T)>, wrap: impl Fn(T) -> W)
where
    T: Serialize + DeserializeOwned,
    W: Serialize + DeserializeOwned + PartialEq + Debug,
{
    let mut missing = variants_of::<T>();
    for (name, sample) in samples {
        let variant = match serde_json::to_value(&sample).unwrap() {
            serde_json::Value::Object(variant) => variant.keys().next().unwrap().clone(),
            unit => unit.as_str().unwrap().to_owned(),
        };
        missing.remove(&variant);
        check(name, &wrap(sample));
    }
    assert_eq!(missing, BTreeSet::new(), "variants without a vector");
}

fn key_id() -> KeyId {
    KeyId(Uuid::from_u128(0x22))
}

fn machine() -> MachineId {
    "PC-0001".parse().unwrap()
}

fn asked_by() -> Identity {
    "spiffe://acme/helpdesk/d01".parse().unwrap()
}

fn degraded_reveal() -> DegradedReveal {
    DegradedReveal {
        request: RequestId(Uuid::from_u128(0x11)),
        at: Timestamp(1_700_000_000_000),
        by: asked_by(),
        source: RecordedSource { node: 2, address: "192.0.2.7".to_owned() },
        key_id: key_id(),
        machine: Some(machine()),
        user: Some(r"CORP\d01".parse().unwrap()),
        reason: "lost PIN".to_owned(),
        denied: Some(Refusal::Denied("no".to_owned())),
        approval: Some(RequestId(Uuid::from_u128(0x12))),
        knowledge: Knowledge { position: position(), quorum_age_ms: Some(9), policy_version: 3 },
    }
}

fn degraded_ask() -> DegradedAsk {
    let DegradedReveal { request, at, by, source, key_id, user, reason, knowledge, .. } = degraded_reveal();
    DegradedAsk {
        request,
        at,
        by,
        source,
        approval: RequestId(Uuid::from_u128(0x12)),
        key_id,
        machine: machine(),
        user,
        reason,
        expires_at: Timestamp(9),
        knowledge,
    }
}

fn degraded_decision() -> DegradedDecision {
    let DegradedReveal { request, at, source, key_id, denied, knowledge, .. } = degraded_reveal();
    DegradedDecision {
        request,
        at,
        by: "spiffe://acme/officer/olga".parse().unwrap(),
        source,
        approval: RequestId(Uuid::from_u128(0x12)),
        key_id,
        asked_by: asked_by(),
        granted: true,
        denied,
        knowledge,
    }
}

fn place() -> JournalPlace {
    JournalPlace { journal: Uuid::from_u128(0x33), sequence: 4 }
}

fn journal_entry() -> JournalEntry {
    JournalEntry { place: place(), previous: [5; 32], what: JournalEvent::Reveal(degraded_reveal()) }
}

fn reseal_record() -> ResealRecord {
    ResealRecord {
        key_version: 2,
        after: Some(key_id()),
        to_do: 70_000,
        resealed: 300,
        left: 1,
        done: true,
        dropped: false,
    }
}

fn salvaged_key() -> SalvagedKey {
    let Escrow { key_id, machine, volume, kind, sealed, sealed_package, fingerprint, user, .. } = escrow();
    let key = KeyRecord {
        id: key_id,
        machine,
        volume,
        kind,
        sealed,
        sealed_package,
        fingerprint,
        state: KeyState::Retired,
        escrowed_at: Timestamp(4),
        escrowed_by: asked_by(),
        position: position(),
    };
    let history = KeyHistory {
        disclosed_at: Some(Timestamp(5)),
        retired_at: Some(Timestamp(6)),
        replaced_by: Some(key_id),
    };
    let seen = user.into_iter().map(|user| (user, Timestamp(3))).collect();
    SalvagedKey { key, history: Some(history), seen, instead_of: Some(key_id) }
}

/// Journals on disk are chained by this hash, and the state knows their entries by it.
#[test]
fn the_hash_of_a_journal_entry_never_changes() {
    let hash = data_encoding::HEXLOWER.encode(&journal_entry().hash());
    assert_eq!(hash, "2fc95d8eb54b1435e7d9802841839960c819aac453e3a1303f804927f9656cb3");
}

#[test]
fn commands_keep_decoding() {
    let ClusterRecord { id: cluster, name, offline_recipient, .. } = cluster();
    let Escrow { key_id, sealed, sealed_package, .. } = escrow();
    let resealed = ResealedKey { key_id, was: [7; 32], sealed, sealed_package };
    let approval = RequestId(Uuid::from_u128(0x12));
    let actions = vec![
        Action::Initialize(Initialize {
            cluster,
            name,
            offline_recipient,
            node: node(),
            keyring: keyring(),
            limits_reveals: false,
            is_trial: false,
        }),
        Action::Escrow(escrow()),
        Action::Reveal(Reveal {
            key_id,
            user: Some(r"CORP\d01".parse().unwrap()),
            reason: "lost PIN".to_owned(),
        }),
        Action::AdmitNode(AdmitNode { node: node(), keyring: keyring() }),
        Action::RaiseFeatureLevel(FeatureLevel(2)),
        Action::RecoverCluster(RecoverCluster {
            cluster: ClusterId(Uuid::from_u128(0x55)),
            revoked: Vec::new(),
            survivor: 2,
            keyring: keyring(),
        }),
        Action::RemoveNode(RemoveNode { node: 2, keyring: keyring(), journal_missing_since: None }),
        Action::SetPolicy(SetPolicy { policy: "{}".to_owned(), replaces: 3 }),
        Action::DecideApproval(DecideApproval::new(approval, true)),
        Action::Reconcile(journal_entry()),
        Action::RotateKeyring(keyring()),
        Action::Reseal(Reseal {
            key_version: 2,
            after: Some(key_id),
            to_do: 70_000,
            rows: 64,
            keys: vec![resealed],
        }),
        Action::DropDataKeys(keyring()),
        Action::EscrowPending(escrow()),
        Action::ConfirmKey(ConfirmKey { machine: machine(), key_id }),
        Action::Salvage(vec![salvaged_key()]),
        Action::SignOut(7),
        Action::Backup(BackupAction::Export),
        Action::Enrolment(EnrolmentAction::RevokeDevice { machine: machine() }),
    ];
    let names: Vec<_> = actions.iter().map(|action| format!("command {}", action.kind())).collect();
    check_every(names.iter().map(String::as_str).zip(actions).collect(), command);
}

const ENROLMENT_KEY: EnrolmentKeyId = EnrolmentKeyId(Uuid::from_u128(0x24));

#[test]
fn commands_of_enrolment_keep_decoding() {
    let id = ENROLMENT_KEY;
    let actions = vec![
        (
            "enrolment create-key",
            EnrolmentAction::CreateKey { id, scope: EnrolmentScope::NewMachines, devices: 300, days: 7 },
        ),
        ("enrolment revoke-key", EnrolmentAction::RevokeKey { id, with_devices: true }),
        (
            "enrolment enrol",
            EnrolmentAction::Enrol { enrolment_key: id, machine: machine(), public_key: [5; 32] },
        ),
        ("enrolment revoke-device", EnrolmentAction::RevokeDevice { machine: machine() }),
    ];
    check_every(actions, |action| action);
}

const BACKUP: BackupPoint = BackupPoint { index: 300, at: Timestamp(7) };

fn drill() -> DrillOutcome {
    DrillOutcome { backup_index: 300, keys_opened: 2, fault: Some("no".to_owned()) }
}

#[test]
fn commands_about_backups_keep_decoding() {
    let restore = RestoreCluster {
        cluster: cluster().id,
        revoked: Vec::new(),
        backup: BACKUP,
        node: node(),
        keyring: keyring(),
    };
    let actions = vec![
        ("backup verified", BackupAction::Verified(BACKUP)),
        ("backup export", BackupAction::Export),
        ("backup drilled", BackupAction::Drilled(drill())),
        ("backup restore", BackupAction::Restore(restore.into())),
    ];
    check_every(actions, |action| action);
}

/// Checks rows, and collects their tables.
#[derive(Default)]
struct CheckedRows(BTreeSet<String>);

impl CheckedRows {
    #[track_caller]
    fn check<R: Row + PartialEq + Debug>(&mut self, name: &str, row: &R) {
        self.0.insert(format!("{:?}", R::TABLE));
        check(name, row);
    }
}

fn audit_record(event: AuditEvent) -> AuditRecord {
    AuditRecord {
        sequence: 13,
        previous: [5; 32],
        at: Timestamp(9),
        by: "spiffe://acme/operator/ops".parse().unwrap(),
        source: RecordedSource { node: 1, address: String::new() },
        position: position(),
        event,
        denial: None,
        copied: None,
    }
}

#[test]
fn entries_of_journals_keep_decoding() {
    let entries = vec![
        ("journal entry", JournalEvent::Reveal(degraded_reveal())),
        ("journal entry approval-asked", JournalEvent::ApprovalAsked(degraded_ask())),
        ("journal entry approval-decided", JournalEvent::ApprovalDecided(degraded_decision())),
    ];
    // The earlier release must be able to read the journal until the cut-over.
    for (name, what) in entries.clone() {
        check_fixed(name, &JournalEntry { what, ..journal_entry() });
    }
    check_every(entries, |what| JournalEntry { what, ..journal_entry() });
}

/// The replies in vectors that are not rows.
#[derive(Debug, PartialEq, Serialize, Deserialize)]

enum OldReply {
    AccessChanged,
    AuditExpired,
    ListPartStored,
    Noted,
    PeopleImported(Vec<import_log::ImportOutcome>),
    RecipientsChanged,
    Repeatable(Revealed, RepeatLimit),
    Unfinished,
}

/// The golden row `name` becomes one with this `answer`.
#[track_caller]
fn check_reply(name: &str, answer: &Remembered) {
    let row = old::replies::convert(&stored(name).unwrap(), (None, false), None).unwrap();
    assert_eq!((row.digest, &row.answer), ([6; 32], answer), "{name}");
    assert_eq!(record::decode::<RequestRow>(&record::encode(&row)).unwrap(), row, "{name}");
}

#[test]
fn the_header_of_a_snapshot_and_the_state_of_the_database_keep_decoding() {
    let applied = Applied {
        position: Some(position()),
        membership: Some((LogPosition { term: 1, index: 2 }, vec![1, 2, 3])),
        digest: DigestValue([1, u64::MAX, 3, 4]),
        milestones: vec![Digest { index: 1_024, value: DigestValue([5, 6, 7, 8]) }],
        rows: 9,
        bytes: 10_000,
    };
    check_fixed("applied", &applied);
    check_fixed("applied nothing", &Applied::default());
}

#[test]
fn log_records_keep_decoding_without_touching_what_they_carry() {
    let body = [0xaa, 0xbb];
    let decode = |record: &[u8]| Payload::decode(&record.to_vec().into());
    for (name, payload) in
        [("blank", Payload::Blank), ("membership", Payload::Membership(body.to_vec().into()))]
    {
        let bytes = stored(&format!("log {name}")).unwrap();
        assert_eq!(decode(&bytes).unwrap(), payload);
        assert_eq!(payload.encode(), bytes);
    }
    assert!(matches!(decode(&[VERSION + 1, 0]), Err(FormatError::Newer { found: 2 })));
    assert!(matches!(decode(&[VERSION]), Err(FormatError::Truncated)));
    assert!(matches!(decode(&[VERSION, 0, 7]), Err(FormatError::Trailing(1))));
    assert!(matches!(decode(&[VERSION, 9]), Err(FormatError::Malformed(_))));
    let whole = stored("log commands").unwrap();
    let commands = |length| OldEntry::of(position(), &whole[..length]).unwrap().encoded_commands();
    assert_eq!(commands(whole.len()).unwrap(), [&body[..], &[], &[0xcc]]);
    for length in [2, 4, 7, 10, whole.len() - 1] {
        assert!(matches!(commands(length), Err(FormatError::Truncated)), "{length} bytes");
    }
}

#[test]
fn what_must_be_refused_is_refused_for_its_reason() {
    let mut seen = 0;
    for (expected, bytes) in lines(REFUSED) {
        let kind = match OldCommand::decode(&bytes).unwrap_err() {
            FormatError::Malformed(_) => "malformed",
            FormatError::Newer { .. } => "newer",
            FormatError::Oversize => "oversize",
            FormatError::Trailing(_) => "trailing",
            FormatError::Truncated => "truncated",
            FormatError::Unknown { .. } => "unknown",
        };
        assert_eq!(kind, expected, "{}", data_encoding::HEXLOWER.encode(&bytes));
        seen += 1;
    }
    assert!(seen >= 6);
}

#[test]
fn every_prefix_of_a_command_is_refused() {
    let bytes = old::testing::encode("Command", &command(Action::Escrow(escrow())));
    for length in 0..bytes.len() {
        assert!(OldCommand::decode(&bytes[..length]).is_err(), "{length} bytes");
    }
}
