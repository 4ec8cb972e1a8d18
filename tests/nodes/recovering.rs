//! Recovering nodes: they restart with a log that lacks entries which they had acknowledged.

use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use strongroom_domain::filing::KeyEvent;
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::trail::AuditEvent;
use strongroom_protocol::proto::{FindRequest, StatusResponse};
use strongroom_trail::ChainHead;
use strongroom_values::ids::{KeyId, NodeId};

use crate::common::steps::escrow;
use crate::common::*;

/// Long enough for several elections. On a slow machine the test sees fewer of them, but does not fail for that.
const SOME_ELECTIONS: Duration = Duration::from_secs(4);

fn log_of(test: &TestCluster, node: NodeId) -> PathBuf {
    test.cluster.layout().node(node).expect("a node").data_path().join("log")
}

fn is_recovering(status: &StatusResponse, node: NodeId) -> bool {
    status.nodes.iter().any(|one| one.id == node && !one.doubt.is_empty())
}

/// Every node has every key, and no node is recovering.
async fn assert_whole(test: &TestCluster, kept: &[Kept]) {
    let whole = |status: &StatusResponse| !ALL.iter().any(|node| is_recovering(status, *node));
    test.cluster.wait_for("an end of the doubt", SOON, &ALL, whole).await.expect("it has all again");
    let status = test.cluster.wait_settled(&ALL).await.expect("all have the same");
    assert_eq!(status.failure_tolerance, 1);
    for node in ALL {
        assert_all_held(test, node, kept).await;
        assert!(!test.cluster.layout().node(node).expect("a node").data_path().join("doubt.json").exists());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_lost_its_log_elects_no_node_that_lacks_its_entries() {
    let mut test = three_nodes().await;
    let mut kept = escrow(&test, &ALL, 1, 5).await;
    let leader = test.leader().await;
    let [forgetful, lagging] = others(leader)[..] else { unreachable!("three nodes") };
    assert!(test.cluster.stop(lagging).await.expect("stopped"), "by itself");
    kept.extend(escrow(&test, &[leader, forgetful], 100, 10).await);
    test.cluster.wait_settled(&[leader, forgetful]).await.expect("both have applied it");
    test.cluster.kill(leader).await.expect("killed");
    test.cluster.stop(forgetful).await.expect("stopped");
    fs::remove_dir_all(log_of(&test, forgetful)).expect("as if its disk were not mounted");

    test.cluster.start(forgetful).await.expect("it starts");
    test.cluster.start(lagging).await.expect("it starts");
    tokio::time::sleep(SOME_ELECTIONS).await;
    let status = test.client("operator", &[forgetful]).status().await.expect("it answers");
    assert!(status.leader.is_none() && is_recovering(&status, forgetful), "{status:?}");
    assert_eq!(status.health, "no-quorum");
    // What it had applied is still there to be shown.
    assert_all_held(&test, forgetful, &kept).await;
    // It is still recovering after a restart.
    test.cluster.kill(forgetful).await.expect("killed");
    test.cluster.start(forgetful).await.expect("it starts");

    test.cluster.start(leader).await.expect("the last one is back");
    assert_whole(&test, &kept).await;
    kept.extend(escrow(&test, &ALL, 200, 3).await);
    assert_whole(&test, &kept).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_with_unmounted_logs_loses_nothing() {
    let mut test = three_nodes().await;
    let kept = escrow(&test, &ALL, 1, 5).await;
    let logs = ALL.map(|node| log_of(&test, node));
    for node in ALL {
        test.cluster.kill(node).await.expect("killed");
    }
    for log in &logs {
        fs::rename(log, log.with_extension("elsewhere")).expect("moved");
    }
    for node in ALL {
        test.cluster.start(node).await.expect("it starts");
    }
    for node in ALL {
        let status = test.client("operator", &[node]).status().await.expect("it answers");
        // Without its log it may not even know itself for a member.
        assert!(status.leader.is_none(), "{status:?}");
        test.logs(node, "has less than it had").await;
        assert!(test.cluster.stop(node).await.expect("stopped"), "by itself");
    }
    for log in &logs {
        fs::remove_dir_all(log).expect("what they have written there");
        fs::rename(log.with_extension("elsewhere"), log).expect("moved back");
    }
    for node in ALL {
        test.cluster.start(node).await.expect("it starts");
    }
    assert_whole(&test, &kept).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_lost_the_end_of_its_log_recovers() {
    let mut test = three_nodes().await;
    let mut kept = escrow(&test, &ALL, 1, 25).await;
    let leader = test.leader().await;
    let [shortened, other] = others(leader)[..] else { unreachable!("three nodes") };
    test.cluster.kill(shortened).await.expect("killed");
    let files = fs::read_dir(log_of(&test, shortened)).expect("a log");
    let files = files.map(|file| file.expect("a file").path());
    let chunks = files.filter(|path| path.extension().is_some_and(|extension| extension == "wal"));
    let newest = chunks.filter(|path| fs::metadata(path).expect("a file").len() > 0).max().expect("a chunk");
    let file = OpenOptions::new().write(true).open(&newest).expect("opened");
    let length = file.metadata().expect("a file").len();
    // The last key at least, whatever of commits is behind it.
    file.set_len(length - 600).expect("cut");
    // Else the state might have what the log lacks, and the leader would find nothing missing.
    let data = test.cluster.layout().node(shortened).expect("a node").data_path();
    fs::remove_dir_all(data.join("base")).expect("a base");
    test.cluster.start(shortened).await.expect("it starts");
    test.logs(shortened, "has less than it had").await;
    assert_whole(&test, &kept).await;
    // It makes a quorum with the leader.
    assert!(test.cluster.stop(other).await.expect("stopped"), "by itself");
    kept.extend(escrow(&test, &[leader, shortened], 100, 3).await);
    test.cluster.start(other).await.expect("it starts");
    assert_whole(&test, &kept).await;
}

/// Replaces a node's data with a copy, as a restore of its disk does.
pub fn copy_dir(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").arg(from).arg(to).status().expect("cp runs");
    assert!(copied.success());
}

/// Stops node 1, and copies its data to `name` in the folder of the test.
pub async fn image_of_first(test: &mut TestCluster, name: &str) -> PathBuf {
    let image = test.dir.path().join(name);
    test.cluster.stop(1).await.expect("stopped");
    copy_dir(&trail::data(test, 1), &image);
    image
}

/// Salvages `disk` through node 1, as an officer.
pub fn salvage(test: &TestCluster, disk: &Path) {
    let paths = [disk.to_owned(), test.cluster.layout().offline_identity()];
    let [disk, identity] = paths.each_ref().map(|path| path.to_str().expect("text"));
    let words = ["salvage", disk, "--identity", identity, "--apply", "--timeout", "60"];
    crate::common::steps::done(&test.strongroom("officer", &[1], &words));
}

pub async fn restart_with(test: &mut TestCluster, node: NodeId, image: &Path) {
    let data = trail::data(test, node);
    fs::remove_dir_all(&data).expect("removed");
    copy_dir(image, &data);
    test.cluster.start(node).await.expect("it starts");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn keys_lost_by_a_rolled_back_majority_return_with_the_node_that_has_them() {
    let mut test = three_nodes().await;
    let mut kept = escrow(&test, &ALL, 1, 5).await;
    let leader = test.leader().await;
    let [restored, absent] = others(leader)[..] else { unreachable!("three nodes") };
    let image = test.dir.path().join("image");
    assert!(test.cluster.stop(restored).await.expect("stopped"), "by itself");
    copy_dir(&trail::data(&test, restored), &image);
    test.cluster.start(restored).await.expect("it starts");
    test.cluster.wait_settled(&ALL).await.expect("it catches up");
    assert!(test.cluster.stop(absent).await.expect("stopped"), "by itself");
    let lost = escrow(&test, &[leader, restored], 100, 10).await;
    // Somebody saw one of them, and one that was there before.
    let desk = test.client("helpdesk-advanced", &[leader]);
    for (_, receipt) in [&lost[0], &kept[0]] {
        desk.recover(receipt.key_id, "before the loss", None).await.expect("shown");
    }
    test.cluster.kill(leader).await.expect("killed");
    test.cluster.stop(restored).await.expect("stopped");

    // Nobody who is there can know that anything is missing.
    restart_with(&mut test, restored, &image).await;
    test.cluster.start(absent).await.expect("it starts");
    kept.extend(escrow(&test, &[restored, absent], 200, 3).await);
    let auditor = test.client("auditor", &[restored]);
    let find = |key: KeyId| FindRequest { key_id_prefix: key.to_string(), ..FindRequest::default() };
    let found = auditor.find(&find(lost[0].1.key_id)).await.expect("a local read");
    assert!(found.keys.is_empty(), "the cluster had no way to keep it");

    test.cluster.start(leader).await.expect("the node that has them is back");
    test.logs(leader, "returned keys and reveals that the cluster had lost").await;
    kept.extend(lost.iter().cloned());
    assert_whole(&test, &kept).await;
    let given_back = |status: &StatusResponse| status.nodes.iter().all(|node| node.states_set_aside == 0);
    test.cluster.wait_for("nothing left aside", SOON, &ALL, given_back).await.expect("all is given back");
    let trail = trail::audit_after(&test, restored, ChainHead::default()).await;
    let salvaged =
        trail.iter().filter(|record| matches!(record.event, AuditEvent::Keys(KeyEvent::KeySalvaged { .. })));
    assert_eq!(salvaged.count(), lost.len(), "each on record once");
    let seen = trail.iter().filter(|record| {
        matches!(&record.event, AuditEvent::Reveals(RevealEvent::RevealReconciled { reveal, .. }) if reveal.reason == "before the loss")
    });
    assert_eq!(seen.count(), 2, "who saw what is on record again");
    for (deposit, receipt) in &kept {
        let again = test.client("importer", &[absent]).escrow(deposit).await.expect("known");
        assert_eq!(
            (again.key_id, again.position()),
            (receipt.key_id, receipt.position()),
            "receipts stay true"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_user_stays_removed_although_a_majority_is_rolled_back() {
    let mut test = three_nodes().await;
    let (deposit, receipt) = escrow(&test, &ALL, 1, 1).await.remove(0);
    test.cluster.wait_settled(&ALL).await.expect("all have it");
    let image = |test: &TestCluster, node| test.dir.path().join(format!("image-{node}"));
    for node in [1, 2] {
        assert!(test.cluster.stop(node).await.expect("stopped"), "by itself");
        copy_dir(&trail::data(&test, node), &image(&test, node));
        test.cluster.start(node).await.expect("it starts");
        test.cluster.wait_settled(&ALL).await.expect("it catches up");
    }
    let (machine, user) = (deposit.machine.to_string(), deposit.user.expect("a user"));
    let words = ["machine", "user", "remove", &machine, &user.to_string()];
    crate::common::steps::done(&test.strongroom("officer", &ALL, &words));
    test.cluster.wait_settled(&ALL).await.expect("all have the removal");
    test.cluster.stop_all().await.expect("stopped");

    for node in [1, 2] {
        let image = image(&test, node);
        restart_with(&mut test, node, &image).await;
    }
    escrow(&test, &[1, 2], 200, 3).await;
    let desk = test.client("helpdesk", &[1, 2]);
    desk.recover(receipt.key_id, "locked out", Some(&user)).await.expect("nobody knows better");
    test.cluster.start(3).await.expect("the node that knows is back");
    test.logs(3, "returned keys and reveals that the cluster had lost").await;
    desk.recover(receipt.key_id, "locked out", Some(&user)).await.expect_err("she is removed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolled_back_follower_is_detected_and_recovers() {
    let mut test = three_nodes().await;
    let mut kept = escrow(&test, &ALL, 1, 5).await;
    let leader = test.leader().await;
    let [restored, other] = others(leader)[..] else { unreachable!("three nodes") };
    let image = test.dir.path().join("image");
    assert!(test.cluster.stop(restored).await.expect("stopped"), "by itself");
    copy_dir(&trail::data(&test, restored), &image);
    test.cluster.start(restored).await.expect("it starts");
    kept.extend(escrow(&test, &ALL, 100, 10).await);
    test.cluster.wait_settled(&ALL).await.expect("all have it");
    test.cluster.kill(restored).await.expect("killed");
    restart_with(&mut test, restored, &image).await;
    test.logs(restored, "this node takes no part until that is mended").await;
    test.logs(restored, "if it was started from an image of the past").await;
    assert_whole(&test, &kept).await;
    assert!(test.cluster.stop(other).await.expect("stopped"), "by itself");
    kept.extend(escrow(&test, &[leader, restored], 200, 3).await);
    test.cluster.start(other).await.expect("it starts");
    assert_whole(&test, &kept).await;
}
