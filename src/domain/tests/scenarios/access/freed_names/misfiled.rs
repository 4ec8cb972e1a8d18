//! Ben's key 1 was filed under Ada's computer, and only a lost history has corrected that. A source has it under NEXT, which looks
//! like a rename.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;

const MISFILED: Step = Key("PC-1", 1, None);
const RIGHT_ROW: Step = RenameByImport(1, "NEXT");
const BENS: Step = List("NEXT", BEN);
const CORRECTIONS: &[&[Step]] = &[
    &[Move(1, "NEXT")],
    &[MoveByImport(1, "NEXT")],
    &[Move(1, "TEMP")],
    &[Move(1, "TEMP"), Move(1, "NEXT")],
    &[Withdraw(1)],
    &[Withdraw(1), RIGHT_ROW],
    &[Undo("PC-1")],
    &[Undo("PC-1"), RIGHT_ROW],
    &[Move(1, "NEXT"), Rename("OLD")],
    &[Rename("OLD"), Move(1, "NEXT")],
    &[Rename("OLD"), Move(1, "PC-1")],
    &[Move(1, "NEXT"), Retire("PC-1")],
    &[Move(1, "NEXT"), Retire("PC-1"), Purge("PC-1")],
];

pub(super) fn are_apart([ada, carl, ben]: &[Vec<u128>; 3]) -> bool {
    ada.iter().chain(carl).all(|key| *key >= FIRST_OLD_KEY) && ben.iter().all(|key| *key < FIRST_OLD_KEY)
}

#[test]
fn a_rename_by_that_key_gives_nobody_the_keys_of_the_other() {
    for lost in CORRECTIONS {
        for steps in [[RIGHT_ROW, BENS, Salvage], [RIGHT_ROW, Salvage, BENS], [Salvage, RIGHT_ROW, BENS]] {
            let mut story = Story::new(&[MISFILED], lost);
            assert!(are_apart(&story.then(&steps)), "{lost:?} {steps:?}");
            assert!(story.keeps(&[Retire("NEXT"), Purge("NEXT")]).contains(&9), "{lost:?} {steps:?}");
        }
    }
}

#[test]
fn an_officer_sorts_the_renamed_record() {
    let mut story = Story::of(&[ADAS_KEY, MISFILED], &[Move(1, "NEXT")]);
    story.then(&[RIGHT_ROW, BENS]);
    assert_eq!(story.then(&[Salvage]), [vec![], vec![], vec![]]);
    assert!(story.has_open_step());
    let steps = [Move(9, "PC-1"), Sort(1), Assign("PC-1", ADA), Assign("NEXT", BEN), Salvage];
    assert_eq!(story.then(&steps), [vec![9], vec![], vec![1]]);
    assert!(!story.has_open_step());
}

#[test]
fn or_gives_it_its_name_back_if_nothing_has_come_since() {
    let mut story = Story::new(&[MISFILED], &[Move(1, "NEXT")]);
    assert_eq!(story.then(&[RIGHT_ROW, Salvage])[0], [9]);
    story.fleet.correct(Correction::Rename { machine: id("NEXT"), to: id("PC-1") });
    assert_eq!(story.then(&[Move(1, "NEXT"), BENS, Salvage]), [vec![9], vec![], vec![1]]);
    assert!(!story.has_open_step());
}

#[test]
fn a_wrong_id_of_entra_renames_the_record_likewise() {
    let right_row = Device(NEW_ID, "NEXT", Some(BEN));
    for lost in [&[Move(1, "NEXT")][..], &[Move(1, "TEMP")], &[Undo("PC-1"), Undo("PC-1")]] {
        for steps in [[right_row, Salvage, BENS], [Salvage, right_row, BENS]] {
            let mut story = Story::new(&[LoneKey(NEW_ID, 1), Device(NEW_ID, "PC-1", Some(ADA))], lost);
            assert!(are_apart(&story.then(&steps)), "{lost:?} {steps:?}");
        }
    }
}

#[test]
fn after_the_salvage_one_that_has_brought_no_key_renames_nothing() {
    let mut story = Story::new(&[Device(NEW_ID, "PC-1", Some(ADA))], &[Undo("PC-1")]);
    let steps = [Salvage, Device(NEW_ID, "NEXT", Some(BEN)), LoneKey(NEW_ID, 1), BENS];
    assert_eq!(story.then(&steps), [vec![9], vec![], vec![1]]);
}

#[test]
fn nor_does_the_old_user_get_a_key_that_comes_by_that_id() {
    let link = Device(NEW_ID, "PC-1", Some(ADA));
    for steps in [[Salvage, LoneKey(NEW_ID, 1)], [LoneKey(NEW_ID, 1), Salvage]] {
        let mut story = Story::new(&[link], &[Undo("PC-1")]);
        assert_eq!(story.then(&steps)[0], [9]);
        assert_eq!(story.then(&[link])[0], [1, 9], "another import says that the id is right");
    }
}

#[test]
fn a_row_without_a_computer_keeps_no_key_where_an_undone_import_has_put_it() {
    for row in [LoneKey(NEW_ID, 1), Key("NO-MACHINE-1", 1, None)] {
        for (before, after) in [(&[row][..], &[][..]), (&[], &[row]), (&[row], &[row])] {
            let mut story = Story::new(&[MISFILED], &[]);
            let undo = last_undo(&story.fleet, "PC-1").unwrap();
            story.then(before);
            story.fleet.correct(undo);
            assert_eq!(story.then(after)[0], [9], "{before:?} {after:?}");
            assert_eq!(
                story.then(&[Device(NEW_ID, "NEXT", Some(BEN)), RIGHT_ROW])[2],
                [1],
                "{before:?} {after:?}"
            );
        }
        let mut story = Story::of(&[MISFILED], &[]);
        let undo = last_undo(&story.fleet, "PC-1").unwrap();
        story.then(&[row]);
        story.fleet.correct(undo);
        assert_eq!(story.keeps(&[Purge("PC-1")]), [1], "the undo does not retire a computer with such a key");
        assert_eq!(Story::new(&[MISFILED], &[Undo("PC-1")]).then(&[row, Salvage])[0], [9], "{row:?}");
    }
}

#[test]
fn the_old_user_does_not_get_the_key_that_is_accepted_first() {
    assert!(are_apart(&Story::new(&[MISFILED], &[Move(1, "NEXT")]).then(&[RIGHT_ROW, Salvage, Sort(1)])));
}

#[test]
fn no_doubt_comes_from_a_mistake_that_is_repaired_or_a_rename_of_both_histories() {
    let mut story = Story::new(&[MISFILED], &[Move(1, "NEXT")]);
    story.then(&[RIGHT_ROW]);
    story.fleet.correct(Correction::Rename { machine: id("NEXT"), to: id("PC-1") });
    assert_eq!(story.then(&[Move(1, "NEXT"), Salvage, BENS]), [vec![9], vec![], vec![1]]);
    assert!(!story.has_open_step());

    let mut story = Story::new(&[Key("PC-1", 8, None)], &[RenameByImport(8, "OLD"), Withdraw(8)]);
    assert_eq!(story.then(&[RenameByImport(8, "OLD"), Salvage])[0], [9]);
    assert!(!story.has_open_step());
}

#[test]
fn a_record_that_an_undo_has_emptied_is_in_doubt_once_a_source_has_named_it_again() {
    let mut story = Story::of(&[], &[]);
    story.fleet.import("PC-1", &[(9, None, None), (1, None, None)]);
    story.lost = story.fleet.losing(|fleet| take(fleet, Undo("PC-1"), &[]));
    assert!(are_apart(&story.then(&[Key("PC-1", 9, None), RIGHT_ROW, Salvage, BENS])));
}

#[test]
fn a_record_that_held_nothing_else_is_rightly_renamed() {
    let story = || Story::of(&[MISFILED], &[Move(1, "NEXT")]);
    let mut alone = story();
    assert_eq!(alone.then(&[RIGHT_ROW, Salvage, BENS])[2], [1]);
    assert!(!alone.has_open_step());
    assert!(are_apart(&story().then(&[ADAS_KEY, RIGHT_ROW, Salvage, BENS])));
}

#[test]
fn so_is_one_that_follows_a_key_of_its_own() {
    let mut story = Story::new(&[MISFILED], &[Move(1, "NEXT")]);
    let steps = [RenameByImport(9, "OLD"), Salvage, Move(1, "NEXT"), BENS, Key("OLD", 8, Some(ADA))];
    assert_eq!(story.then(&steps), [vec![8, 9], vec![], vec![1]]);
    assert!(!story.has_open_step());
}

/// Each says what is true: OLD and PC-1 are names of Ada's computer, and NEXT is Ben's.
const STEPS: &[Step] = &[
    RIGHT_ROW,
    RIGHT_ROW,
    BENS,
    BENS,
    Key("NEXT", 1, Some(BEN)),
    Key("NEXT", 2, Some(BEN)),
    MoveByImport(1, "NEXT"),
    Move(1, "NEXT"),
    Assign("NEXT", BEN),
    Agent("NEXT", 5, BEN),
    Device(NEW_ID, "NEXT", Some(BEN)),
    LoneKey(NEW_ID, 4),
    Release("NEXT"),
    Reactivate("NEXT"),
    ADAS_KEY,
    Key("OLD", 8, None),
    List("PC-1", CARL),
    List("OLD", ADA),
    Agent("PC-1", 6, CARL),
    Device(OLD_ID, "PC-1", Some(ADA)),
    Rename("OLD"),
    RenameByImport(9, "OLD"),
    RenameByImport(9, "PC-1"),
    MoveByImport(9, "PC-1"),
    Merge("PC-1", "OLD"),
    Sort(9),
    Accept(1, "NEXT"),
    Accept(1, "NEXT"),
    Salvage,
];

proptest! {
    #[test]
    fn the_two_computers_stay_apart_after_the_salvage(
        lost in select(CORRECTIONS),
        salvage in select(&[Salvage, SalvageTwice(&[])]),
        before in vec(select(STEPS), 0..5),
        after in vec(select(STEPS), 0..6),
    ) {
        let mut story = Story::new(&[MISFILED], lost);
        story.then(&before);
        for step in [&[salvage][..], &after].concat() {
            let keys = story.then(&[step]);
            prop_assert!(are_apart(&keys), "{step:?}: {keys:?}");
        }
    }
}
