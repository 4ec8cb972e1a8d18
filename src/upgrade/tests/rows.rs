//! The rows of the first release.

use strongroom_domain::computers::{archived_keys_of, key_of, recent_keys_of};
use strongroom_domain::keys::StoredKey;
use strongroom_domain::state::keyed::KeyedRow as _;
use strongroom_rows::TablesMut as _;

use super::levels::RawRows;
use super::*;
use crate::load::{ListedUsers, load_row};

#[test]
fn rows_of_every_table_keep_decoding() {
    let Escrow { key_id, machine, user, .. } = escrow();
    let user = user.unwrap();
    let mut rows = CheckedRows::default();
    rows.check("row cluster", &cluster());
    let audit = ChainHead { sequence: 12, hash: [5; 32] };
    rows.check("row heads", &Heads { last_stamp: Timestamp(8), audit, requests: 70_000 });
    rows.check("row keyring", &keyring());
    rows.check("row node", &node());
    rows.check("row audit initialized", &audit_record(AuditEvent::Cluster(ClusterEvent::ClusterInitialized)));
    // The test below and `remembered_replies_keep_decoding` have these rows.
    rows.0.extend([Table::Computer, Table::KeyApart, Table::Request].map(|table| format!("{table:?}")));
    // No earlier release had these.
    rows.0.extend([Table::LastNumber, Table::Numbered, Table::Hit].map(|table| format!("{table:?}")));
    let slot = RequestSlot { slot: 16_383, request: RequestId(Uuid::from_u128(0x11)) };
    rows.check("row request-slot", &slot);
    rows.check("row departed-node", &DepartedNode { id: 2, at: Timestamp(7), journal_missing_since: None });
    rows.check("row reseal", &reseal_record());
    let level = FeatureLevelRecord { level: FeatureLevel(2), raised_at: Timestamp(7), proofs_since: None };
    rows.check("row feature-level", &level);
    rows.check(
        "row reconciled",
        &ReconciledEntry { place: place(), hash: [6; 32], audit_sequence: Some(13) },
    );
    let olga: Identity = "spiffe://acme/officer/olga".parse().unwrap();
    let policy =
        PolicyRecord { version: 3, policy: "{}".to_owned(), set_at: Timestamp(7), set_by: olga.clone() };
    rows.check("row policy", &policy);
    let tally = RevealTally { person: Some("d01".to_owned()), slots: Slots(vec![(2_945_376, 3)]) };
    rows.check("row reveal-tally", &tally);
    let denied = DenialTally { person: "d01".to_owned(), slots: Slots(vec![(2_945_376, 3)]), unrecorded: 12 };
    rows.check("row denial-tally", &denied);
    let approval = Approval {
        id: RequestId(Uuid::from_u128(0x12)),
        key_id,
        machine,
        asked_by: asked_by(),
        user: Some(user),
        reason: "lost PIN".to_owned(),
        asked_at: Timestamp(7),
        expires_at: Timestamp(9),
        granted_by: Some(olga),
        asked_again: 12,
        overruled: None,
    };
    rows.check("row approval", &approval);
    let used = UsedApproval { approval: RequestId(Uuid::from_u128(0x12)), audit_sequence: 13 };
    rows.check("row used-approval", &used);
    let name = MachineName { host: "pc-0001".to_owned(), is_told: true, machine: approval.machine.clone() };
    rows.check("row machine-name", &name);
    rows.check("row session-generation", &SessionGeneration { person: "d01".to_owned(), current: 7 });
    rows.check(
        "row enrolment-key",
        &EnrolmentKeyRecord {
            id: ENROLMENT_KEY,
            scope: EnrolmentScope::KnownMachines,
            devices: 300,
            enrolled: 2,
            created_by: approval.asked_by.clone(),
            expires_at: Timestamp(7),
            is_revoked: true,
            revokes_devices: false,
        },
    );
    rows.check(
        "row device",
        &DeviceRecord {
            machine: "PC-1.Corp.example".parse().unwrap(),
            public_key: [5; 32],
            enrolment_key: ENROLMENT_KEY,
            enrolled_at: Timestamp(7),
            is_revoked: true,
        },
    );
    rows.check(
        "row backup",
        &BackupRecord { node: 2, verified: Some(BACKUP), drill: Some((Timestamp(8), drill())) },
    );
    rows.check("row review", &ReviewRecord { done_at: Timestamp(7) });
    let missing: Vec<_> = variants_of::<Table>().difference(&rows.0).cloned().collect();
    assert!(missing.is_empty(), "tables without a vector: {missing:?}");
}

#[test]
fn the_rows_of_a_computer_and_of_its_key_are_joined() {
    let Escrow { key_id, machine, volume, kind, sealed, sealed_package, fingerprint, user, .. } = escrow();
    let key = KeyRecord {
        id: key_id,
        machine: machine.clone(),
        volume,
        kind,
        sealed,
        sealed_package,
        fingerprint,
        state: KeyState::Disclosed,
        escrowed_at: Timestamp(4),
        escrowed_by: "spiffe://acme/agent/PC-0001".parse().unwrap(),
        position: position(),
    };
    let replaced_by = Some(KeyId(Uuid::from_u128(0x23)));
    let history =
        KeyHistory { disclosed_at: Some(Timestamp(5)), retired_at: Some(Timestamp(6)), replaced_by };
    let key = StoredKey { key, history, made_at: Some(Timestamp(7)) };
    let (name, id) = (machine.row_key(), key_id.row_key());
    let old = RawRows::default().with(5, &name, "row machine").with(6, &id, "row key");
    let old = old.with(18, &id, "row key-history").with(32, &id, "row key-origin");

    let rows = old.clone().with(7, &[&name[..], &[0], &id].concat(), "row machine-key").loaded();
    let first_seen = Computer::first_heard_of(machine.clone(), Timestamp(1));
    let computer = Computer { keys_apart: 1, rotation_owed_since: Some(Timestamp(3)), ..first_seen };
    assert_eq!(rows.all::<Computer>(), [computer]);
    assert_eq!(recent_keys_of(&rows, &machine).unwrap(), std::slice::from_ref(&key));
    let ListedUsers(users) = ListedUsers::read(&rows, &ListedUsers::row_key(&machine)).unwrap().unwrap();
    assert_eq!(users, [(user.unwrap(), Timestamp(2))]);

    let rows = old.with(31, &name, "row older-key").loaded();
    assert_eq!(archived_keys_of(&rows, &machine, 9).unwrap(), std::slice::from_ref(&key));
    assert_eq!((key_of(&rows, key_id).unwrap(), rows.all::<Computer>()[0].key_count()), (key, 0));
}

#[test]
fn a_damaged_part_is_reported_and_costs_neither_its_computer_nor_its_key() {
    for table in [18, 21, 28, 32] {
        let mut old = RawRows::default().with(5, &[1], "row machine").with(6, &[1], "row key");
        old.set(table, &[1], &|bytes| bytes.push(1));
        let load = |table, value: &[u8]| load_row(&old, table, &[1], value, &mut |_, _, _| {});
        assert!(load(table, &[1]).is_err(), "{table}");
        load(5, &stored("row machine").unwrap()).unwrap();
        load(6, &stored("row key").unwrap()).unwrap();
    }
}

#[test]
fn the_states_and_kinds_of_keys_keep_their_numbers() {
    let states = vec![
        ("key-state active", KeyState::Active),
        ("key-state disclosed", KeyState::Disclosed),
        ("key-state pending", KeyState::Pending),
        ("key-state retired", KeyState::Retired),
        ("key-state disputed", KeyState::Disputed),
        ("key-state withdrawn", KeyState::Withdrawn),
    ];
    check_every(states, |state| state);
    let kinds = SecretKind::ALL.map(|kind| (format!("secret-kind {kind}"), kind));
    check_every(kinds.iter().map(|(name, kind)| (name.as_str(), *kind)).collect(), |kind| kind);
}
