//! Purging a machine, and forgetting a person.

use strongroom_domain::computers;
use strongroom_domain::salvage::keys::{missing, salvaged};
use strongroom_domain::state::Table;

use super::*;

impl Fleet {
    pub(crate) fn purge(&mut self, by: &str, machine: &str) -> Reply {
        self.try_correct(&officer(by), Correction::Purge { machine: id(machine), all_keys: true })
    }

    pub(crate) fn retire_and_purge(&mut self, machine: &str) {
        self.retire(machine);
        self.wait(30);
        assert_eq!(self.purge("olga", machine), Reply::Done);
        while self.purge("otto", machine) == Reply::Unfinished {}
    }

    /// The rows that have `text`, apart from the audit trail and the memory of requests.
    fn traces_of(&self, text: &str) -> Vec<String> {
        let rows = self
            .replica
            .state
            .encoded()
            .filter(|(table, ..)| !matches!(table, Table::Audit | Table::Request));
        let rows = rows
            .map(|(table, key, value)| format!("{table:?} {}", [key, b" ", value].concat().escape_ascii()));
        rows.map(|row| row.to_lowercase()).filter(|row| row.contains(text)).collect()
    }
}

#[test]
fn a_purge_needs_a_retirement_the_wait_and_two_officers() {
    let mut fleet = Fleet::new();
    fleet.escrow(&named("PC-1"), 1, None);
    fleet.escrow(&named("PC-2"), 2, None);
    assert!(refusal(fleet.purge("olga", "PC-1")).contains("machine retire"));
    fleet.retire("PC-1");
    fleet.wait(29);
    assert!(refusal(fleet.purge("olga", "PC-1")).contains("30 days"));
    fleet.wait(1);
    for (by, days) in [("olga", 0), ("olga", 7), ("otto", 0)] {
        assert_eq!(fleet.purge(by, "PC-1"), Reply::Done);
        fleet.wait(days);
    }
    assert_eq!(fleet.all_keys().len(), 2, "one officer twice, or a request that has expired");
    fleet.correct(Correction::MoveKey { key_id: key_id(2), to: id("PC-1") });
    assert!(refusal(fleet.purge("olga", "PC-1")).contains("30 days"), "a key that was moved in waits too");
    fleet.wait(30);
    assert!(refusal(fleet.purge("olga", "PC-1")).contains("may still be needed"));
    fleet.correct(Correction::WithdrawKey { key_id: key_id(2), reason: String::new() });
    assert_eq!(fleet.purge("olga", "PC-1"), Reply::Done);
    fleet.report(&named("PC-1"), &[], &[1]);
    assert!(refusal(fleet.purge("otto", "PC-1")).contains("still in service"), "its device is back");
}

#[test]
fn each_officer_must_agree_to_delete_keys_that_may_be_of_two_computers() {
    let plain = |fleet: &mut Fleet, by, machine| {
        fleet.try_correct(&officer(by), Correction::Purge { machine: id(machine), all_keys: false })
    };
    let mut fleet = Fleet::new();
    fleet.file(&[line("PC-1", 1, None), line("PC-3", 5, None)]);
    fleet.file(&[line("PC-1", 2, None)]);
    fleet.escrow(&named("PC-2"), 3, None);
    fleet.rotate(&named("PC-2"), 4);
    ["PC-1", "PC-2", "PC-3"].into_iter().for_each(|machine| fleet.retire(machine));
    fleet.wait(30);

    // One agent has sent both keys of PC-2, and PC-3 has only one.
    for (by, machine) in [("olga", "PC-2"), ("otto", "PC-2"), ("olga", "PC-3"), ("otto", "PC-3")] {
        assert_eq!(plain(&mut fleet, by, machine), Reply::Done);
    }
    let why = refusal(plain(&mut fleet, "olga", "PC-1"));
    assert!(why.contains(&format!("{} and {}", key_id(1), key_id(2))) && why.contains("--all-keys"), "{why}");
    assert_eq!(fleet.purge("olga", "PC-1"), Reply::Done);
    assert_eq!(refusal(plain(&mut fleet, "otto", "PC-1")), why);
    assert_eq!(fleet.all_keys().len(), 2);
    assert_eq!(fleet.purge("otto", "PC-1"), Reply::Done);
    assert_eq!(fleet.all_keys(), []);
}

#[test]
fn a_purge_spares_the_key_of_a_new_computer_with_a_retired_name() {
    let mut fleet = Fleet::new();
    fleet.file(&[line("PC-1", 1, Some(ADA))]);
    fleet.retire("PC-1");
    fleet.file(&[line("PC-1", 2, Some(BEN))]);
    fleet.wait(30);
    fleet.purge("olga", "PC-1");
    fleet.retire("PC-1");
    assert!(refusal(fleet.purge("otto", "PC-1")).contains(&key_id(2).to_string()));
    fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("OLD") });
    fleet.correct(Correction::MoveKey { key_id: key_id(2), to: id("PC-1") });
    fleet.retire_and_purge("OLD");
    assert_eq!(fleet.keys(), ["PC-1 2=2 active"]);
}

#[test]
fn a_purge_spares_a_key_that_a_source_has_listed_since_the_retirement() {
    for is_listed_after_request in [false, true] {
        let mut fleet = Fleet::new();
        fleet.file(&[line("PC-1", 1, Some(ADA))]);
        let replacement = [line("PC-1", 2, Some(BEN))];
        fleet.file(&replacement);
        fleet.retire("PC-1");
        if !is_listed_after_request {
            fleet.file(&replacement);
        }
        fleet.wait(30);
        assert_eq!(fleet.purge("olga", "PC-1") == Reply::Done, is_listed_after_request);
        if is_listed_after_request {
            fleet.file(&replacement);
        }
        let why = refusal(fleet.purge("otto", "PC-1"));
        assert!(
            why.contains(&format!("needed: {0}. Key {0} has arrived, or a source has listed", key_id(2))),
            "{why}"
        );
        assert!(why.contains(&format!("strongroom key move {} --to", key_id(2))), "{why}");
        fleet.correct(Correction::MoveKey { key_id: key_id(2), to: id("PC-2") });
        fleet.retire_and_purge("PC-1");
        assert_eq!(fleet.keys(), ["PC-2 2=2 active"]);
    }
}

#[test]
fn a_key_that_arrives_after_the_request_is_not_covered_by_it() {
    let mut fleet = Fleet::new();
    let notes = RowNotes { is_retired: Some(true), ..RowNotes::default() };
    fleet.set_policy(r#"{"retention": {"purge_after_days": 0}}"#);
    fleet.file(&[Line { notes, ..line("PC-1", 1, None) }]);
    assert_eq!(fleet.purge("olga", "PC-1"), Reply::Done);
    fleet.file(&[Line { notes, ..line("PC-1", 2, None) }]);
    assert_eq!(fleet.purge("otto", "PC-1"), Reply::Done);
    assert_eq!(fleet.all_keys().len(), 2, "the second officer has only made a new request");
}

#[test]
fn a_row_that_calls_its_computer_retired_stops_no_purge() {
    for (is_retired, is_purged) in [(Some(true), true), (None, false)] {
        let mut fleet = Fleet::new();
        let notes = RowNotes { is_retired: Some(true), ..RowNotes::default() };
        fleet.file(&[1, 2].map(|key| Line { notes, ..line("PC-1", key, None) }));
        fleet.wait(1);
        fleet.file(
            &[2, 3].map(|key| Line { notes: RowNotes { is_retired, ..notes }, ..line("PC-1", key, None) }),
        );
        fleet.wait(30);
        fleet.purge("olga", "PC-1");
        fleet.purge("otto", "PC-1");
        assert_eq!(fleet.all_keys().len(), if is_purged { 0 } else { 3 }, "{is_retired:?}");
    }
}

#[test]
fn a_purge_spares_a_namesake_that_was_imported_while_the_retired_computer_still_called() {
    let (mut fleet, laptop) = (Fleet::new(), self_named("PC-1", 1));
    fleet.escrow(&laptop, 1, None);
    fleet.wait(1);
    fleet.file(&[line("PC-1", 2, Some(BEN))]);
    fleet.wait(2);
    fleet.report(&laptop, &[], &[1]);
    fleet.retire("PC-1");
    fleet.wait(30);
    assert!(refusal(fleet.purge("olga", "PC-1")).contains("two computers seem to have that name"));
    fleet.correct(Correction::MoveKey { key_id: key_id(2), to: id("PC-2") });
    fleet.retire_and_purge("PC-1");
    assert_eq!(fleet.keys(), ["PC-2 2=2 active"]);
}

#[test]
fn a_purge_leaves_nothing_of_a_machine_and_only_its_device_brings_a_key_back() {
    let mut fleet = Fleet::new();
    fleet.file(&[line("WAS-1", 1, Some(BEN))]);
    let laptop = fleet.enrol(EnrolmentScope::KnownMachines, "WAS-1", 1).unwrap();
    (1..=300).for_each(|key| fleet.escrow(&laptop, key, None));
    fleet.rename(&laptop, "Desk", &[ADA], &[1]);
    fleet.correct(Correction::Rename { machine: id("WAS-1"), to: id("pc-1.corp.example") });
    let old_disk = fleet.replica.state.clone();
    fleet.retire_and_purge("pc-1.corp.example");
    for trace in ["pc-1", "was-1", "desk", "\\ada", "\\ben"] {
        assert_eq!(fleet.traces_of(trace), NONE);
    }
    let key = computers::key(&old_disk, key_id(1)).unwrap().unwrap();
    assert_eq!(missing(&fleet.replica.state, key.id, &key.fingerprint, None).unwrap(), None);
    fleet.run(&officer("olga"), Action::Salvage(vec![salvaged(&old_disk, key).unwrap()]));
    assert!(matches!(fleet.file(&[line("PC-1", 1, None)]).1[0], EscrowAnswer::Refused(Refusal::NotFound(_))));
    assert_eq!([Table::KeyApart, Table::Computer].map(|table| fleet.replica.state.count(table)), [0, 0]);
    fleet.escrow(&named("PC-1"), 1, None);
    assert_eq!(fleet.keys(), ["PC-1 1=1 active"]);
}

#[test]
fn a_cut_off_key_of_a_purged_machine_is_kept_as_disputed_and_names_nobody() {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    fleet.escrow(&laptop, 1, Some(ADA));
    let escrow = Action::Escrow(fleet.key("PC-1", "", 2, Some(ADA)));
    let cut_off = fleet.cut_off(&laptop, escrow);
    fleet.retire_and_purge("PC-1");
    let found = cut_off.keys.iter().flat_map(|key| key.judged(&fleet.replica.state).unwrap());
    let salvage = Action::Salvage(found.collect());
    fleet.run(&officer("olga"), salvage);
    assert_eq!(fleet.keys(), ["PC-1 2=2 disputed"]);
    assert_eq!(fleet.traces_of("\\ada"), NONE);
}

#[test]
fn a_cut_off_key_does_not_bring_back_a_person_who_was_just_forgotten() {
    let mut fleet = Fleet::new();
    let escrow = Action::Escrow(fleet.key("PC-1", "", 1, Some(ADA)));
    let cut_off = fleet.cut_off(&named("PC-1"), escrow);
    fleet.correct(Correction::Forget { name: user(ADA), machines: Vec::new() });
    let found = cut_off.keys.iter().flat_map(|key| key.judged(&fleet.replica.state).unwrap());
    let salvage = Action::Salvage(found.collect());
    fleet.run(&officer("olga"), salvage);
    assert_eq!(fleet.keys(), ["PC-1 1=1 active"]);
    assert_eq!(fleet.traces_of("\\ada"), NONE);
}

#[test]
fn a_forgotten_person_leaves_no_name_and_gives_no_former_user_a_key() {
    let mut fleet = Fleet::new();
    assert!(fleet.signs_in("1", &[ADA, "ada@corp.example"]));
    fleet.file(&[line("PC-1", 1, Some(BEN))]);
    fleet.file(&[line("PC-1", 1, Some("ada@corp.example"))]);
    fleet.report(&named("PC-2"), &[THIEF, ADA], &[]);
    for machines in [vec![id("PC-1"), id("PC-2")], Vec::new()] {
        fleet.correct(Correction::Forget { name: user(ADA), machines });
    }
    let left = fleet.traces_of("ada");
    assert!(left.iter().all(|row| row.starts_with("sessiongeneration ")), "{left:?}");
    let (wrong, _) = fleet.file(&[line("PC-1", 1, Some(THIEF))]);
    fleet.undo(wrong);
    assert_eq!(
        (fleet.secrets_for(BEN), fleet.assignments("PC-2")),
        (vec![], vec!["thief device".to_owned()])
    );
}

#[test]
fn the_key_of_another_machine_gets_the_id_of_a_purged_one() {
    let mut fleet = Fleet::new();
    fleet.escrow(&named("PC-1"), 1, None);
    refusal(fleet.send(&named("PC-2"), 1, 9, None));
    fleet.retire_and_purge("PC-1");
    assert_eq!(fleet.keys(), ["PC-2 1=9 disputed"]);
}

#[test]
fn no_import_brings_back_a_purged_key_whose_secret_another_machine_has() {
    let mut fleet = Fleet::new();
    fleet.file(&[line("PC-1", 1, Some(ADA)), line("PC-2", 2, None).with_secret(1)]);
    fleet.retire_and_purge("PC-1");
    fleet.file(&[line("PC-1", 1, Some(ADA))]);
    assert_eq!(fleet.keys(), ["PC-2 2=1 active"]);
}
