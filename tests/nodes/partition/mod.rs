//! Network partitions, with clients on every side. The network isolates one node, cuts one direction, or cuts all
//! links. Meanwhile nodes are killed, and clients escrow, look up and reveal keys at every node. After the heal, the
//! audit trail must have every reveal exactly once, and none that nobody requested.
//!
//! The seed determines the plan of a run, but not the timing on the machine. A failure prints its seed, and the place
//! where the directories of its nodes are left.
//!
//! `tests/common/search.rs` says how to repeat one seed, and how to try new ones.

mod asked;
mod clients;
mod links;
mod on_record;
mod plan;

use std::cell::RefCell;
use std::mem::ManuallyDrop;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use strongroom_domain::trail::AuditRecord;
use strongroom_protocol::proto::membership_change::Change;
use strongroom_protocol::proto::{MembershipChange, TransferLeader};
use strongroom_trail::ChainHead;
use strongroom_values::ids::NodeId;
use tokio::time::{Instant, sleep_until};

use self::asked::{Asked, Tally};
use self::clients::Clients;
use self::plan::{Event, Plan};
use crate::common::network::{Network, three_nodes_on_a_network};
use crate::common::trail::{all_on_record, audit_of, settled};
use crate::common::*;

/// How many seeds a normal run has.
const SEEDS: u64 = 6;
/// How many clusters run side by side: most of the time is waiting.
const CLUSTERS: u64 = 2;
/// A reveal waits less long for a quorum than it does by default, so that there are more of them.
const CONFIG: &str = "[recovery]\nquorum_timeout_ms = 500\n";

/// A cluster and what is known of it so far.
struct Trial {
    test: TestCluster,
    network: Network,
    /// Up to where its audit trail was looked at.
    head: ChainHead,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_reveal_on_either_side_of_a_partition_is_audited_once() {
    let seeds = RefCell::new(seeds("partition", 1..=SEEDS).map(ManuallyDrop::new));
    let next = || seeds.borrow_mut().next();
    let total = RefCell::new(Tally::default());
    let trials = (0..if chosen_seed().is_some() { 1 } else { CLUSTERS }).map(|_| async {
        let mut trial = Trial::begin().await;
        let mut all = Asked::default();
        while let Some(seed) = next() {
            let asked = trial.run_or_tell(&seed).await;
            total.borrow_mut().count(&asked);
            all.extend(asked);
        }
        trial.end(&all).await;
    });
    join_all(trials).await;
    let total = total.into_inner();
    eprintln!("{total:?}");
    if chosen_seed().is_none() {
        assert!(total.is_a_partition(), "both sides must have shown keys, and denied them: {total:?}");
    }
}

impl Trial {
    async fn begin() -> Self {
        let (test, network) = three_nodes_on_a_network(CONFIG).await;
        Self { test, network, head: ChainHead::default() }
    }

    /// As [`Trial::run`]; if it fails, it is said which it was, and what it left is kept.
    async fn run_or_tell(&mut self, seed: &Seed) -> Asked {
        match AssertUnwindSafe(self.run(seed.number)).catch_unwind().await {
            Ok(asked) => asked,
            Err(failed) => {
                seed.report_failure();
                self.test.dir.disable_cleanup(true);
                let left = self.test.dir.path().display();
                eprintln!("the nodes of seed {} are in {left}", seed.number);
                resume_unwind(failed)
            }
        }
    }

    /// One partition, from a cluster that has settled to one that has settled again.
    async fn run(&mut self, seed: u64) -> Asked {
        let plan = Plan::of(seed);
        eprintln!("{plan}");
        self.lead(plan.leader).await;
        if let Some((from, to, delay)) = plan.slow {
            self.network.delay(from, to, delay);
        }
        let clients = Clients::start(&self.test, seed).await;
        let began = Instant::now();
        for (at, event) in plan.events {
            sleep_until(began + at).await;
            self.cause(event).await;
        }
        let asked = clients.finish().await;
        all_on_record(&self.test, &ALL).await;
        self.test.cluster.wait_settled(&ALL).await.expect("settled, with equal digests");
        if let Some((from, to, _)) = plan.slow {
            self.network.delay(from, to, Duration::ZERO);
        }
        self.head = on_record::check(&self.test, self.head, &asked).await;
        asked
    }

    /// Has `node` lead.
    async fn lead(&self, node: NodeId) {
        if self.test.leader().await == node {
            return;
        }
        let change = Some(Change::Transfer(TransferLeader { to: Some(node) }));
        let change = MembershipChange { change, ..MembershipChange::default() };
        let mut steps = self.test.client("operator", &ALL).change_membership(&change).await.expect("begun");
        while steps.next().await.expect("it goes on").is_some() {}
    }

    async fn cause(&mut self, event: Event) {
        match event {
            Event::Cut(links, how) => {
                self.network.heal();
                links.into_iter().for_each(|(from, to)| self.network.cut(from, to, how));
            }
            Event::Heal => self.network.heal(),
            Event::Kill(node) => self.test.cluster.kill(node).await.expect("killed"),
            // It may have been killed, and started, twice at almost the same time.
            Event::Start(node) if self.test.cluster.pid(node).is_some() => {}
            Event::Start(node) => self.test.cluster.start(node).await.expect("comes back"),
        }
    }

    /// The same once more on what is on the disks, all seeds at once.
    async fn end(&mut self, all: &Asked) {
        for node in ALL {
            assert!(self.test.cluster.stop(node).await.expect("stopped"), "by itself");
        }
        for node in ALL {
            let records = settled(audit_of(&self.test, node).await);
            assert_eq!(records.last().map(AuditRecord::head), Some(self.head), "node {node}");
            on_record::compare(&records, all);
        }
    }
}
