//! Neither the order of an import's rows, nor their batches, nor a later correction opens the keys of an earlier owner.

use super::costs::{IMPORT, history};
use super::*;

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
fn a_correction_keeps_a_change_of_owner_that_a_later_row_has_moved() {
    let mut fleet = Fleet::new();
    fleet.entry(IMPORT, [dated(0, ADA, 100), dated(2, BEN, 10), dated(1, BEN, 50)]);
    fleet.entry(RequestId(Uuid::from_u128(2 << 100)), [line("PC-1", 2, Some(THIEF))]);
    assert_eq!(fleet.keys_for(THIEF, 0..3), [2]);
    let notes = RowNotes { is_invalid: true, ..RowNotes::default() };
    fleet.entry(RequestId(Uuid::from_u128(3 << 100)), [Line { notes, ..line("PC-1", 3, None) }]);
    assert_eq!(fleet.keys_for(THIEF, 0..3), [2]);
}

proptest::proptest! {
    #[test]
    fn dated_rows_in_any_order_give_nobody_a_key_that_the_order_of_their_dates_keeps_from_them(
        rows in proptest::collection::vec((1..6_u64, 0..3_usize), 2..7),
    ) {
        let people = [ADA, BEN, THIEF];
        let rows = || (0..).zip(&rows).map(|(key, (days, owner))| dated(key, people[*owner], days * 100 + key as u64));
        let mut sorted: Vec<Line> = rows().collect();
        sorted.sort_by_key(|row| std::cmp::Reverse(row.days_old));
        let (mut mixed, mut by_date, keys) = (Fleet::new(), Fleet::new(), 0..sorted.len() as u128);
        rows().for_each(|row| drop(mixed.entry(IMPORT, [row])));
        sorted.into_iter().for_each(|row| drop(by_date.entry(IMPORT, [row])));
        for person in people {
            let [mixed, by_date] = [&mixed, &by_date].map(|fleet| fleet.keys_for(person, keys.clone()));
            proptest::prop_assert!(mixed.iter().all(|key| by_date.contains(key)), "{person}: {mixed:?}, {by_date:?}");
        }
    }

    #[test]
    fn rows_in_one_entry_give_nobody_a_key_that_single_rows_keep_from_them(
        rows in proptest::collection::vec((proptest::option::weighted(0.7, 1..6_u64), 0..3_usize), 2..7),
    ) {
        let people = [ADA, BEN, THIEF];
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
