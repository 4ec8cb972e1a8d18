//! Tests of the bounds, and of a state with missing rows. The scripts and properties in `domain/tests` cover the
//! rest.

use strongroom_values::ids::{KeyId, Role, Timestamp};
use strongroom_values::inventory::{Description, ImportedMachine};
use strongroom_values::key_state::KeyState;
use strongroom_values::limits::TEXT_MAX_BYTES;
use strongroom_values::tally::DAY_MS;
use uuid::Uuid;

use super::*;
use super::{Action, Reply};
use crate::approvals::reveal::{APPROVALS_MAX, Approval};
use crate::callers::denial::DENIALS_PER_HOUR_MAX;
use crate::callers::source::SOURCE_ADDRESS_MAX_BYTES;
use crate::compliance::upload::{COMPLIANCE_BATCH_MAX, Contact, UploadOutcome};
use crate::computers::reported::MachineReport;
use crate::computers::reported::history::CHANGES_MAX;
use crate::computers::{
    self, Computer, MACHINES_PER_ENTRY_MAX, USERS_PER_MACHINE_MAX, add_key, all_keys_of, change_key,
};
use crate::context::requests::REQUESTS_MAX;
use crate::filing::rotation::ConfirmKey;
use crate::import_log::ImportOutcome;
use crate::keys::{FIND_ROWS_MAX, KEYS_PER_MACHINE_MAX, KeyRecord};
use crate::policy::commands::SetPolicy;
use crate::policy::reason::{REASON_MAX_BYTES, check_reason};
use crate::reveals::{Reveal, RevealEvent};
use crate::search::find::{FIND_BRIEFLY_ROWS_MAX, FIND_LIMIT_MAX, Query};
use crate::state::{Row as _, StateExt as _, Table};
use crate::testing::{
    self, TestReplica, apply, command, escrow, machine, plain, report, reveal, use_up_archive,
};
use crate::trail::{AuditEvent, AuditRecord};
use crate::{approvals, audit, search};

/// How many keys of the machine an escrow looks at.
fn looked_at(replica: &TestReplica) -> usize {
    computers::required(&replica.state, &machine()).unwrap().key_count()
}

#[test]
#[cfg_attr(not(thorough), ignore = "CI runs it")]
fn a_machine_that_rotates_for_years_always_has_room_and_no_escrow_looks_at_what_it_left_behind() {
    let mut replica = TestReplica::new();
    let rotations = KEYS_PER_MACHINE_MAX as u128 + 50;
    for number in 1..=rotations {
        let next = escrow(number);
        let kept = replica.apply(Role::Importer, Action::EscrowPending(next.clone()));
        assert!(matches!(kept, Reply::Escrowed(_)), "{number}");
        let confirm = ConfirmKey { machine: machine(), key_id: next.key_id };
        let confirmed = replica.apply(Role::Importer, Action::ConfirmKey(confirm));
        assert!(matches!(confirmed, Reply::KeyConfirmed(_)), "{number}: {confirmed:?}");
        assert!(looked_at(&replica) <= 32, "{number}");
    }
    // All of them are there, the one in use first.
    let query = Query { machine: Some(machine()), limit: FIND_LIMIT_MAX, ..Query::default() };
    let found = search::find(&replica.state, &query).unwrap();
    assert_eq!((found.keys.len(), found.truncated), (FIND_LIMIT_MAX, true));
    assert_eq!(found.keys[0].key.id, KeyId(Uuid::from_u128(rotations)));
    let known = computers::machine(&replica.state, &machine()).unwrap().unwrap();
    assert_eq!(all_keys_of(&replica.state, &known.id).unwrap().len(), rotations as usize);
    // The first one again is the same key.
    let again = replica.apply(Role::Importer, Action::Escrow(escrow(1)));
    assert!(matches!(again, Reply::Escrowed(kept) if kept.already_escrowed));
}

#[test]
fn a_machine_that_confirms_nothing_has_room_until_it_keeps_too_many_within_a_day() {
    let mut replica = TestReplica::new();
    replica.apply(Role::Importer, Action::Escrow(escrow(1)));
    fill(&mut replica, KEYS_PER_MACHINE_MAX);
    use_up_archive(&mut replica.state, Timestamp(1));
    let mut keep = |number: u128, at: u64| {
        let reply = replica.apply_at(Role::Importer, Timestamp(at), Action::Escrow(escrow(number)));
        (reply, looked_at(&replica))
    };
    let most = KEYS_PER_MACHINE_MAX as u128;
    let (refused, _) = keep(most + 1, 2);
    assert!(matches!(refused, Reply::Refused(Refusal::Conflict(why)) if why.contains("1024 keys")));
    let (kept, looked_at) = keep(most + 1, DAY_MS + 1);
    assert!(matches!(kept, Reply::Escrowed(kept) if !kept.already_escrowed), "the day is over");
    assert_eq!(looked_at, KEYS_PER_MACHINE_MAX * 3 / 4 + 1, "the oldest gave way");
}

/// Gives the machine, which has one key, `count` of them.
fn fill(replica: &mut TestReplica, count: usize) {
    let key = computers::key(&replica.state, KeyId(Uuid::from_u128(1))).unwrap().unwrap();
    for number in 2..=count as u128 {
        let id = KeyId(Uuid::from_u128(number));
        add_key(&mut replica.state, KeyRecord { id, ..key.clone() }.into(), false).unwrap();
    }
}

#[test]
fn a_machine_with_the_most_keys_gets_no_other_but_keeps_answering_for_those_it_has() {
    let mut replica = TestReplica::new();
    let most = KEYS_PER_MACHINE_MAX as u128;
    replica.apply(Role::Importer, Action::Escrow(escrow(1)));
    fill(&mut replica, KEYS_PER_MACHINE_MAX - 1);
    let last = replica.apply(Role::Importer, Action::Escrow(escrow(most)));
    assert!(matches!(last, Reply::Escrowed(_)));
    use_up_archive(&mut replica.state, Timestamp(1));
    let before = replica.state.clone();
    let reply = replica.apply(Role::Importer, Action::Escrow(escrow(most + 1)));
    assert!(matches!(reply, Reply::Refused(Refusal::Conflict(why)) if why.contains("1024 keys")));
    assert_eq!(replica.state, before);
    assert!(
        matches!(replica.apply(Role::Importer, Action::Escrow(escrow(most))), Reply::Escrowed(kept) if kept.already_escrowed)
    );

    // As many as one answer holds; the result is marked as truncated.
    let query = Query { machine: Some(machine()), limit: FIND_LIMIT_MAX, ..Query::default() };
    let found = search::find(&replica.state, &query).unwrap();
    assert_eq!((found.keys.len(), found.truncated), (FIND_LIMIT_MAX, true));
    assert_eq!(search::find_briefly(&replica.state, &query).unwrap(), None);
}

#[test]
fn a_brief_search_finds_what_a_search_finds_or_says_that_it_would_take_longer() {
    let mut replica = TestReplica::new();
    for number in 1..=FIND_BRIEFLY_ROWS_MAX as u128 + 1 {
        replica.apply(Role::Importer, Action::Escrow(escrow(number)));
        for limit in [0, 1] {
            let query = Query { machine: Some(machine()), limit, ..Query::default() };
            let brief = search::find_briefly(&replica.state, &query).unwrap();
            let found = search::find(&replica.state, &query).unwrap();
            let is_brief = number as usize <= FIND_BRIEFLY_ROWS_MAX;
            assert_eq!(brief, is_brief.then_some(found), "{number} keys, at most {limit}");
        }
    }
}

#[test]
#[cfg_attr(not(thorough), ignore = "CI runs it")]
fn the_oldest_remembered_request_is_forgotten_and_the_others_are_not() {
    let mut replica = TestReplica::new();
    replica.apply(Role::Importer, Action::Escrow(escrow(1)));
    let [first, second] = [1, 2].map(|n| command(u128::MAX - n, Role::HelpdeskAdvanced, reveal()));
    let first_reply = replica.again(&first);
    let second_reply = replica.again(&second);
    for _ in 2..REQUESTS_MAX {
        replica.apply(Role::HelpdeskAdvanced, reveal());
    }
    assert_eq!(replica.again(&first), first_reply);

    replica.apply(Role::HelpdeskAdvanced, reveal());
    assert_eq!(replica.state.count(Table::Request) as u64, REQUESTS_MAX);
    assert_eq!(replica.state.count(Table::RequestSlot) as u64, REQUESTS_MAX);
    assert_eq!(replica.again(&second), second_reply);
    assert_ne!(replica.again(&first), first_reply);
}

#[test]
fn a_search_that_matches_nothing_ends_and_says_that_it_did_not_look_at_everything() {
    let mut replica = TestReplica::new();
    replica.apply(Role::Importer, Action::Escrow(escrow(0)));
    let key: KeyRecord = computers::key(&replica.state, KeyId(Uuid::nil())).unwrap().unwrap();
    for number in 1..=FIND_ROWS_MAX as u128 {
        let copy = KeyRecord { id: KeyId(Uuid::from_u128(number)), ..key.clone() };
        add_key(&mut replica.state, copy.into(), true).unwrap();
    }
    let query = Query {
        key_id_prefix: Some("00000000".parse().unwrap()),
        machine: Some("PC-0002".parse().unwrap()),
        ..Query::default()
    };
    let found = search::find(&replica.state, &query).unwrap();
    assert_eq!((found.keys.len(), found.truncated), (0, true));
}

#[test]
fn a_retired_or_pending_key_stays_so_when_it_is_revealed() {
    for state in [KeyState::Retired, KeyState::Pending] {
        let mut replica = TestReplica::new();
        replica.apply(Role::Importer, Action::Escrow(escrow(1)));
        let id = KeyId(Uuid::from_u128(1));
        change_key(&mut replica.state, id, |stored| stored.key.state = state).unwrap();
        assert!(matches!(replica.apply(Role::HelpdeskAdvanced, reveal()), Reply::Revealed(_)));
        assert_eq!(computers::key(&replica.state, id).unwrap().unwrap().state, state);
    }
}

#[test]
fn a_replica_that_lost_a_row_stops_instead_of_answering() {
    let mut replica = TestReplica::new();
    // With its package, the key has a row of its own.
    let with_package = crate::escrow::Escrow { sealed_package: Some(escrow(1).sealed), ..escrow(1) };
    replica.apply(Role::Importer, Action::Escrow(with_package.clone()));
    replica.state.delete::<Computer>(&machine().row_key());
    let before = replica.state.clone();
    let position = LogPosition { term: 1, index: 9 };
    for action in [reveal(), Action::Escrow(with_package)] {
        let role = if matches!(action, Action::Reveal(_)) { Role::HelpdeskAdvanced } else { Role::Importer };
        let error = apply(&mut replica.state, position, &command(9, role, action)).unwrap_err();
        assert!(error.to_string().contains("has no row 50432d30303031"), "{error}");
        assert_eq!(replica.state, before);
    }
}

#[test]
fn a_source_address_is_bounded() {
    let mut replica = TestReplica::new();
    let mut long = command(7, Role::Importer, Action::Escrow(escrow(1)));
    long.source.address = "x".repeat(SOURCE_ADDRESS_MAX_BYTES + 1);
    assert!(
        matches!(replica.again(&long), Reply::Refused(Refusal::Invalid(invalid)) if invalid.field == "source")
    );
}

#[test]
fn a_reason_is_bounded_and_kept_without_white_space_around_it() {
    assert_eq!(check_reason("\t lost PIN \n"), Ok("lost PIN"));
    assert!(check_reason(&"x".repeat(REASON_MAX_BYTES)).is_ok());
    assert_eq!(check_reason(&"x".repeat(REASON_MAX_BYTES + 1)).unwrap_err().field, "reason");
}

fn compliance(replica: &mut TestReplica, reports: Vec<MachineReport>) -> Reply {
    replica.apply(Role::Importer, Action::ReportCompliance(reports))
}

#[test]
fn a_batch_of_uploads_is_bounded() {
    let mut replica = TestReplica::new();
    let contact = Contact { machine: machine(), at: Timestamp(1), digest: [0; 32] };
    for count in [0, COMPLIANCE_BATCH_MAX + 1] {
        let before = replica.state.clone();
        let reply = compliance(&mut replica, vec![report("PC-0001", 1, 1); count]);
        assert!(matches!(reply, Reply::Refused(Refusal::Invalid(invalid)) if invalid.field == "reports"));
        let reply = replica.apply(Role::Importer, Action::NoteContact(vec![contact.clone(); count]));
        assert!(matches!(reply, Reply::Refused(Refusal::Invalid(invalid)) if invalid.field == "contacts"));
        assert_eq!(replica.state, before);
    }
    let reply = compliance(&mut replica, vec![report("PC-0001", 1, 1); COMPLIANCE_BATCH_MAX]);
    assert!(matches!(reply, Reply::ComplianceNoted(outcomes) if outcomes.len() == COMPLIANCE_BATCH_MAX));
}

#[test]
fn the_history_of_a_machine_is_bounded_and_no_row_of_it_stays_behind() {
    let mut replica = TestReplica::new();
    for at in 0..CHANGES_MAX as u64 + 9 {
        compliance(&mut replica, vec![report("PC-0001", at, at % 2)]);
    }
    assert_eq!(replica.state.count(Table::ComplianceChange), CHANGES_MAX);
    let changes = computers::compliance_changes(&replica.state, &machine()).unwrap();
    assert_eq!(changes[0].at, Timestamp(9));
    let contact = computers::last_contact(&replica.state, &machine()).unwrap().unwrap();
    assert_eq!(contact.said.and_then(|said| said.dropped), Some(Timestamp(8)));
}

#[test]
fn apply_checks_reports_again() {
    let mut replica = TestReplica::new();
    let long = MachineReport { model: "x".repeat(TEXT_MAX_BYTES + 1), ..report("PC-0001", 1, 1) };
    let before = replica.state.clone();
    let Reply::ComplianceNoted(outcomes) = compliance(&mut replica, vec![long]) else { panic!("noted") };
    assert!(
        matches!(&outcomes[..], [UploadOutcome::Refused(Refusal::Invalid(invalid))] if invalid.field == "model")
    );
    assert_eq!(replica.state, before);
}

#[test]
fn an_import_forgets_no_user_that_a_device_named() {
    let mut replica = TestReplica::new();
    let user = |number: usize| format!(r"CORP\user{number}");
    for number in 2..USERS_PER_MACHINE_MAX {
        let report = testing::report(machine().as_str(), number as u64, 0);
        compliance(
            &mut replica,
            vec![MachineReport { users: vec![user(number).parse().unwrap()], ..report }],
        );
    }
    let named = |users: &[&str]| ImportedMachine {
        machine: machine(),
        description: Description::default(),
        users: users.iter().map(|user| user.parse().unwrap()).collect(),
    };
    let known = user(5);
    let import = vec![named(&[r"CORP\x", r"CORP\y", &known, r"CORP\z"])];
    let reply = replica.apply(Role::Importer, Action::ImportMachines(plain(import.clone())));
    assert_eq!(reply, Reply::MachinesImported(vec![ImportOutcome::Noted]));
    let users = computers::machine(&replica.state, &machine()).unwrap().unwrap().access.users();
    assert_eq!((users.len(), replica.state.count_terms(crate::state::terms::TermKind::User)), (65, 65));
    assert!((2..USERS_PER_MACHINE_MAX).all(|number| users.contains(&user(number).parse().unwrap())));
    let reply = replica.apply(Role::Importer, Action::ImportMachines(plain(import)));
    assert_eq!(reply, Reply::MachinesImported(vec![ImportOutcome::KnownBefore]));
    for count in [0, MACHINES_PER_ENTRY_MAX + 1] {
        let reply = replica.apply(Role::Importer, Action::ImportMachines(plain(vec![named(&[]); count])));
        assert!(matches!(reply, Reply::Refused(Refusal::Invalid(_))), "{count}");
    }
}

/// A cluster that has a desk, and a key that every reveal needs an approval for.
fn with_approvals() -> TestReplica {
    let mut replica = TestReplica::new();
    let policy = r#"{"approval": {"machines": ["*"]}}"#.to_owned();
    replica.apply(Role::Officer, Action::SetPolicy(SetPolicy { policy, replaces: 0 }));
    replica.apply(Role::Importer, Action::Escrow(escrow(1)));
    replica
}

#[test]
fn a_reveal_for_which_too_many_wait_already_is_on_record_as_denied() {
    let mut replica = with_approvals();
    replica.apply(Role::HelpdeskAdvanced, reveal());
    let waiting = approvals::open_reveals(&replica.state, Timestamp(1)).unwrap().remove(0);
    for number in 1..APPROVALS_MAX as u128 {
        replica.state.put(&Approval { key_id: KeyId(Uuid::from_u128(number << 64)), ..waiting.clone() });
    }
    replica.state.delete::<Approval>(&waiting.key());
    replica.state.put(&Approval { key_id: KeyId(Uuid::from_u128(7 << 96)), ..waiting.clone() });
    let reply = replica.apply(Role::HelpdeskAdvanced, reveal());
    assert!(
        matches!(&reply, Reply::Refused(Refusal::Conflict(why)) if why.contains("are waiting for approval")),
        "{reply:?}"
    );
    let newest = audit::heads(&replica.state).unwrap().audit.sequence;
    let record = AuditRecord::after(&replica.state, newest - 1, 1).unwrap().remove(0);
    assert!(
        matches!(record.event, AuditEvent::Reveals(RevealEvent::Reveal { denied: Some(_), .. })),
        "{:?}",
        record.event
    );
}

#[test]
fn requests_for_approval_with_ever_new_reasons_are_bounded_like_denials() {
    let mut replica = with_approvals();
    let mut asked = 0;
    for number in 0..2 * DENIALS_PER_HOUR_MAX {
        let (key_id, reason) = (KeyId(Uuid::from_u128(1)), format!("reason {number}"));
        let reveal = Action::Reveal(Reveal { key_id, user: None, reason });
        asked += u32::from(matches!(replica.apply(Role::HelpdeskAdvanced, reveal), Reply::ApprovalAsked(_)));
    }
    assert_eq!(asked, DENIALS_PER_HOUR_MAX);
}
