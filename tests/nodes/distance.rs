//! Five nodes in three distant sites, with the default timing.

use std::time::{Duration, Instant};

use serde_json::Value;
use strongroom_local_cluster::ClusterPlan;
use strongroom_values::ids::NodeId;

use crate::common::network::Network;
use crate::common::*;

const FIVE: [NodeId; 5] = [1, 2, 3, 4, 5];

/// Nodes 1 and 2 share a site, and so do 3 and 4.
fn site(node: NodeId) -> NodeId {
    node.div_ceil(2)
}

async fn three_sites(round_trip_ms: u64) -> (TestCluster, Network) {
    let mut test = laid_out(&ClusterPlan { nodes: 5, members: 5, ..plan("") });
    let network = Network::between(test.cluster.layout());
    test.cluster.form().await.expect("a cluster forms");
    for (from, to) in FIVE.into_iter().flat_map(|from| FIVE.map(|to| (from, to))) {
        if site(from) != site(to) {
            network.delay(from, to, Duration::from_millis(round_trip_ms / 2));
        }
    }
    (test, network)
}

/// Escrows key `n` at `nodes`, and returns it with the time that this took.
async fn escrow(test: &TestCluster, nodes: &[NodeId], n: u64) -> (Kept, Duration) {
    let (client, began) =
        (test.cluster.client_within("importer", nodes, SOON).expect("a client"), Instant::now());
    let receipt = client.escrow(&deposit(n)).await.expect("kept");
    ((deposit(n), receipt), began.elapsed())
}

async fn leader(test: &TestCluster) -> NodeId {
    let status = test.cluster.wait_for("a leader", SOON, &FIVE, |status| status.leader.is_some()).await;
    status.expect("a leader").leader.expect("just seen")
}

/// Waits until `status` shows at least `ms` from node 1 to node 5.
async fn shows_round_trip(test: &TestCluster, ms: u64) {
    let deadline = Instant::now() + SOON;
    loop {
        let status: Value =
            serde_json::from_slice(&test.strongroom("operator", &[1], &["status"]).stdout).expect("JSON");
        if status["nodes"][0]["round_trips_ms"]["5"].as_u64() >= Some(ms) {
            return;
        }
        assert!(Instant::now() < deadline, "{status}");
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_stored_at_300_ms_also_after_the_site_of_the_leader_is_lost() {
    let (mut test, _network) = three_sites(300).await;
    shows_round_trip(&test, 300).await;
    let mut kept = Vec::new();
    for node in [1, 3, 5] {
        kept.push(escrow(&test, &[node], node).await.0);
    }
    let lost = site(leader(&test).await);
    let (gone, left): (Vec<_>, Vec<_>) = FIVE.into_iter().partition(|node| site(*node) == lost);
    for node in gone {
        test.cluster.kill(node).await.expect("killed");
    }
    kept.push(escrow(&test, &left, 6).await.0);
    test.cluster.wait_settled(&left).await.expect("settled");
    assert_all_held(&test, left[0], &kept).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_names_a_distance_that_the_timing_does_not_allow() {
    let (test, network) = network::three_nodes_on_a_network("").await;
    network.delay(2, 3, Duration::from_millis(500));
    crate::succession::warned(&test, 1, "raft.election_max_ms allows for only 350 ms", 1).await;
}

/// Prints the figures of the manual's "Timing".
#[tokio::test(flavor = "multi_thread")]
#[ignore = "a measurement"]
async fn measure_writes_and_failovers() {
    for round_trip_ms in [0, 160, 300] {
        let (mut test, _network) = three_sites(round_trip_ms).await;
        shows_round_trip(&test, round_trip_ms).await;
        let (mut writes, mut failovers) = (Vec::new(), Vec::new());
        for n in 0..20 {
            writes.push(escrow(&test, &[FIVE[n as usize % 5]], n).await.1.as_millis());
        }
        for n in 20..28 {
            let old = leader(&test).await;
            test.cluster.kill(old).await.expect("killed");
            failovers.push(escrow(&test, &[old % 5 + 1], n).await.1.as_millis());
            test.cluster.start(old).await.expect("started");
            test.cluster.wait_settled(&FIVE).await.expect("settled");
        }
        writes.sort_unstable();
        failovers.sort_unstable();
        println!("round trip {round_trip_ms} ms: writes {writes:?} ms, failovers {failovers:?} ms");
    }
}
