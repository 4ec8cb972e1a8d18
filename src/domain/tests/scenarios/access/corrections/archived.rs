//! A key that was archived goes to no later owner, and still tells of a change of owner.

use strongroom_domain::computers::{self, add_key};
use strongroom_domain::keys::KEYS_PER_MACHINE_MAX;
use strongroom_domain::testing::archived_keys;

use super::*;

const CLEO: &str = r"CORP\cleo";

impl Fleet {
    /// A key of `D:`, as old as the key `model`. Commands would take seconds for a thousand of them.
    fn filler(&mut self, number: u128, model: u128) -> KeyRecord {
        let model = computers::key(&self.replica.state, key_id(model)).unwrap().unwrap();
        let Escrow { key_id: id, fingerprint, .. } = escrow(number);

        KeyRecord { id, fingerprint, volume: "D:".parse().unwrap(), ..model }
    }

    /// Fills the machine, so that its next key archives those up to `newest`.
    fn fill(&mut self, newest: u128) {
        for number in
            computers::required(&self.replica.state, &id("PC-1")).unwrap().key_count()..KEYS_PER_MACHINE_MAX
        {
            let key = self.filler(1_000 + number as u128, newest);
            add_key(&mut self.replica.state, key.into(), false).unwrap();
        }
    }

    fn import_dated(&mut self, key: u128, owner: Option<&str>, days_old: u64) {
        self.import("PC-1", &[(key, owner, Some(self.days_ago(days_old)))]);
    }

    #[track_caller]
    fn assert_archived(&self, key: u128) {
        assert!(archived_keys(&self.replica.state).contains(&key_id(key)));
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
        let key = fleet.filler(1_000 + u128::from(number), 2);
        access.closed_keys.push(key.id);
        add_key(&mut fleet.replica.state, key.into(), true).unwrap();
    }
    computers::change(&mut fleet.replica.state, &id("PC-1"), |computer| computer.access = access).unwrap();
    fleet.escrow_for(&laptop, 3, CLEO);
    fleet.report(&laptop, &[CLEO], &[3]);
    assert_eq!(fleet.keys_for(CLEO, [1, 2, 3, 1_001]), [3]);
    assert!(fleet.access("PC-1").closed_keys.len() <= KEYS_PER_MACHINE_MAX);
}
