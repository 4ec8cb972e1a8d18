//! The next holder of a name, on a machine where the leaver's assignment had ended before the release.

use strongroom_domain::command::correction::Correction;

use super::*;

const UPN: &str = "ada@corp.example";

/// Ada has signed in with both names, and an import gives her key 1.
fn with_leaver() -> Fleet {
    let mut fleet = Fleet::new();
    assert!(fleet.signs_in("leaver", &[UPN, ADA]));
    fleet.import_key_of(1, ADA);
    fleet
}

impl Fleet {
    /// Releases Ada's names.
    fn ada_leaves(&mut self) {
        assert_eq!(self.release(UPN, false), Reply::AccessChanged);
    }

    pub(super) fn set_retired(&mut self, retires: bool) {
        match (self.access("PC-1").life.retirement().is_some(), retires) {
            (false, true) => self.retire("PC-1"),
            (true, false) => self.reactivate_first(),
            _ => {}
        }
    }

    fn reactivate_first(&mut self) {
        self.correct(Correction::Reactivate { machine: id("PC-1") });
    }

    pub(super) fn undo_last_import(&mut self) {
        self.undo(self.access("PC-1").imports.last().unwrap().import);
    }

    fn forget_ada(&mut self) {
        self.correct(Correction::Forget { name: user(ADA), machines: vec![id("PC-1")] });
    }
}

#[test]
fn the_next_owner_gets_no_older_key_with_the_name_of_the_leaver() {
    let (mut fleet, next) = (with_leaver(), "next@corp.example");
    fleet.import_key_of(2, next);
    fleet.ada_leaves();
    assert!(fleet.signs_in("successor", &[next, ADA]));
    fleet.import_key_of(1, ADA);
    assert_eq!(fleet.gets(next), [2]);
}

#[test]
fn a_removed_user_does_not_return_under_another_name_once_a_release_has_ended_the_link() {
    let mut fleet = with_leaver();
    fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
    fleet.import_users("PC-1", &[UPN]);
    fleet.ada_leaves();
    fleet.import_users("PC-1", &[UPN]);
    assert_eq!(fleet.gets(UPN), NOTHING);
}

#[test]
fn a_retired_machine_comes_back_without_its_leaver() {
    let mut fleet = with_leaver();
    fleet.report(&named("PC-1"), &[ADA, BEN], &[1]);
    fleet.retire("PC-1");
    fleet.ada_leaves();
    fleet.reactivate_first();
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![1]));
}

#[test]
fn a_successor_who_gets_the_machine_signs_in_and_gets_only_its_new_key() {
    for is_released_first in [false, true] {
        let mut fleet = with_leaver();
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
    let mut fleet = with_leaver();

    fleet.retire("PC-1");
    assert_eq!(fleet.release(UPN, true), Reply::AccessChanged);
    fleet.reactivate_first();
    assert_eq!(fleet.gets(ADA), [1]);
}

#[test]
fn a_user_who_gives_up_one_name_comes_back_under_the_other() {
    let mut fleet = with_leaver();
    fleet.report(&named("PC-1"), &["S-1-5-21-1-2-3-1001", UPN, ADA], &[1]);
    fleet.retire("PC-1");
    assert_eq!(fleet.release(ADA, false), Reply::AccessChanged);
    fleet.reactivate_first();
    assert_eq!((fleet.gets(UPN), fleet.gets(ADA)), (vec![1], vec![]));
}

#[test]
fn the_name_of_a_former_user_can_be_released_once_although_she_has_never_signed_in() {
    let mut fleet = Fleet::new();
    fleet.import_key_of(1, ADA);
    fleet.retire("PC-1");
    assert_eq!(fleet.release(ADA, false), Reply::AccessChanged);
    fleet.reactivate_first();
    assert_eq!(fleet.gets(ADA), NOTHING);
    assert!([ADA, BEN].iter().all(|name| matches!(fleet.release(name, false), Reply::Refused(_))));
}

#[test]
fn a_lost_removal_or_release_holds_although_another_import_came_before_its_salvage() {
    let remove: fn(&mut Fleet) = |fleet| fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
    let new_account: fn(&mut Fleet) = |fleet| assert_eq!(fleet.release(UPN, true), Reply::AccessChanged);
    for (work, gets) in [(remove, vec![]), (Fleet::ada_leaves, vec![]), (new_account, vec![1])] {
        let mut fleet = with_leaver();
        let lost = fleet.losing(work);
        fleet.import_users("PC-1", &[BEN]);
        fleet.merge(&lost);
        fleet.import_users("PC-1", &[UPN]);
        assert_eq!(fleet.gets(UPN), gets);
    }
}

#[test]
fn a_lost_removal_holds_although_an_import_was_undone_before_its_salvage() {
    for undoes_her_own in [false, true] {
        let mut fleet = Fleet::new();
        fleet.import("PC-1", &[(1, None, None)]);
        fleet.import_users("PC-1", &[ADA]);
        assert_eq!(fleet.gets(ADA), [1]);
        let lost = fleet.losing(|fleet| fleet.change("PC-1", MachineChange::RemoveUser(user(ADA))));
        if !undoes_her_own {
            fleet.import_users("PC-1", &[BEN]);
        }
        fleet.undo_last_import();
        fleet.merge(&lost);
        fleet.import_users("PC-1", &[ADA]);
        assert_eq!(fleet.gets(ADA), NOTHING, "{undoes_her_own}");
    }
}

#[test]
fn the_lost_removal_of_a_user_whom_an_officer_had_assigned_holds_against_lists_and_sign_ins() {
    let mut fleet = Fleet::new();
    fleet.import("PC-1", &[(1, None, None)]);
    let lost = fleet.losing(|fleet| {
        fleet.change("PC-1", MachineChange::AddUser(user(ADA)));
        fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
    });
    fleet.import_users("PC-1", &[ADA]);
    fleet.merge(&lost);
    fleet.report(&named("PC-1"), &[ADA], &[1]);
    assert_eq!(fleet.gets(ADA), NOTHING);
}

#[test]
fn a_second_salvage_of_a_release_spares_the_successor_who_has_signed_in_since_the_first() {
    let mut fleet = with_leaver();
    fleet.report(&named("PC-1"), &["S-1-5-21-1-2-3-1001", UPN, ADA], &[1]);
    let lost = fleet.losing(Fleet::ada_leaves);
    fleet.merge(&lost);
    fleet.wait(2);
    fleet.report(&named("PC-1"), &["S-1-5-21-1-2-3-1002", UPN, ADA], &[1]);
    assert_eq!(fleet.gets(UPN), [1]);
    assert!(fleet.merge(&lost).is_empty());
    assert_eq!(fleet.gets(UPN), [1]);
}

#[test]
fn a_lost_release_ends_what_a_stale_list_has_added_while_the_salvage_paused() {
    let mut fleet = Fleet::new();
    fleet.import("PC-1", &[(1, None, None)]);
    let lost = fleet.losing(|fleet| {
        fleet.import_users("PC-1", &[ADA]);
        assert_eq!(fleet.release(ADA, false), Reply::AccessChanged);
    });
    assert_eq!(fleet.merge(&lost[..1]), ["person-released"]);
    fleet.import_users("PC-1", &[ADA]);
    assert_eq!(fleet.gets(ADA), [1]);
    fleet.merge(&lost);
    assert_eq!(fleet.gets(ADA), NOTHING);
}

#[test]
fn an_owner_who_takes_over_the_name_of_the_leaver_keeps_her_key() {
    let (mut fleet, next) = (with_leaver(), "next@corp.example");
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
    fleet.forget_ada();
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

#[test]
fn a_former_owner_whose_row_came_late_can_be_released() {
    let mut fleet = Fleet::new();
    fleet.import_key_of(2, BEN);
    fleet.import_key_of(1, ADA);
    assert_eq!(fleet.release(ADA, false), Reply::AccessChanged);
    fleet.import_users("PC-1", &[ADA]);
    assert_eq!(fleet.gets(ADA), NOTHING);
}

/// How Ada loses the machine, and how it may come back to her name.
const RETURNS: [[fn(&mut Fleet); 2]; 3] = [
    [|fleet| fleet.import_users("PC-1", &[BEN]), Fleet::undo_last_import],
    [|fleet| fleet.retire("PC-1"), Fleet::reactivate_first],
    [|fleet| fleet.import_users("PC-1", &[BEN]), |fleet| fleet.import_users("PC-1", &[ADA])],
];

#[test]
fn a_release_spares_a_new_account_and_a_user_whom_an_officer_has_assigned_again() {
    for keeps_machines in [true, false] {
        let mut fleet = with_leaver();
        assert_eq!(fleet.release(UPN, keeps_machines), Reply::AccessChanged);
        if !keeps_machines {
            fleet.change("PC-1", MachineChange::AddUser(user(UPN)));
        }
        fleet.import_users("PC-1", &[UPN]);
        assert_eq!(fleet.gets(UPN), [1]);
    }
}

#[test]
fn a_lost_release_holds_whenever_the_leaver_comes_back_and_also_if_its_salvage_is_lost() {
    for [go, come_back] in RETURNS {
        for (is_lost_twice, comes_back_first) in [(false, false), (false, true), (true, false), (true, true)]
        {
            let mut fleet = with_leaver();
            go(&mut fleet);
            let mut lost = fleet.losing(|fleet| assert_eq!(fleet.release(UPN, false), Reply::AccessChanged));
            fleet.import("PC-2", &[(2, Some(ADA), None)]);
            if is_lost_twice {
                lost = fleet.losing(|fleet| drop(fleet.merge(&lost)));
            }
            if comes_back_first {
                come_back(&mut fleet);
            }
            fleet.merge(&lost);
            if !comes_back_first {
                come_back(&mut fleet);
            }
            assert_eq!(fleet.gets(ADA), [2], "{is_lost_twice} {comes_back_first}");
        }
    }
}

#[test]
fn a_salvage_passes_on_the_release_of_a_name_that_has_never_signed_in() {
    let mut fleet = Fleet::new();
    fleet.import_key_of(1, ADA);
    fleet.retire("PC-1");
    let lost = fleet.losing(|fleet| assert_eq!(fleet.release(ADA, false), Reply::AccessChanged));
    let lost = fleet.losing(|fleet| drop(fleet.merge(&lost)));
    fleet.merge(&lost);
    fleet.reactivate_first();
    assert_eq!(fleet.gets(ADA), NOTHING);
}

#[test]
fn a_lost_release_ends_what_a_stale_report_has_added_since_the_restore() {
    let mut fleet = with_leaver();
    fleet.change("PC-1", MachineChange::AddUser(user(UPN)));
    let lost = fleet.losing(Fleet::ada_leaves);
    fleet.report(&named("PC-1"), &[ADA, UPN], &[1]);
    fleet.merge(&lost);
    assert_eq!([fleet.gets(ADA), fleet.gets(UPN)], [NOTHING; 2]);
}

#[test]
fn a_leaver_whom_a_list_names_again_stays_out_after_a_retirement() {
    let mut fleet = with_leaver();
    fleet.import_users("PC-1", &[BEN]);
    assert_eq!(fleet.release(UPN, false), Reply::AccessChanged);
    fleet.import_users("PC-1", &[ADA]);
    fleet.retire("PC-1");
    fleet.reactivate_first();
    assert_eq!(fleet.gets(ADA), NOTHING);
}

#[test]
fn an_erasure_lets_no_earlier_owner_back() {
    for owner in [ADA, r"CORP\cy"] {
        for comes_twice in [false, true] {
            let mut fleet = Fleet::new();
            fleet.import_users("PC-1", &[]);
            fleet.import_key_of(2, owner);
            fleet.import_users("PC-1", &[ADA]);
            fleet.forget_ada();
            (0..3).for_each(|_| fleet.import_users("PC-1", &[]));
            if comes_twice {
                fleet.import_key_of(1, BEN);
            }
            assert_eq!(fleet.gets(BEN), NOTHING);
            fleet.import_key_of(1, BEN);
            assert_eq!((fleet.gets(BEN), fleet.access("PC-1").mentions(&[user(ADA)])), (vec![], false));
            fleet.import_key_of(3, BEN);
            assert_eq!(fleet.gets(BEN), [3], "{owner} {comes_twice}");
        }
    }
}

#[test]
fn the_erasure_of_an_earlier_owner_leaves_the_present_one_her_key() {
    let mut fleet = Fleet::new();
    fleet.import_key_of(2, BEN);
    fleet.import_key_of(1, ADA);
    fleet.forget_ada();
    assert_eq!(fleet.gets(BEN), [2]);
    fleet.undo_last_import();
    assert_eq!(fleet.gets(BEN), [2]);
}

#[test]
fn a_salvage_ends_no_owner_who_has_taken_over_the_name_of_the_leaver() {
    let (mut fleet, next) = (with_leaver(), "next@corp.example");
    fleet.import_key_of(2, next);
    assert_eq!(fleet.release(UPN, false), Reply::AccessChanged);
    let lost = fleet.losing(|fleet| fleet.change("PC-1", MachineChange::AddUser(user(BEN))));
    assert!(fleet.signs_in("successor", &[next, ADA]));
    fleet.import_users("PC-1", &[ADA]);
    fleet.merge(&lost);
    assert_eq!(fleet.gets(next), [2]);
}

#[test]
fn a_release_that_was_cut_off_the_log_ends_a_leaver_who_has_come_back_under_all_her_names() {
    let (mut fleet, mut lost) = (with_leaver(), Vec::new());
    fleet.report(&named("PC-1"), &["S-1-5-21-1-2-3-1001", UPN, ADA], &[1]);
    fleet.retire("PC-1");
    let heads = lookup::heads(&fleet.replica.state).unwrap();
    fleet.losing(|fleet| {
        fleet.ada_leaves();
        let cut = (heads.audit.sequence, heads.last_stamp);
        lost = strongroom_domain::salvage::of_unapplied(&fleet.replica.state, cut, &[], Vec::new()).unwrap();
    });
    fleet.reactivate_first();
    assert_eq!(fleet.gets(ADA), [1]);
    fleet.merge(&lost);
    assert_eq!([fleet.gets(ADA), fleet.gets(UPN)], [NOTHING; 2]);
}
