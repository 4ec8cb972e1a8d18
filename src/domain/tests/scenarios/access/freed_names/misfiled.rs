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
        }
    }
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
fn the_old_user_does_not_get_the_key_that_is_accepted_first() {
    assert!(are_apart(&Story::new(&[MISFILED], &[Move(1, "NEXT")]).then(&[RIGHT_ROW, Salvage, Sort(1)])));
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
