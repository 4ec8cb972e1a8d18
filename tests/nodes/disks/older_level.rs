//! `salvage` into a cluster whose upgrade is not finished.

use std::fs;
use std::path::Path;

use serde_json::Value;
use strongroom_client::{ClientError, Deposit};
use strongroom_domain::apply::unapplied::{Unapplied, UnappliedKey};
use strongroom_domain::state::features::FeatureLevel;
use strongroom_local_cluster::ClusterPlan;
use strongroom_node::seal::NodeKey;
use strongroom_node::server::offline::OfflineDisk;
use strongroom_protocol::proto::StatusResponse;
use strongroom_store::format;

use super::copy;
use crate::common::steps::escrow;
use crate::common::trail::data;
use crate::common::*;

const HOLD: &str = "[upgrade]\nhold_feature_level = 11\n";

async fn wait_for_level(test: &TestCluster, level: u32) {
    let has_it = |status: &StatusResponse| status.feature_level == level && status.leader.is_some();
    test.cluster.wait_for("the feature level", SOON, &[1], has_it).await.expect("reached");
}

/// Gives `disk` the only key of the stopped node, as an entry that was cut off its log.
fn cut_off_onto(test: &TestCluster, disk: &Path) {
    let identity = NodeKey::load(&test.cluster.layout().offline_identity()).expect("read");
    let node = OfflineDisk::open(&data(test, 1), identity.into()).expect("it opens");
    let key = node.pages().next().expect("a page").expect("read").remove(0);
    let unapplied = Unapplied { keyrings: Vec::new(), keys: vec![UnappliedKey { key, is_salvaged: true }] };
    fs::create_dir_all(disk.join("cut-off")).expect("a folder");
    fs::write(disk.join("cut-off/1.keys"), format::encode(&unapplied)).expect("written");
}

/// The exit code of `salvage --apply`, and what it says of the only key.
fn salvage(test: &TestCluster, disk: &Path) -> (Option<i32>, Value) {
    let identity = test.cluster.layout().offline_identity();
    let [disk, identity] = [disk, &identity].map(|path| path.to_str().expect("text"));
    let output = test.strongroom("officer", &[1], &["salvage", "--apply", disk, "--identity", identity]);
    let report: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    (output.status.code(), report["lacking"][0].clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_only_a_log_entry_has_waits_until_the_cluster_can_withhold_it() {
    let mut test = laid_out(&ClusterPlan { nodes: 1, members: 1, ..plan(HOLD) });
    test.cluster.form().await.expect("a cluster forms");
    wait_for_level(&test, 11).await;
    let disk = test.dir.path().join("disk");
    test.cluster.stop(1).await.expect("stopped");
    copy(&data(&test, 1), &disk);
    test.cluster.start(1).await.expect("started");
    escrow(&test, &[1], 1, 1).await;
    test.cluster.stop(1).await.expect("stopped");
    let empty = test.dir.path().join("empty");
    copy(&disk, &empty);
    cut_off_onto(&test, &disk);

    // The cluster goes on without the key, and the machine gets another disk and user.
    copy(&empty, &data(&test, 1));
    test.cluster.start(1).await.expect("started");
    let later = Deposit { machine: deposit(1).machine, ..deposit(2) };
    test.client("importer", &[1]).escrow(&later).await.expect("stored");
    let (code, lacking) = salvage(&test, &disk);
    assert_eq!((code, &lacking["outcome"]), (Some(1), &"refused".into()), "{lacking}");
    assert!(lacking["reason"].to_string().contains("Upgrade all nodes"), "{lacking}");
    let shown = test.client("helpdesk", &[1]).recover(key(1), "locked out", later.user.as_ref()).await;
    assert!(shown.is_err(), "the later user gets no earlier key");

    test.cluster.stop(1).await.expect("stopped");
    let config = test.cluster.layout().node(1).expect("a node").config_path();
    fs::write(&config, fs::read_to_string(&config).expect("read").replace(HOLD, "")).expect("written");
    test.cluster.start(1).await.expect("started");
    wait_for_level(&test, FeatureLevel::SUPPORTED.0).await;
    let (code, lacking) = salvage(&test, &disk);
    assert_eq!((code, &lacking["outcome"]), (Some(0), &"kept".into()), "{lacking}");
    let shown = test.client("helpdesk", &[1]).recover(key(1), "locked out", later.user.as_ref()).await;
    assert!(matches!(shown, Err(ClientError::Denied(_))), "it is withheld");
    test.client("helpdesk-advanced", &[1]).recover(key(1), "locked out", None).await.expect("shown");
}
