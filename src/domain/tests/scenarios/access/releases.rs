//! A leaver and a removed user never come back, whatever imports, undos and salvages follow.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use strongroom_domain::corrections::Correction;
use strongroom_domain::{audit, computers, salvage};

use self::Step::*;
use super::*;

const UPN: &str = "ada@corp.example";

/// Something that happens to PC-1.
#[derive(Debug, Clone, Copy)]
enum Step {
    /// A file has this key, with a date from before the story, and this user.
    Key(u8, &'static str),
    List(&'static str),
    /// The last import is undone.
    Undo,
    Retire,
    Reactivate,
    Rename,
    /// Ada signs in on enough days for a tie.
    SignIns,
    Remove,
    Release,
    Forget(&'static str),
}

const STEPS: &[Step] = &[
    Key(1, ADA),
    Key(1, UPN),
    Key(2, ADA),
    Key(1, BEN),
    Key(2, BEN),
    List(ADA),
    List(BEN),
    Undo,
    Undo,
    Retire,
    Reactivate,
    Forget(BEN),
];

/// Ada has signed in with both names, and an import gives her key 1.
fn with_ada() -> Fleet {
    let mut fleet = Fleet::new();
    assert!(fleet.signs_in("leaver", &[UPN, ADA]));
    follow(&mut fleet, &[Key(1, ADA)]);
    assert_eq!(fleet.gets(UPN), [1]);
    fleet
}

fn follow(fleet: &mut Fleet, steps: &[Step]) {
    for step in steps {
        let machine =
            computers::key(&fleet.replica.state, key_id(1)).unwrap().map_or(id("PC-1"), |key| key.machine);
        // The cluster may refuse a correction, such as the reactivation of a computer that is in use.
        let correct = |fleet: &mut Fleet, correction| {
            _ = fleet.try_to(&caller(Role::Officer, "olga"), Action::Correct(correction))
        };
        match *step {
            Key(number, owner) => {
                let made_at = Timestamp((1_900 + u64::from(number)) * DAY_MS);
                fleet.import(machine.as_str(), &[(number.into(), Some(owner), Some(made_at))]);
            }
            List(owner) => fleet.import_users(machine.as_str(), &[owner]),
            Undo => fleet
                .access(machine.as_str())
                .imports
                .0
                .last()
                .into_iter()
                .for_each(|import| fleet.undo(*import)),
            Retire => correct(fleet, Correction::Retire { machine, reason: String::new() }),
            Reactivate => correct(fleet, Correction::Reactivate { machine }),
            Rename => correct(fleet, Correction::Rename { machine, to: id("PC-2") }),
            SignIns => fleet.sign_ins(&named("PC-1"), &[ADA], &[1]),
            Remove => fleet.change(machine.as_str(), MachineChange::RemoveUser(user(ADA))),
            Release => assert_eq!(fleet.release(UPN, false), Reply::Done),
            Forget(name) => correct(fleet, Correction::Forget { name: user(name), machines: vec![machine] }),
        }
    }
}

#[track_caller]
fn check_stays_out(mut fleet: Fleet) {
    for steps in [&[][..], &[Reactivate], &[Key(1, ADA)], &[Key(1, UPN)], &[Key(2, ADA)]] {
        follow(&mut fleet, steps);
        assert_eq!([fleet.gets(ADA), fleet.gets(UPN)], [NOTHING; 2], "{steps:?}");
    }
}

#[test]
fn a_lost_release_or_removal_holds_although_a_rename_is_lost_too_and_the_laptop_still_names_her() {
    for ending in [Release, Remove] {
        for is_lost_twice in [false, true] {
            let mut fleet = with_ada();
            follow(&mut fleet, &[SignIns]);
            let mut lost = fleet.losing(|fleet| follow(fleet, &[Rename, ending]));
            if is_lost_twice {
                lost = fleet.losing(|fleet| drop(fleet.merge(&lost)));
            }
            follow(&mut fleet, &[SignIns]);
            fleet.merge(&lost);
            follow(&mut fleet, &[SignIns]);
            println!("{ending:?} {is_lost_twice}");
            check_stays_out(fleet);
        }
    }
}

#[test]
fn a_release_that_was_cut_off_the_log_ends_the_leaver_under_all_her_names() {
    let (mut fleet, mut lost) = (with_ada(), Vec::new());
    let heads = audit::heads(&fleet.replica.state).unwrap();
    fleet.losing(|fleet| {
        follow(fleet, &[Release]);
        let cut = (heads.audit.sequence, heads.last_stamp);
        lost = salvage::of_unapplied(&fleet.replica.state, cut, &[], Vec::new()).unwrap();
    });
    fleet.merge(&lost);
    check_stays_out(fleet);
}

#[test]
fn a_second_salvage_of_a_release_spares_the_successor_who_has_signed_in_since_the_first() {
    let mut fleet = with_ada();
    fleet.sign_ins(&named("PC-1"), &["S-1-5-21-1-2-3-1001", UPN, ADA], &[1]);
    let lost = fleet.losing(|fleet| follow(fleet, &[Release]));
    fleet.merge(&lost);
    fleet.wait(2);
    fleet.sign_ins(&named("PC-1"), &["S-1-5-21-1-2-3-1002", UPN, ADA], &[1]);
    assert!(fleet.merge(&lost).is_empty());
    assert_eq!(fleet.gets(UPN), [1]);
}

#[test]
fn the_next_owner_gets_no_older_key_with_the_name_of_the_leaver() {
    let (mut fleet, next) = (with_ada(), "next@corp.example");
    follow(&mut fleet, &[Key(2, next), Release]);
    assert!(fleet.signs_in("successor", &[next, ADA]));
    follow(&mut fleet, &[Key(1, ADA)]);
    assert_eq!(fleet.keys_for(next, [1]), NOTHING);
}

#[test]
fn the_erasure_of_an_earlier_owner_leaves_the_present_one_his_key() {
    let mut fleet = with_ada();
    follow(&mut fleet, &[Key(2, BEN), Forget(ADA)]);
    assert_eq!((fleet.gets(BEN), fleet.access("PC-1").mentions(&[user(ADA)])), (vec![2], false));
}

proptest! {
    #[test]
    fn nothing_brings_a_leaver_back(before in vec(select(STEPS), 0..4), later in vec(select(STEPS), 0..7)) {
        let mut fleet = with_ada();
        follow(&mut fleet, &[before, vec![Release], later].concat());
        check_stays_out(fleet);
    }

    #[test]
    fn a_salvage_finds_every_leaver_and_removed_user(
        ending in select(&[Release, Remove][..]),
        (later, since) in (vec(select(STEPS), 0..5), vec(select(STEPS), 0..5)),
    ) {
        let mut fleet = with_ada();
        let lost = fleet.losing(|fleet| follow(fleet, &[vec![ending], later].concat()));
        follow(&mut fleet, &since);
        fleet.merge(&lost);
        check_stays_out(fleet);
    }
}
