//! A seeded company that knows who really has which disk, and shares no rule with the code. On every day, everybody asks
//! self-service for every key. README.md has the method and the figures.
//!
//! | module | contents |
//! |---|---|
//! | `life` | what happens in the company, and what its agents, its source and its officer tell the cluster |
//! | `truth` | whose each key is, and which wrong answers no evidence could have prevented |
//! | `dice` | the seeded draws |

mod dice;
mod life;
mod truth;

use std::collections::BTreeMap;

use self::life::{Company, Pace};
use self::truth::Unknowable;
use crate::search::{affordable, seeds, setting};

/// The requests of one or more companies. Each is one person's request for one key on one day.
#[derive(Debug, Default)]
struct Tally {
    /// Requests for a key that is not the person's.
    wrongful: u64,
    /// Those that were granted, although no evidence could have shown it. Any other that is granted fails the test.
    unknowable: BTreeMap<Unknowable, u64>,
    /// Owners' requests for their system drive's key, without and with the agent.
    rightful: [u64; 2],
    /// Those that need an approver.
    refused: [u64; 2],
}

impl Tally {
    /// The percentages of rightful requests that need an approver: of all, and of those where the agent runs.
    fn approver_shares(&self) -> (f64, f64) {
        let share = |refused: u64, all: u64| 100.0 * refused as f64 / all.max(1) as f64;
        (
            share(self.refused.iter().sum(), self.rightful.iter().sum()),
            share(self.refused[1], self.rightful[1]),
        )
    }
}

fn play(test: &'static str, pace: Pace, usual: u64) -> Tally {
    let mut tally = Tally::default();
    for seed in seeds(test, 0..setting("STRONGROOM_SEEDS").unwrap_or(usual)) {
        Company::new(seed.number, pace).live(&mut tally);
    }
    println!("{pace:?}: {tally:?}; per cent that need an approver: {:.1?}", tally.approver_shares());
    tally
}

#[test]
fn nobody_gets_another_persons_key_in_a_turbulent_company() {
    play("company", Pace::Turbulent, affordable(40));
}

#[test]
fn few_rightful_requests_need_an_approver_in_an_ordinary_company() {
    let (all, with_agent) = play("ordinary-company", Pace::Ordinary, 20).approver_shares();
    assert!(all <= 15.0 && with_agent <= 5.0, "{all:.1} % of all, {with_agent:.1} % with the agent");
}
