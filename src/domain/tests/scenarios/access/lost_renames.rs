//! A salvage after a lost rename or merge. Endings must find their computer.

use strongroom_domain::corrections::Correction;

use super::*;

#[test]
fn a_new_computer_with_the_former_name_of_another_gets_none_of_its_endings() {
    let mut fleet = Fleet::new();
    fleet.import_key_of(1, ADA);
    fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("PC-2") });
    let lost = fleet.losing(|fleet| {
        fleet.change("PC-2", MachineChange::RemoveUser(user(ADA)));
        fleet.correct(Correction::Lose { machine: id("PC-2"), reason: String::new(), at: None });
        fleet.retire("PC-2");
    });
    fleet.import_key_of(3, ADA);
    assert_eq!(fleet.merge(&lost), ["rotation-due", "machine-lost", "machine-retired", "assignment-ended"]);
    assert_eq!((fleet.gets(ADA), fleet.needs_approval(3)), (vec![3], false));
}

#[test]
fn the_keys_of_a_record_that_was_merged_into_a_lost_machine_still_need_an_approval() {
    let mut fleet = Fleet::new();
    fleet.import("PC-1", &[(1, None, None)]);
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
fn two_computers_stay_apart_although_the_rename_that_has_freed_their_name_is_lost() {
    for (comes_first, owner) in
        [true, false].into_iter().flat_map(|first| [(first, None), (first, Some(BEN))])
    {
        let mut fleet = Fleet::new();
        fleet.import("PC-1", &[(1, Some(ADA), None)]);
        let lost =
            fleet.losing(|fleet| fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("OLD") }));
        (!comes_first).then(|| fleet.merge(&lost));
        fleet.import("PC-1", &[(2, owner, None)]);
        fleet.merge(&lost);
        assert_eq!((fleet.keys_for(ADA, [2]), fleet.gets(BEN)), (vec![], Vec::from_iter(owner.map(|_| 2))));
    }
}
