//! Two mistakes of operators: a clone of a member, and old nodes that return after a restore.

use std::collections::BTreeSet;
use std::fs;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_local_cluster::ClusterPlan;
use strongroom_trail::ChainHead;
use strongroom_values::ids::NodeId;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::plan::Plan;
use super::trial::Trial;
use crate::clones::{CLONE, clone_into};
use crate::common::network::{Cut, Network};
use crate::common::*;
use crate::succession::{HANDED_OVER, back_up, restore, warned};

/// The longest pause between two steps of a restore, in milliseconds.
const STEP_MAX_MS: u64 = 900;

impl Trial {
    /// Shuts `node` down, copies it to a spare one, and starts both.
    pub(super) async fn start_clone(&mut self, node: NodeId) {
        self.test.cluster.kill(node).await.expect("killed");
        let spare = self.spare.pop().expect("a node for the clone");
        let [clone, original] =
            [spare, node].map(|node| self.test.cluster.layout().node(node).expect("a node"));
        clone_into(clone, original, &self.data(node));
        for node in [node, spare] {
            self.test.cluster.start(node).await.expect("started");
        }
    }

    /// Waits until a member reports the clone. That takes two of its calls, which can outlast a short plan.
    async fn notices_clone(&self) {
        let noticed = async {
            while !self.members.iter().any(|node| self.test.log(*node).contains(CLONE)) {
                sleep(Duration::from_millis(100)).await;
            }
        };
        timeout(SOON, noticed).await.expect("a member notices the clone");
    }
}

/// The clone runs until the members are settled after the heal, so each of them must take a key beside it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn answers_to_clients_stay_consistent_beside_a_clone() {
    for seed in seeds("clone", [1]) {
        let mut trial = Trial::without_disks("").await;
        trial.run_with(Plan::with_clone(seed.number, &trial.members), Trial::notices_clone).await;
    }
}

/// What any node of either cluster has told a client.
#[derive(Default)]
struct Told {
    stop: AtomicBool,
    last: AtomicU64,
    kept: Mutex<Vec<Kept>>,
    /// The reasons of the keys that were shown, each with its node.
    shown: Mutex<Vec<(NodeId, String)>>,
}

/// Escrows keys at `node`, and has some of them shown, until it is told to stop.
fn work_at(test: &TestCluster, node: NodeId, told: Arc<Told>) -> impl Future<Output = ()> + use<> {
    let client =
        |profile| test.cluster.client_within(profile, &[node], Duration::from_secs(2)).expect("a client");
    let (importer, desk) = (client("importer"), client("helpdesk-advanced"));
    async move {
        while !told.stop.load(Ordering::Relaxed) {
            let n = 100 + told.last.fetch_add(1, Ordering::Relaxed);
            if let Ok(receipt) = importer.escrow(&deposit(n)).await {
                told.kept.lock().expect("no panic").push((deposit(n), receipt));
            }
            let reason = format!("key {n}");
            if n.is_multiple_of(4) && desk.recover(key(1), &reason, None).await.is_ok() {
                told.shown.lock().expect("no panic").push((node, reason));
            }
            sleep(Duration::from_millis(20)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_restored_cluster_gets_every_key_whenever_the_old_nodes_return() {
    for seed in seeds("restore", cases([1, 2], 1)) {
        let seed = seed.number;
        let mut seeded = Seeded::of(seed);
        let mut test = laid_out(&ClusterPlan { nodes: 4, ..plan("[recovery]\nquorum_timeout_ms = 500\n") });
        let network = Network::between(test.cluster.layout());
        test.cluster.form().await.expect("formed");
        back_up(&test).await;
        let (told, mut clients) = (Arc::new(Told::default()), JoinSet::new());
        (1..=4).for_each(|node| drop(clients.spawn(work_at(&test, node, told.clone()))));
        while told.kept.lock().expect("no panic").len() < 10 {
            sleep(Duration::from_millis(seeded.draw(STEP_MAX_MS / 4))).await;
        }
        for node in ALL {
            test.cluster.kill(node).await.expect("killed");
        }

        // On a new host, which the old nodes never call, or on that of a member, whose disk is lost.
        let host = if seed % 2 == 1 { 4 } else { seeded.one_of(&ALL) };
        told.shown.lock().expect("no panic").retain(|(node, _)| *node != host);
        drop(fs::remove_dir_all(trail::data(&test, host)));
        let new = restore(&test, host);
        let mut down = Vec::from_iter(BTreeSet::from([1, 2, 3, host]));
        let old = down.len() - 1;
        network.isolate(host, seeded.one_of(&[Cut::Reset, Cut::Silent]));
        // Two old nodes that do not reach the restored one are a quorum, and nothing stops that. So the second one waits.
        let first = down.iter().copied().filter(|node| *node != host).nth(seeded.draw(old as u64) as usize);
        down.sort_by_cached_key(|node| (*node == host || Some(*node) == first, seeded.draw(100)));
        while let Some(node) = down.pop() {
            if down.len() == old - 2 {
                network.heal();
                warned(&test, host, "is paused because it belongs to cluster", 1).await;
            }
            eprintln!("seed {seed}: node {node} starts; the backup was restored on node {host}");
            test.cluster.start(node).await.expect("started");
            sleep(Duration::from_millis(seeded.draw(STEP_MAX_MS))).await;
        }
        network.heal();
        warned(&test, host, HANDED_OVER, old).await;
        let ended = told.kept.lock().expect("no panic").len();
        while told.kept.lock().expect("no panic").len() < ended + 10 {
            sleep(Duration::from_millis(20)).await;
        }
        told.stop.store(true, Ordering::Relaxed);
        clients.join_all().await;

        let kept = told.kept.lock().expect("no panic").clone();
        assert_all_held(&test, host, &kept).await;
        let on_record = trail::shown(&trail::audit_after(&test, host, ChainHead::default()).await);
        let _judging = Judging;
        assert!(kept[ended..].iter().all(|(_, receipt)| receipt.cluster == new), "seed {seed}");
        for (node, reason) in told.shown.lock().expect("no panic").iter() {
            assert!(
                on_record.contains_key(reason),
                "seed {seed}: node {node} showed a key without a record: {reason}"
            );
        }
    }
}
