//! After any wrong imports and their corrections, the keys are those that the right import alone gives, and nobody
//! gets another person's. No secret is gone without a purge, and a purged one does not return from an old disk.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::sample::{Index, select};
use strongroom_domain::computers;
use strongroom_domain::salvage::keys::salvaged;
use strongroom_domain::state::memory::Memory;
use strongroom_domain::testing::all_keys;

use super::*;

const PEOPLE: [&str; 3] = [ADA, BEN, THIEF];
const MACHINES: [&str; 4] = ["PC-1", "PC-2", "PC-3", "TYPO"];

/// PC-1 has changed hands with a new disk.
fn right_file(is_dated: bool) -> Vec<Line> {
    let dated = |line, days| Line { days_old: is_dated.then_some(days), ..line };
    let rows = [(0, 1, 1, 300), (0, 2, 0, 200), (1, 3, 1, 100), (2, 4, 2, 50)];
    rows.map(|(machine, key, owner, days)| dated(line(MACHINES[machine], key, Some(PEOPLE[owner])), days))
        .into()
}

/// A file with wrong ids, secrets, machines, users and dates. It may claim to be a correction.
fn wrong_file() -> impl Strategy<Value = Vec<Line>> {
    let (owner, days) = (prop::option::of(select(&PEOPLE[..])), prop::option::of(select(&[1, 150, 400][..])));
    let row = (select(&MACHINES[..]), 1..=5_u128, prop::option::weighted(0.4, 1..=6_u128), owner, days)
        .prop_map(|(machine, key, secret, owner, days_old)| Line {
            days_old,
            ..line(machine, key, owner).with_secret(secret.unwrap_or(key))
        });
    (prop::collection::vec(row, 1..4), any::<bool>()).prop_map(|(rows, overrules)| {
        rows.into_iter().map(|row| if overrules { row.overruling() } else { row }).collect()
    })
}

impl Fleet {
    fn keys_in_use(&self) -> Vec<String> {
        let mut keys = self.keys();
        keys.retain(|key| !key.ends_with("withdrawn"));
        keys
    }

    /// The secrets that somebody gets although `right` does not name them with it.
    fn wrongly_given(&self, right: &[Line]) -> Vec<(&str, u128)> {
        let given = PEOPLE
            .into_iter()
            .flat_map(|name| self.secrets_for(name).into_iter().map(move |secret| (name, secret)));
        given
            .filter(|(name, secret)| {
                !right.iter().any(|line| line.user == Some(name) && line.secret == *secret)
            })
            .collect()
    }

    fn secrets(&self) -> BTreeSet<u128> {
        self.all_keys().iter().map(secret_of).collect()
    }

    /// Imports files, and returns their ids. Every secret must be stored afterwards.
    fn files(&mut self, files: &[Vec<Line>], old_disks: &mut Vec<Memory>) -> Vec<RequestId> {
        let import = |file: &Vec<Line>| {
            let mut secrets = self.secrets();
            secrets.extend(file.iter().map(|line| line.secret));
            let (import, _) = self.file(file);
            assert_eq!(self.secrets(), secrets);
            old_disks.push(self.replica.state.clone());
            import
        };
        files.iter().map(import).collect()
    }

    fn salvage_all(&mut self, old_disks: &[Memory]) {
        for disk in old_disks {
            for key in all_keys(disk) {
                self.run(&officer("olga"), Action::Salvage(vec![salvaged(disk, key).unwrap()]));
            }
        }
    }
}

fn alone(right: &[Line]) -> Fleet {
    let mut fleet = Fleet::new();
    fleet.file(right);
    fleet
}

proptest! {
    #[test]
    fn undoing_wrong_imports_in_any_order_leaves_the_right_one(
        wrong in prop::collection::vec(wrong_file(), 1..4),
        (place, order, is_dated) in any::<(Index, [Index; 3], bool)>(),
    ) {
        let (mut fleet, mut old_disks, right) = (Fleet::new(), Vec::new(), right_file(is_dated));
        let (before, after) = wrong.split_at(place.index(wrong.len() + 1));
        let mut imports = fleet.files(before, &mut old_disks);
        let was_taken = fleet.file(&right).1.iter().zip(&right).all(|(answer, line)| {
            matches!(answer, EscrowAnswer::Escrowed(kept) if kept.machine == id(line.machine))
        });
        imports.extend(fleet.files(after, &mut old_disks));
        // Keys that move, and machines that go, are a good test of the kept figures too.
        let (secrets, mut census) = (fleet.secrets(), Follower::default());
        census.check(&fleet.replica.state, fleet.now, &[]);
        crate::trail_index::check(&fleet.replica.state);
        for next in order.iter().take(imports.len()) {
            fleet.undo(imports.remove(next.index(imports.len())));
            census.check(&fleet.replica.state, fleet.now, &[]);
        }
        // A row that was refused, or whose key was under another machine, has assigned nobody.
        if !was_taken {
            fleet.file(&right);
        }
        fleet.salvage_all(&old_disks);
        prop_assert_eq!((fleet.keys_in_use(), fleet.wrongly_given(&right)), (alone(&right).keys_in_use(), vec![]));
        prop_assert_eq!((fleet.secrets(), fleet.counted()), (secrets, alone(&right).counted()));

        // Without dates, the two owners of PC-1 may have two computers, which no purge deletes together.
        fleet.withdraw(key_id(1));
        MACHINES.iter().filter(|name| computers::machine(&fleet.replica.state, &id(name)).unwrap().is_some())
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(|machine| fleet.retire_and_purge(machine));
        census.check(&fleet.replica.state, fleet.now, &[1, 60]);
        crate::trail_index::check(&fleet.replica.state);
        fleet.salvage_all(&old_disks);
        prop_assert_eq!(fleet.keys(), NONE);
    }

    #[test]
    fn a_correcting_file_and_withdrawals_leave_the_right_import(
        wrong in prop::collection::vec(wrong_file(), 1..4),
        is_dated in any::<bool>(),
    ) {
        let (mut fleet, right) = (Fleet::new(), right_file(is_dated));
        fleet.files(&wrong, &mut Vec::new());
        fleet.files(&[right.iter().map(|line| line.overruling()).collect()], &mut Vec::new());
        // The right file says nothing about an id that does not exist.
        while let Some(extra) = fleet.all_keys().into_iter().find(|key| {
            let sources = KeySources::read(&fleet.replica.state, key.id).unwrap();
            key.state != KeyState::Withdrawn && sources.stands_for.unwrap_or(key.id) == key_id(5)
        }) {
            fleet.withdraw(extra.id);
        }
        prop_assert_eq!((fleet.keys_in_use(), fleet.wrongly_given(&right)), (alone(&right).keys_in_use(), vec![]));
    }
}
