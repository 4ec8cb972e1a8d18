//! A key of the namesake was filed under the old computer, and only a lost history has moved it.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;

#[test]
fn no_repeated_import_gives_a_moved_key_back_to_the_old_user() {
    for lost in [&[Move(1, "NEXT")][..], &[Rename("OLD"), Move(1, "PC-1")]] {
        for row in [Key("PC-1", 1, None), Key("PC-1", 1, Some(ADA))] {
            assert!(!Story::new(&[row], lost).then(&[Salvage, row])[0].contains(&1), "{lost:?} {row:?}");
        }
    }
}

#[test]
fn a_key_that_was_moved_back_leaves_no_step() {
    let mut story = Story::new(&[], &[Move(9, "TEMP"), Move(9, "PC-1")]);
    story.then(&[Salvage]);
    assert!(!story.has_open_step());
}

#[test]
fn a_stale_row_does_not_take_back_a_key_that_was_salvaged_in_its_new_place() {
    for saved in [&[][..], &[ADAS_KEY]] {
        for owner in [None, Some(ADA)] {
            let row = Key("PC-1", 1, owner);
            for stale in [row, RenameByImport(1, "PC-1"), MoveByImport(1, "PC-1")] {
                let mut story = Story::of(saved, &[row, Move(1, "NEXT")]);
                assert!(!story.then(&[Salvage, stale, row, List("PC-1", ADA)])[0].contains(&1), "{stale:?}");
                story.accept(1);
                assert_eq!(story.then(&[Assign("NEXT", BEN)])[2], [1]);
            }
        }
    }
}

#[test]
fn a_stale_row_does_not_tie_a_key_whose_move_was_lost() {
    let mut story = Story::new(&[Key("PC-1", 1, None)], &[Move(1, "NEXT")]);
    assert!(!story.then(&[Salvage, Key("PC-1", 1, Some(ADA))])[0].contains(&1));
}

#[test]
fn a_key_that_was_withdrawn_before_its_lost_move_outlasts_a_purge() {
    let mut story = Story::new(&[Withdraw(9), Retire("PC-1")], &[Sort(9), Sort(9)]);
    assert_eq!(story.keeps(&[Salvage, Purge("PC-1")]), [9]);
    assert_eq!(story.keeps(&[Withdraw(9), Salvage, Purge("PC-1")]), NOTHING);
}

const MOVES: &[&[Step]] = &[
    &[Move(1, "NEXT")],
    &[MoveByImport(1, "NEXT")],
    &[Move(1, "TEMP"), Move(1, "NEXT")],
    &[Undo("PC-1"), Key("NEXT", 1, None)],
    &[Move(1, "NEXT"), Rename("OLD")],
    &[Rename("OLD"), Move(1, "NEXT")],
    &[Rename("OLD"), Move(1, "PC-1")],
    &[Move(1, "TEMP"), Rename("OLD"), Move(1, "PC-1")],
    &[List("OLD", ADA), Merge("PC-1", "OLD"), Move(1, "NEXT")],
    &[Rename("OLD"), Move(1, "PC-1"), Retire("OLD"), Purge("OLD")],
    &[Move(1, "TEMP"), Retire("PC-1"), Purge("PC-1"), Move(1, "PC-1")],
];

/// Nobody repeats the move.
const STEPS: &[Step] = &[
    Key("PC-1", 1, None),
    Key("PC-1", 1, Some(ADA)),
    Key("OLD", 8, None),
    ADAS_KEY,
    List("PC-1", CARL),
    List("OLD", ADA),
    List("THIRD", ADA),
    Assign("PC-1", CARL),
    Agent("PC-1", 6, CARL),
    Rename("OLD"),
    Rename("THIRD"),
    RenameByImport(9, "OLD"),
    MoveByImport(1, "THIRD"),
    Undo("THIRD"),
    RenameByImport(9, "PC-1"),
    Merge("PC-1", "OLD"),
    Merge("PC-1", "SPARE"),
    Merge("SPARE", "PC-1"),
    Release("OLD"),
    Release("PC-1"),
    Undo("PC-1"),
    Retire("PC-1"),
    Reactivate("PC-1"),
    Salvage,
];

proptest! {
    #[test]
    fn a_lost_move_neither_loses_the_key_nor_leaves_it_to_the_old_users(
        lost in select(MOVES),
        salvage in select(&[Salvage, SalvageTwice(&[])]),
        before in vec(select(STEPS), 0..5),
        after in vec(select(STEPS), 0..6),
    ) {
        let mut story = Story::new(&[Key("PC-1", 1, None)], lost);
        story.then(&before);
        for step in [&[salvage][..], &after].concat() {
            let [ada, carl, _] = story.then(&[step]);
            // Once the old record has another name, a row can take the key to its own computer.
            let on_pc_1 = [1, 9].map(|key| place_of(&story.fleet, key) == Some(id("PC-1")));
            if lost.contains(&Move(1, "PC-1")) && on_pc_1 == [true, false] {
                return Ok(());
            }
            prop_assert!(!ada.contains(&1) && !carl.contains(&1), "{step:?}");
        }
        story.then(&[NAMES.map(Retire), NAMES.map(Purge)].concat());
        prop_assert!(place_of(&story.fleet, 1).is_some());
    }
}
