//! A second process on a copy of a node's data directory.

use std::fs;
use std::path::Path;
use std::process::Command;

use strongroom::client::ClientError;
use strongroom::domain::values::ids::NodeId;
use strongroom::local_cluster::NodePlan;

use crate::common::steps::escrow;
use crate::common::*;
use crate::succession::warned;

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

/// Stops all nodes, makes node 4 a clone of node 2, and starts `nodes`.
async fn start_with_clone(test: &mut TestCluster, nodes: &[NodeId]) {
    test.cluster.wait_settled(&ALL).await.expect("settled");
    for node in 1..=4 {
        test.cluster.kill(node).await.expect("killed");
    }
    let [spare, original] = [4, 2].map(|node| test.cluster.layout().node(node).expect("a node"));
    clone_into(spare, original, &original.data_path());
    for node in nodes {
        test.cluster.start(*node).await.expect("started");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_gets_no_votes_while_its_original_runs() {
    let mut test = three_of(4, "").await;
    let mut kept = escrow(&test, &ALL, 1, 1).await;
    start_with_clone(&mut test, &[2, 4, 1, 3]).await;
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
    start_with_clone(&mut test, &[4, 1]).await;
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
