//! The next holder of a name, on a machine where the leaver's assignment had ended before the release.

use super::*;
use crate::command::filing::Correction;

const UPN: &str = "ada@corp.example";
const LEVELS: [FeatureLevel; 2] = [FeatureLevel::VERSION_0_2, FeatureLevel::SUPPORTED];

/// Ada has signed in with both names, and an import gives her key 1.
fn with_leaver(level: FeatureLevel) -> Fleet {
    let mut fleet = Fleet::at_level(level);
    assert!(fleet.signs_in("leaver", &[UPN, ADA]));
    fleet.import_key_of(1, ADA);
    fleet
}

impl Fleet {
    /// Releases Ada's names, and upgrades the cluster if it is older.
    fn ada_leaves(&mut self) {
        assert_eq!(self.release(UPN, false), Reply::AccessChanged);
        self.run(&caller(Role::Node, "1"), Action::RaiseFeatureLevel(FeatureLevel::SUPPORTED));
    }
}

#[test]
fn the_next_owner_gets_no_older_key_with_the_name_of_the_leaver() {
    for level in LEVELS {
        let (mut fleet, next) = (with_leaver(level), "next@corp.example");
        fleet.import_key_of(2, next);
        fleet.ada_leaves();
        assert!(fleet.signs_in("successor", &[next, ADA]));
        fleet.import_key_of(1, ADA);
        assert_eq!(fleet.gets(next), [2]);
    }
}

#[test]
fn a_removed_user_does_not_return_under_another_name_once_a_release_has_ended_the_link() {
    let mut fleet = with_leaver(FeatureLevel::SUPPORTED);
    fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
    fleet.import_users("PC-1", &[UPN]);
    fleet.ada_leaves();
    fleet.import_users("PC-1", &[UPN]);
    assert_eq!(fleet.gets(UPN), NOTHING);
}

#[test]
fn a_retired_machine_comes_back_without_its_leaver() {
    for level in LEVELS {
        let mut fleet = with_leaver(level);
        fleet.report(&named("PC-1"), &[ADA, BEN], &[1]);
        fleet.import_users("PC-2", &[ADA]);
        fleet.retire("PC-1");
        fleet.ada_leaves();
        fleet.correct(Correction::Reactivate { machine: id("PC-1") });
        assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![1]));
    }
}

#[test]
fn a_successor_who_gets_the_machine_signs_in_and_gets_only_its_new_key() {
    for is_released_first in [false, true] {
        let mut fleet = with_leaver(FeatureLevel::SUPPORTED);
        if is_released_first {
            fleet.ada_leaves();
        }
        fleet.import_key_of(2, BEN);
        if !is_released_first {
            fleet.ada_leaves();
        }
        fleet.import_users("PC-1", &[ADA]);
        assert_eq!(fleet.gets(ADA), NOTHING, "the list may be stale");
        fleet.report(&named("PC-1"), &[ADA], &[2]);
        assert_eq!(fleet.gets(ADA), [2]);
    }
}

#[test]
fn the_same_person_with_a_new_account_comes_back_with_her_machine() {
    for level in LEVELS {
        let mut fleet = with_leaver(level);
        fleet.retire("PC-1");
        assert_eq!(fleet.release(UPN, true), Reply::AccessChanged);
        fleet.run(&caller(Role::Node, "1"), Action::RaiseFeatureLevel(FeatureLevel::SUPPORTED));
        fleet.correct(Correction::Reactivate { machine: id("PC-1") });
        assert_eq!(fleet.gets(ADA), [1]);
    }
}

#[test]
fn a_user_who_gives_up_one_name_comes_back_under_the_other() {
    let mut fleet = with_leaver(FeatureLevel::SUPPORTED);
    fleet.report(&named("PC-1"), &["S-1-5-21-1-2-3-1001", UPN, ADA], &[1]);
    fleet.retire("PC-1");
    assert_eq!(fleet.release(ADA, false), Reply::AccessChanged);
    fleet.correct(Correction::Reactivate { machine: id("PC-1") });
    assert_eq!((fleet.gets(UPN), fleet.gets(ADA)), (vec![1], vec![]));
}

#[test]
fn the_name_of_a_former_user_can_be_released_once_although_she_has_never_signed_in() {
    let mut fleet = Fleet::new();
    fleet.import_key_of(1, ADA);
    fleet.retire("PC-1");
    assert_eq!(fleet.release(ADA, false), Reply::AccessChanged);
    fleet.correct(Correction::Reactivate { machine: id("PC-1") });
    assert_eq!(fleet.gets(ADA), NOTHING);
    assert!([ADA, BEN].iter().all(|name| matches!(fleet.release(name, false), Reply::Refused(_))));
}

#[test]
fn a_lost_removal_or_release_holds_although_another_import_came_before_its_salvage() {
    let remove: fn(&mut Fleet) = |fleet| fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
    let new_account: fn(&mut Fleet) = |fleet| assert_eq!(fleet.release(UPN, true), Reply::AccessChanged);
    for (work, gets) in [(remove, vec![]), (Fleet::ada_leaves, vec![]), (new_account, vec![1])] {
        let mut fleet = with_leaver(FeatureLevel::SUPPORTED);
        let lost = fleet.losing(work);
        fleet.import_users("PC-1", &[BEN]);
        fleet.merge(&lost);
        fleet.import_users("PC-1", &[UPN]);
        assert_eq!(fleet.gets(UPN), gets);
    }
}

#[test]
fn an_owner_who_takes_over_the_name_of_the_leaver_keeps_her_key() {
    let (mut fleet, next) = (with_leaver(FeatureLevel::SUPPORTED), "next@corp.example");
    fleet.import_key_of(2, next);
    fleet.ada_leaves();
    assert!(fleet.signs_in("successor", &[next, ADA]));
    for name in [ADA, next, ADA] {
        fleet.import_users("PC-1", &[name]);
        assert_eq!(fleet.gets(next), [2]);
    }
}

#[test]
fn an_erased_user_has_no_name_to_release_and_her_key_stays_closed() {
    let mut fleet = Fleet::new();
    fleet.import_key_of(1, ADA);
    fleet.import_users("PC-1", &[BEN]);
    fleet.correct(Correction::Forget { name: user(ADA), machines: vec![id("PC-1")] });
    assert!(matches!(fleet.release(ADA, false), Reply::Refused(_)));
    fleet.import_key_of(2, BEN);
    assert_eq!(fleet.gets(BEN), [2]);
}

#[test]
fn a_leaver_who_was_turned_away_once_stays_out_under_both_names_after_an_undo() {
    let mut fleet = Fleet::new();
    assert!(fleet.signs_in("leaver", &[UPN, ADA]));
    fleet.import_users("PC-1", &[ADA]);
    let first = fleet.access("PC-1").imports.last().unwrap().import;
    fleet.import_users("PC-1", &[BEN]);
    fleet.ada_leaves();
    fleet.import_key_of(1, ADA);
    fleet.undo(first);
    fleet.import_key_of(1, UPN);
    assert_eq!(fleet.gets(UPN), NOTHING);
}
