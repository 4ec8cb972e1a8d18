//! A cluster loses its leader, its quorum, a disk or all disks, and keeps every acknowledged key.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use strongroom_client::ClientError;
use strongroom_trail::ChainHead;

use crate::common::steps::{done, escrow, ids, peer, repeat};
use crate::common::*;

#[tokio::test(flavor = "multi_thread")]
async fn writes_continue_after_the_leader_is_killed_and_no_acknowledged_key_is_lost() {
    let mut test = three_nodes().await;
    let load = Load::start(&test, 2);
    load.progress(10).await;

    let leader = test.leader().await;
    test.cluster.kill(leader).await.expect("killed");
    load.progress(10).await;
    let (acknowledged, _) = load.finish().await;

    test.cluster.start(leader).await.expect("it comes back");
    test.cluster.wait_settled(&ALL).await.expect("the replicas are equal");
    for node in ALL {
        assert_all_held(&test, node, &acknowledged).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_survivor_acknowledges_no_key_but_reveals_one_that_is_audited_later() {
    let mut test = three_nodes().await;
    escrow(&test, &ALL, 1, 1).await;
    test.cluster.wait_settled(&ALL).await.expect("every node has the key");
    let survivor = test.leader().await;
    for node in others(survivor) {
        test.cluster.kill(node).await.expect("killed");
    }

    let importer =
        test.cluster.client_within("importer", &[survivor], Duration::from_secs(3)).expect("a client");
    let refused = importer.escrow(&deposit(2)).await.expect_err("there is no quorum");
    assert!(matches!(refused, ClientError::Unavailable { .. }), "{refused}");
    let desk = test.client("helpdesk-advanced", &[survivor]);
    let revealed = desk.recover(key(1), "locked out", None).await.expect("the survivor reveals it");
    assert!(same(&revealed.secret, &deposit(1).secret));
    assert_eq!(trail::consistency(&revealed), "degraded");

    for node in others(survivor) {
        test.cluster.start(node).await.expect("it comes back");
    }
    trail::all_on_record(&test, &ALL).await;
    for node in ALL {
        let records = trail::audit_after(&test, node, ChainHead::default()).await;
        assert_eq!(trail::shown(&records), BTreeMap::from([("locked out".to_owned(), 1)]), "at node {node}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_command_replaces_a_dead_node_and_the_new_one_reveals_every_key() {
    let mut test = three_of(4, "").await;
    let acknowledged = escrow(&test, &ALL, 1, 3).await;
    test.cluster.kill(3).await.expect("killed");

    test.cluster.start(4).await.expect("the new node starts");
    let result = repeat(&test, &[1, 2], &["replace", "3", &peer(&test, 4)]).await;

    assert_eq!(ids(&result["after"]["voters"]), [1, 2, 4]);
    test.cluster.wait_settled(&[1, 2, 4]).await.expect("the replicas are equal");
    assert_all_readable(&test, 4, &acknowledged).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_restores_every_key_after_all_disks_are_lost() {
    let operator = |test: &TestCluster, words: &str| {
        let words = Vec::from_iter(words.split(' '));
        let mut command = test.command(&test.cluster.layout().profile("operator"), &ALL, &words);
        command.current_dir(test.dir.path());
        done(&run(command, ""))
    };
    let mut test = three_nodes().await;
    let acknowledged = escrow(&test, &ALL, 1, 3).await;
    operator(&test, "backup create saved");
    for node in ALL {
        test.cluster.kill(node).await.expect("killed");
        fs::remove_dir_all(trail::data(&test, node)).expect("the disk is lost");
    }

    operator(&test, "restore saved --config node-1/node.toml --identity offline-identity.txt --yes");
    test.cluster.form().await.expect("the other two nodes join");

    for node in ALL {
        assert_all_readable(&test, node, &acknowledged).await;
    }
}
