//! After a power cut, only one follower has the last key, and it does not know that the key is committed.

use std::fs;

use strongroom_protocol::proto::StatusResponse;

use super::{copy, export, files, log_file};
use crate::common::steps::{done, escrow};
use crate::common::trail::data;
use crate::common::*;

/// A record of the log with a commit index: its type, the position and the checksum.
const COMMIT_BYTES: usize = 28;

#[tokio::test(flavor = "multi_thread")]
async fn the_last_key_before_a_power_cut_survives_log_truncation() {
    let mut test = three_nodes().await;
    let mut kept = escrow(&test, &ALL, 1, 3).await;
    test.cluster.wait_settled(&ALL).await.expect("all have the same");
    let leader = test.leader().await;
    let [follower, absent] = others(leader)[..] else { unreachable!("three nodes") };
    test.cluster.kill(absent).await.expect("killed");
    let image = test.dir.path().join("image");
    fs::create_dir(&image).expect("made");
    copy(&data(&test, leader).join("log"), &image.join("log"));
    let last = escrow(&test, &[leader], 100, 1).await;
    for node in [follower, leader] {
        test.cluster.kill(node).await.expect("killed");
    }
    // A power cut takes what is not synced: the last commit index, and the database.
    let disk = data(&test, follower);
    let mut log = fs::read(log_file(&disk)).expect("read");
    while log[log.len() - COMMIT_BYTES..].starts_with(&[0, 0, 0, 2]) {
        log.truncate(log.len() - COMMIT_BYTES);
    }
    fs::write(log_file(&disk), log).expect("written");
    fs::remove_dir_all(disk.join("base")).expect("removed");

    let (output, exported) = export(&test, &disk);
    assert_eq!(done(&output)["opened"], 4);
    let exported = &exported[&key(100).to_string()];
    assert!(exported["secret"].as_str() == last[0].0.secret.expose_text() && exported["state"] == "active");

    // The leader is put back to the image. With the absent node it goes on without the key.
    let old = data(&test, leader);
    copy(&image.join("log"), &old.join("log"));
    fs::remove_dir_all(old.join("base"))
        .and_then(|()| fs::remove_file(old.join("promises")))
        .expect("removed");
    for node in [leader, absent] {
        test.cluster.start(node).await.expect("it starts");
    }
    kept.extend(escrow(&test, &[leader, absent], 200, 2).await);
    test.cluster.start(follower).await.expect("it starts");
    test.logs(follower, "returned keys that were cut off the log").await;
    let is_tidy = |status: &StatusResponse| {
        // How full the host's disk is, is not the node's doing.
        let is_of_the_host = |warning: &String| {
            warning.contains("is low on disk space") || warning.starts_with("the disk of node")
        };
        status.warnings.iter().all(is_of_the_host) && files(&disk.join("cut-off")).is_empty()
    };
    test.cluster.wait_for("no warning and no file", SOON, &ALL, is_tidy).await.expect("nothing is left");
    test.cluster.wait_settled(&ALL).await.expect("all have the same");
    kept.extend(last.iter().cloned());
    assert_all_held(&test, absent, &kept).await;
    // Its receipt stays true, and its user gets it once it has been sent again.
    let (deposit, receipt) = &last[0];
    let desk = test.client("helpdesk", &[absent]);
    desk.recover(receipt.key_id, "locked out", deposit.user.as_ref()).await.expect_err("withheld");
    let again = test.client("importer", &[absent]).escrow(deposit).await.expect("known");
    assert_eq!(again.position(), receipt.position());
    let shown = desk.recover(receipt.key_id, "locked out", deposit.user.as_ref()).await.expect("shown");
    assert!(same(&shown.secret, &deposit.secret));
}
