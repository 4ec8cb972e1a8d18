//! A reveal stays in the reports of every machine that its key has belonged to.

use strongroom_domain::audit::{self, EventKind};
use strongroom_domain::computers::{self, MACHINES_PER_ENTRY_MAX};
use strongroom_domain::corrections::Correction;
use strongroom_domain::import_log::ImportEvent;
use strongroom_domain::reports::{AuditedRequest, RecoveryFilter};
use strongroom_domain::testing::plain;
use strongroom_domain::trail::query::{Filter, Window};
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_trail::line::LINE_MAX_BYTES;
use strongroom_values::limits::USERS_MAX;

use super::*;

/// Key 1 is on `CEO-1`, and key 2 on `OWN-PC`. `OTHER` never has either.
fn company() -> Fleet {
    let mut fleet = Fleet::new();
    for (machine, number) in [("CEO-1", 1), ("OWN-PC", 2), ("OTHER", 3)] {
        fleet.escrow(&named(machine), number, None);
    }
    fleet
}

fn move_key(fleet: &mut Fleet, key_id: KeyId, to: &str) {
    fleet.correct(Correction::MoveKey { key_id, to: id(to) });
}

fn ask_for(fleet: &mut Fleet, key_id: KeyId) {
    fleet.try_to(&caller(Role::HelpdeskAdvanced, "lead"), reveal(key_id.0.as_u128()));
}

fn records(fleet: &Fleet, filter: &Filter) -> Vec<AuditRecord> {
    let rows = &fleet.replica.state;
    let mut window = Window { after: 0, to: audit::heads(rows).unwrap().audit.sequence };
    let mut found = Vec::new();
    while !window.is_empty() {
        found.extend(window.next_records(rows, filter, false).unwrap());
    }
    found
}

fn about(machine: &str, kinds: &[EventKind]) -> Filter {
    Filter { machines: vec![machine.to_owned()], kinds: kinds.to_vec(), ..Filter::default() }
}

/// How many requests for keys each machine has. The trail and the recovery audit must agree.
#[track_caller]
fn requests<const N: usize>(fleet: &Fleet, machines: [&str; N]) -> [usize; N] {
    let all = records(fleet, &Filter::default());
    machines.map(|machine| {
        let filter = RecoveryFilter { machine: Some(machine.parse().unwrap()), ..RecoveryFilter::default() };
        let audited = all.iter().filter_map(AuditedRequest::in_record);
        let reported = audited.filter(|own| own.passes(&fleet.replica.state, &filter).unwrap()).count();
        let kinds = [EventKind::KeysShown, EventKind::KeysDenied, EventKind::Approvals];
        assert_eq!(records(fleet, &about(machine, &kinds)).len(), reported, "{machine}");
        reported
    })
}

#[test]
fn a_reveal_between_two_moves_is_listed_for_both_machines() {
    let mut fleet = company();
    move_key(&mut fleet, key_id(1), "OWN-PC");
    ask_for(&mut fleet, key_id(1));
    ask_for(&mut fleet, key_id(2));
    assert_eq!(requests(&fleet, ["ceo-1", "OWN-PC", "OTHER"]), [1, 2, 0]);
    assert_eq!(records(&fleet, &about("CEO-1", &[EventKind::KeysShown])).len(), 1);
    assert_eq!(records(&fleet, &about("CEO-1", &[EventKind::Machines])).len(), 1, "the move away");
    move_key(&mut fleet, key_id(1), "CEO-1");
    assert_eq!(requests(&fleet, ["CEO-1", "OWN-PC", "OTHER"]), [1, 2, 0]);
    let by_another = Filter { actor: Some("nobody".to_owned()), ..about("CEO-1", &[]) };
    assert!(records(&fleet, &by_another).is_empty(), "the other conditions still hold");
}

#[test]
fn a_reveal_follows_its_key_to_a_later_machine() {
    let mut fleet = company();
    ask_for(&mut fleet, key_id(1));
    move_key(&mut fleet, key_id(1), "OWN-PC");
    assert_eq!(requests(&fleet, ["CEO-1", "OWN-PC", "OTHER"]), [1, 1, 0]);
}

#[test]
fn a_request_for_approval_is_listed_for_the_machine_that_the_key_has_left() {
    let mut fleet = company();
    fleet.set_policy(r#"{"approval": {"machines": ["CEO-*"]}}"#);
    move_key(&mut fleet, key_id(1), "OWN-PC");
    ask_for(&mut fleet, key_id(1));
    assert_eq!(records(&fleet, &about("CEO-1", &[EventKind::Approvals])).len(), 1);
    assert_eq!(requests(&fleet, ["CEO-1", "OWN-PC", "OTHER"]), [1, 1, 0]);
}

#[test]
fn renames_and_merges_of_either_machine_hide_no_reveal() {
    let mut fleet = company();
    move_key(&mut fleet, key_id(1), "OWN-PC");
    ask_for(&mut fleet, key_id(1));
    for (machine, to) in [("CEO-1", "SPARE"), ("SPARE", "BOARD-1"), ("OWN-PC", "DESK-7")] {
        fleet.correct(Correction::Rename { machine: id(machine), to: id(to) });
    }
    assert_eq!(requests(&fleet, ["BOARD-1", "DESK-7", "OTHER"]), [1, 1, 0]);
    fleet.correct(Correction::Merge { machine: id("BOARD-1"), into: id("OTHER") });
    assert_eq!(requests(&fleet, ["DESK-7", "OTHER"]), [1, 1]);
}

#[test]
fn a_reveal_is_found_after_its_key_has_got_another_id() {
    let mut fleet = company();
    // Another secret with the id of key 1 is stored as disputed, under an id of its own.
    let rival = Escrow { fingerprint: escrow(9).fingerprint, ..fleet.key("CEO-1", "", 1, None) };
    let disputed = key_id(1).beside(&rival.fingerprint);
    fleet.try_to(&named("CEO-1"), Action::Escrow(rival));
    ask_for(&mut fleet, key_id(1));
    ask_for(&mut fleet, disputed);

    fleet.correct(Correction::RestoreKey { key_id: disputed });
    assert!(computers::key(&fleet.replica.state, disputed).unwrap().is_none());
    fleet.correct(Correction::Rename { machine: id("CEO-1"), to: id("BOARD-1") });
    assert_eq!(requests(&fleet, ["BOARD-1", "OTHER"]), [2, 0]);
    move_key(&mut fleet, key_id(1).beside(&escrow(1).fingerprint), "OWN-PC");
    assert_eq!(requests(&fleet, ["BOARD-1", "OWN-PC", "OTHER"]), [2, 1, 0]);
}

#[test]
fn an_import_of_users_is_found_by_each_of_its_machines_and_users() {
    let mut fleet = company();
    let rows = [("CEO-1", ADA), ("OWN-PC", BEN)].map(|(machine, name)| ImportedMachine {
        machine: id(machine),
        description: Description::default(),
        users: vec![user(name)],
    });
    fleet.run(&caller(Role::Importer, "import"), Action::ImportMachines(plain(rows)));
    let imports = |filter: Filter| {
        let is_import =
            |own: &&AuditRecord| matches!(own.event, AuditEvent::Imports(ImportEvent::UsersImported { .. }));
        records(&fleet, &filter).iter().filter(is_import).count()
    };
    assert_eq!(["ceo-1", "OWN-PC", "OTHER"].map(|machine| imports(about(machine, &[]))), [1, 1, 0]);
    let of_user = |name: &str| Filter { user: Some(user(name)), ..Filter::default() };
    assert_eq!([ADA, BEN, THIEF].map(|name| imports(of_user(name))), [1, 1, 0]);
    assert_eq!(imports(Filter { user_name: Some("BEN".to_owned()), ..Filter::default() }), 1);
    let on_ceo = |name: &str| Filter { user: Some(user(name)), ..about("CEO-1", &[]) };
    assert_eq!([ADA, BEN].map(|name| imports(on_ceo(name))), [1, 0], "both must hold for one machine");
}

#[test]
fn the_records_of_a_large_import_fit_into_the_lines_of_an_export() {
    let mut fleet = Fleet::new();
    let row = |number: usize| ImportedMachine {
        machine: id(&format!("PC-{number}")),
        description: Description::default(),
        users: (0..USERS_MAX).map(|own| user(&format!(r"ENGINEERING\{own:x>60}"))).collect(),
    };
    let rows = (0..MACHINES_PER_ENTRY_MAX).map(row);
    fleet.run(&caller(Role::Importer, "import"), Action::ImportMachines(plain(rows)));
    let mut listed = 0;
    for record in records(&fleet, &Filter::default()) {
        assert!(record.line().len() <= LINE_MAX_BYTES);
        if let AuditEvent::Imports(ImportEvent::UsersImported { machines, .. }) = record.event {
            listed += machines.len();
        }
    }
    assert_eq!(listed, MACHINES_PER_ENTRY_MAX);
}
