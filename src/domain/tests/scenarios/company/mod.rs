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
//! | `play` | one seed |
//! | `causes`, `tally` | the wrong answers and the officer's work, by their causes |
//!
//! ```sh
//! STRONGROOM_SEEDS=200 cargo test --test scenarios company::the_table -- --ignored --nocapture
//! STRONGROOM_SEED=17  cargo test --test scenarios company::the_story -- --ignored --nocapture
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

use self::causes::{Cause, Kind};
use self::life::{DAYS, Life};
use self::play::play;
use self::tally::{Measure, Tally, table};
use self::world::Event;
use crate::search::{affordable, chosen_seed, seeds, setting};

/// The seeds below this one make the table in the README.
const TABLE_SEEDS: u64 = 2_000;
/// In these seeds a restore loses a rename or a reinstallation. That may withhold a key or need an officer, but it must
/// not give a key to the wrong person.
const CHANGE_LOST_IN_A_RESTORE: [u64; 4] = [469, 1_046, 1_813, 6_907_730];

fn run(seeds: impl IntoIterator<Item = u64>) -> Tally {
    seeds.into_iter().map(|seed| play(seed, false)).fold(Tally::default(), Tally::join)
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
    let tally = run((0..).filter(is_quiet).take(3));
    // Until the first sign-in, nobody has told the cluster of the user.
    let is_counted = |cause: &Cause| cause.text != "has not signed in, and no source names them";
    let sums = Measure::ALL.map(|measure| tally.sum(measure, is_counted));
    assert!(tally.rightful_days >= 3 * DAYS && sums == [0; 3], "{}", table(&tally));
}

fn check(usual: u64) {
    let mut all = Tally::default();
    for seed in seeds("company", 0..usual) {
        let tally = play(seed.number, false);
        let may_withhold = CHANGE_LOST_IN_A_RESTORE.contains(&seed.number);
        let measures = if may_withhold { &[Measure::WrongPerson][..] } else { &Measure::ALL };
        for measure in measures {
            let faults = tally.sum(*measure, |cause| cause.kind == Kind::Fault);
            assert_eq!(faults, 0, "{measure:?}\n{}", table(&tally));
        }
        all = all.join(tally);
    }
    println!("{}\n{:?}", table(&all), all.events);
}

#[test]
fn the_usual_seeds_have_no_fault() {
    check(affordable(100));
}

#[test]
#[ignore = "slow"]
fn the_table_of_many_seeds() {
    check(setting("STRONGROOM_SEEDS").unwrap_or(TABLE_SEEDS));
}

#[test]
#[ignore = "prints one seed, for debugging"]
fn the_story_of_one_seed() {
    let seed = chosen_seed().unwrap_or(0);
    assert_eq!(play(seed, true), play(seed, false));
}
