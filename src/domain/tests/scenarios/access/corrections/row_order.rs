//! The order of an import's rows opens no key of an earlier owner.

use super::costs::IMPORT;
use super::*;

const CLEO: &str = r"CORP\cleo";

fn dated(key: u128, owner: &'static str, days_old: u64) -> Line {
    Line { days_old: Some(days_old), ..line("PC-1", key, Some(owner)) }
}

#[test]
fn a_user_who_gets_the_machine_back_does_not_get_the_key_of_the_owner_in_between() {
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        let row = |key: usize| dated(key as u128, [ADA, BEN, ADA][key], [100, 50, 10][key]);
        let mut fleet = Fleet::new();
        fleet.entry(IMPORT, order.map(row));
        assert_eq!((fleet.keys_for(ADA, 1..3), fleet.keys_for(BEN, [0, 2])), (vec![2], vec![]), "{order:?}");
    }
}

proptest::proptest! {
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
}
