//! A key that was archived goes to no later owner, and still tells of a change of owner.

use strongroom_domain::keys::{self, KEYS_PER_MACHINE_MAX, MachineKey, OlderKey};
use strongroom_domain::state::{StateExt as _, Table};

use super::*;

const CLEO: &str = r"CORP\cleo";

impl Fleet {
    /// A key of `D:`, as old as the key `model`. Commands would take seconds for a thousand of them.
    fn filler(&mut self, number: u128, model: u128) -> KeyRecord {
        let model = keys::key(&self.replica.state, key_id(model)).unwrap().unwrap();
        let Escrow { key_id: id, fingerprint, .. } = escrow(number);
        let key = KeyRecord { id, fingerprint, volume: "D:".parse().unwrap(), ..model };
        self.replica.state.put(&key);
        key
    }

    /// Fills the machine, so that its next key archives those up to `newest`.
    fn fill(&mut self, newest: u128) {
        for number in self.replica.state.count(Table::MachineKey)..KEYS_PER_MACHINE_MAX {
            let KeyRecord { id: key_id, machine, fingerprint, .. } =
                self.filler(1_000 + number as u128, newest);
            self.replica.state.put(&MachineKey { machine, key_id, fingerprint });
        }
    }

    fn import_dated(&mut self, key: u128, owner: Option<&str>, days_old: u64) {
        self.import("PC-1", &[(key, owner, Some(self.days_ago(days_old)))]);
    }

    #[track_caller]
    fn assert_archived(&self, key: u128) {
        assert!(self.replica.state.all::<OlderKey>().unwrap().iter().any(|row| row.key_id == key_id(key)));
        let decision = self.decide(&identity(Role::HelpdeskAdvanced, "lead"), None, key);
        assert!(matches!(decision, Disclosure::Granted(_)), "{decision:?}");
    }
}

#[test]
fn the_next_owner_in_an_import_gets_no_key_that_was_archived() {
    let mut fleet = Fleet::new();
    fleet.import_dated(1, Some(ADA), 100);
    fleet.fill(1);
    fleet.import_dated(2, Some(ADA), 90);
    assert_eq!(fleet.gets(ADA), [1, 2]);
    fleet.import_dated(3, Some(BEN), 10);
    fleet.assert_archived(1);
    assert_eq!(fleet.gets(BEN), [3]);
}

#[test]
fn a_correction_does_not_open_a_key_that_was_archived() {
    let mut fleet = Fleet::new();
    fleet.import_dated(1, Some(ADA), 100);
    fleet.import_dated(2, Some(BEN), 10);
    fleet.fill(2);
    let notes = RowNotes { is_invalid: true, ..RowNotes::default() };
    fleet.file(&[Line { notes, ..line("PC-1", 3, None) }]);
    fleet.assert_archived(1);
    assert_eq!(fleet.gets(BEN), [2]);
}

#[test]
fn a_new_disk_is_noticed_although_the_key_of_the_old_one_was_archived() {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    fleet.escrow_for(&laptop, 1, ADA);
    fleet.report(&laptop, &[ADA], &[1]);
    fleet.fill(1);
    fleet.escrow_for(&laptop, 2, BEN);
    fleet.report(&laptop, &[BEN], &[2]);
    fleet.assert_archived(1);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![2]));
}

#[test]
fn a_first_report_notices_a_new_disk_although_every_key_of_the_old_one_was_archived() {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    fleet.escrow_for(&laptop, 1, ADA);
    fleet.fill(1);
    fleet.escrow_for(&laptop, 2, BEN);
    fleet.report(&laptop, &[BEN], &[2]);
    fleet.assert_archived(1);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![2]));
}

#[test]
fn a_long_history_of_closed_keys_opens_none() {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    for (key, owner) in [(1, ADA), (2, BEN)] {
        fleet.escrow_for(&laptop, key, owner);
        fleet.report(&laptop, &[owner], &[key]);
    }
    let mut access = fleet.access("PC-1");
    for number in 1..KEYS_PER_MACHINE_MAX as u64 {
        let KeyRecord { id: key_id, machine, .. } = fleet.filler(1_000 + u128::from(number), 2);
        fleet.replica.state.put(&OlderKey { machine, number, key_id, at: Timestamp(0) });
        access.closed_keys.push(key_id);
    }
    fleet.replica.state.put(&access);
    fleet.escrow_for(&laptop, 3, CLEO);
    fleet.report(&laptop, &[CLEO], &[3]);
    assert_eq!(fleet.keys_for(CLEO, [1, 2, 3, 1_001]), [3]);
    assert!(fleet.access("PC-1").closed_keys.len() <= KEYS_PER_MACHINE_MAX);
}
