//! A second process on a copy of a node's data directory.

use std::fs;
use std::path::Path;
use std::process::Command;

use strongroom_client::ClientError;
use strongroom_local_cluster::NodePlan;
use strongroom_protocol::proto::StatusResponse;
use strongroom_values::ids::NodeId;

use crate::backup::done;
use crate::common::steps::{escrow, escrow_at_once, peer, repeat};
use crate::common::*;
use crate::succession::{HANDED_OVER, warned};

pub const CLONE: &str = "two servers are running as node";

/// Makes `spare` a copy of the stopped `original`, whose data is in `data`, at the addresses of `spare`. It stands for
/// election before the others do.
pub fn clone_into(spare: &NodePlan, original: &NodePlan, data: &Path) {
    let read = |node: &NodePlan| -> toml::Table {
        fs::read_to_string(node.config_path()).expect("its configuration").parse().expect("TOML")
    };
    let (mut config, own) = (read(original), read(spare));
    config["listen"] = own["listen"].clone();
    config["web"] = own["web"].clone();
    config["data_dir"] = "cloned".into();
    for (_, path) in config["tls"].as_table_mut().expect("written out").iter_mut() {
        *path = original.dir.join(path.as_str().expect("a path")).to_str().expect("UTF-8").into();
    }
    config.insert(
        "raft".to_owned(),
        toml::toml! { heartbeat_ms = 50
        election_min_ms = 200
        election_max_ms = 300 }
        .into(),
    );
    fs::write(spare.config_path(), config.to_string()).expect("written");
    drop(fs::remove_dir_all(spare.dir.join("cloned")));
    assert!(
        Command::new("cp").arg("-a").arg(data).arg(spare.dir.join("cloned")).status().expect("cp").success()
    );
}

/// Stops all nodes, makes node 4 a clone of `original`, and starts `nodes`.
async fn start_with_clone(test: &mut TestCluster, original: NodeId, nodes: &[NodeId]) {
    test.cluster.wait_settled(&ALL).await.expect("settled");
    for node in 1..=4 {
        test.cluster.kill(node).await.expect("killed");
    }
    let [spare, original] = [4, original].map(|node| test.cluster.layout().node(node).expect("a node"));
    clone_into(spare, original, &original.data_path());
    for node in nodes {
        test.cluster.start(*node).await.expect("started");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_gets_no_votes_while_its_original_runs() {
    let mut test = three_of(4, "").await;
    let mut kept = escrow(&test, &ALL, 1, 1).await;
    start_with_clone(&mut test, 2, &[2, 4, 1, 3]).await;
    warned(&test, 1, &format!("{CLONE} 2"), 1).await;
    for node in ALL {
        kept.extend(escrow(&test, &[node], 10 * node, 1).await);
    }
    test.logs(4, "it is a clone").await;
    let at_clone = test.cluster.client_within("helpdesk-advanced", &[4], SOON / 60).expect("a client");
    assert!(matches!(
        at_clone.recover(key(1), "at the clone", None).await,
        Err(ClientError::Unavailable { .. })
    ));
    test.wait_for_page(1, "/metrics", |_, page| metric(page, "strongroom_cluster_split") == Some(1.0)).await;

    // Without the original, nobody can tell that it is a clone. Node 3 starts only once the clone leads.
    start_with_clone(&mut test, 2, &[4, 1]).await;
    test.cluster
        .wait_for("the clone leads", SOON, &[1], |status| status.leader == Some(2))
        .await
        .expect("led");
    test.cluster.start(3).await.expect("started");
    test.logs(4, "the followers cannot reach this leader at its address").await;
    kept.extend(escrow(&test, &[1, 3], 100, 2).await);
    test.cluster.start(2).await.expect("started");
    test.cluster.wait_settled(&ALL).await.expect("settled");
    assert_all_held(&test, 2, &kept).await;
}

/// The keys of a cluster whose node 1 was cloned from an old image during an outage.
struct Parted {
    /// Every node has these.
    early: Vec<Kept>,
    /// Only nodes 1 and 2 have these.
    late: Vec<Kept>,
    /// Only node 3 and the clone have these.
    meanwhile: Vec<Kept>,
}

/// Leaves node 3 and the clone (node 4) running as a quorum, and nodes 1 and 2 stopped.
async fn elect_an_old_clone() -> (TestCluster, Parted) {
    let mut test = three_of(5, "[recovery]\nquorum_timeout_ms = 500\n").await;
    let early = escrow(&test, &ALL, 1, 1).await;
    start_with_clone(&mut test, 1, &[1, 2]).await;
    let late = escrow(&test, &[1, 2], 10, 1).await;
    test.cluster.wait_settled(&[1, 2]).await.expect("both have applied it");
    test.cluster.stop_all().await.expect("stopped");
    for node in [4, 3] {
        test.cluster.start(node).await.expect("started");
    }
    // More entries than the other history has, so that node 3 looks newer in every way.
    let meanwhile = escrow_at_once(&test, &[4], 20, 8, 1).await;
    let has_applied = |status: &StatusResponse| {
        let last = meanwhile.last().expect("some keys").1.position().index;
        status.nodes.iter().any(|node| node.id == 3 && node.applied >= last)
    };
    test.cluster.wait_for("node 3 to apply them", SOON, &[3], has_applied).await.expect("applied");
    (test, Parted { early, late, meanwhile })
}

async fn assert_reveals(test: &TestCluster, node: NodeId, keys: &[Kept]) {
    let desk = test.client("helpdesk-advanced", &[node]);
    for (deposit, receipt) in keys {
        let shown = desk.recover(receipt.key_id, "locked out", None).await.expect("revealed");
        assert!(same(&shown.secret, &deposit.secret));
    }
}

/// Starts nodes 1 and 2, and expects one cluster with all keys.
async fn assert_reunited(mut test: TestCluster, Parted { early, late, meanwhile }: Parted) {
    for node in [1, 2] {
        test.cluster.start(node).await.expect("started");
    }
    test.logs(3, "returned keys and reveals that the cluster had lost").await;
    test.cluster.kill(4).await.expect("killed");
    let is_healthy = |status: &StatusResponse| status.health == "healthy";
    test.cluster.wait_for("a healthy cluster", SOON, &ALL, is_healthy).await.expect("healthy");
    test.cluster.wait_settled(&ALL).await.expect("settled");
    let kept = [early, late, meanwhile].concat();
    for node in ALL {
        assert_all_held(&test, node, &kept).await;
        test.wait_for_page(node, "/metrics", |_, page| {
            metric(page, "strongroom_quarantines_total") == Some(0.0)
        })
        .await;
    }
    assert_reveals(&test, 3, &kept[..3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_originals_go_on_with_all_keys_after_an_old_clone_was_elected() {
    let (mut test, parted) = elect_an_old_clone().await;
    test.cluster.kill(4).await.expect("killed");
    assert_reunited(test, parted).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_originals_go_on_with_all_keys_although_the_elected_clone_still_runs() {
    let (test, parted) = elect_an_old_clone().await;
    assert_reunited(test, parted).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_joins_the_other_history_although_it_does_not_know_its_leader() {
    let (mut test, Parted { early, late, meanwhile }) = elect_an_old_clone().await;
    for node in [4, 3] {
        test.cluster.kill(node).await.expect("killed");
    }
    for node in [1, 2, 5] {
        test.cluster.start(node).await.expect("started");
    }
    repeat(&test, &[1, 2], &["add", &peer(&test, 5)]).await;
    repeat(&test, &[1, 2], &["transfer", "5"]).await;
    test.cluster.start(3).await.expect("started");
    test.logs(3, "returned keys and reveals that the cluster had lost").await;
    assert_all_held(&test, 5, &[early, late, meanwhile].concat()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_histories_without_a_majority_both_serve_and_can_be_restored() {
    let (mut test, Parted { early, late, meanwhile }) = elect_an_old_clone().await;
    test.cluster.kill(4).await.expect("killed");
    test.cluster.start(1).await.expect("started");
    test.logs(1, "the cluster has two histories").await;
    for (node, own) in [(1, &late), (3, &meanwhile)] {
        let says_so = |status: &StatusResponse| {
            status.health == "no-quorum" && status.warnings.iter().any(|it| it.contains("has two histories"))
        };
        test.cluster.wait_for("the warning", SOON, &[node], says_so).await.expect("warned");
        assert_reveals(&test, node, &[early[0].clone(), own[0].clone()]).await;
    }

    // "Lost quorum" in the manual.
    let restore =
        |node: NodeId| format!("restore --config node-{node}/node.toml --identity offline-identity.txt");
    assert!(test.cluster.stop(3).await.expect("stopped"), "by itself");
    let survey = &done(&test, &format!("{} --dry-run", restore(3)))["survey"];
    assert_eq!((&survey["most"], &survey["objections"]), (&3.into(), &serde_json::json!([])));
    done(&test, &format!("{} --yes", restore(3)));
    test.cluster.start(3).await.expect("started");
    warned(&test, 3, HANDED_OVER, 1).await;
    assert_all_held(&test, 3, &[early, late, meanwhile].concat()).await;
}
