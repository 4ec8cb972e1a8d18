//! Single stories, with the keys that each user gets.

use strongroom_domain::access::records::renames::LOST_RENAMES_MAX;
use strongroom_domain::command::correction::REFILED_PER_ENTRY_MAX;
use strongroom_domain::salvage::Change;
use strongroom_domain::testing::apply;
use strongroom_values::ids::LogPosition;

use super::*;

#[test]
fn an_officer_sorts_the_keys_after_a_rename_that_was_repeated_too_late() {
    for repeat in [Rename("OLD"), RenameByImport(9, "OLD")] {
        let mut story = Story::of(&[ADAS_KEY], &[Rename("OLD")]);
        story.then(&[Key("PC-1", 1, None), repeat]);
        assert_eq!(story.then(&[Salvage, List("OLD", ADA), Key("OLD", 8, None)])[0], [9]);
        assert!(story.has_open_step());
        story.fleet.correct(Correction::MoveKey { key_id: key_id(1), to: id("PC-1") });
        story.then(&[Sort(8), Sort(9)]);
        assert!(!story.has_open_step());
        assert_eq!(story.then(&[List("PC-1", BEN), List("OLD", ADA)]), [vec![8, 9], vec![], vec![1]]);
    }
}

#[test]
fn a_rename_that_is_repeated_in_time_leaves_no_doubt() {
    for steps in [
        &[Rename("OLD"), Key("OLD", 8, None), Salvage][..],
        &[RenameByImport(9, "OLD"), Key("OLD", 8, None), Salvage],
        &[Key("OLD", 8, None), Salvage, Merge("PC-1", "OLD")],
        &[Key("OLD", 8, None), Merge("PC-1", "OLD"), Salvage, Release("OLD")],
        &[Key("OLD", 8, None), Merge("PC-1", "OLD"), Release("OLD"), Salvage],
    ] {
        let mut story = Story::new(&[], &[Rename("OLD")]);
        story.then(steps);
        story.fleet.change("OLD", MachineChange::AddUser(user(CARL)));
        assert_eq!(
            story.then(&[Key("PC-1", 1, Some(BEN)), Salvage]),
            [vec![8, 9], vec![8, 9], vec![1]],
            "{steps:?}"
        );
        assert!(!story.has_open_step(), "{steps:?}");
    }
}

#[test]
fn a_lost_release_of_a_former_name_is_listed_until_it_is_repeated() {
    let mut story = Story::new(&[Key("OLD", 8, None), Merge("PC-1", "OLD")], &[Release("OLD")]);
    story.then(&[Salvage, Sort(8), Sort(9)]);
    assert!(story.has_open_step());
    assert_eq!(story.then(&[Release("OLD"), Key("PC-1", 1, Some(BEN))]), [vec![8, 9], vec![], vec![1]]);
    assert!(!story.has_open_step());
}

#[test]
fn a_forged_rename_hides_no_real_one() {
    for is_earlier in [true, false] {
        let mut story = Story::new(&[], &[Rename("OLD")]);
        story.then(&[Key("PC-1", 1, None)]);
        let mut forged = story.fleet.losing(|fleet| take(fleet, Rename("THIRD"), &[]));
        for own in forged.iter_mut().filter(|_| is_earlier) {
            own.at = own.first_seen.unwrap_or(own.at);
        }
        story.fleet.merge(&forged);
        assert_eq!(story.then(&[Salvage])[0], [9]);
        assert!(!story.then(&[List("PC-1", BEN)])[2].contains(&9));
    }
}

#[test]
fn accepting_one_key_opens_no_other() {
    let mut story = Story::new(&[Key("PC-1", 2, None)], &[Rename("OLD")]);
    story.then(&[Salvage, Key("PC-1", 1, None)]);
    assert_eq!(story.then(&[Sort(2), Assign("PC-1", BEN)]), [vec![2, 9], vec![], vec![]]);
    assert_eq!(story.then(&[Sort(1), Sort(9), Assign("PC-1", BEN)]), [vec![], vec![], vec![1, 2]]);
}

#[test]
fn a_later_merge_brings_back_no_doubt_that_was_settled() {
    let mut story = Story::new(&[], &[Rename("OLD")]);
    story.then(&[Salvage, Key("PC-1", 1, Some(BEN))]);
    story.fleet.correct(Correction::MoveKey { key_id: key_id(9), to: id("OLD") });
    assert_eq!(story.then(&[Sort(1), Key("PC-1", 1, Some(BEN)), MoveKeyIn, Salvage])[2], [1, 3]);
}

#[test]
fn accepting_the_old_key_lets_no_rename_take_a_later_one_along() {
    let mut story = Story::new(&[], &[Rename("OLD")]);
    story.then(&[Salvage, Key("PC-1", 1, None)]);
    story.accept(9);
    assert_eq!(story.then(&[Rename("OLD"), List("OLD", ADA)])[0], [9]);
    assert!(story.has_open_step());
    assert_eq!(story.then(&[Sort(1), Sort(9), Salvage, List("OLD", ADA)])[0], [9]);
    assert!(!story.has_open_step());
}

#[test]
fn another_former_name_keeps_no_doubt_alive() {
    let mut story = Story::new(&[Merge("SPARE", "PC-1")], &[Rename("OLD")]);
    assert_eq!(story.then(&[Salvage, Rename("OLD"), Key("OLD", 8, None)])[0], [3, 8, 9]);
    assert!(!story.has_open_step());
}

#[test]
fn a_second_release_does_not_move_the_time_at_which_a_name_became_free() {
    let times = |lost: &[Step]| {
        let all = Story::new(&[Key("OLD", 8, None), Merge("PC-1", "OLD")], lost).lost.into_iter();
        all.filter(|own| own.change.kind() == "machine-renamed").map(|own| own.at).max().unwrap()
    };
    assert_eq!(times(&[Release("OLD"), List("PC-1", BEN), Release("OLD")]), times(&[Release("OLD")]));
}

#[test]
fn an_accepted_key_reaches_the_other_computer_neither_by_a_merge_nor_by_its_name() {
    let steps = [
        MoveKeyIn,
        Salvage,
        Sort(3),
        Key("OLD", 8, None),
        Merge("PC-1", "OLD"),
        Release("OLD"),
        Sort(8),
        List("OLD", ADA),
    ];
    assert_eq!(Story::new(&[], &[Rename("OLD")]).then(&steps)[0], NOTHING);
    let steps = [
        Key("PC-1", 1, None),
        Assign("PC-1", BEN),
        Salvage,
        Sort(8),
        Sort(9),
        Key("PC-1", 1, None),
        Assign("PC-1", BEN),
    ];
    assert_eq!(
        Story::new(&[Key("OLD", 8, None), Merge("PC-1", "OLD")], &[Release("OLD")]).then(&steps)[2],
        NOTHING
    );
}

#[test]
fn nor_does_it_under_a_third_name() {
    let mut story = Story::new(&[], &[Rename("OLD")]);
    story.then(&[MoveKeyIn, Salvage, Sort(3)]);
    story.fleet.import("THIRD", &[(8, None, None)]);
    story.fleet.correct(Correction::Merge { machine: id("PC-1"), into: id("THIRD") });
    story.fleet.change("THIRD", MachineChange::Release);
    story.accept(8);
    story.fleet.import_users("THIRD", &[ADA]);
    assert_eq!(story.then(&[])[0], NOTHING);
    assert_eq!(story.then(&[Sort(3), Sort(9), List("THIRD", ADA)])[0], [8, 9]);
}

#[test]
fn an_undo_gives_the_old_user_no_key_of_the_namesake_after_the_keys_are_sorted() {
    let mut story = Story::new(&[], &[Rename("OLD")]);
    story.then(&[Salvage, Key("PC-1", 1, None), List("PC-1", BEN)]);
    let list = story.fleet.access("PC-1").imports.last().unwrap().import;
    story.then(&[Sort(9), Sort(1), MoveKeyIn]);
    story.fleet.undo(list);
    assert!(story.fleet.access("PC-1").current().any(|own| own.user == user(ADA)));
    assert_eq!(story.then(&[])[0], NOTHING);
    story.fleet.change("PC-1", MachineChange::AddUser(user(ADA)));
    assert_eq!(story.then(&[])[0], [1, 3]);
}

#[test]
fn a_merge_that_stops_halfway_keeps_the_doubt() {
    for (before, after) in [(&[Salvage][..], &[][..]), (&[], &[Salvage])] {
        let mut story = Story::new(&[], &[Rename("OLD")]);
        story.then(before);
        story.then(&[Key("PC-1", 1, None), List("OLD", CARL)]);
        let fleet = &mut story.fleet;
        (0..REFILED_PER_ENTRY_MAX as u128).for_each(|key| fleet.import("PC-1", &[(100 + key, None, None)]));
        let merge = Action::Correct(Correction::Merge { machine: id("PC-1"), into: id("OLD") });
        let command = fleet.command(&caller(Role::Officer, "olga"), merge);
        assert_eq!(
            apply(&mut fleet.replica.state, LogPosition::default(), &command).unwrap(),
            Reply::Unfinished
        );
        assert_eq!(lookup::key(&fleet.replica.state, key_id(1)).unwrap().unwrap().machine, id("OLD"));
        assert_eq!(story.then(after)[1], NOTHING);
    }
}

#[test]
fn more_forged_renames_than_a_record_keeps_hide_no_real_one() {
    let mut story = Story::new(&[], &[Rename("OLD")]);
    let real = story.lost.iter().find(|own| own.change.kind() == "machine-renamed").unwrap().clone();
    for number in 0..=LOST_RENAMES_MAX {
        let change = Change::MachineRenamed {
            from: id("PC-1"),
            to: id(&format!("next.d{number}.example")),
            is_taken: false,
            keys: Vec::new(),
        };
        story.fleet.merge(&[LostChange { change, ..real.clone() }]);
    }
    assert_eq!(story.then(&[Salvage, Rename("NEXT"), List("NEXT", BEN)])[2], NOTHING);
    assert!(story.has_open_step());
}

#[test]
fn no_merge_and_no_other_rename_ends_the_doubt() {
    let namesake = Key("PC-1", 1, None);
    for (saved, steps) in [
        (ADAS_KEY, &[Key("OLD", 8, None), Merge("OLD", "PC-1"), namesake][..]),
        (List("PC-1", ADA), &[namesake, Rename("THIRD"), List("THIRD", ADA)]),
        (Device(OLD_ID, "PC-1", Some(ADA)), &[namesake, Device(OLD_ID, "THIRD", Some(ADA))]),
        (ADAS_KEY, &[Rename("NEXT"), List("NEXT", BEN)]),
        (ADAS_KEY, &[namesake, SortAll, Merge("PC-1", "OLD"), List("OLD", ADA)]),
    ] {
        let mut story = Story::of(&[saved], &[Rename("OLD")]);
        let [ada, _, ben] = story.then(&[&[Salvage], steps].concat());
        assert!(!ada.contains(&1) && ben.is_empty() && story.has_open_step(), "{steps:?}");
    }
}

#[test]
fn the_old_computers_id_and_serial_number_bring_no_key_to_the_namesake() {
    for (label, key) in [
        (Device(OLD_ID, "PC-1", None), LoneKey(OLD_ID, 7)),
        (Serial("PC-1", OLD_SERIAL), Key(OLD_SERIAL, 7, None)),
    ] {
        for sorting in [&[][..], &[SortAll]] {
            let steps = [&[Salvage], sorting, &[List("PC-1", BEN), key]].concat();
            assert_eq!(Story::new(&[label], &[Rename("OLD")]).then(&steps)[2], NOTHING, "{steps:?}");
        }
    }
}

#[test]
fn nor_do_those_of_the_namesake_bring_its_user_to_the_old_computer() {
    let serial = Serial("PC-1", NEW_SERIAL);
    for (steps, row) in [
        (&[Device(NEW_ID, "PC-1", None), Rename("OLD")][..], Device(NEW_ID, "PC-1", Some(BEN))),
        (&[serial, Rename("OLD")], List(NEW_SERIAL, BEN)),
        (&[serial, Serial("OLD", OLD_SERIAL), Merge("PC-1", "OLD"), Release("OLD")], List(NEW_SERIAL, BEN)),
    ] {
        let mut story = Story::new(&[], &[Rename("OLD")]);
        let keys = story.then(&[steps, &[Salvage, SortAll, row, List("OLD", ADA)]].concat());
        assert_eq!(keys, [vec![9], vec![], vec![]], "{steps:?}");
    }
}

#[test]
fn a_source_finds_its_computer_again_after_the_sorting() {
    let mut story = Story::new(&[Device(OLD_ID, "PC-1", Some(ADA))], &[Rename("OLD")]);
    story.then(&[Salvage, LoneKey(OLD_ID, 7), Rename("OLD"), SortAll]);
    assert_eq!(story.then(&[Device(OLD_ID, "OLD", Some(ADA)), LoneKey(OLD_ID, 8)])[0], [7, 8, 9]);
}

#[test]
fn the_user_of_an_agent_gets_its_key_during_the_doubt_and_after_it() {
    let mut story = Story::new(&[], &[Rename("OLD")]);
    assert_eq!(story.then(&[Salvage, Agent("PC-1", 5, BEN)])[2], [5]);
    assert_eq!(story.then(&[SortAll])[2], [5]);
    assert!(!story.has_open_step());
}

#[test]
fn so_does_an_earlier_user_whom_the_agent_has_not_named_again() {
    let mut story = Story::new(&[], &[]);
    let laptop = story.fleet.enrol(EnrolmentScope::Machine(id("PC-1")), "PC-1", 7).unwrap();
    story.fleet.escrow(&laptop, 7, Some(CARL));
    story.fleet.report(&laptop, &[CARL], &[7]);
    story.lost = story
        .fleet
        .losing(|fleet| [Rename("OLD"), Release("OLD")].into_iter().for_each(|step| take(fleet, step, &[])));
    story.lost.retain(|own| own.change.kind() == "machine-renamed");
    story.then(&[Salvage, Key("PC-1", 1, None)]);
    story.fleet.escrow(&laptop, 8, None);
    let carls = &story.then(&[])[1];
    assert!(carls.contains(&8) && !carls.contains(&1) && story.has_open_step(), "{carls:?}");
}

#[test]
fn an_agent_with_a_certificate_that_was_issued_by_hand_mixes_no_keys() {
    let mut story = Story::new(&[], &[Rename("OLD")]);
    story.then(&[Salvage]);
    story.fleet.escrow(&named("PC-1"), 1, Some(BEN));
    story.fleet.report(&named("PC-1"), &[BEN], &[1]);
    let [ada, _, ben] = story.then(&[]);
    assert!(!ada.contains(&1) && !ben.contains(&9), "{ada:?} {ben:?}");
    assert_eq!(story.then(&[SortAll, Assign("PC-1", BEN)])[2], [1]);
}

#[test]
fn a_rename_can_be_repeated_with_another_spelling_of_the_domain() {
    let mut story = Story::new(&[], &[Rename("old.corp.example")]);
    story.then(&[Salvage, Rename("old.corp")]);
    assert!(!story.has_open_step());
}

#[test]
fn the_salvage_finds_a_renamed_record_although_a_namesake_has_its_id_with_the_domain() {
    const NAME: &str = "pc-1.corp.example";
    let rename = |fleet: &mut Fleet| fleet.correct(Correction::Rename { machine: id(NAME), to: id("OLD") });
    let mut fleet = Fleet::new();
    fleet.import(NAME, &[(9, Some(ADA), None)]);
    let lost = fleet.losing(rename);
    fleet.import(NAME, &[(1, None, None)]);
    rename(&mut fleet);
    fleet.import_users(NAME, &[BEN]);
    assert_eq!(fleet.merge(&lost), ["machine-renamed?"]);
    assert_eq!(fleet.gets(ADA), [9]);
}

#[test]
fn a_salvaged_key_from_before_the_rename_may_be_of_the_namesake() {
    let mut story = Story::new(&[], &[Key("TEMP", 1, None), Rename("OLD"), Sort(1)]);
    assert_eq!(story.then(&[Salvage, Sort(1)])[0], NOTHING);
    assert_eq!(story.then(&[Sort(9), List("OLD", ADA), List("PC-1", BEN)]), [vec![9], vec![], vec![1]]);
}

#[test]
fn a_key_that_was_withdrawn_at_the_sorting_stays_in_doubt() {
    let mut story = Story::new(&[], &[Rename("OLD")]);
    story.then(&[Salvage, Key("PC-1", 1, Some(BEN)), Undo("PC-1"), Rename("OLD"), Sort(9)]);
    assert!(!story.has_open_step());
    assert_eq!(story.then(&[Key("PC-1", 1, None), List("OLD", ADA)])[0], [9]);
}

#[test]
fn a_release_ends_the_doubt_about_a_record_without_keys() {
    let mut story = Story::of(&[List("PC-1", ADA)], &[Rename("OLD")]);
    assert_eq!(
        story.then(&[Salvage, Release("PC-1"), Key("PC-1", 1, None), Assign("PC-1", BEN)]),
        [vec![], vec![], vec![1]]
    );
}

#[test]
fn an_officer_who_assigns_a_user_learns_of_the_doubt() {
    let mut story = Story::new(&[], &[Rename("OLD")]);
    for (steps, words) in [
        (&[List("PC-1", BEN), Salvage], "machine rename PC-1 OLD"),
        (&[Rename("OLD"), Sort(9)], "use the name OLD"),
    ] {
        story.then(steps);
        let reply =
            story.fleet.try_as_officer(AccessAction::Change(id("PC-1"), MachineChange::AddUser(user(BEN))));
        assert!(matches!(&reply, Reply::Refused(why) if why.to_string().contains(words)), "{reply:?}");
    }
}

#[test]
fn the_salvage_finds_a_record_that_was_merged_into_its_namesake() {
    let steps = [Rename("NEXT"), Key("PC-1", 2, Some(BEN)), Merge("NEXT", "PC-1"), Salvage];
    assert!(!Story::new(&[Assign("PC-1", ADA)], &[Rename("OLD")]).then(&steps)[0].contains(&2));
}

#[test]
fn and_one_that_a_repeated_import_has_made_anew() {
    for steps in [&[ADAS_KEY, Salvage][..], &[Salvage, Key("OLD", 9, None), RenameByImport(9, "PC-1")]] {
        let mut story = Story::of(&[], &[ADAS_KEY, Rename("OLD")]);
        story.then(steps);
        assert_eq!(story.then(&[List("PC-1", BEN)])[2], NOTHING);
        assert!(story.has_open_step(), "{steps:?}");
    }
}

#[test]
fn and_one_whose_age_a_lost_merge_has_changed() {
    let lost = [Merge("PC-1", "OLD"), Release("OLD"), List("PC-1", BEN)];
    let mut story = Story::of(&[List("OLD", ADA), List("PC-1", ADA)], &lost);
    assert_eq!(story.then(&[Salvage, Key("PC-1", 1, None)])[0], NOTHING);
}

#[test]
fn and_one_that_was_purged_but_no_earlier_holder_of_its_name() {
    let mut fleet = Story::new(&[Rename("THIRD"), Key("PC-1", 8, Some(CARL))], &[]).fleet;
    let lost = fleet.losing(|fleet| {
        take(fleet, Rename("OLD"), &[]);
        fleet.retire_and_purge("OLD");
    });
    for step in [Salvage, Key("PC-1", 1, None), Key("THIRD", 7, None)] {
        take(&mut fleet, step, &lost);
    }
    assert_eq!([fleet.gets(ADA), fleet.gets(CARL)], [vec![7, 9], vec![8]]);
}

#[test]
fn a_key_that_is_only_salvaged_renames_nothing() {
    let mut story = Story::of(&[], &[ADAS_KEY, Rename("OLD")]);
    assert_eq!(story.then(&[Salvage, RenameByImport(9, "PC-1"), List("PC-1", BEN)])[2], NOTHING);
    assert_eq!(place_of(&story.fleet, 9), Some(id("OLD")));
}

#[test]
fn an_undo_brings_no_key_back_to_a_sorted_record() {
    let mut story = Story::new(&[], &[Rename("OLD")]);
    story.then(&[Salvage, Key("PC-1", 1, None), MoveByImport(9, "OLD"), Sort(1), Assign("PC-1", BEN)]);
    assert_eq!(story.then(&[Undo("OLD")])[2], [1]);
    assert_eq!(story.fleet.state_of(9), KeyState::Disputed);
}

#[test]
fn an_officer_assigns_the_user_whom_the_labels_of_the_other_computer_keep_away() {
    let mut story =
        Story::new(&[Device(OLD_ID, "PC-1", Some(ADA)), Serial("PC-1", OLD_SERIAL)], &[Rename("OLD")]);
    story.then(&[Salvage, Key("PC-1", 1, None), SortAll, Device(NEW_ID, "PC-1", Some(BEN))]);
    assert_eq!(
        story.then(&[Assign("PC-1", BEN), Device(OLD_ID, "OLD", Some(ADA))]),
        [vec![9], vec![], vec![1]]
    );
}

#[test]
fn a_lost_purge_frees_a_name_too() {
    for (is_retired, is_late) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut story = Story::new(&[], &[]);
        is_retired.then(|| story.fleet.retire("PC-1"));
        story.lost = story.fleet.losing(|fleet| fleet.retire_and_purge("PC-1"));
        story.then(if is_late { &[] } else { &[Salvage] });
        let reactivate =
            |story: &mut Story| correct(&mut story.fleet, Correction::Reactivate { machine: id("PC-1") });
        reactivate(&mut story);
        assert!(!story.then(&[Key("PC-1", 1, None), Salvage])[0].contains(&1));
        reactivate(&mut story);
        assert_eq!(story.then(&[List("PC-1", BEN)])[2], NOTHING);
        assert!(story.has_open_step());
        story.fleet.correct(Correction::WithdrawKey { key_id: key_id(9), reason: String::new() });
        assert_eq!(story.then(&[Sort(1), Assign("PC-1", BEN), ADAS_KEY]), [vec![], vec![], vec![1]]);
        assert!(!story.has_open_step());
    }
}

#[test]
fn a_lost_purge_spares_a_namesake_with_a_record_of_its_own() {
    let mut story = Story::new(&[], &[]);
    story.lost = story.fleet.losing(|fleet| fleet.retire_and_purge("PC-1"));
    story.fleet.retire_and_purge("PC-1");
    story.fleet.correct(Correction::Rename { machine: id("SPARE"), to: id("PC-1") });
    assert_eq!(story.then(&[List("PC-1", BEN), Salvage])[2], [3]);
    assert!(!story.has_open_step());
}

#[test]
fn a_lost_purge_finds_a_record_that_a_repeated_import_has_made_anew() {
    let mut story = Story::of(&[], &[]);
    story.lost = story.fleet.losing(|fleet| {
        take(fleet, ADAS_KEY, &[]);
        fleet.retire_and_purge("PC-1");
    });
    story.then(&[ADAS_KEY, Salvage]);
    story.fleet.correct(Correction::Reactivate { machine: id("PC-1") });
    assert_eq!(story.then(&[List("PC-1", BEN)])[2], NOTHING);
}

#[test]
fn the_row_of_a_key_that_was_withdrawn_at_the_sorting_names_no_user() {
    let mut story = Story::new(&[], &[Rename("OLD")]);
    story.then(&[Salvage]);
    story.fleet.correct(Correction::WithdrawKey { key_id: key_id(9), reason: String::new() });
    assert_eq!(story.then(&[Key("PC-1", 1, None), ADAS_KEY])[0], NOTHING);
}

#[test]
fn nor_does_a_stale_row_of_a_key_that_was_salvaged_under_the_new_name() {
    let gets = [&[][..], &[Key("PC-1", 8, None)]].map(|saved| {
        let mut story = Story::of(saved, &[ADAS_KEY, Rename("OLD")]);
        story.then(&[Salvage, Sort(8), Key("PC-1", 1, None), ADAS_KEY])[0].contains(&1)
    });
    assert_eq!(gets, [false; 2]);
}
