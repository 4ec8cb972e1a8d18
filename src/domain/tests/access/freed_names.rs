//! The computer PC-1 has become OLD only in a lost history, and a namesake comes. Whatever happens before and after the salvage,
//! the users of one must get no key of the other.

use proptest::prelude::*;

use self::Step::*;
use super::*;
use crate::access::freed_name::key_against_rename;
use crate::command::filing::{Correction, Filing, REFILED_PER_ENTRY_MAX, Renaming, RowNotes};
use crate::salvage::LostChange;
use crate::state::LogPosition;
use crate::testing::sealings;

/// Ada's successor on the old computer. Ben has the namesake.
const CARL: &str = r"CORP\carl";

/// The old computer has the keys 8 and 9, and the namesake 1 to 3.
#[derive(Debug, Clone, Copy)]
enum Step {
    NamesakeKey(u128, Option<&'static str>),
    NamesakeList,
    /// Key 3 is older than the rename, and was misfiled.
    MoveKeyIn,
    MergeIn,
    /// Key 1 comes, and an officer assigns Ben to PC-1.
    Assign,
    OldKey,
    OldList(&'static str),
    Rename(&'static str),
    RenameByImport,
    Merge,
    Release,
    Salvage,
    /// The salvage is lost too, and comes back from that state.
    SalvageTwice,
    /// An officer accepts the key if its record has the name of its computer, and moves it there otherwise.
    Sort(u128),
}

struct Story {
    fleet: Fleet,
    lost: Vec<LostChange>,
}

impl Story {
    fn new(saved: &[Step], lost: &[Step]) -> Self {
        Self::at_level(FeatureLevel::SUPPORTED, saved, lost)
    }

    fn at_level(level: FeatureLevel, saved: &[Step], lost: &[Step]) -> Self {
        let mut fleet = Fleet::at_level(level);
        fleet.import("SPARE", &[(3, None, None)]);
        fleet.import("PC-1", &[(9, Some(ADA), None)]);
        saved.iter().for_each(|step| take(&mut fleet, *step, &[]));
        let lost = fleet.losing(|fleet| lost.iter().for_each(|step| take(fleet, *step, &[])));
        Self { fleet, lost }
    }

    fn then(&mut self, steps: &[Step]) -> [Vec<u128>; 3] {
        steps.iter().for_each(|step| take(&mut self.fleet, *step, &self.lost));
        [ADA, CARL, BEN].map(|name| self.fleet.keys_for(name, [1, 2, 3, 8, 9]))
    }

    fn has_open_step(&mut self) -> bool {
        self.fleet.merge(&self.lost).iter().any(|kind| kind.ends_with('?'))
    }

    fn accept(&mut self, key: u128) {
        self.fleet.correct(Correction::RestoreKey { key_id: key_id(key) });
    }
}

/// The cluster may refuse an officer's step.
fn take(fleet: &mut Fleet, step: Step, lost: &[LostChange]) {
    let is_on = |key, name| {
        lookup::key(&fleet.replica.state, key_id(key)).unwrap().is_some_and(|own| own.machine == id(name))
    };
    let home = |key| if key < 8 { "PC-1" } else { "OLD" };
    let is_at_home = matches!(step, Sort(key) if is_on(key, home(key)));
    let mut correct = |correction| {
        fleet.try_to(&caller(Role::Officer, "olga"), Action::Filing(Filing::Correct(correction), Vec::new()));
    };
    match step {
        NamesakeKey(key, owner) => fleet.import("PC-1", &[(key, owner, None)]),
        Sort(key) if is_at_home => correct(Correction::RestoreKey { key_id: key_id(key) }),
        Sort(key) => correct(Correction::MoveKey { key_id: key_id(key), to: id(home(key)) }),
        NamesakeList => fleet.import_users("PC-1", &[BEN]),
        MoveKeyIn => correct(Correction::MoveKey { key_id: key_id(3), to: id("PC-1") }),
        MergeIn => correct(Correction::Merge { machine: id("SPARE"), into: id("PC-1") }),
        OldKey => fleet.import("OLD", &[(8, None, None)]),
        OldList(name) => fleet.import_users("OLD", &[name]),
        Rename(to) => correct(Correction::Rename { machine: id("PC-1"), to: id(to) }),
        Merge => correct(Correction::Merge { machine: id("PC-1"), into: id("OLD") }),
        RenameByImport => {
            let request = RequestId(Uuid::from_u128(u128::MAX - u128::from(fleet.replica.index)));
            let row = ImportedKey {
                request,
                escrow: fleet.key("OLD", "", 9, None),
                domain: String::new(),
                made_at: None,
            };
            let rows = vec![(row, RowNotes { rename: Renaming::Now, ..RowNotes::default() })];
            fleet.try_to(
                &caller(Role::Importer, "import"),
                Action::Filing(Filing::ImportKeys(rows), Vec::new()),
            );
        }
        Release => drop(fleet.try_as_officer(AccessAction::Change(id("OLD"), MachineChange::Release))),
        Assign => {
            take(fleet, NamesakeKey(1, None), lost);
            fleet.try_as_officer(AccessAction::Change(id("PC-1"), MachineChange::AddUser(user(BEN))));
        }
        Salvage => drop(fleet.merge(lost)),
        SalvageTwice => {
            let again = fleet.losing(|fleet| drop(fleet.merge(lost)));
            fleet.merge(&again);
        }
    }
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    const ALL: [Step; 21] = [
        Assign,
        Sort(1),
        Sort(2),
        Sort(3),
        Sort(8),
        Sort(9),
        NamesakeKey(1, None),
        NamesakeKey(2, Some(BEN)),
        NamesakeList,
        MoveKeyIn,
        MergeIn,
        OldKey,
        OldList(ADA),
        OldList(CARL),
        Rename("OLD"),
        Rename("THIRD"),
        RenameByImport,
        Merge,
        Release,
        Salvage,
        SalvageTwice,
    ];
    proptest::collection::vec(proptest::sample::select(&ALL[..]), 1..16)
}

/// What the backup has, and what is lost.
const LOSSES: [(&[Step], &[Step]); 5] = [
    (&[], &[Rename("OLD")]),
    (&[], &[Rename("OLD"), NamesakeList]),
    (&[], &[Rename("OLD"), NamesakeList, Rename("THIRD")]),
    (&[OldList(ADA)], &[Merge, Release]),
    (&[OldList(ADA), Merge], &[Release]),
];

proptest! {
    #[test]
    fn a_namesake_stays_apart_whenever_the_rename_is_repeated(loss in 0..LOSSES.len(), steps in steps()) {
        let (mut story, mut is_salvaged) = (Story::new(LOSSES[loss].0, LOSSES[loss].1), false);
        for step in steps.into_iter().chain([Salvage, OldKey, OldList(CARL), NamesakeKey(1, None), NamesakeList]) {
            // An officer who calls the namesake OLD errs with or without a loss.
            let is_old = lookup::key(&story.fleet.replica.state, key_id(9)).unwrap().unwrap().machine == id("PC-1");
            if is_old || !matches!(step, Merge | Rename("OLD")) {
                let [ada, carl, ben] = story.then(&[step]);
                is_salvaged |= matches!(step, Salvage | SalvageTwice);
                let is_right = ada.iter().chain(&carl).all(|key| *key >= 8) && ben.iter().all(|key| *key <= 3);
                prop_assert!(is_right || !is_salvaged, "{step:?}: {ada:?} {carl:?} {ben:?}");
            }
        }
    }
}

#[test]
fn an_officer_sorts_the_keys_after_a_rename_that_was_repeated_too_late() {
    for level in super::releases::LEVELS {
        for repeat in [Rename("OLD"), RenameByImport] {
            let mut story = Story::at_level(level, &[], &[Rename("OLD")]);
            story.then(&[NamesakeKey(1, None), repeat]);
            story.fleet.upgrade_in_steps();
            assert_eq!(story.then(&[Salvage, OldList(ADA), OldKey])[0], [8, 9]);
            assert!(story.has_open_step());
            story.fleet.correct(Correction::MoveKey { key_id: key_id(1), to: id("PC-1") });
            story.accept(9);
            assert!(!story.has_open_step());
            assert_eq!(story.then(&[NamesakeList]), [vec![8, 9], vec![], vec![1]]);
        }
    }
}

#[test]
fn a_rename_that_is_repeated_in_time_leaves_no_doubt() {
    for steps in [
        &[Rename("OLD"), OldKey, Salvage][..],
        &[RenameByImport, OldKey, Salvage],
        &[OldKey, Salvage, Merge],
        &[OldKey, Merge, Salvage, Release],
        &[OldKey, Merge, Release, Salvage],
    ] {
        let mut story = Story::new(&[], &[Rename("OLD")]);
        story.then(steps);
        story.fleet.change("OLD", MachineChange::AddUser(user(CARL)));
        assert_eq!(
            story.then(&[NamesakeKey(1, Some(BEN)), Salvage]),
            [vec![8, 9], vec![8, 9], vec![1]],
            "{steps:?}"
        );
        assert!(!story.has_open_step(), "{steps:?}");
    }
}

#[test]
fn a_lost_release_of_a_former_name_is_listed_until_it_is_repeated() {
    let mut story = Story::new(&[OldKey, Merge], &[Release]);
    story.then(&[Salvage, Sort(8), Sort(9)]);
    assert!(story.has_open_step());
    assert_eq!(story.then(&[Release, NamesakeKey(1, Some(BEN))]), [vec![8, 9], vec![], vec![1]]);
    assert!(!story.has_open_step());
}

#[test]
fn a_forged_rename_hides_no_real_one() {
    for is_earlier in [true, false] {
        let mut story = Story::new(&[], &[Rename("OLD")]);
        story.then(&[NamesakeKey(1, None)]);
        let mut forged = story.fleet.losing(|fleet| take(fleet, Rename("THIRD"), &[]));
        for own in forged.iter_mut().filter(|_| is_earlier) {
            own.at = own.first_seen.unwrap();
        }
        story.fleet.merge(&forged);
        assert_eq!(story.then(&[Salvage])[0], [9]);
        assert!(!story.then(&[NamesakeList])[2].contains(&9));
    }
}

#[test]
fn accepting_one_key_opens_no_other() {
    let mut story = Story::new(&[NamesakeKey(2, None)], &[Rename("OLD")]);
    story.then(&[Salvage, NamesakeKey(1, None)]);
    story.fleet.change("PC-1", MachineChange::AddUser(user(BEN)));
    story.accept(2);
    assert_eq!(story.then(&[]), [vec![2, 9], vec![], vec![1, 2]]);
    assert_eq!(key_against_rename(&story.fleet.replica.state, &id("PC-1")).unwrap(), Some(key_id(9)));
}

#[test]
fn a_later_merge_brings_back_no_doubt_that_was_settled() {
    let mut story = Story::new(&[], &[Rename("OLD")]);
    story.then(&[Salvage, NamesakeKey(1, Some(BEN))]);
    story.fleet.correct(Correction::MoveKey { key_id: key_id(9), to: id("OLD") });
    assert_eq!(story.then(&[MoveKeyIn, Salvage])[2], [1, 3]);
}

#[test]
fn accepting_the_old_key_lets_no_rename_take_a_later_one_along() {
    let mut story = Story::new(&[], &[Rename("OLD")]);
    story.then(&[Salvage, NamesakeKey(1, None)]);
    story.accept(9);
    assert_eq!(story.then(&[Rename("OLD"), OldList(ADA)])[0], [9]);
    assert!(story.has_open_step());
    assert_eq!(story.then(&[Sort(1), Salvage])[0], [9]);
    assert!(!story.has_open_step());
}

#[test]
fn another_former_name_keeps_no_doubt_alive() {
    let mut story = Story::new(&[MergeIn], &[Rename("OLD")]);
    assert_eq!(story.then(&[Salvage, Rename("OLD"), OldKey])[0], [3, 8, 9]);
    assert!(!story.has_open_step());
}

#[test]
fn a_second_release_does_not_move_the_time_at_which_a_name_became_free() {
    let times = |lost: &[Step]| {
        let all = Story::new(&[OldKey, Merge], lost).lost.into_iter();
        all.filter(|own| own.change.kind() == "machine-renamed").map(|own| own.at).max().unwrap()
    };
    assert_eq!(times(&[Release, NamesakeList, Release]), times(&[Release]));
}

#[test]
fn an_accepted_key_reaches_the_other_computer_neither_by_a_merge_nor_by_its_name() {
    let steps = [MoveKeyIn, Salvage, Sort(3), OldKey, Merge, Release, Sort(8), OldList(ADA)];
    assert_eq!(Story::new(&[], &[Rename("OLD")]).then(&steps)[0], [8]);
    let steps = [Assign, Salvage, Sort(8), Sort(9), Assign];
    assert_eq!(Story::new(&[OldKey, Merge], &[Release]).then(&steps)[2], NOTHING);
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
    assert_eq!(story.then(&[])[0], [8]);
}

#[test]
fn an_undo_gives_the_old_user_no_key_of_the_namesake_after_the_keys_are_sorted() {
    let mut story = Story::new(&[], &[Rename("OLD")]);
    story.then(&[Salvage, NamesakeKey(1, None), NamesakeList]);
    let list = story.fleet.access("PC-1").imports.last().unwrap().import;
    story.then(&[Sort(9), MoveKeyIn]);
    story.fleet.undo(list);
    assert!(story.fleet.access("PC-1").current().any(|own| own.user == user(ADA)));
    assert_eq!(story.then(&[])[0], NOTHING);
    story.fleet.change("PC-1", MachineChange::AddUser(user(ADA)));
    assert_eq!(story.then(&[])[0], [1, 3]);
}

#[test]
fn a_merge_that_stops_halfway_keeps_the_doubt() {
    let mut story = Story::new(&[], &[Rename("OLD")]);
    story.then(&[Salvage, NamesakeKey(1, None), OldList(CARL)]);
    let fleet = &mut story.fleet;
    (0..REFILED_PER_ENTRY_MAX as u128).for_each(|key| fleet.import("PC-1", &[(100 + key, None, None)]));
    let merge = Filing::Correct(Correction::Merge { machine: id("PC-1"), into: id("OLD") });
    let mut command = fleet.command(&caller(Role::Officer, "olga"), Action::Filing(merge, Vec::new()));
    for _ in 0..2 {
        let reply = crate::apply::apply(&mut fleet.replica.state, LogPosition::default(), &command);
        let Ok(Reply::NeedsSealing(requests)) = reply else { panic!("{reply:?}") };
        command.action = command.action.with_sealings(sealings(requests));
    }
    assert_eq!(lookup::key(&fleet.replica.state, key_id(1)).unwrap().unwrap().machine, id("OLD"));
    assert_eq!(story.then(&[])[1], NOTHING);
}
