//! A salvage after a lost rename or merge. Endings must find their computer, and two computers of one name must stay apart.

use strongroom_domain::command::correction::Correction;
use strongroom_domain::salvage::Change;
use strongroom_values::deposit::{Renaming, RowNotes};

use super::lost_users::salvaged;
use super::undone_releases::Step::*;
use super::undone_releases::follow;
use super::*;

#[test]
fn a_removal_a_release_and_a_retirement_hold_although_the_user_and_a_rename_are_lost_too() {
    for is_old in [true, false] {
        for ending in 0..3 {
            let mut fleet = Fleet::new();
            if is_old {
                fleet.import("PC-1", &[(9, None, None)]);
            }
            let lost = fleet.losing(|fleet| {
                fleet.import_users("PC-1", &[ADA]);
                fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("PC-2") });
                match ending {
                    0 => fleet.change("PC-2", MachineChange::RemoveUser(user(ADA))),
                    1 => follow(fleet, &[Release], false),
                    _ => fleet.retire("PC-2"),
                }
            });
            fleet.merge(&lost);
            let [name, other] = if is_old { ["PC-1", "PC-2"] } else { ["PC-2", "PC-1"] };
            fleet.import(name, &[(8, Some(ADA), None)]);
            assert_eq!(fleet.gets(ADA), NOTHING, "{is_old} {ending}");
            assert_eq!(lookup::machine(&fleet.replica.state, &id(other)).unwrap(), None);
        }
    }
}

#[test]
fn a_new_computer_with_the_former_name_of_another_gets_none_of_its_endings() {
    let mut fleet = Fleet::new();
    follow(&mut fleet, &[List(0)], false);
    fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("PC-2") });
    let lost = fleet.losing(|fleet| {
        fleet.change("PC-2", MachineChange::RemoveUser(user(ADA)));
        fleet.correct(Correction::Lose { machine: id("PC-2"), reason: String::new(), at: None });
        fleet.retire("PC-2");
    });
    follow(&mut fleet, &[Key(3)], false);
    assert_eq!(fleet.merge(&lost), ["machine-lost", "machine-retired", "assignment-ended"]);
    assert_eq!((fleet.gets(ADA), fleet.needs_approval(3)), (vec![3], false));
}

#[test]
fn neither_a_stranger_who_names_her_nor_a_rename_since_the_restore_hides_a_lost_removal() {
    let mut fleet = salvaged(true, [&[List(0)], &[], &[], &[]]);
    let lost = fleet.losing(|fleet| {
        follow(fleet, &[Remove], false);
        fleet.escrow(&self_named("PC-1", 7), 2, Some(ADA));
    });
    fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("PC-2") });
    assert_eq!(fleet.merge(&lost), ["rotation-due", "assignment-ended"]);
    assert_eq!(fleet.gets(ADA), NOTHING);
}

#[test]
fn a_lost_removal_holds_under_the_former_id_that_the_device_still_uses() {
    let mut fleet = Fleet::new();
    let lost = fleet.losing(|fleet| {
        fleet.escrow(&named("PC-1"), 1, Some(ADA));
        fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("PC-2") });
        fleet.change("PC-2", MachineChange::RemoveUser(user(ADA)));
    });
    fleet.merge(&lost);
    fleet.escrow(&named("PC-1"), 2, Some(ADA));
    assert_eq!(fleet.gets(ADA), NOTHING);
}

#[test]
fn the_keys_of_a_record_that_was_merged_into_a_lost_machine_still_need_an_approval() {
    let mut fleet = salvaged(true, [&[]; 4]);
    fleet.import("PC-2", &[(2, None, None)]);
    fleet.correct(Correction::Lose { machine: id("PC-1"), reason: String::new(), at: None });
    let lost = fleet.losing(|fleet| {
        fleet.correct(Correction::Merge { machine: id("PC-2"), into: id("PC-1") });
    });
    fleet.merge(&lost);
    assert!(fleet.needs_approval(2));
}

#[test]
fn an_ending_finds_its_computer_whenever_another_has_taken_over_the_name() {
    let take = |fleet: &mut Fleet, step| match step {
        0 => fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("OLD") }),
        _ => fleet.import("PC-1", &[(2, Some(ADA), None)]),
    };
    for (saved, repeated) in [(0, 1), (0, 2), (1, 1), (1, 2), (2, 2)] {
        for (machine, left, retires) in
            [true, false].into_iter().flat_map(|retires| [("OLD", 2, retires), ("PC-1", 1, retires)])
        {
            let mut fleet = Fleet::new();
            fleet.import("PC-1", &[(1, Some(ADA), None)]);
            (0..saved).for_each(|step| take(&mut fleet, step));
            let lost = fleet.losing(|fleet| {
                (saved..2).for_each(|step| take(fleet, step));
                if retires {
                    fleet.retire(machine)
                } else {
                    fleet.change(machine, MachineChange::RemoveUser(user(ADA)))
                }
            });
            (saved..repeated).for_each(|step| take(&mut fleet, step));
            fleet.merge(&lost);
            take(&mut fleet, 1);
            assert_eq!(fleet.gets(ADA), [left], "{saved} {repeated} {machine} {retires}");
        }
    }
}

#[test]
fn the_next_computer_with_a_name_that_a_lost_rename_has_freed_gets_no_key_of_the_last() {
    let rename = |fleet: &mut Fleet| fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("OLD") });
    let mut fleet = salvaged(true, [&[]; 4]);
    let lost = fleet.losing(rename);
    assert_eq!(fleet.merge(&lost), ["machine-renamed?", "keys-in-use"]);
    rename(&mut fleet);
    assert_eq!(fleet.merge(&lost), [""; 0]);

    let mut fleet = salvaged(true, [&[]; 4]);
    let lost = fleet.losing(|fleet| {
        rename(fleet);
        follow(fleet, &[List(1)], false);
    });
    assert_eq!(fleet.merge(&lost), ["machine-renamed?", "key-moved?", "machine-past"]);
    follow(&mut fleet, &[List(1)], false);
    assert_eq!(fleet.gets(BEN), NOTHING);
    fleet.correct(Correction::MoveKey { key_id: key_id(9), to: id("OLD") });
    fleet.import("OLD", &[(9, Some(ADA), None)]);
    assert_eq!((fleet.merge(&lost).len(), fleet.gets(ADA)), (0, vec![9]));
}

#[test]
fn two_computers_stay_apart_although_the_rename_that_has_freed_their_name_is_lost() {
    let rename = |fleet: &mut Fleet| fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("OLD") });
    for (comes_first, user) in [true, false].into_iter().flat_map(|first| [(first, None), (first, Some(BEN))])
    {
        let mut fleet = salvaged(true, [&[List(0)], &[], &[], &[]]);
        let first = fleet.losing(rename);
        let lost = fleet.losing(|fleet| drop(fleet.merge(&first)));
        if !comes_first {
            fleet.merge(&lost);
            assert_eq!(fleet.gets(ADA), [9]);
        }
        fleet.import("PC-1", &[(2, user, None)]);
        fleet.merge(&lost);
        let expected = if user.is_some() { [vec![], vec![]] } else { [vec![9], vec![]] };
        assert_eq!([fleet.gets(ADA), fleet.gets(BEN)], expected);
        fleet.correct(Correction::RestoreKey { key_id: key_id(2) });
        fleet.correct(Correction::MoveKey { key_id: key_id(9), to: id("OLD") });
        assert_eq!(fleet.merge(&lost), [""; 0]);
        fleet.import_users("OLD", &[ADA]);
        fleet.import_users("PC-1", &[BEN]);
        assert_eq!([fleet.gets(ADA), fleet.gets(BEN)], [[9], [2]]);
    }
}

#[test]
fn one_computer_is_whole_again_once_an_officer_repeats_its_lost_rename_or_accepts_its_key() {
    for (correction, name, needs_sorting) in [
        (Correction::Rename { machine: id("PC-1"), to: id("THIRD") }, "THIRD", true),
        (Correction::Merge { machine: id("PC-1"), into: id("OLD") }, "OLD", false),
        (Correction::Merge { machine: id("OLD"), into: id("PC-1") }, "PC-1", true),
        (Correction::RestoreKey { key_id: key_id(9) }, "PC-1", false),
    ] {
        let mut fleet = salvaged(true, [&[]; 4]);
        let lost =
            fleet.losing(|fleet| fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("OLD") }));
        fleet.merge(&lost);
        fleet.import_users("OLD", &[]);
        fleet.correct(correction);
        if needs_sorting {
            assert_eq!(fleet.merge(&lost), ["machine-renamed?"]);
            fleet.change(name, MachineChange::Release);
            fleet.correct(Correction::RestoreKey { key_id: key_id(9) });
        }
        fleet.import_users(name, &[ADA]);
        assert_eq!((fleet.merge(&lost).len(), fleet.gets(ADA)), (0, vec![9]), "{name}");
    }
}

#[test]
fn a_key_stays_away_although_the_namesake_that_it_has_moved_to_is_lost() {
    let mut fleet = salvaged(true, [&[List(0)], &[], &[], &[]]);
    let mut lost =
        fleet.losing(|fleet| fleet.correct(Correction::MoveKey { key_id: key_id(9), to: id("PC-2") }));
    for own in &mut lost {
        if let Change::KeyMoved { to, .. } = &mut own.change {
            *to = id("pc-1.lab.example");
        }
    }
    assert_eq!(fleet.merge(&lost), ["key-moved?"]);
    assert_eq!(fleet.gets(ADA), NOTHING);
}

#[test]
fn a_user_who_is_named_again_gets_the_key_of_her_next_computer_with_that_name() {
    for is_listed in [true, false] {
        let name_her = |fleet: &mut Fleet| match is_listed {
            true => fleet.import_users("PC-1", &[ADA]),
            false => fleet.change("PC-1", MachineChange::AddUser(user(ADA))),
        };
        let mut fleet = salvaged(true, [&[]; 4]);
        name_her(&mut fleet);
        let lost =
            fleet.losing(|fleet| fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("OLD") }));
        fleet.merge(&lost);
        fleet.import("PC-1", &[(2, None, None)]);
        assert_eq!(fleet.gets(ADA), [9]);
        fleet.correct(Correction::MoveKey { key_id: key_id(9), to: id("OLD") });
        fleet.correct(Correction::RestoreKey { key_id: key_id(2) });
        fleet.import_users("OLD", &[ADA]);
        assert_eq!(fleet.gets(ADA), [9]);
        name_her(&mut fleet);
        assert_eq!(fleet.gets(ADA), [2, 9]);
    }
}

#[test]
fn an_import_repeats_a_lost_rename_unless_a_namesake_has_come() {
    for has_namesake in [true, false] {
        let mut fleet = salvaged(true, [&[]; 4]);
        let lost =
            fleet.losing(|fleet| fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("OLD") }));
        fleet.merge(&lost);
        if has_namesake {
            fleet.import("PC-1", &[(2, None, None)]);
        }
        let (request, escrow) = (RequestId(Uuid::max()), fleet.key("OLD", "", 9, None));
        let row = ImportedKey { request, escrow, domain: String::new(), made_at: None };
        let rows = vec![(row, RowNotes { rename: Renaming::Now, ..RowNotes::default() })];
        fleet.try_to(&caller(Role::Importer, "import"), Action::ImportKeys(rows));
        fleet.import_users("OLD", &[ADA]);
        assert_eq!(fleet.gets(ADA), if has_namesake { vec![] } else { vec![9] });
        assert_eq!(fleet.merge(&lost).len(), usize::from(has_namesake));
    }
}
