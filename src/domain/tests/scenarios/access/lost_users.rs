//! A salvage of users whom the backup lacks. What would have kept them from a key without the loss must still do so.

use proptest::prelude::*;
use strongroom_domain::access::records::releases::may_return;
use strongroom_domain::access::records::usage::Usage;
use strongroom_domain::command::correction::Correction;
use strongroom_domain::salvage::{CHANGE_MAX_BYTES, HandedOver};
use strongroom_domain::state::keyed::KeyedRow as _;

use super::undone_releases::Step::{self, *};
use super::undone_releases::{UPN, beginning, check_stays_out, follow, steps};
use super::*;

/// A cluster after a story in four parts: up to the backup, the restore, the salvage, and the end. PC-1 gets key 9 before all
/// of them if it `is_old`, and after them otherwise.
pub(super) fn salvaged(is_old: bool, parts: [&[Step]; 4]) -> Fleet {
    salvaged_twice(is_old, parts, 0)
}

/// As [`salvaged`], but a first salvage right after the restore breaks off after `early` changes.
fn salvaged_twice(is_old: bool, [saved, lost, since, later]: [&[Step]; 4], early: usize) -> Fleet {
    let mut fleet = Fleet::new();
    assert!(fleet.signs_in("leaver", &[ADA, UPN]));
    if is_old {
        fleet.import("PC-1", &[(9, None, None)]);
    }
    follow(&mut fleet, saved, false);
    let lost = fleet.losing(|fleet| follow(fleet, lost, false));
    lost.chunks(1).take(early).for_each(|change| drop(fleet.merge(change)));
    follow(&mut fleet, since, false);
    if !lost.is_empty() {
        fleet.merge(&lost);
    }
    follow(&mut fleet, later, false);
    fleet.import("PC-1", &[(9, None, None)]);
    fleet
}

/// Cuts `story` into those parts.
fn parts(story: &[Step], cuts: [usize; 3]) -> [&[Step]; 4] {
    let mut cuts = cuts.map(|cut| cut % (story.len() + 1));
    cuts.sort_unstable();
    let [backup, restore, salvage] = cuts;
    [&story[..backup], &story[backup..restore], &story[restore..salvage], &story[salvage..]]
}

fn every_cut(story: &[Step]) -> impl Iterator<Item = [&[Step]; 4]> {
    let pairs = (0..=story.len()).flat_map(|salvage| (0..=salvage).map(move |restore| (restore, salvage)));
    pairs
        .flat_map(|(restore, salvage)| (0..restore).map(move |backup| [backup, restore, salvage]))
        .map(|cuts| parts(story, cuts))
}

#[test]
#[cfg_attr(not(thorough), ignore = "CI runs it")]
fn a_leaver_stays_out_whichever_part_of_her_story_is_lost() {
    let stories: [&[Step]; 5] = [
        &[List(0), List(1), Release, List(0)],
        &[List(0), Release, List(1), List(0)],
        &[List(0), Release, List(0), Retire(true)],
        &[SignIn, Release, SignIn, Retire(true)],
        &[List(0), Release, SignIn, List(0), Retire(true)],
    ];
    for parts in stories.into_iter().flat_map(every_cut) {
        for is_old in [true, false] {
            println!("{is_old} {parts:?}");
            check_stays_out(salvaged(is_old, parts));
        }
    }
}

#[test]
fn a_lost_user_can_be_released_although_she_has_never_signed_in_and_the_salvage_is_lost_too() {
    let mut fleet = Fleet::new();
    let first = fleet.losing(|fleet| fleet.import_users("PC-1", &[ADA]));
    let second = fleet.losing(|fleet| drop(fleet.merge(&first)));
    assert_eq!(fleet.merge(&second), ["machine-past"]);
    follow(&mut fleet, &[Release, Key(3)], false);
    assert_eq!(fleet.gets(ADA), NOTHING);
}

#[test]
fn the_successor_of_a_lost_leaver_gets_the_machine_by_a_sign_in_or_an_officer() {
    let [old, new] = ["S-1-5-21-1-2-3-1001", "S-1-5-21-1-2-3-1002"];
    for (sid, keys) in [(old, &[][..]), (new, &[9])] {
        let mut fleet = salvaged(true, [&[]; 4]);
        let lost = fleet.losing(|fleet| fleet.report(&named("PC-1"), &[old, ADA], &[9]));
        follow(&mut fleet, &[Release], false);
        fleet.report(&named("PC-1"), &[sid, ADA], &[9]);
        fleet.merge(&lost);
        assert_eq!(fleet.gets(ADA), keys);
        fleet.change("PC-1", MachineChange::AddUser(user(ADA)));
        assert_eq!(fleet.gets(ADA), [9]);
    }
    for parts in [
        [&[][..], &[List(0), List(1), Release], &[SignIn], &[]],
        [&[], &[List(0), List(1), Release, SignIn], &[], &[SignIn]],
    ] {
        assert_eq!(salvaged(true, parts).gets(ADA), [9]);
    }
}

#[test]
fn a_successor_in_the_lost_history_does_not_inherit_the_assignment_of_the_leaver() {
    let mut fleet = Fleet::new();
    follow(&mut fleet, &[Key(3)], false);
    let lost = fleet.losing(|fleet| {
        follow(fleet, &[Release, Key(4)], false);
        fleet.change("PC-1", MachineChange::AddUser(user(ADA)));
        assert_eq!(fleet.gets(ADA), [4]);
    });
    fleet.merge(&lost);
    assert_eq!(fleet.gets(ADA), NOTHING);
}

#[test]
fn a_machine_that_the_backup_lacks_stays_lost() {
    let mut fleet = Fleet::new();
    let lost = fleet.losing(|fleet| {
        fleet.import_users("PC-1", &[]);
        fleet.correct(Correction::Lose { machine: id("PC-1"), reason: String::new(), at: None });
    });
    fleet.merge(&lost);
    fleet.import("PC-1", &[(9, None, None)]);
    assert!(fleet.needs_approval(9));
}

#[test]
fn a_list_that_a_new_disk_has_contradicted_stays_so_although_both_are_lost() {
    for is_repeated_first in [true, false] {
        let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
        let new_disk = |fleet: &mut Fleet| {
            fleet.escrow(&laptop, 2, Some(BEN));
            fleet.report(&laptop, &[BEN], &[2]);
        };
        fleet.escrow(&laptop, 1, None);
        fleet.report(&laptop, &[], &[1]);
        let lost = fleet.losing(|fleet| {
            follow(fleet, &[List(0)], false);
            new_disk(fleet);
        });
        new_disk(&mut fleet);
        if is_repeated_first {
            follow(&mut fleet, &[List(0)], false);
            assert_eq!(fleet.gets(ADA), [2]);
        }
        fleet.merge(&lost);
        follow(&mut fleet, &[List(0)], false);
        assert_eq!([fleet.gets(ADA), fleet.gets(BEN)], [vec![], vec![2]]);
    }
}

#[test]
fn only_a_list_from_after_a_reinstallation_gives_its_key_whatever_is_lost() {
    const PC: &str = "pc-1.corp.example";
    let install = |fleet: &mut Fleet, number: u8| {
        let device = fleet.enrol_computer(PC, number, number).unwrap();
        fleet.escrow(&device, number.into(), None);
        fleet.report(&device, &[], &[number.into()]);
    };
    let take = |fleet: &mut Fleet, step| match step {
        0 => fleet.import_users(PC, &[ADA]),
        1 | 2 => install(fleet, step),
        _ => fleet.import_users(PC, &[ADA, BEN]),
    };
    let stories: [[&[u8]; 2]; 4] = [[&[1], &[0]], [&[1], &[0, 2]], [&[], &[0, 1, 2, 3]], [&[0], &[1, 2, 3]]];
    for [saved, lost] in stories {
        let mut fleet = Fleet::new();
        saved.iter().for_each(|step| take(&mut fleet, *step));
        let changes = fleet.losing(|fleet| lost.iter().for_each(|step| take(fleet, *step)));
        (2..4).for_each(|step| take(&mut fleet, step));
        assert_eq!(fleet.keys_for(ADA, [2]), [2]);
        fleet.merge(&changes);
        assert_eq!([ADA, BEN].map(|name| fleet.keys_for(name, [2])), [vec![], vec![2]], "{lost:?}");
    }
}

#[test]
fn a_machine_that_was_purged_or_reactivated_since_stays_so() {
    let mut fleet = salvaged(true, [&[List(0), Retire(true)], &[], &[], &[]]);
    let lost = fleet.losing(|fleet| fleet.import_users("PC-2", &[]));
    fleet.wait(4_000);
    for officer in ["olga", "oscar"] {
        fleet.correct_as(officer, Correction::Purge { machine: id("PC-1") });
    }
    assert_eq!(fleet.merge(&lost), [""; 0]);

    let mut fleet = Fleet::new();
    follow(&mut fleet, &[Key(1), Retire(true)], false);
    let lost = fleet.losing(|fleet| fleet.import_users("PC-2", &[]));
    fleet.set_retired(false);
    fleet.merge(&lost);
    assert_eq!(fleet.access("PC-1").life.retirement(), None);
}

#[test]
fn the_many_users_of_a_shared_computer_come_in_parts_and_use_up_no_endings() {
    let mut fleet = salvaged(true, [&[]; 4]);
    let lost = fleet
        .losing(|fleet| (0..70).for_each(|n| fleet.report(&named("PC-1"), &[&format!(r"CORP\u{n}")], &[])));
    assert!(lost.iter().all(|part| part.to_bytes().len() < CHANGE_MAX_BYTES / 2));
    assert_eq!(fleet.offer_changes(&lost, true), ["machine-past"; 3]);
    assert_eq!(HandedOver::current(&fleet.replica.state).unwrap().used.endings, 0);
    assert!(fleet.access("PC-1").assignments.is_empty());
}

#[test]
fn the_listed_user_of_a_new_laptop_gets_its_salvaged_key() {
    let (mut fleet, laptop, mut keys) = (Fleet::new(), self_named("PC-1", 1), Vec::new());
    let lost = fleet.losing(|fleet| {
        follow(fleet, &[List(0)], false);
        fleet.escrow(&laptop, 1, None);
        keys = fleet.lose_since(fleet.replica.state.clone(), &[1]);
    });
    keys[0].seen.clear();
    fleet.salvage(keys);
    fleet.merge(&lost);
    fleet.escrow(&laptop, 1, None);
    fleet.change("PC-1", MachineChange::AcceptDevice(laptop.1.device().unwrap()));
    fleet.report(&laptop, &[], &[1]);
    follow(&mut fleet, &[List(0)], false);
    assert_eq!(fleet.gets(ADA), [1]);
}

#[test]
fn an_erasure_before_or_after_the_salvage_leaves_no_lost_user() {
    for [since, later] in [[&[Forget(1)][..], &[]], [&[], &[Forget(1)]]] {
        let state = &salvaged(true, [&[], &[List(1)], since, later]).replica.state;
        assert!(
            Usage::read(state, &id("PC-1").row_key()).unwrap().is_none_or(|own| own.lost_users.is_empty())
        );
        assert!(!may_return(state, [&user(BEN)]).unwrap());
    }
}

#[test]
fn neither_an_old_backup_nor_an_undone_import_brings_back_a_machine() {
    let mut fleet = Fleet::new();
    follow(&mut fleet, &[List(1), SignIn], false);
    let backup = fleet.losing(|_| ());
    fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("PC-2") });
    fleet.change("PC-2", MachineChange::Release);
    let lost = fleet.losing(|fleet| follow(fleet, &[List(1), Undo(0)], false));
    assert_eq!(fleet.merge(&[backup, lost].concat()), [""; 0]);
}

#[test]
fn a_lost_release_holds_for_a_user_whom_another_disk_has_told_of() {
    for order in [[0, 1], [1, 0]] {
        let mut fleet = salvaged(true, [&[]; 4]);
        let disks = [List(0), Release].map(|step| fleet.losing(|fleet| follow(fleet, &[step], false)));
        follow(&mut fleet, &[List(0)], false);
        order.into_iter().for_each(|disk| drop(fleet.merge(&disks[disk])));
        check_stays_out(fleet);
    }
}

#[test]
fn a_lost_removal_holds_although_the_backup_has_the_machine_retired() {
    let lost = [Retire(false), List(0), SignIn, List(0), Remove, List(1), Undo(0)];
    check_stays_out(salvaged(true, [&[Key(3), Retire(true)], &lost, &[], &[]]));
}

#[test]
fn a_leaver_whom_a_lost_list_had_named_cannot_sign_in_again() {
    for saved in [&[][..], &[List(0), List(1)]] {
        for names in [&[ADA][..], &["S-1-5-21-1-2-3-1001", ADA]] {
            for [since, later] in [[&[Release][..], &[]], [&[], &[Release]]] {
                let mut fleet = salvaged(true, [saved, &[List(0)], since, later]);
                fleet.report(&named("PC-1"), names, &[9]);
                assert_eq!(fleet.gets(ADA), NOTHING, "{saved:?} {names:?} {since:?}");
                fleet.change("PC-1", MachineChange::AddUser(user(ADA)));
                assert_eq!(fleet.gets(ADA), [9]);
            }
        }
    }
}

#[test]
#[cfg_attr(not(thorough), ignore = "CI runs it")]
fn a_leaver_stays_out_whatever_comes_while_the_salvage_of_her_release_pauses() {
    let steps = [List(0), List(1), OtherName, Key(3), Undo(0), Retire(true), Retire(false)];
    for saved in [&[List(0)][..], &[SignIn], &[List(0), SignIn], &[List(0), Retire(true)], &[]] {
        for lost in [&[List(0), Release][..], &[List(0), List(1), Release]] {
            for since in steps.into_iter().flat_map(|first| steps.map(|second| [first, second])) {
                println!("true {saved:?} {lost:?} {since:?}");
                check_stays_out(salvaged_twice(true, [saved, lost, &since, &[]], 1));
            }
        }
    }
}

proptest! {
    #[test]
    fn a_leaver_stays_out_wherever_the_backup_the_restore_and_the_salvage_fall(
        is_old in any::<bool>(),
        (first, before, later) in (beginning(), steps(3), steps(7)),
        cuts in (0..4_usize, 0..16_usize, 0..16_usize),
        early in prop_oneof![Just(0), 1..6_usize],
    ) {
        let story = [first, before, vec![Release], later].concat();

        check_stays_out(salvaged_twice(is_old, parts(&story, cuts.into()), early));
    }

    #[test]
    fn so_does_a_removed_user(
        (is_old, first, backup) in (any::<bool>(), beginning(), 0..6_usize),
        (rest, since, later) in (steps(4), steps(4), steps(4)),
    ) {
        // A sign-in with an unknown key shows a new disk. That ends her import, so no officer would have removed it.
        let first = Vec::from_iter(first.into_iter().filter(|step| is_old || !matches!(step, SignIn)));
        let (saved, lost) = first.split_at(backup.min(first.len()));
        check_stays_out(salvaged( is_old, [saved, &[lost, &[List(0), Remove], &rest].concat(), &since, &later]));
    }

    #[test]
    fn anybody_else_gets_the_machine_from_the_next_list(
        is_old in any::<bool>(),
        (story, cuts) in (steps(10), prop::array::uniform3(0..11_usize)),
    ) {
        let mut fleet = salvaged(is_old, parts(&story, cuts));
        follow(&mut fleet, &[Retire(false), List(0)], false);
        fleet.import("PC-1", &[(8, None, None)]);
        assert_eq!([fleet.keys_for(ADA, [8]), fleet.gets(BEN)], [vec![8], vec![]]);
    }
}
