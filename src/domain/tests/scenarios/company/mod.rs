//! A seeded company that knows who really has which drive, and which secret opens it. It shares no rule with the code: it
//! sends the commands that nodes would propose, and asks only for the decision of self-service.
//!
//! Each seed is a hundred days in the life of one computer, and of those that take its old names.
//!
//! | module | what it is for |
//! |---|---|
//! | `world`, `life`, `dice` | the truth, and how it is drawn |
//! | `agent`, `importer`, `officer` | the callers |
//! | `node` | what a node makes of their requests, and its state |
//! | `play` | one seed at one feature level |
//! | `causes`, `tally` | the wrong answers and the officer's work, by their causes |
//!
//! ```sh
//! STRONGROOM_SEEDS=200 cargo test --test scenarios company::the_table -- --ignored --nocapture
//! STRONGROOM_SEED=17 STRONGROOM_LEVEL=12 cargo test --test scenarios company::the_story -- --ignored --nocapture
//! ```

mod agent;
mod causes;
pub(super) mod dice;
mod importer;
mod life;
mod node;
mod officer;
mod play;
mod tally;
mod world;

use std::collections::BTreeSet;

use strongroom_domain::command::Action;
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::state::features::FeatureLevel;
use strongroom_values::ids::Role;
use strongroom_values::tally::HOUR_MS;

use self::causes::{Cause, Kind};
use self::life::{DAYS, Life};
use self::node::Caller;
use self::play::{asker, play, play_until};
use self::tally::{Measure, Tally, table};
use self::world::Event;
use crate::search::{affordable, chosen_seed, has_all_seeds, seeds, setting};

const OLD: FeatureLevel = FeatureLevel::VERSION_0_2;
const NEW: FeatureLevel = FeatureLevel::SUPPORTED;
/// The seeds below this one make the table in the README.
const TABLE_SEEDS: u64 = 2_000;
/// In these seeds a restore loses a rename or a reinstallation. That may withhold a key or need an officer, but it must
/// not give a key to the wrong person.
const CHANGE_LOST_IN_A_RESTORE: [u64; 4] = [469, 1_046, 1_813, 6_907_730];

fn run(seeds: impl IntoIterator<Item = u64>, level: FeatureLevel) -> Tally {
    seeds.into_iter().map(|seed| play(seed, level, false)).fold(Tally::default(), Tally::join)
}

#[test]
fn each_kind_of_event_is_drawn() {
    let mut missing = Event::ALL.to_vec();
    for seed in 0..200 {
        let mut life = Life::new(seed);
        (0..DAYS).for_each(|day| drop(life.live(day)));
        missing.retain(|event| life.world.computers[0].last_of(&[*event]).is_none());
    }
    assert_eq!(missing, []);
}

#[test]
fn a_quiet_life_has_no_wrong_answer_and_needs_no_officer() {
    let is_quiet = |seed: &u64| {
        let mut life = Life::new(*seed);
        (0..DAYS).for_each(|day| drop(life.live(day)));
        let computer = &life.world.computers[0];
        computer.events.is_empty() && computer.rollout == 0 && computer.people().len() == 1
    };
    for level in [OLD, NEW] {
        let tally = run((0..).filter(is_quiet).take(3), level);
        // Until the first sign-in, nobody has told the cluster of the user.
        let is_counted = |cause: &Cause| cause.text != "has not signed in, and no source names them";
        let sums = Measure::ALL.map(|measure| tally.sum(measure, is_counted));
        assert!(tally.rightful_days >= 3 * DAYS && sums == [0; 3], "{}", table(&[(level.0, &tally)]));
    }
}

/// Level 12 is released, so its faults stay. The seeds change with the draws; the table names one for each cause.
#[test]
fn the_faults_of_level_12_are_found() {
    use Measure::{Action, LockOut, WrongPerson};
    let known = [
        (0, LockOut, "the key is not stored"),
        (0, Action, "a refused device needs a key"),
        (2, Action, "a key from before the migration is overdue"),
        (63, Action, "a renamed computer is listed twice"),
        (5, LockOut, "removed, and has really got it again"),
        (6, LockOut, "the main user is away, and a visitor has signed in"),
        (6, WrongPerson, "a technician after 30 days"),
        (17, LockOut, "the device is refused, so no sign-in is told"),
        (23, WrongPerson, "imported, and never seen by the device"),
        (64, WrongPerson, "a stale import gives a later installation"),
        (64, Action, "the real device waits for acceptance"),
        (74, WrongPerson, "a later user gets the locked data drive"),
        (84, WrongPerson, "the namesake of a leaver with another SID"),
        (49, LockOut, "has signed in within 30 days"),
        (176, WrongPerson, "signed in only while the data drive was locked"),
    ];
    for (seed, measure, text) in known {
        let tally = play(seed, OLD, false);
        let count = tally.sum(measure, |cause| cause.kind == Kind::Fault && cause.text == text);
        assert!(count > 0, "seed {seed} lacks {text:?}\n{}", table(&[(OLD.0, &tally)]));
    }
}

fn check_both(usual: u64) {
    let (mut old, mut new) = (Tally::default(), Tally::default());
    for seed in seeds("company", 0..usual) {
        let tally = play(seed.number, NEW, false);
        let may_withhold = CHANGE_LOST_IN_A_RESTORE.contains(&seed.number);
        let measures = if may_withhold { &[Measure::WrongPerson][..] } else { &Measure::ALL };
        for measure in measures {
            let faults = tally.sum(*measure, |cause| cause.kind == Kind::Fault);
            assert_eq!(faults, 0, "{measure:?}\n{}", table(&[(NEW.0, &tally)]));
        }
        (old, new) = (old.join(play(seed.number, OLD, false)), new.join(tally));
    }
    println!("{}\n{:?}", table(&[(OLD.0, &old), (NEW.0, &new)]), old.events);
    assert_eq!(old.events, new.events);
    // The figures of a few seeds can be equal.
    for measure in Measure::ALL.into_iter().filter(|_| has_all_seeds()) {
        assert!(new.sum(measure, |_| true) < old.sum(measure, |_| true), "{measure:?}");
    }
}

#[test]
fn the_newest_level_has_no_fault_and_lower_figures() {
    check_both(affordable(100));
}

#[test]
#[ignore = "slow"]
fn the_table_of_both_levels() {
    check_both(setting("STRONGROOM_SEEDS").unwrap_or(TABLE_SEEDS));
}

#[test]
fn the_upgrade_gives_nobody_a_key_that_level_12_refused_and_takes_none_from_its_user() {
    for seed in seeds("company-upgrade", 0..affordable(100)) {
        let seed = seed.number;
        let (mut company, world) = play_until(20 + seed % 60, seed, OLD, false);
        let given = |company: &play::Company| {
            let keys =
                company.node.state.all::<KeyRecord>().unwrap().into_iter().map(|key| key.id.0.as_u128());
            let pairs = keys.flat_map(|key| (0..world.people.len()).map(move |who| (who, key)));
            let pairs = pairs.filter(|(who, key)| company.node.gives(&asker(&world, *who), *key));
            let drives = world.computers.iter().flat_map(|computer| &computer.drives);
            let users = drives.flat_map(|drive| world.drives[*drive].people.iter().map(|who| (*who, *drive)));
            // Level 12 serves a leaver by the sign-ins of a namesake.
            let has_namesake = |who: usize| {
                world.people.iter().filter(|other| other.account == world.people[who].account).count() > 1
            };
            let users = users.filter(|(who, _)| !(has_namesake(*who) && world.people[*who].has_left));
            let served = users.filter(|(who, drive)| company.key_for(&world, *drive, *who).is_some());
            (BTreeSet::from_iter(pairs), BTreeSet::from_iter(served))
        };
        // A lapse is due at the time of day of the last sign-in, and a command takes a second.
        company.node.now.0 += HOUR_MS;
        let before = given(&company);
        company.node.send(&Caller::staff(Role::Node, "1"), Action::RaiseFeatureLevel(NEW));
        company.node.level = NEW;
        let after = given(&company);
        assert!(
            after.0.is_subset(&before.0) && after.1 == before.1,
            "seed {seed}: {before:?} became {after:?}"
        );
    }
}

#[test]
#[ignore = "prints one seed, for debugging"]
fn the_story_of_one_seed() {
    let level = setting("STRONGROOM_LEVEL").map_or(NEW, FeatureLevel);
    let seed = chosen_seed().unwrap_or(0);
    assert_eq!(play(seed, level, true), play(seed, level, false));
}
