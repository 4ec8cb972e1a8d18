//! A nemesis: injects faults into three or five real nodes over mutual TLS, with clients at every node. A plan has
//! several faults at once, including a membership change. Then all faults are healed, and the answers that clients got
//! must be consistent with the final state.
//!
//! # Faults
//!
//! | fault | how it is injected |
//! |---|---|
//! | kill | SIGKILL, and a later restart |
//! | pause | SIGSTOP and SIGCONT, in half of the cases to the leader. As soon as the node resumes, it gets quorum reads for keys that may have changed |
//! | partition | a proxy between all nodes (`common/network/mod.rs`) blocks traffic or breaks connections: for one node, one direction of a node, or one pair |
//! | flapping links | the same, switched on and off every few heartbeats |
//! | slow links | the proxy delays the traffic from and to one node |
//! | lost packets | in a separate test ([`namespaces`]): each node has a network namespace, with nftables rules between them |
//! | full disk | the node's ext4 on a loop device ([`disks`]) is filled to the last block, and emptied later. The node exits, and is restarted as a service manager would do |
//! | power cut of one node or all | the backing file of the node's disk is copied under load. The node is killed, and the copy replaces the disk, so unsynced data is lost |
//! | failed sync | one fsync of the log fails ([`shim`]). The node exits and is restarted. [`failing_disk`] covers all other disk failures |
//! | clock jump | the node's wall clock is hours or days ahead or behind, until it is corrected ([`shim`]) |
//! | clone | in a separate test ([`worst_day`]): a member is shut down and copied, both start, and the others are killed or paused |
//! | restore | also in that module: all nodes are killed under load, an older backup is restored, and the old nodes return in any order |
//! | membership change | the leader hands over; a voter is demoted and promoted; a new node replaces a member, or is added before one is removed |
//!
//! The proxy needs no privileges. It can delay data, but cannot lose data that it has accepted. If this process may not
//! mount, full disks and power cuts print `SKIPPED`. So does the test of lost packets if it may not create network
//! namespaces.
//!
//! # What is checked
//!
//! | subject | check |
//! |---|---|
//! | each key | escrows, quorum reads and reveals are linearizable ([`history`], with `todc-utils`); the secret is the same everywhere |
//! | all keys | a quorum read is not older than any entry that a client knew to be committed when it asked |
//! | local reads | a read is at least as fresh as requested and as it claims. It shows no key that nobody has sent, and claims no quorum contact that the node cannot have had ([`record`]) |
//! | the heal | within a deadline, each member accepts a new key, unfinished changes are settled, and unanswered requests get an answer |
//! | every member | it has every acknowledged key, and can decrypt a sample; digests are equal at equal indexes |
//! | the audit trail | it is the same everywhere and its chain is intact. It has every shown reveal once, or twice across a clock jump, and none that nobody requested |
//! | processes | a node exits only if its disk is full or fails, or if its certificate is not valid yet when it starts, and then it gives that reason |
//!
//! Separate tests prove that these checks can fail: the checker rejects histories that are not linearizable, and a
//! power cut loses unsynced data. With a preloaded `fdatasync` that does nothing, a power cut of all nodes is detected:
//! a quorum read is then older than an acknowledged write.
//!
//! # Running it
//!
//! The seed determines the plan, but not the timing on the machine. A failure prints its seed, and the place where the
//! directories of its nodes are left.
//!
//! `tests/common/search.rs` says how to repeat one seed, and how to try new ones.

mod changes;
mod clients;
mod clocks;
mod failing_disk;
mod faults;
mod full_disk;
mod history;
mod namespaces;
mod plan;
mod power_cut;
mod record;
pub mod shim;
mod trial;
mod wires;
mod worst_day;

use std::cell::RefCell;
use std::mem::ManuallyDrop;

use futures_util::future::join_all;

use self::trial::{Tally, Trial};
use crate::common::{chosen_seed, seeds};

/// The seeds of a normal run: few, and each of [`HAPPENS`] is in the plan of one.
const SEEDS: [u64; 6] = [2, 3, 4, 5, 6, 8];
/// One seed in so many is of five voters.
const FIVE_EVERY: u64 = 5;
/// How many plans one cluster goes through: new nodes are used up.
const SEEDS_PER_CLUSTER: usize = 7;
/// What must have happened in a normal run: a nemesis that does nothing finds nothing.
const HAPPENS: [&str; 14] = [
    "clock jumps",
    "cuts",
    "failed syncs",
    "keys kept",
    "keys kept before",
    "kills",
    "local reads",
    "pauses",
    "power cuts of all nodes",
    "power cuts of one node",
    "quorum reads",
    "reveals",
    "reveals without a quorum",
    "slow links",
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn answers_to_clients_stay_consistent_under_concurrent_faults() {
    let total = &RefCell::new(Tally::new());
    // Two clusters run side by side, because most of the time is spent waiting.
    let clusters = [3, 5].map(|voters| async move {
        let mut seeds = seeds("nemesis", SEEDS)
            .map(ManuallyDrop::new)
            .filter(|seed| (seed.number % FIVE_EVERY == 0) == (voters == 5));
        while let Some(first) = seeds.next() {
            let mut trial = Trial::begin(voters).await;
            for seed in [first].into_iter().chain(&mut seeds).take(SEEDS_PER_CLUSTER) {
                trial.run_or_tell(&seed).await;
                *trial.tally.entry("seeds").or_default() += 1;
            }
            for (what, count) in trial.tally {
                *total.borrow_mut().entry(what).or_default() += count;
            }
        }
    });
    join_all(clusters).await;
    let total = total.take();
    eprintln!("{total:?}");
    if chosen_seed().is_none() {
        let missing: Vec<_> = HAPPENS.iter().filter(|what| !total.contains_key(**what)).collect();
        assert!(missing.is_empty(), "nothing was seen of {missing:?}: {total:?}");
    }
}
