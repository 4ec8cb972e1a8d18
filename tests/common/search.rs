//! Chooses the seeds of a seeded test. The domain's tests include this file too, so it uses only the standard library.
//!
//! | variable | seeds |
//! |---|---|
//! | none | the test's usual seeds, and those in `failed-seeds.txt` |
//! | `STRONGROOM_ALL_SEEDS` | also the usual seeds that are not [`affordable`] without it; CI sets it |
//! | `STRONGROOM_SEARCH_SECONDS` | those, and then new ones for so long, from `STRONGROOM_SEARCH_FROM` on |
//! | `STRONGROOM_SEED` | only this one |
#![allow(clippy::disallowed_methods, reason = "the clock and the environment only choose what a test runs")]

use std::collections::BTreeSet;
use std::time::Instant;

const FAILED: &str = include_str!("failed-seeds.txt");
/// Where a search begins by default, which is above the usual seeds of every test.
const SEARCH_FROM: u64 = 10_000;

/// A seed that is being tried. If the test panics while this value lives, the seed is reported as failed. A thread that
/// tries several at once wraps each in `ManuallyDrop`, and reports the one that has failed.
pub struct Seed {
    test: &'static str,
    pub number: u64,
}

impl Seed {
    /// `tests/long` copies these lines into `failed-seeds.txt`.
    pub fn report_failure(&self) {
        eprintln!("FAILED SEED: {} {1} (STRONGROOM_SEED={1} repeats it)", self.test, self.number);
    }
}

impl Drop for Seed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.report_failure();
        }
    }
}

/// The seeds of the test that `failed-seeds.txt` calls `test`. Take each only when it is needed, because the iterator
/// ends when the time of the search is up.
pub fn seeds(test: &'static str, usual: impl IntoIterator<Item = u64>) -> impl Iterator<Item = Seed> {
    let failed = FAILED.lines().filter_map(|line| line.strip_prefix(test)?.strip_prefix(' '));
    let failed = failed.map(|number| number.parse().expect("a seed in failed-seeds.txt"));
    let (fixed, seconds) = match chosen_seed() {
        Some(seed) => (BTreeSet::from([seed]), 0),
        None => {
            (usual.into_iter().chain(failed).collect(), setting("STRONGROOM_SEARCH_SECONDS").unwrap_or(0))
        }
    };
    let mut began = None;
    let first = setting("STRONGROOM_SEARCH_FROM").unwrap_or(SEARCH_FROM);
    let new = (first..).take_while(move |seed| {
        let has_time = began.get_or_insert_with(Instant::now).elapsed().as_secs() < seconds;
        if !has_time && seconds > 0 {
            eprintln!("NEW SEEDS: {test} {}", seed - first);
        }
        has_time
    });
    fixed.into_iter().chain(new).map(move |number| Seed { test, number })
}

/// How many of its `usual` seeds an expensive test of `cargo test` tries: all in CI, and otherwise a fifth.
pub fn affordable(usual: u64) -> u64 {
    if has_all_seeds() { usual } else { usual.div_ceil(5) }
}

/// Whether such a test tries all its usual seeds. Only then can it assert what they must have covered together.
pub fn has_all_seeds() -> bool {
    chosen_seed().is_none() && std::env::var_os("STRONGROOM_ALL_SEEDS").is_some()
}

/// The one seed that somebody has asked for.
pub fn chosen_seed() -> Option<u64> {
    setting("STRONGROOM_SEED")
}

/// The number in an environment variable.
pub fn setting<T: std::str::FromStr>(name: &str) -> Option<T> {
    std::env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}
