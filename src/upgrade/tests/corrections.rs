//! Golden vectors of corrections, imports and the sources of keys.

use strongroom_domain::computers::ComputerEvent;
use strongroom_domain::computers::life::RetiredBy;
use strongroom_domain::corrections::Correction;
use strongroom_domain::filing::KeyEvent;
use strongroom_domain::import_log::{ImportEvent, ImportLog};
use strongroom_domain::imports::key_rows::ImportedKey;
use strongroom_domain::keys::sources::{KeyClaim, KeySources, SecretRecord, Withdrawal};
use strongroom_domain::people::PersonEvent;
use strongroom_domain::salvage::unapplied::Unapplied;
use strongroom_domain::ties::TieEvent;
use strongroom_values::deposit::{Renaming, RowNotes};
use strongroom_values::ids::UserName;
use strongroom_values::inventory::{Description, ImportedMachine};

use super::*;
use crate::commands::Filing;
use crate::levels::IndexProgress;
use crate::old::testing::decode_vector;

/// The variants and tables that have their vectors here.
#[rustfmt::skip]
pub(super) const PINNED: [&str; 20] = [
    "Review", "Correct", "ImportKeys", "Corrected", "Secret", "KeySources",
    "Import", "ImportBegun", "ImportUndone", "UsersRestored", "KeyStateChanged", "KeyMoved", "MachineRenamed",
    "MachineRetired", "MachineLost", "MachineReactivated", "RotationRequested", "PurgeRequested", "MachinePurged",
    "PersonForgotten",
];
const IMPORT: RequestId = RequestId(Uuid::from_u128(0x27));

fn user() -> UserName {
    r"CORP\d01".parse().unwrap()
}

fn other() -> MachineId {
    "PC-0002".parse().unwrap()
}

#[test]
fn commands_keep_decoding() {
    let (key_id, reason) = (key_id(), || "why".to_owned());
    let corrections = [
        Correction::Rename { machine: machine(), to: other() },
        Correction::Merge { machine: machine(), into: other() },
        Correction::MoveKey { key_id, to: other() },
        Correction::WithdrawKey { key_id, reason: reason() },
        Correction::RestoreKey { key_id },
        Correction::Retire { machine: machine(), reason: reason() },
        Correction::Lose { machine: machine(), reason: reason(), at: Some(Timestamp(1)) },
        Correction::Reactivate { machine: machine() },
        Correction::Rotate { machine: machine() },
        Correction::Purge { machine: machine(), all_keys: false },
        Correction::Forget { name: user(), machines: vec![machine()] },
        Correction::UndoImport { import: IMPORT, keys: vec![key_id], machines: vec![machine()] },
    ];
    let notes = |rename| RowNotes {
        overrules: true,
        is_disclosed: false,
        is_invalid: true,
        is_retired: Some(false),
        rename,
        object: None,
        only_proposes: false,
        object_since: None,
    };
    let imported =
        ImportedKey { request: IMPORT, escrow: escrow(), domain: "CORP".to_owned(), made_at: None };
    let listed =
        ImportedMachine { machine: machine(), description: Description::default(), users: vec![user()] };
    let others = [
        Action::EscrowPending(escrow()),
        Action::ImportKeys(vec![(imported, notes(Renaming::Now))]),
        Action::ImportMachines(vec![
            (listed.clone(), notes(Renaming::Later)),
            (listed, notes(Renaming::Never)),
        ]),
    ];
    // The last one is a step of an old migration.
    let expected = corrections.map(Action::Correct).into_iter().chain(others).map(Some).chain([None]);
    let filings: Vec<Filing> = decode_vector(&super::stored("filings").unwrap());
    assert_eq!(Vec::from_iter(filings.into_iter().map(Filing::action)), Vec::from_iter(expected));
}

#[test]
fn rows_keep_decoding() {
    let (keys, seen_at) = (vec![key_id()], Some(Timestamp(1)));
    let secret = SecretRecord { fingerprint: Fingerprint([9; 32]), former_ids: keys.clone(), keys, seen_at };
    let claim = KeyClaim {
        import: Some(IMPORT),
        machine: machine(),
        volume: escrow().volume,
        made_at: seen_at,
        overrules: true,
    };
    let sources = [Withdrawal::ByOfficer, Withdrawal::Overruled(IMPORT), Withdrawal::Undone(IMPORT)].map(
        |withdrawal| KeySources {
            key_id: key_id(),
            claims: vec![claim.clone()],
            withdrawal: Some(withdrawal),
            stands_for: Some(key_id()),
            rivals: vec![key_id()],
            refiled_at: 2,
        },
    );
    let import = ImportLog {
        id: IMPORT,
        by: asked_by(),
        began_at: Timestamp(3),
        keys: 4,
        machines: 5,
        undone_at: seen_at,
    };
    check("rows of sources", &(secret, IndexProgress { after: key_id() }, sources, import));
}

#[test]
fn audit_events_keep_decoding() {
    let (key_id, import, reason) = (key_id(), Some(IMPORT), || "why".to_owned());
    let events = vec![
        AuditEvent::Imports(ImportEvent::ImportBegun { import: IMPORT }),
        AuditEvent::Imports(ImportEvent::ImportUndone { import: IMPORT }),
        AuditEvent::Ties(TieEvent::UsersRestored { machine: machine(), users: vec![user()], import: IMPORT }),
        AuditEvent::Keys(KeyEvent::KeyStateChanged {
            key_id,
            machine: machine(),
            state: KeyState::Withdrawn,
            reason: reason(),
            import,
        }),
        AuditEvent::Keys(KeyEvent::KeyMoved {
            key_id,
            machine: machine(),
            from_key_id: key_id,
            from_machine: other(),
            import,
        }),
        AuditEvent::Computers(ComputerEvent::MachineRenamed { machine: machine(), name: other() }),
        AuditEvent::Computers(ComputerEvent::MachineRetired {
            machine: machine(),
            cause: RetiredBy::Import,
            reason: reason(),
        }),
        AuditEvent::Computers(ComputerEvent::MachineLost {
            machine: machine(),
            lost_at: Timestamp(1),
            reason: reason(),
            was_encrypted: Some(true),
        }),
        AuditEvent::Computers(ComputerEvent::MachineReactivated { machine: machine() }),
        AuditEvent::Keys(KeyEvent::RotationRequested { machine: machine(), to_rotate: vec![key_id] }),
        AuditEvent::Computers(ComputerEvent::PurgeRequested { machine: machine() }),
        AuditEvent::Computers(ComputerEvent::MachinePurged {
            machine: machine(),
            asked_by: asked_by(),
            keys: vec![key_id],
        }),
        AuditEvent::People(PersonEvent::PersonForgotten { name: user(), machines: 2 }),
    ];
    check("correction events", &events);
}

/// Such a file may hold the last copy of a key when the node is upgraded.
#[test]
fn a_file_of_cut_off_keys_keeps_decoding() {
    let mut file = Unapplied { keyrings: vec![keyring()], keys: Vec::new() };
    let salvage = Action::Salvage(vec![SalvagedKey { history: None, ..salvaged_key() }]);
    let record = old_record(&[&typed(Action::Escrow(escrow())), &typed(salvage)]);
    OldEntry::of(position(), &record).unwrap().collect(&mut file);
    check("cut-off keys", &file);
}
