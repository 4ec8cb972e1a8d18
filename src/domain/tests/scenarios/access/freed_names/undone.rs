//! Wrong rows tie Ada's PC-1 to Ben's NEXT, and all other rows are true. Once they are undone, nobody gets a key of the other.

use std::iter::repeat_n;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use strongroom_domain::computers::Computer;
use strongroom_domain::import_log::ImportLog;
use strongroom_domain::testing::all_keys;

use super::misfiled::are_apart;
use super::*;

const BENS: Step = List("NEXT", BEN);
const WRONG_NAME: Step = RenameByImport(9, "NEXT");
const WRONG_SERIAL: Step = Serial("PC-1", NEW_SERIAL);

/// The last row of each is wrong.
const MISTAKES: &[&[Step]] = &[
    &[Key("PC-1", 1, None)],
    &[Key("NEXT", 8, None)],
    &[List("PC-1", BEN)],
    &[WRONG_NAME],
    &[MoveByImport(9, "NEXT")],
    &[Device(NEW_ID, "PC-1", Some(ADA))],
    &[Device(NEW_ID, "PC-1", None)],
    &[LoneKey(NEW_ID, 1), Device(NEW_ID, "PC-1", Some(ADA))],
    &[Device(NEW_ID, "NEXT", Some(BEN)), Device(NEW_ID, "PC-1", Some(BEN))],
    &[Device(OLD_ID, "PC-1", Some(ADA)), Device(OLD_ID, "NEXT", Some(BEN))],
    &[BENS, Device(OLD_ID, "PC-1", Some(ADA)), Device(OLD_ID, "NEXT", None)],
    &[Serial("PC-1", OLD_SERIAL), WRONG_NAME],
    &[Agent("PC-1", 9, ADA), WRONG_NAME],
    &[WRONG_SERIAL],
    &[WholeRow("PC-1", NEW_SERIAL, 1, BEN)],
    &[WholeRow("NEXT", NEW_SERIAL, 9, BEN)],
    &[WholeRow("NEXT", OLD_SERIAL, 9, ADA)],
    &[DeviceKey(NEW_ID, "PC-1", 1)],
    &[DeviceKey(NEW_ID, "PC-1", 9)],
    &[DeviceKey(OLD_ID, "NEXT", 8)],
    &[DeviceKey(OLD_ID, "PC-1", 9), DeviceKey(OLD_ID, "NEXT", 9)],
    &[Device(OLD_ID, "PC-1", Some(ADA)), WRONG_NAME],
    &[Device(OLD_ID, "PC-1", Some(ADA)), LoneKey(OLD_ID, 1)],
    &[Serial("NEXT", OLD_SERIAL)],
    &[MoveByImport(1, "PC-1")],
    &[MoveByImport(1, "SPARE")],
];

const TRUTHS: &[Step] = &[
    BENS,
    RenameByImport(1, "NEXT"),
    Key("NEXT", 1, Some(BEN)),
    Key("NEXT", 2, None),
    MoveByImport(1, "NEXT"),
    Move(1, "NEXT"),
    Assign("NEXT", BEN),
    Assign(NEW_SERIAL, BEN),
    Agent("NEXT", 5, BEN),
    Agent(NEW_SERIAL, 4, BEN),
    Device(NEW_ID, "NEXT", Some(BEN)),
    Device(NEW_ID, NEW_ID, Some(BEN)),
    LoneKey(NEW_ID, 1),
    OwnedKey(NEW_ID, 1, BEN),
    Key("NO-MACHINE-1", 1, None),
    Serial("NEXT", NEW_SERIAL),
    Key(NEW_SERIAL, 1, None),
    WholeRow(NEW_SERIAL, NEW_SERIAL, 1, BEN),
    DeviceKey(NEW_ID, "NEXT", 1),
    WholeRow("NEXT", NEW_SERIAL, 1, BEN),
    List(NEW_SERIAL, BEN),
    Release("NEXT"),
    ADAS_KEY,
    Key("PC-1", 7, None),
    List("PC-1", ADA),
    Agent("PC-1", 6, CARL),
    Device(OLD_ID, "PC-1", Some(ADA)),
    LoneKey(OLD_ID, 9),
    OwnedKey(OLD_ID, 9, ADA),
    Serial("PC-1", OLD_SERIAL),
    Key(OLD_SERIAL, 7, None),
    RenameByImport(9, OLD_SERIAL),
    DeviceKey(OLD_ID, "PC-1", 9),
    WholeRow("PC-1", OLD_SERIAL, 9, ADA),
    RenameByImport(9, "PC-1"),
    RenameByImport(8, "PC-1"),
    MoveByImport(9, "PC-1"),
    Move(9, "PC-1"),
    Accept(1, "NEXT"),
    Accept(9, "PC-1"),
    Rename("OLD"),
    RenameByImport(9, "OLD"),
    Device(OLD_ID, "OLD", Some(ADA)),
    List("OLD", CARL),
    Merge(NEW_SERIAL, "NEXT"),
    Merge(NEW_ID, "NEXT"),
    Merge(OLD_SERIAL, "PC-1"),
    Release("PC-1"),
    Withdraw(1),
    Withdraw(9),
];

/// How the cluster learns of the undo.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Way {
    Directly,
    /// A restore has lost it, and the further rows come before this salvage.
    Early(Step),
    /// It is lost, and an officer repeats it before the salvage.
    Repeated,
    /// It is lost after the further rows.
    Late,
    /// So are those rows.
    WithRows,
    /// Only those rows are lost, and it comes after their salvage.
    AfterRows,
    /// Or before it.
    BeforeRows,
    /// It is lost together with the mistake.
    WithMistake,
}

const WAYS: &[Way] = &[
    Way::Directly,
    Way::Early(Salvage),
    Way::Early(SalvageTwice(&[])),
    Way::Repeated,
    Way::Late,
    Way::WithRows,
    Way::AfterRows,
    Way::BeforeRows,
    Way::WithMistake,
];

fn last_import(story: &Story) -> RequestId {
    last_import_of(&story.fleet)
}

fn last_import_of(fleet: &Fleet) -> RequestId {
    fleet.replica.state.all::<ImportLog>().unwrap().iter().max_by_key(|own| own.began_at).unwrap().id
}

/// Undoes `import` on every key and machine.
fn undo(fleet: &mut Fleet, import: RequestId) {
    let keys = all_keys(&fleet.replica.state).iter().map(|key| key.id).collect();
    let machines = fleet.replica.state.all::<Computer>().unwrap().into_iter().map(|own| own.id).collect();
    fleet.correct(Correction::UndoImport { import, keys, machines });
}

fn undo_all(fleet: &mut Fleet, imports: &[RequestId]) {
    imports.iter().for_each(|import| undo(fleet, *import));
}

impl Story {
    /// The last of `rows` is undone after the `further` ones.
    fn undone(rows: &[Step], further: &[Step], way: Way) -> Self {
        Self::with_undone(rows, further, way, |_| false).0
    }

    /// So is each further row that `is_wrong`. Returns the undone imports too.
    fn with_undone(
        rows: &[Step],
        further: &[Step],
        way: Way,
        is_wrong: impl Fn(&Step) -> bool,
    ) -> (Self, Vec<RequestId>) {
        let mut wrong = vec![last_import(&Self::new(rows, &[]))];
        let (saved, unsaved) = rows.split_at(rows.len() - usize::from(way == Way::WithMistake));
        let mut story = Self::new(saved, &[]);
        // A lost history can undo only what it has seen.
        let (seen, rest) = further.split_at(further.iter().rposition(&is_wrong).map_or(0, |last| last + 1));
        let (before, lost, after): (&[Step], &[Step], &[Step]) = match way {
            Way::Directly | Way::Late => (further, &[], &[]),
            Way::WithRows | Way::WithMistake => (&[], further, &[]),
            Way::AfterRows | Way::BeforeRows => (seen, rest, &[]),
            Way::Early(_) | Way::Repeated => (seen, &[], rest),
        };
        let run = |fleet: &mut Fleet, steps: &[Step], wrong: &mut Vec<RequestId>| {
            for step in steps {
                take(fleet, *step, &[]);
                wrong.extend(is_wrong(step).then(|| last_import_of(fleet)));
            }
            // An officer may begin with any of them.
            let first = fleet.replica.index as usize % wrong.len();
            wrong.rotate_left(first);
        };
        run(&mut story.fleet, before, &mut wrong);
        let saved = if unsaved.is_empty() { wrong.clone() } else { Vec::new() };
        if way != Way::Directly {
            story.lost = story.fleet.losing(|fleet| {
                unsaved.iter().for_each(|step| take(fleet, *step, &[]));
                run(fleet, lost, &mut wrong);
                if !matches!(way, Way::AfterRows | Way::BeforeRows) {
                    undo_all(fleet, &wrong);
                }
                story.old_disk = fleet.replica.state.clone();
            });
        }
        story.then(after);
        if matches!(way, Way::Directly | Way::Repeated | Way::BeforeRows) {
            undo_all(&mut story.fleet, &saved);
        }
        if way != Way::Directly {
            story.then(&[if let Way::Early(salvage) = way { salvage } else { Salvage }]);
        }
        if way == Way::AfterRows {
            undo_all(&mut story.fleet, &saved);
        }
        (story, saved)
    }
}

#[test]
#[cfg_attr(not(thorough), ignore = "CI runs it")]
fn no_way_of_the_undo_leaves_a_user_with_a_key_of_the_other_computer() {
    let (wrong_id, misfiled) = (Device(NEW_ID, "PC-1", Some(ADA)), Key("PC-1", 1, None));
    let (lone_key, right_name) = (LoneKey(NEW_ID, 1), RenameByImport(1, "NEXT"));
    for (mistake, further, after) in [
        (wrong_id, &[Device(NEW_ID, "NEXT", Some(BEN))][..], BENS),
        (wrong_id, &[lone_key, right_name], BENS),
        (wrong_id, &[lone_key], right_name),
        (wrong_id, &[lone_key], lone_key),
        (wrong_id, &[lone_key], Key("NO-MACHINE-1", 1, None)),
        (wrong_id, &[DeviceKey(NEW_ID, "NEXT", 1)], Key("NEXT", 2, None)),
        (wrong_id, &[List("PC-1", ADA); 3], lone_key),
        (DeviceKey(NEW_ID, "PC-1", 1), &[lone_key], BENS),
        (misfiled, &[lone_key, right_name], BENS),
        (misfiled, &[lone_key; 6], BENS),
        (misfiled, &[Withdraw(1)], OwnedKey(NEW_ID, 1, BEN)),
        (misfiled, &[lone_key, OwnedKey(NEW_ID, 1, BEN)], BENS),
        (WRONG_NAME, &[BENS], ADAS_KEY),
        (WRONG_SERIAL, &[], Key(NEW_SERIAL, 1, None)),
        (WRONG_SERIAL, &[Assign(NEW_SERIAL, BEN)], BENS),
        (WRONG_SERIAL, &[Agent(NEW_SERIAL, 4, BEN)], List(NEW_SERIAL, BEN)),
        (WRONG_SERIAL, &[Key(NEW_SERIAL, 1, None), right_name, Serial("NEXT", NEW_SERIAL)], BENS),
    ] {
        for way in WAYS {
            let keys = Story::undone(&[mistake], further, *way).then(&[after]);
            assert!(are_apart(&keys), "{mistake:?} {further:?} {way:?} {after:?}: {keys:?}");
        }
    }
}

#[test]
#[cfg_attr(not(thorough), ignore = "CI runs it")]
fn nor_do_two_mistakes_that_support_each_other() {
    let (wrong_id, misfiled, lone_key) =
        (Device(NEW_ID, "PC-1", Some(ADA)), Key("PC-1", 1, None), LoneKey(NEW_ID, 1));
    for (rows, further, after) in [
        (&[misfiled][..], &[wrong_id, lone_key][..], BENS),
        (&[misfiled], &[lone_key, wrong_id], BENS),
        (&[Serial("SPARE", NEW_SERIAL)], &[WRONG_SERIAL], Assign(NEW_SERIAL, BEN)),
        (&[misfiled], &[WRONG_NAME], Key("NEXT", 1, None)),
        (&[misfiled], &[WRONG_NAME, MoveByImport(1, "NEXT")], BENS),
        (&[lone_key, wrong_id], &[WRONG_NAME, DeviceKey(NEW_ID, "NEXT", 1)], BENS),
    ] {
        for way in WAYS {
            let mut story = Story::with_undone(rows, further, *way, |step| !TRUTHS.contains(step)).0;
            assert!(
                are_apart(&story.then(&[])) && are_apart(&story.then(&[after])),
                "{rows:?} {further:?} {way:?}"
            );
        }
    }
}

#[test]
fn nor_does_an_id_take_one_along_that_only_a_nameless_row_has_repeated() {
    let rows = [Device(OLD_ID, "PC-1", Some(ADA)), LoneKey(OLD_ID, 1)];
    let steps = [OwnedKey(NEW_ID, 1, BEN), Key("OLD", 8, None), Device(OLD_ID, "OLD", Some(ADA))];
    for (way, undo_at) in WAYS.iter().flat_map(|way| [(way, 1), (way, 3)]) {
        let (further, after) = steps.split_at(undo_at);
        assert!(are_apart(&Story::undone(&rows, further, *way).then(after)), "{way:?} {undo_at}");
    }
}

#[test]
fn no_undo_takes_the_serial_number_from_the_agent_of_the_computer() {
    let mut story = Story::undone(&[Serial("PC-1", OLD_SERIAL)], &[Agent("PC-1", 9, ADA)], Way::Directly);
    story.then(&[Key(OLD_SERIAL, 8, None)]);
    assert_eq!(place_of(&story.fleet, 8), Some(id("PC-1")));
}

#[test]
fn an_undo_ends_although_it_moves_a_key_and_gives_its_id_to_a_rival() {
    let story = Story::undone(&[MoveByImport(9, "NEXT")], &[ADAS_KEY, Withdraw(9)], Way::Directly);
    assert_eq!(place_of(&story.fleet, 9), Some(id("PC-1")));
}

proptest! {
    #[test]
    fn an_undo_keeps_the_two_computers_apart(
        rows in select(MISTAKES),
        others in select(MISTAKES),
        further in vec((select(&[0, 0, 0, 1, 2, 5][..]), 0..2_usize, select(TRUTHS)), 0..6),
        way in select(WAYS),
        after in vec(select(TRUTHS), 0..5),
        repeated_at in 0..10_usize,
    ) {
        let mistakes = [rows, others].map(|rows| rows[rows.len() - 1]);
        let further = further.into_iter().flat_map(|(nights, which, truth)| repeat_n(mistakes[which], nights).chain([truth]));
        let (mut story, wrong) = Story::with_undone(rows, &Vec::from_iter(further), way, |step| mistakes.contains(step));
        prop_assert!(are_apart(&story.then(&[])));
        for (place, step) in after.into_iter().chain([BENS, List("PC-1", ADA)]).enumerate() {
            if place == repeated_at {
                undo_all(&mut story.fleet, &wrong);
            }
            let keys = story.then(&[step]);
            prop_assert!(are_apart(&keys), "{step:?}: {keys:?}");
        }
    }
}
