//! Keys that come back to a cluster which has lost the history around them.

use strongroom_domain::computers;
use strongroom_domain::computers::names::domain_of;
use strongroom_domain::corrections::Correction;
use strongroom_domain::filing::KeyEvent;
use strongroom_domain::salvage::keys::{SalvagedKey, salvaged};
use strongroom_domain::state::memory::Memory;
use strongroom_domain::trail::{AuditEvent, AuditRecord};

use super::*;

impl Fleet {
    /// Goes back to `backup`, and returns these keys as the lost state offers them.
    pub(super) fn lose_since(&mut self, backup: Memory, keys: &[u128]) -> Vec<SalvagedKey> {
        let lost = std::mem::replace(&mut self.replica.state, backup);
        let key = |number: &u128| computers::key(&lost, key_id(*number)).unwrap().unwrap();
        keys.iter().map(|number| salvaged(&lost, key(number)).unwrap()).collect()
    }

    pub(super) fn salvage(&mut self, keys: Vec<SalvagedKey>) {
        self.run(&caller(Role::Node, "1"), Action::Salvage(keys));
    }

    fn restore_key(&mut self, number: u128) {
        let restore = Action::Correct(Correction::RestoreKey { key_id: key_id(number) });
        self.run(&caller(Role::Officer, "olga"), restore);
    }

    fn advanced_desk_gets(&self, number: u128) -> bool {
        matches!(self.decide(&identity(Role::HelpdeskAdvanced, "lead"), None, number), Disclosure::Granted(_))
    }
}

/// The backup has Ada and key 1. Afterwards `laptop` went to Ben with a new disk, whose key 2 has come back.
fn restored(laptop: &Caller, with_users: bool) -> Fleet {
    let mut fleet = Fleet::new();
    // A key pair does not outlast its disk.
    let before = &laptop.1.device().map_or_else(|| laptop.clone(), |_| self_named("PC-1", 0));
    fleet.escrow(before, 1, Some(ADA));
    fleet.report(before, &[ADA], &[1]);
    let backup = fleet.replica.state.clone();
    fleet.wait(1);
    fleet.escrow(laptop, 2, Some(BEN));
    fleet.report(laptop, &[BEN], &[2]);
    let mut keys = fleet.lose_since(backup, &[2]);
    keys[0].seen.retain(|_| with_users);
    fleet.salvage(keys);
    fleet
}

#[test]
fn a_returned_key_goes_to_the_advanced_help_desk_and_not_to_the_user_in_the_backup() {
    for with_users in [true, false] {
        let fleet = restored(&named("PC-1"), with_users);
        assert_eq!((fleet.keys_for(ADA, [2]), fleet.advanced_desk_gets(2)), (vec![], true));
    }
}

#[test]
fn the_next_report_of_a_trusted_device_gives_a_returned_key_to_the_new_user_only() {
    for with_users in [true, false] {
        let mut fleet = restored(&named("PC-1"), with_users);
        fleet.sign_ins(&named("PC-1"), &[BEN], &[2]);
        assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![2]));
    }
}

#[test]
fn a_self_named_device_must_send_a_returned_key_again() {
    let laptop = self_named("PC-1", 1);
    let mut fleet = restored(&laptop, false);
    fleet.sign_ins(&laptop, &[BEN], &[2]);
    assert_eq!(fleet.gets(BEN), NOTHING);
    fleet.escrow_for(&laptop, 2, BEN);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![2]));
}

#[test]
fn an_officer_releases_a_returned_key_with_one_audit_record() {
    for state in [KeyState::Active, KeyState::Disputed] {
        let mut fleet = Fleet::new();
        let backup = fleet.replica.state.clone();
        fleet.import("PC-1", &[(1, Some(ADA), None)]);
        let mut keys = fleet.lose_since(backup, &[1]);
        keys[0].key.state = state;
        fleet.salvage(keys);
        assert_eq!(fleet.gets(ADA), NOTHING);
        fleet.restore_key(1);
        fleet.restore_key(1);
        assert_eq!(fleet.gets(ADA), NOTHING, "her assignment is only a proposal");
        fleet.change("PC-1", MachineChange::AddUser(user(ADA)));
        assert_eq!(fleet.gets(ADA), [1]);
        let trail: Vec<AuditRecord> = fleet.replica.state.all().unwrap();
        let is_change = |record: &&AuditRecord| {
            matches!(record.event, AuditEvent::Keys(KeyEvent::KeyStateChanged { .. }))
        };
        assert_eq!(trail.iter().filter(is_change).count(), 1);
    }
}

#[test]
fn an_importer_releases_a_returned_key_by_sending_it_again() {
    for is_file in [true, false] {
        let mut fleet = Fleet::new();
        let backup = fleet.replica.state.clone();
        fleet.import("PC-1", &[(1, Some(ADA), None)]);
        let keys = fleet.lose_since(backup, &[1]);
        fleet.salvage(keys);
        if is_file {
            fleet.import("PC-1", &[(1, Some(ADA), None)]);
        } else {
            fleet.run(&caller(Role::Importer, "import"), Action::Escrow(fleet.key("PC-1", "", 1, Some(ADA))));
        }
        assert_eq!(fleet.gets(ADA), [1]);
    }
}

#[test]
fn an_import_does_not_release_a_returned_key_to_a_user_whom_a_device_named() {
    let mut fleet = restored(&named("PC-1"), false);
    fleet.import("PC-1", &[(2, None, None)]);
    assert_eq!(fleet.keys_for(ADA, [2]), NOTHING);
    fleet.sign_ins(&named("PC-1"), &[BEN], &[2]);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![2]));
}

#[test]
fn a_returned_key_is_withheld_although_it_comes_without_users() {
    for first_user in [Some(ADA), None] {
        let mut fleet = Fleet::new();
        let laptop = fleet.enrol(EnrolmentScope::Machine(id("PC-1")), "PC-1", 1).unwrap();
        fleet.escrow(&laptop, 1, first_user);
        let backup = fleet.replica.state.clone();
        fleet.wait(1);
        fleet.escrow_for(&laptop, 2, BEN);
        let mut keys = fleet.lose_since(backup, &[2]);
        keys[0].seen.clear();
        fleet.wait(1);
        fleet.salvage(keys);
        fleet.escrow_for(&laptop, 1, ADA);
        assert_eq!(fleet.gets(ADA), [1]);
        fleet.sign_ins(&laptop, &[BEN], &[2]);
        assert_eq!(fleet.gets(BEN), [2]);
    }
}

#[test]
fn restoring_does_not_release_the_key_of_a_device_that_is_not_authoritative() {
    let mut fleet = Fleet::new();
    fleet.import("PC-1", &[(1, Some(ADA), None)]);
    fleet.escrow_for(&self_named("PC-1", 1), 2, BEN);
    let restore = Action::Correct(Correction::RestoreKey { key_id: key_id(2) });
    let reply = fleet.try_to(&caller(Role::Officer, "olga"), restore);
    assert!(matches!(&reply, Reply::Refused(why) if why.to_string().contains("device accept")), "{reply:?}");
    assert_eq!(fleet.gets(ADA), [1]);
}

#[test]
fn keys_that_were_closed_or_withheld_go_to_no_user_after_their_return() {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    let backup = fleet.replica.state.clone();
    for (key, owner) in [(1, ADA), (2, BEN)] {
        fleet.wait(1);
        fleet.escrow(&laptop, key, None);
        fleet.sign_ins(&laptop, &[owner], &[key]);
    }
    fleet.escrow_for(&self_named("PC-1", 1), 3, THIEF);
    let keys = fleet.lose_since(backup, &[1, 2, 3]);
    fleet.salvage(keys);
    fleet.sign_ins(&laptop, &[BEN], &[2]);
    assert_eq!([ADA, BEN, THIEF].map(|name| fleet.gets(name)), [vec![], vec![2], vec![]]);
}

#[test]
fn a_returned_machine_keeps_the_domain_of_its_agent() {
    let mut fleet = Fleet::new();
    let backup = fleet.replica.state.clone();
    fleet.run(&named("PC-1.corp.example"), Action::Escrow(fleet.key("PC-1", "corp.example", 1, Some(ADA))));
    let keys = fleet.lose_since(backup, &[1]);
    fleet.salvage(keys);
    assert_eq!(domain_of(&fleet.replica.state, &id("PC-1")).unwrap(), "corp.example");
    fleet.sign_ins(&named("PC-1.lab.example"), &[THIEF], &[1]);
    assert_eq!(fleet.gets(THIEF), NOTHING);
}

#[test]
fn a_key_that_was_cut_off_the_log_does_not_go_to_a_later_user() {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    let escrow = Action::Escrow(fleet.key("PC-1", "", 1, Some(ADA)));
    let cut_off = fleet.cut_off(&laptop, escrow);
    fleet.wait(2);
    fleet.escrow_for(&laptop, 2, BEN);
    fleet.salvage(Vec::from_iter(cut_off.keys[0].judged(&fleet.replica.state).unwrap()));
    assert_eq!(fleet.gets(BEN), [2]);
    fleet.sign_ins(&laptop, &[BEN], &[2]);
    assert_eq!((fleet.gets(BEN), fleet.advanced_desk_gets(1)), (vec![2], true));
}
