//! Imports that have different names for one person.

use strongroom_domain::access::{Computer, ComputerFacts};
use strongroom_domain::keys::rotation::MachineKeyState;

use super::*;

const UPN: &str = "ada@corp.example";

/// Two fleets that know both names of Ada: one by its policy, and one by her sign-in.
fn linked() -> [Fleet; 2] {
    let [mut by_policy, mut by_sign_in] = [Fleet::new(), Fleet::new()];
    by_policy.set_policy(r#"{"domains": {"corp.example": "CORP"}}"#);
    assert!(by_sign_in.signs_in("ada", &[UPN, ADA]));
    [by_policy, by_sign_in]
}

impl Fleet {
    /// Imports a file with one key. A higher number has a later date.
    pub(super) fn import_key_of(&mut self, number: u8, owner: &str) {
        let made_at = self.days_ago(100 - u64::from(number));
        self.import("PC-1", &[(number.into(), Some(owner), Some(made_at))]);
    }
}

#[test]
fn another_name_of_the_owner_is_no_change_of_owner() {
    for files in [[(1, ADA), (2, UPN)], [(2, UPN), (1, ADA)]] {
        for mut fleet in linked() {
            files.into_iter().for_each(|(number, owner)| fleet.import_key_of(number, owner));
            assert_eq!([fleet.gets(ADA), fleet.gets(UPN)], [[1, 2]; 2]);
            let state = &fleet.replica.state;
            let machine = lookup::machine(state, &id("PC-1")).unwrap().unwrap();
            let computer =
                ComputerFacts::of(state, Computer::read(state, &machine, fleet.now).unwrap()).unwrap();
            let older = MachineKeyState::of(state, lookup::key(state, key_id(1)).unwrap().unwrap()).unwrap();
            assert_eq!(computer.holders(state, &older).unwrap().len(), 1, "the page lists her too");
        }
    }
}

#[test]
fn an_owner_in_between_keeps_his_key_whichever_file_comes_first() {
    for order in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]] {
        for mut fleet in linked() {
            for number in order {
                fleet.import_key_of(number, [ADA, BEN, UPN][usize::from(number) - 1]);
            }
            assert_eq!(fleet.gets(UPN), [3], "{order:?}");
        }
    }
}

#[test]
fn another_name_brings_no_removed_user_back() {
    for mut fleet in linked() {
        fleet.import("PC-1", &[(1, Some(ADA), None)]);
        fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
        for name in [UPN, ADA] {
            fleet.wait(1);
            fleet.import_users("PC-1", &[name]);
            assert_eq!(fleet.gets(UPN), NOTHING);
        }
    }
}

#[test]
fn another_name_brings_no_lapsed_user_back() {
    for mut fleet in linked() {
        let laptop = named("PC-1");
        fleet.escrow(&laptop, 1, Some(ADA));
        for _week in 0..6 {
            fleet.wait(7);
            fleet.report(&laptop, &[BEN], &[1]);
        }
        fleet.import_users("PC-1", &[UPN]);
        assert_eq!(fleet.gets(UPN), NOTHING);
    }
}

#[test]
fn a_link_counts_for_earlier_imports_and_leaves_nothing_when_it_is_taken_back() {
    let mut fleet = Fleet::new();
    fleet.import_key_of(1, ADA);
    fleet.import_key_of(2, UPN);
    fleet.set_policy(r#"{"domains": {"corp.example": "CORP"}}"#);
    fleet.import_key_of(3, UPN);
    assert_eq!(fleet.gets(UPN), [1, 2, 3]);
    fleet.set_policy("{}");
    assert_eq!((fleet.gets(ADA), fleet.gets(UPN)), (vec![], vec![2, 3]));
}

#[test]
fn the_successor_to_both_names_inherits_nothing() {
    for mut fleet in linked() {
        fleet.import_key_of(1, ADA);
        fleet.import_key_of(2, UPN);
        assert_eq!(fleet.release(UPN, false), Reply::AccessChanged);
        assert!(fleet.signs_in("successor", &[UPN, ADA]));
        for name in [UPN, ADA, UPN] {
            fleet.import_users("PC-1", &[name]);
            assert_eq!(fleet.gets(UPN), NOTHING);
        }
    }
}

#[test]
fn the_user_of_a_single_key_keeps_it_under_another_name_only_while_the_link_holds() {
    let [mut fleet, _] = linked();
    let key = fleet.key("PC-1", "", 1, Some(UPN));
    fleet.run(&caller(Role::Importer, "import"), Action::Escrow(key));
    fleet.wait(2);
    fleet.import("PC-1", &[(2, Some(ADA), Some(fleet.days_ago(1)))]);
    assert_eq!(fleet.gets(UPN), [1, 2]);
    fleet.set_policy("{}");
    assert_eq!((fleet.gets(UPN), fleet.gets(ADA)), (vec![], vec![2]));
}

#[test]
fn a_late_link_stops_a_removed_user_who_came_back_under_another_name() {
    let mut fleet = Fleet::new();
    fleet.import_key_of(1, ADA);
    fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
    fleet.import_users("PC-1", &[UPN]);
    assert!(fleet.signs_in("ada", &[UPN, ADA]));
    assert_eq!(fleet.gets(UPN), NOTHING);
    fleet.change("PC-1", MachineChange::AddUser(user(UPN)));
    assert_eq!(fleet.gets(UPN), [1]);
}

#[test]
fn another_name_gives_a_former_user_no_key_of_a_later_installation() {
    for name in [ADA, UPN] {
        let ([mut fleet, _], old, new) = (linked(), self_named("PC-1", 1), self_named("PC-1", 2));
        fleet.escrow(&old, 1, None);
        fleet.import_users("PC-1", &[ADA]);
        fleet.wait(1);
        fleet.escrow(&new, 2, Some(BEN));
        fleet.change("PC-1", MachineChange::AcceptDevice(new.1.device().unwrap()));
        fleet.import_users("PC-1", &[name]);
        assert_eq!((fleet.keys_for(ADA, [2]), fleet.gets(BEN)), (vec![], vec![2]), "{name}");
    }
}

#[test]
fn a_file_without_dates_in_between_takes_no_key_from_the_owner() {
    for mut fleet in linked() {
        fleet.import_key_of(2, UPN);
        fleet.import_users("PC-1", &[ADA]);
        fleet.import_key_of(1, ADA);
        assert_eq!(fleet.gets(UPN), [1, 2]);
    }
}

#[test]
fn an_owner_in_between_counts_without_an_import_too() {
    for mut fleet in linked() {
        fleet.import_key_of(1, ADA);
        let key = fleet.key("PC-1", "", 2, Some(BEN));
        fleet.run(&caller(Role::Importer, "import"), Action::Escrow(key));
        fleet.wait(2);
        fleet.import("PC-1", &[(3, Some(UPN), Some(fleet.days_ago(1)))]);
        assert_eq!(fleet.gets(UPN), [3]);
    }
}

#[test]
fn the_row_of_a_removed_user_still_outdates_an_earlier_owner() {
    for (name, is_of_officer) in [(ADA, false), (ADA, true), (UPN, false), (UPN, true)] {
        let [mut fleet, _] = linked();
        fleet.import_users("PC-1", if is_of_officer { &[] } else { &[ADA] });
        if is_of_officer {
            fleet.change("PC-1", MachineChange::AddUser(user(ADA)));
        }
        fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
        fleet.import_key_of(2, name);
        fleet.import_key_of(1, BEN);
        assert_eq!([fleet.gets(BEN), fleet.gets(ADA)], [NOTHING; 2], "{name} {is_of_officer}");
    }
}
