//! In any order of imports and corrections, nobody gets a key of the other computer, and the advice ends the doubt.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use strongroom_domain::access::matching::mixed_records::is_in_doubt;
use strongroom_domain::access::names::{NamedMachine, resolve};

use super::*;

/// What the sources say after the restore. All of it is true.
const NEWS: &[Step] = &[
    Key("PC-1", 1, None),
    Key("OLD", 8, None),
    LoneKey(NEW_ID, 4),
    LoneKey(OLD_ID, 7),
    Key(NEW_SERIAL, 4, None),
    Key(OLD_SERIAL, 7, None),
    List("OLD", ADA),
    List("OLD", CARL),
    List("THIRD", ADA),
    List("PC-1", BEN),
    List("NEXT", BEN),
    List(OLD_SERIAL, CARL),
    List(NEW_SERIAL, BEN),
    Key("PC-1", 2, Some(BEN)),
    Key("OLD", 9, Some(CARL)),
    Device(OLD_ID, "OLD", Some(ADA)),
    Device(OLD_ID, "THIRD", Some(CARL)),
    Device(NEW_ID, "PC-1", None),
    Device(NEW_ID, "PC-1", Some(BEN)),
    Device(NEW_ID, "NEXT", Some(BEN)),
    Serial("OLD", OLD_SERIAL),
    Serial("PC-1", NEW_SERIAL),
    Agent("OLD", 6, CARL),
    Agent("PC-1", 5, BEN),
    RenameByImport(9, "OLD"),
    RenameByImport(1, "NEXT"),
    MoveByImport(9, "OLD"),
    MoveByImport(1, "PC-1"),
    Assign("OLD", CARL),
    Assign("PC-1", BEN),
];

/// What an officer does, wisely or not.
const CORRECTIONS: &[Step] = &[
    Sort(1),
    Sort(9),
    SortAll,
    SortAll,
    MoveKeyIn,
    Undo("PC-1"),
    Undo("OLD"),
    Rename("OLD"),
    Rename("THIRD"),
    Rename("NEXT"),
    Merge("SPARE", "PC-1"),
    Merge("PC-1", "OLD"),
    Merge("OLD", "PC-1"),
    Merge("THIRD", "OLD"),
    Merge("NEXT", "PC-1"),
    Release("OLD"),
    Release("PC-1"),
    Salvage,
    Salvage,
    SalvageTwice(&[]),
    SalvageTwice(&[SortAll]),
];

/// What the backup may know of the old computer.
const PASTS: &[Step] = &[
    List("PC-1", ADA),
    ADAS_KEY,
    Device(OLD_ID, "PC-1", Some(ADA)),
    Serial("PC-1", OLD_SERIAL),
    Assign("PC-1", ADA),
];

/// What else the backup has, and what is lost.
const LOSSES: &[(&[Step], &[Step])] = &[
    (&[], &[Rename("OLD")]),
    (&[], &[Rename("OLD"), List("PC-1", BEN)]),
    (&[], &[Rename("OLD"), List("PC-1", BEN), Rename("NEXT")]),
    (&[], &[Key("TEMP", 1, None), Rename("OLD"), Sort(1), Key("OLD", 8, None)]),
    (&[Agent("PC-1", 7, ADA)], &[Rename("OLD"), Release("OLD")]),
    (&[List("OLD", ADA)], &[Merge("PC-1", "OLD"), Release("OLD")]),
    (&[List("OLD", ADA), Merge("PC-1", "OLD")], &[Release("OLD")]),
];

proptest! {
    #[test]
    #[cfg_attr(not(thorough), ignore = "CI runs it")]
    fn a_namesake_stays_apart_whenever_the_rename_is_repeated(
        past in subsequence(PASTS, 2..=PASTS.len()),
        (saved, lost) in select(LOSSES),
        steps in vec(prop_oneof![select(NEWS), select(CORRECTIONS)], 1..16),
        last in vec(select(NEWS), 8),
    ) {
        let mut story = Story::of(&[&past, saved].concat(), lost);
        let (mut is_salvaged, mut is_original) = (false, true);
        let advice = [&[Salvage][..], &NAMES.map(Release), &[SortAll]].concat();
        for step in [&steps[..], &[Salvage], &last[..4], &advice, &last[4..], &NEWS[..13]].concat() {
            // An officer who knowingly gives the namesake a name of the old computer errs with or without a loss.
            let state = &story.fleet.replica.state;
            is_original &= lookup::machine(state, &id("PC-1")).unwrap().is_some();
            let is_skipped = match step {
                Rename("THIRD") => !is_original || (is_salvaged && !is_in_doubt(state, &id("PC-1")).unwrap()),
                Rename("OLD") | Merge("PC-1", "OLD") | Merge("OLD", "PC-1") => !is_original,
                // So does one who assigns a user by a name that only a search finds.
                Assign(name, _) => matches!(resolve(state, &id(name), "").unwrap(), NamedMachine::New(_)),
                _ => false,
            };
            if !is_skipped {
                let [ada, carl, ben] = story.then(&[step]);
                is_salvaged |= matches!(step, Salvage | SalvageTwice(_));
                let is_right = ada.iter().chain(&carl).all(|key| *key >= FIRST_OLD_KEY) && ben.iter().all(|key| *key < FIRST_OLD_KEY);
                prop_assert!(is_right || !is_salvaged, "{step:?}: {ada:?} {carl:?} {ben:?}");
            }
        }
        story.then(&advice);
        prop_assert!(!story.fleet.merge(&story.lost).contains(&"machine-renamed?".to_owned()));
    }
}
