//! Releases beside undone imports, and across a salvage. An undo rebuilds assignments, so a leaver may seem to have had her machine all along.

use proptest::prelude::*;
use strongroom_domain::access::records::releases::released_at;
use strongroom_domain::command::correction::Correction;
use strongroom_domain::testing::plain;

use super::*;

const PEOPLE: [&str; 3] = [ADA, BEN, r"CORP\cy"];
pub(super) const UPN: &str = "ada@corp.example";

#[derive(Debug, Clone, Copy)]
pub(super) enum Step {
    /// A list without dates names this person.
    List(usize),
    /// A list has Ada under her other name.
    OtherName,
    /// A file has this key, with its date. The people own the keys in turn.
    Key(u8),
    /// A list is undone, counted from the last one.
    Undo(usize),
    /// The list that was undone last is run again, with the same id.
    Again,
    Forget(usize),
    /// The machine is retired, or comes back.
    Retire(bool),
    /// Ada signs in on the machine.
    SignIn,
    /// An officer removes her from it.
    Remove,
    /// Ada's name is released.
    Release,
}
use Step::*;

/// Takes the `steps` on PC-1.
pub(super) fn follow(fleet: &mut Fleet, steps: &[Step], keeps_machines: bool) {
    let (mut lists, mut undone) = (Vec::new(), Vec::new());
    for step in steps {
        let is_known = lookup::machine(&fleet.replica.state, &id("PC-1")).unwrap().is_some();
        match *step {
            Forget(_) | Retire(_) if !is_known => {}
            List(person) => {
                fleet.import_users("PC-1", &[PEOPLE[person]]);
                lists.push((fleet.access("PC-1").imports.last().unwrap().import, person));
            }
            OtherName => fleet.import_users("PC-1", &[UPN]),
            Key(number) => fleet.import_key_of(number, PEOPLE[usize::from(number) % PEOPLE.len()]),
            Undo(which) => {
                // Without her first list, the cluster would never have heard of the leaver.
                let first = lists.iter().position(|(_, person)| *person == 0);
                if let Some(place) = (0..lists.len()).nth_back(which).filter(|place| Some(*place) != first) {
                    fleet.undo(lists[place].0);
                    undone.push(lists.remove(place));
                }
            }
            Again => {
                let Some((request, person)) = undone.pop() else { continue };
                let users = vec![user(PEOPLE[person])];
                let row = ImportedMachine { machine: id("PC-1"), description: Description::default(), users };
                let command =
                    fleet.command(&caller(Role::Importer, "import"), Action::ImportMachines(plain([row])));
                fleet.replica.again(&Command { request, ..command });
                lists.push((request, person));
            }
            Forget(person) => {
                fleet.correct(Correction::Forget { name: user(PEOPLE[person]), machines: vec![id("PC-1")] });
            }
            Retire(retires) => fleet.set_retired(retires),
            SignIn => fleet.report(&named("PC-1"), &[ADA], &[9]),
            Remove => fleet.change("PC-1", MachineChange::RemoveUser(user(ADA))),
            Release => assert_eq!(fleet.release(ADA, keeps_machines), Reply::AccessChanged),
        }
    }
}

/// A cluster after the `steps`. Ada has signed in, and PC-1 has key 9.
fn after(steps: &[Step], keeps_machines: bool) -> Fleet {
    let mut fleet = Fleet::new();
    assert!(fleet.signs_in("leaver", &[ADA, UPN]));
    fleet.import("PC-1", &[(9, None, None)]);
    follow(&mut fleet, steps, keeps_machines);
    fleet
}

/// Each of these tries to give the machine back to the leaver's name.
const RETURNS: [&[Step]; 7] = [
    &[List(1), List(0), List(1), Release, Undo(0)],
    &[List(1), List(0), List(1), Release, List(0), Undo(1)],
    &[List(1), List(0), List(1), Release, Undo(0), Again, Undo(0)],
    &[List(0), List(1), Release, List(1), Undo(1), Undo(0)],
    &[List(0), List(1), Release, Undo(0), Forget(1)],
    // Repetitions push out the list that had replaced her.
    &[List(1), List(0), List(1), Release, List(1), List(1), Undo(0), Undo(0)],
    &[List(1), List(0), List(1), Release, List(1), List(1), Undo(0), List(0)],
];

#[test]
fn no_undo_hides_a_leaver_from_a_salvage() {
    for steps in RETURNS {
        let (saved, rest) =
            steps.split_at(steps.iter().position(|step| matches!(step, List(0))).unwrap() + 1);
        check_stays_out(salvaged([saved, rest, &[]]));
    }
}

#[test]
fn a_user_with_a_new_account_keeps_her_machine_across_undos() {
    let stories: [&[Step]; 5] = [
        &[List(1), List(0), Release, List(2), Undo(0)],
        &[List(1), List(0), List(2), Undo(0), Release],
        &[List(0), Release, List(1), Undo(0), Again, Undo(0)],
        &[Key(2), Key(3), Release, List(1), Undo(0), List(2), Undo(0)],
        &[List(0), List(0), Release, Undo(0)],
    ];
    for steps in stories {
        assert!(!after(steps, true).gets(ADA).is_empty(), "{steps:?}");
    }
}

#[test]
fn a_user_with_a_new_account_keeps_her_machine_after_a_salvage_of_a_long_trail() {
    let mut fleet = after(&[List(1), List(0)], true);
    let lost = fleet.losing(|fleet| follow(fleet, &[vec![Release], vec![List(0); 1_001]].concat(), true));
    fleet.merge(&lost);
    assert_eq!(fleet.gets(ADA), [9]);
}

pub(super) fn steps(most: usize) -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        8 => prop::sample::select(&[0, 1, 1, 2][..]).prop_map(List),
        2 => (1..5_u8).prop_map(Key),
        5 => (0..3_usize).prop_map(Undo),
        1 => Just(Again),
        2 => Just(OtherName),
        2 => any::<bool>().prop_map(Retire),
        1 => (1..PEOPLE.len()).prop_map(Forget),
    ];
    prop::collection::vec(step, 0..=most)
}

/// Steps after which Ada has the machine.
pub(super) fn beginning() -> impl Strategy<Value = Vec<Step>> {
    let last = prop::sample::select(vec![vec![List(0)], vec![List(0), SignIn], vec![SignIn]]);
    (steps(2), last).prop_map(|(first, last)| [first, vec![Retire(false)], last].concat())
}

/// Checks that the release is known, and that no list gives the machine to her name.
fn check_has_left(fleet: Fleet) {
    assert!(released_at(&fleet.replica.state, &user(ADA)).unwrap().is_some());
    check_stays_out(fleet);
}

pub(super) fn check_stays_out(mut fleet: Fleet) {
    for steps in [&[][..], &[Retire(false)], &[List(0)], &[OtherName]] {
        follow(&mut fleet, steps, false);
        assert_eq!([fleet.gets(ADA), fleet.gets(UPN)], [NOTHING; 2], "{steps:?}");
    }
}

fn salvaged([saved, lost, since]: [&[Step]; 3]) -> Fleet {
    let mut fleet = after(saved, false);
    let lost = fleet.losing(|fleet| follow(fleet, lost, false));
    follow(&mut fleet, since, false);
    fleet.merge(&lost);
    fleet
}

#[test]
fn a_lost_release_or_removal_holds_although_lists_have_taken_turns_before_its_salvage() {
    let stories: [[&[Step]; 2]; 5] = [
        [&[Release, Key(2), List(0)], &[List(1)]],
        [&[Release, List(1)], &[List(1), List(0)]],
        [&[Release], &[List(1), List(0), Retire(true)]],
        [&[List(1), Release, Key(1), Undo(0)], &[List(1), Undo(0)]],
        [&[Release, List(2), List(1), Forget(2), List(0), Undo(1)], &[]],
    ];
    for [lost, since] in stories {
        check_stays_out(salvaged([&[List(0)], lost, since]));
    }
    check_stays_out(salvaged([&[List(0)], &[Remove], &[List(1), List(0), List(1)]]));
}

#[test]
fn a_lost_release_of_the_user_of_a_retired_machine_holds_under_her_other_name() {
    let lost = [Retire(true), Release, Retire(false)];
    check_stays_out(salvaged([&[SignIn], &lost, &[OtherName]]));
}

proptest! {
    #[test]
    fn no_undo_brings_a_leaver_back(first in beginning(), before in steps(4), later in steps(7)) {
        let fleet = after(&[first, before, vec![Release], later].concat(), false);
        check_has_left( fleet);
    }

    #[test]
    fn a_salvage_finds_every_leaver(
        (first, before, later, since) in (beginning(), steps(4), steps(6), steps(4)),
    ) {
        check_has_left( salvaged( [&first, &[before, vec![Release], later].concat(), &since]));
    }

    #[test]
    fn a_salvage_finds_every_removal(first in beginning(), later in steps(5), since in steps(6)) {
        let (saved, lost) = ([first, vec![List(0)]].concat(), [vec![Remove], later].concat());
        check_stays_out(salvaged( [&saved, &lost, &since]));
    }
}
