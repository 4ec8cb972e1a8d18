//! What a round costs the cluster, as the metrics of the nodes count it.

use std::collections::BTreeMap;
use std::time::Instant;

use super::device::*;
use crate::common::*;

/// The calls of an agent that can be told from those of the nodes and the test.
const METHODS: [&str; 9] = [
    "ConfirmKey",
    "Enrol",
    "Escrow",
    "Origin",
    "Put",
    "Rotation",
    "ShowDirectory",
    "ShowKeyStates",
    "ShowRequirements",
];

/// The calls and connections that all nodes have seen.
async fn counts(test: &TestCluster) -> BTreeMap<&'static str, u64> {
    let mut counts = BTreeMap::new();
    for node in ALL {
        let (_, page) = test.page(node, "/metrics").await;
        for (name, value) in page.lines().filter_map(|line| line.rsplit_once(' ')) {
            let is_call = |method: &&str| {
                name.starts_with("strongroom_requests_total{")
                    && name.contains(&format!("method=\"{method}\""))
            };
            let is_connection = name == r#"strongroom_connections_accepted_total{port="api"}"#;
            if let Some(what) = METHODS.into_iter().find(is_call).or(is_connection.then_some("connection")) {
                *counts.entry(what).or_default() += value.parse::<f64>().expect("a number") as u64;
            }
        }
    }
    counts
}

/// The calls and connections of `work`, as in `1 Put, 1 connection`.
pub async fn calls_of(test: &TestCluster, work: impl Future<Output = ()>) -> String {
    let before = counts(test).await;
    work.await;
    let added =
        counts(test).await.into_iter().map(|(what, now)| (what, now - before.get(what).unwrap_or(&0)));
    let added = added.filter(|(_, count)| *count > 0).map(|(what, count)| format!("{count} {what}"));
    Vec::from_iter(added).join(", ")
}

/// Waits until each node has heard from the others, so that a comparison of clusters ends at any of them.
pub async fn wait_until_all_are_present(test: &TestCluster) {
    let deadline = Instant::now() + SOON;
    for endpoints in [[1, 2, 3], [2, 3, 1], [3, 1, 2]] {
        loop {
            let client = test.client("operator", &endpoints);
            client.compare_at_one_node_first();
            if calls_of(test, client.compare_clusters()).await == "1 Origin, 1 connection" {
                break;
            }
            assert!(Instant::now() < deadline, "node {} does not hear the others", endpoints[0]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_round_connects_to_one_node_and_a_quiet_one_only_reports() {
    needs!("cryptsetup");
    let test = three_nodes().await;
    let device = Device::certified(&test, "LNX-1", KEY_FILE).encrypted();
    wait_until_all_are_present(&test).await;
    let round = || async { drop(device.agent("run --once --timeout 60", 0)) };
    assert_eq!(
        calls_of(&test, round()).await,
        "1 ConfirmKey, 1 Escrow, 1 Origin, 1 Put, 1 ShowDirectory, 1 ShowRequirements, 1 connection"
    );
    // Each process compares the clusters once.
    assert_eq!(calls_of(&test, round()).await, "1 Origin, 1 Put, 1 connection");

    let old = device.id("key");
    device.reveal(&test, "key").await;
    round().await;
    assert_ne!(device.id("key"), old, "a round that begins as a quiet one learns of a reveal");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_comparison_goes_on_to_every_endpoint_for_which_the_first_node_cannot_vouch() {
    needs!("cryptsetup");
    let mut test = three_nodes().await;
    wait_until_all_are_present(&test).await;
    test.cluster.kill(3).await.expect("killed");
    let second = |page: &str| {
        let lines = page.lines().filter(|line| line.starts_with("strongroom_requests_total{"));
        Vec::from_iter(lines.filter(|line| line.contains(r#"method="Origin""#)).map(str::to_owned))
    };
    let (before, deadline) = (second(&test.page(2, "/metrics").await.1), Instant::now() + SOON);
    while second(&test.page(2, "/metrics").await.1) == before {
        assert!(Instant::now() < deadline, "node 1 still vouches for a node that is gone");
        let client = test.client("operator", &ALL);
        client.compare_at_one_node_first();
        client.compare_clusters().await;
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
}
