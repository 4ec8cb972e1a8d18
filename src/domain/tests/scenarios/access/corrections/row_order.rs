//! Neither the order of an import's rows, nor their batches, nor a later correction opens the keys of an earlier owner.

use super::costs::{IMPORT, history};
use super::*;

const CLEO: &str = r"CORP\cleo";

fn other_import(number: u128) -> RequestId {
    RequestId(Uuid::from_u128(number << 100))
}

fn dated(key: u128, owner: &'static str, days_old: u64) -> Line {
    Line { days_old: Some(days_old), ..line("PC-1", key, Some(owner)) }
}

#[test]
fn a_row_without_a_date_does_not_open_the_keys_of_the_owner_before() {
    let mut fleet = Fleet::new();
    fleet.entry(IMPORT, history(0..2, 1).chain([line("PC-1", 2, Some(BEN))]));
    assert_eq!(fleet.keys_for(BEN, 0..3), [1, 2]);
}

#[test]
fn a_row_that_dates_an_owner_back_does_not_open_the_keys_of_the_owner_before() {
    let mut fleet = Fleet::new();
    for row in [dated(0, ADA, 100), dated(2, BEN, 10), dated(1, BEN, 50)] {
        fleet.entry(IMPORT, [row]);
    }
    assert_eq!(fleet.keys_for(BEN, 0..3), [1, 2]);
}

#[test]
fn nor_does_such_a_row_open_a_key_that_a_report_has_closed_too() {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    for (key, owner, days_old) in [(0, ADA, 100), (2, BEN, 10)] {
        fleet.entry(IMPORT, [dated(key, owner, days_old)]);
        fleet.report(&laptop, &[owner], &[key]);
    }
    fleet.entry(IMPORT, [dated(1, BEN, 50)]);
    assert_eq!(fleet.keys_for(BEN, [0, 2]), [2]);
}

#[test]
fn a_user_who_gets_the_machine_back_does_not_get_the_key_of_the_owner_in_between() {
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        let row = |key: usize| dated(key as u128, [ADA, BEN, ADA][key], [100, 50, 10][key]);
        let mut fleet = Fleet::new();
        fleet.entry(IMPORT, order.map(row));
        assert_eq!((fleet.keys_for(ADA, 1..3), fleet.keys_for(BEN, 0..3)), (vec![2], vec![]), "{order:?}");
    }
}

#[test]
fn an_undo_remembers_the_owner_before_a_long_row_of_keys() {
    let mut fleet = Fleet::new();
    fleet.entry(IMPORT, history(0..40, 2));
    fleet.entry(other_import(2), [line("PC-1", 40, Some(BEN))]);
    let (keys, machines) = (vec![key_id(40)], vec![id("PC-1")]);
    fleet.correct(Correction::UndoImport { import: other_import(2), keys, machines });
    assert_eq!(fleet.keys_for(BEN, [0, 1, 2, 39, 40]), [2, 39]);
}

#[test]
fn a_correction_does_not_close_a_key_that_only_a_passing_change_of_owner_had_closed() {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    fleet.entry(IMPORT, [dated(0, ADA, 100), dated(2, BEN, 10), dated(1, BEN, 50)]);
    fleet.escrow(&laptop, 1, Some(CLEO));
    fleet.report(&laptop, &[CLEO], &[1]);
    assert_eq!(fleet.keys_for(CLEO, [1]), [1]);
    fleet.entry(other_import(2), [invalid(3)]);
    assert_eq!(fleet.keys_for(CLEO, [1]), [1]);
}

#[test]
fn a_correction_keeps_a_change_of_owner_that_a_later_row_has_moved() {
    let mut fleet = Fleet::new();
    fleet.entry(IMPORT, [dated(0, ADA, 100), dated(2, BEN, 10), dated(1, BEN, 50)]);
    fleet.entry(other_import(2), [line("PC-1", 2, Some(CLEO))]);
    assert_eq!(fleet.keys_for(CLEO, 0..3), [2]);
    fleet.entry(other_import(3), [invalid(3)]);
    assert_eq!(fleet.keys_for(CLEO, 0..3), [2]);
}

fn invalid(key: u128) -> Line {
    Line { notes: RowNotes { is_invalid: true, ..RowNotes::default() }, ..line("PC-1", key, None) }
}

#[test]
fn a_return_of_the_machine_hides_no_earlier_change_of_owner() {
    let of_d = |row| Line { volume: "D:", ..row };
    let rows =
        [of_d(dated(0, ADA, 100)), of_d(dated(1, BEN, 50)), dated(2, ADA, 10), dated(3, BEN, 5), invalid(4)];
    for order in [&[2, 0, 1, 3][..], &[0, 1, 2, 3, 4]] {
        let mut fleet = Fleet::new();
        fleet.entry(IMPORT, order.iter().map(|place| rows[*place]));
        assert_eq!(fleet.keys_for(BEN, 0..4), [1, 3], "{order:?}");
    }
}

#[test]
fn an_undo_remembers_the_owner_before_many_imports() {
    let mut fleet = Fleet::new();
    fleet.entry(IMPORT, [dated(0, ADA, 1_500)]);
    for key in 1..=40 {
        fleet.entry(other_import(1 + key), [dated(key, BEN, 100 - key as u64)]);
    }
    let (keys, machines) = (vec![key_id(40)], vec![id("PC-1")]);
    fleet.correct(Correction::UndoImport { import: other_import(41), keys, machines });
    assert_eq!(fleet.keys_for(BEN, [0, 1, 39]), [1, 39]);
}

#[test]
fn the_keys_of_a_forgotten_person_stay_closed() {
    let rows = [dated(0, ADA, 100), dated(1, BEN, 50), dated(2, ADA, 10), dated(3, CLEO, 5)];
    for (rows, owner, own) in [(&rows[..3], ADA, 2), (&[rows[1], rows[3]], CLEO, 3)] {
        let mut fleet = Fleet::new();
        fleet.entry(IMPORT, rows.to_vec());
        fleet.correct(Correction::Forget { name: user(BEN), machines: vec![id("PC-1")] });
        let again = rows.iter().copied().filter(|row| row.user == Some(owner));
        fleet.entry(other_import(2), again.chain([invalid(4)]));
        assert_eq!(fleet.keys_for(owner, [1, own]), [own]);
    }
}

#[test]
fn the_key_of_a_forgotten_colleague_stays_closed_when_the_first_user_is_undone() {
    let mut fleet = Fleet::new();
    fleet.entry(IMPORT, [dated(0, ADA, 100)]);
    fleet.change("PC-1", MachineChange::AddUser(user(BEN)));
    fleet.entry(other_import(2), [line("PC-1", 1, None)]);
    fleet.correct(Correction::Forget { name: user(BEN), machines: vec![id("PC-1")] });
    fleet.correct(Correction::UndoImport {
        import: IMPORT,
        keys: vec![key_id(0)],
        machines: vec![id("PC-1")],
    });
    fleet.wait(10);
    let made_at = Some(fleet.days_ago(1));
    fleet.import("PC-1", &[(2, Some(CLEO), made_at)]);
    assert_eq!(fleet.keys_for(CLEO, [1, 2]), [2]);
}

#[test]
fn the_next_owner_gets_no_key_of_the_last_one_who_was_forgotten() {
    for later_keys in [1, 40] {
        let mut fleet = Fleet::new();
        fleet.entry(IMPORT, [dated(0, BEN, 500)]);
        fleet.correct(Correction::Forget { name: user(BEN), machines: vec![id("PC-1")] });
        for key in 1..=later_keys {
            fleet.entry(other_import(1 + key), [dated(key, CLEO, 100 - key as u64)]);
        }
        fleet.entry(other_import(50), [invalid(50)]);
        assert_eq!(fleet.keys_for(CLEO, [0, later_keys]), [later_keys]);
    }
}

#[test]
fn undoing_an_import_that_overrules_remembers_the_owner_before_many_imports() {
    let mut fleet = Fleet::new();
    fleet.entry(IMPORT, [dated(0, ADA, 1_500)]);
    for key in 1..32 {
        fleet.entry(other_import(1 + key), [dated(key, BEN, 100 - key as u64)]);
    }
    fleet.entry(other_import(33), [dated(32, CLEO, 1).overruling()]);
    let (keys, machines) = (vec![key_id(32)], vec![id("PC-1")]);
    fleet.correct(Correction::UndoImport { import: other_import(33), keys, machines });
    assert_eq!(fleet.keys_for(BEN, [0, 1, 31]), [1, 31]);
}

/// Names Ben for forty keys, in one import or in one each, and undoes that.
fn crowd_and_undo(fleet: &mut Fleet, is_one_import: bool) {
    let import = |key| other_import(if is_one_import { 10 } else { key });
    for key in 10..50 {
        fleet.entry(import(key), [dated(key, BEN, 55 - key as u64)]);
    }
    for key in (10..50).rev() {
        let (keys, machines) = (vec![key_id(key)], vec![id("PC-1")]);
        fleet.correct(Correction::UndoImport { import: import(key), keys, machines });
    }
}

#[test]
fn undoing_many_rows_does_not_bring_back_an_earlier_owner() {
    for is_one_import in [true, false] {
        let mut fleet = Fleet::new();
        for (number, row) in (1..).zip([dated(0, BEN, 100), dated(1, ADA, 70), dated(2, BEN, 50)]) {
            fleet.entry(other_import(number), [row]);
        }
        crowd_and_undo(&mut fleet, is_one_import);
        assert_eq!((fleet.keys_for(ADA, 0..3), fleet.keys_for(BEN, [2])), (vec![], vec![2]));
    }
}

#[test]
fn undoing_many_rows_does_not_bring_back_a_user_who_was_overruled() {
    for is_one_import in [true, false] {
        let mut fleet = Fleet::new();
        let rows = [dated(0, CLEO, 1), dated(1, BEN, 100).overruling(), dated(2, BEN, 200)];
        for (number, row) in (1..).zip(rows) {
            fleet.entry(other_import(number), [row]);
        }
        crowd_and_undo(&mut fleet, is_one_import);
        assert!(fleet.keys_for(CLEO, 0..3).is_empty());
    }
}

proptest::proptest! {
    #[test]
    fn on_two_volumes_nobody_gets_a_key_of_another_that_was_replaced_before_they_came(
        rows in proptest::collection::vec((1..9_u64, 0..2_usize, 0..2_usize), 3..7),
        (is_one_entry, ends_invalid) in proptest::prelude::any::<(bool, bool)>(),
    ) {
        let row = |(key, (days, owner, volume)): (u128, (u64, usize, usize))| Line {
            volume: ["C:", "D:"][volume],
            ..dated(key, [ADA, BEN][owner], days * 100 + key as u64)
        };
        let (rows, mut fleet): (Vec<_>, _) = ((0..).zip(rows).map(row).collect(), Fleet::new());
        let all: Vec<_> = rows.iter().copied().chain(ends_invalid.then(|| invalid(9))).collect();
        all.chunks(if is_one_entry { all.len() } else { 1 }).for_each(|entry| drop(fleet.entry(IMPORT, entry.to_vec())));
        let mut newest_first = rows.clone();
        newest_first.sort_by_key(|row| row.days_old);
        let owner = newest_first[0].user;
        let came = newest_first.iter().take_while(|row| row.user == owner).last().unwrap().days_old;
        for key in fleet.keys_for(owner.unwrap(), 0..rows.len() as u128) {
            let old = rows[key as usize];
            let replaces = |new: &Line| new.volume == old.volume && (came..old.days_old).contains(&new.days_old);
            proptest::prop_assert!(old.user == owner || !rows.iter().any(replaces), "{old:?}");
        }
    }

    #[test]
    fn dated_rows_in_any_order_give_the_last_owner_the_newest_key_and_nobody_that_of_another(
        rows in proptest::collection::vec((1..6_u64, 0..3_usize), 2..7),
    ) {
        let people = [ADA, BEN, CLEO];
        let row = |(key, (days, owner)): (u128, &(u64, usize))| dated(key, people[*owner], days * 100 + key as u64);
        let mut fleet = Fleet::new();
        (0..).zip(&rows).for_each(|one| drop(fleet.entry(IMPORT, [row(one)])));
        let newest = (0..).zip(&rows).map(row).min_by_key(|row| row.days_old).unwrap();
        for (owner, person) in people.into_iter().enumerate() {
            let got = fleet.keys_for(person, 0..rows.len() as u128);
            proptest::prop_assert!(got.iter().all(|key| rows[*key as usize].1 == owner), "{person}: {got:?}");
            proptest::prop_assert_eq!(got.contains(&newest.id), newest.user == Some(person));
        }
    }

    #[test]
    fn rows_in_one_entry_give_nobody_a_key_that_single_rows_keep_from_them(
        rows in proptest::collection::vec((proptest::option::weighted(0.7, 1..6_u64), 0..3_usize), 2..7),
    ) {
        let people = [ADA, BEN, CLEO];
        let row = |(key, (days, owner)): (u128, &(Option<u64>, usize))| Line {
            days_old: days.map(|days| days * 100 + key as u64),
            ..line("PC-1", key, Some(people[*owner]))
        };
        let (mut together, mut singly) = (Fleet::new(), Fleet::new());
        together.entry(IMPORT, (0..).zip(&rows).map(row));
        (0..).zip(&rows).for_each(|one| drop(singly.entry(IMPORT, [row(one)])));
        for person in people {
            let [together, singly] = [&together, &singly].map(|fleet| fleet.keys_for(person, 0..rows.len() as u128));
            proptest::prop_assert!(together.iter().all(|key| singly.contains(key)), "{person}: {together:?}, {singly:?}");
        }
    }
}
