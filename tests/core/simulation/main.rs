//! A deterministic simulation. The product's domain, its store and openraft run on a simulated network, disks and
//! clocks, so the seed alone determines a run.
//!
//! # What runs
//!
//! | real | simulated |
//! |---|---|
//! | `domain::apply`, lookups, the audit chain; the order of the leader's decisions ([`leading`]) | clients, and the check of the answers that they got ([`oracle`]) |
//! | the state store with its database, snapshots and flusher, in a temporary directory; `replication::storage` opens it after a crash | the disk under the log, including unsynced writes ([`disk`]) |
//! | `replication::storage::state_machine`, the formats of `replication::storage::log_store`, and openraft with the product's settings | the network ([`links`], [`wire`]) and time ([`runtime`]) |
//!
//! Code that is bound to sockets or to tokio's clock cannot be simulated: `raft::Node` with its peers, journal, repairs
//! and reads. The simulation has stand-ins for its forwarding ([`asking`]), its recovery of lost logs and its
//! [`salvage`]. So no seed finds a bug in the product's own sequence of those steps. Like `raft`, these tests use
//! openraft directly, because they replace the same interfaces.
//!
//! # What must hold
//!
//! - After each step ([`ledger`]): a term has one leader, and a voter gives one vote in a term. Every replica applies
//!   the same entries, with the same digests. The leader's answers are those of an in-memory replay of the committed commands. Up to the applied
//!   index, logs hold no other entries. Acknowledged entries are on the disks of a majority
//!   ([`world::World::acknowledged`]).
//! - After each start, between faults and at the end: every row and the whole audit chain match that replay.
//! - For the answers to clients ([`oracle`]): nothing acknowledged is missing or changed, and no request is applied
//!   twice. No quorum read is older than what was known before it.
//! - At the end: all faults heal, all members catch up, and each accepts a new key.
//!
//! # Determinism
//!
//! One thread runs all tasks of a run on a simulated [`runtime`], in the order in which they became ready. All
//! randomness comes from the seed. The store's own threads work only on request, and are awaited within one step, so
//! their speed does not matter. A test compares two runs of the same seed step by step.
//!
//! # Broken rules
//!
//! A test breaks one rule at a time ([`mutation`]), and requires that some seed detects it:
//!
//! | broken rule | check that detects it |
//! |---|---|
//! | an entry is acknowledged before it is synced | acknowledged entries are on the disks of a majority |
//! | the leader ignores its entries in flight | rows and answers equal those of a replay |
//! | a voter that lost a part of its log still votes | the same entries everywhere; acknowledged entries are on the disks of a majority |
//! | a vote is not persisted; a voter returns with a wiped disk | one vote per voter and term; one leader per term; the same entries everywhere |
//! | a snapshot is reported as installed, but is not | the store refuses an entry that leaves a gap; answers differ |
//! | a quorum read skips ReadIndex | no quorum read is older than what was known |
//! | a restarted leader resumes its old term | the same entries everywhere |
//! | a retried request gets a new id | no request is audited twice |
//!
//! # Running it
//!
//! `STRONGROOM_SEED=17` runs only that seed, and prints its events. `tests/common/search.rs` says how to try new seeds.

#![allow(clippy::unwrap_used)]

mod asking;
mod clients;
mod disk;
mod faults;
mod host;
mod leading;
mod ledger;
mod links;
mod log;
mod members;
mod mutation;
mod older;
mod opening;
mod oracle;
mod recovering;
mod replica;
mod run;
mod runtime;
mod salvage;
mod scenarios;
mod transfer;
mod types;
mod wire;
mod world;

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use mutation::Mutation;
use run::{Outcome, Watched, run, run_as};
use strongroom_testing::{Seed, affordable, chosen_seed, has_all_seeds, rows, sample, seeded, seeds};
use world::Counts;

/// How many seeds CI tries.
const SEEDS: u64 = 60;
/// What some seed or other must have seen: a simulation in which nothing happens finds nothing.
const HAPPENS: [&str; 22] = [
    "crashes",
    "crashes that took what was not synced",
    "decisions discarded",
    "decisions on entries in flight",
    "decisions that waited",
    "escrows",
    "leaderships handed over",
    "learners promoted",
    "logs purged",
    "logs truncated",
    "messages delivered twice",
    "messages lost",
    "nodes filled again",
    "nodes joined",
    "quorum reads",
    "refused reveals",
    "reveals",
    "snapshots damaged on the way",
    "snapshots installed",
    "snapshots taken",
    "unanswered commands",
    "voters removed",
];
/// As [`SEEDS`], of runs in which disks come back older.
const SEEDS_OF_OLDER_DISKS: u64 = 30;
/// As [`HAPPENS`].
const HAPPENS_WITH_OLDER_DISKS: [&str; 4] =
    ["disks that came back older", "histories that parted", "keys destroyed everywhere", "keys given back"];
/// Within how many seeds a broken rule must be found.
const MUTATED_SEEDS: u64 = 60;
/// How many seeds the long run runs twice. Any other takes the first.
const REPEATED_SEEDS: usize = 4;
/// Runs side by side.
const THREADS: u64 = 2;

#[test]
fn nothing_acknowledged_is_lost_under_any_faults() {
    hold("simulation", SEEDS, &HAPPENS, |seed, watched| run(seed, None, watched));
}

#[test]
fn rolled_back_disks_lose_no_key_that_any_disk_still_has() {
    hold("older-disks", SEEDS_OF_OLDER_DISKS, &HAPPENS_WITH_OLDER_DISKS, |seed, watched| {
        run_as(seed, None, watched, async |world, clients| older::whole(&world, &clients).await)
    });
}

/// No seed of `test` may break a rule, and together they must see everything in `happens`.
fn hold(test: &'static str, usual: u64, happens: &[&str], run: impl Fn(u64, Watched) -> Outcome + Sync) {
    let watched = if chosen_seed().is_some() { Watched::Told } else { Watched::No };
    let outcomes = run_all(seeds(test, 1..=affordable(usual)), |seed| run(seed, watched));
    let failed = outcomes.iter().filter(|outcome| outcome.broken.is_some()).count();
    let mut counts = Counts::new();
    for (what, count) in outcomes.iter().flat_map(|outcome| &outcome.counts) {
        *counts.entry(*what).or_default() += count;
    }
    eprintln!("{} seeds: {counts:?}", outcomes.len());
    assert_eq!(failed, 0, "of {} seeds", outcomes.len());
    if has_all_seeds() {
        let missing: Vec<_> = happens.iter().filter(|what| !counts.contains_key(**what)).collect();
        assert!(missing.is_empty(), "nothing was seen of {missing:?}: {counts:?}");
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in strongroom_testing::cases((1..).take(REPEATED_SEEDS), 1) {
        let once = run(seed, None, Watched::Recorded);
        let twice = run(seed, None, Watched::Recorded);
        let parted = once.schedule.iter().zip(&twice.schedule).position(|(one, other)| one != other);
        if let Some(at) = parted {
            let (one, other) = (&once.schedule[at], &twice.schedule[at]);
            panic!("seed {seed}: step {at} is {one} and then {other}");
        }
        assert!(once == twice, "seed {seed}: {:?} and then {:?}", once.trace, twice.trace);
        assert_ne!(once.trace, run(seed + 1, None, Watched::No).trace, "seed {seed}");
    }
}

#[test]
#[ignore = "slow"]
fn a_rule_that_is_broken_is_found_by_some_seed() {
    let next = AtomicUsize::new(0);
    let work = || {
        while let Some(mutation) = Mutation::ALL.get(next.fetch_add(1, Ordering::Relaxed)) {
            let found = (1..=MUTATED_SEEDS).find_map(|seed| {
                let broken = run(seed, Some(*mutation), Watched::No).broken;
                broken.map(|broken| (seed, broken))
            });
            let (seed, broken) = found.unwrap_or_else(|| panic!("{mutation:?} is not found"));
            eprintln!("{mutation:?}: found by seed {seed}: {broken}");
            let is_meant = mutation.signs().iter().any(|sign| broken.contains(sign));
            assert!(is_meant, "{mutation:?}: seed {seed} fails for another reason: {broken}");
        }
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(work)).collect();
        threads.into_iter().for_each(|thread| thread.join().unwrap());
    });
}

/// Runs seeds side by side, each by itself. One that fails is told at once.
fn run_all(seeds: impl Iterator<Item = Seed> + Send, run: impl Fn(u64) -> Outcome + Sync) -> Vec<Outcome> {
    let seeds = Mutex::new(seeds);
    let work = || {
        let mut outcomes = Vec::new();
        loop {
            let Some(seed) = seeds.lock().unwrap().next() else { return outcomes };
            let outcome = run(seed.number);
            if let Some(broken) = &outcome.broken {
                eprintln!("seed {}: {broken}", seed.number);
                seed.report_failure();
            }
            outcomes.push(outcome);
        }
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(work)).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    })
}
