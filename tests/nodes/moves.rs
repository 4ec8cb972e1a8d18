//! A copy of a node, a removed node and a mistyped address try to move a member. `setup::moves` has moves that work.

use std::fs;

use strongroom_protocol::proto::StatusResponse;
use strongroom_values::ids::NodeId;

use crate::clones::{CLONE, clone_into};
use crate::common::steps::{escrow, repeat};
use crate::common::trail::of;
use crate::common::*;
use crate::succession::warned;

/// Changes one setting of a node, for its next start.
fn configure(test: &TestCluster, node: NodeId, section: &str, field: &str, value: &str) {
    let path = test.cluster.layout().node(node).expect("a node").config_path();
    let mut config: toml::Table = fs::read_to_string(&path).expect("read").parse().expect("TOML");
    config[section][field] = value.into();
    fs::write(path, config.to_string()).expect("written");
}

/// The recorded addresses of `node`, and the same port of its peer service on another address of this machine.
fn addresses(test: &TestCluster, node: NodeId) -> (String, String, String) {
    let plan = test.cluster.layout().node(node).expect("a node");
    (plan.peer_address(), plan.api_address(), plan.peer_address().replace("127.0.0.1", "127.0.0.2"))
}

async fn restart(test: &mut TestCluster, node: NodeId) {
    test.cluster.stop(node).await.expect("stopped");
    test.cluster.start(node).await.expect("started");
}

async fn status(test: &TestCluster, node: NodeId) -> StatusResponse {
    test.client("operator", &[node]).status().await.expect("a status")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistyped_address_is_named_and_costs_no_quorum() {
    let mut test = three_nodes().await;
    // The same slip on every host, the leader's too.
    for node in ALL {
        configure(&test, node, "advertise", "peer", &addresses(&test, node).2);
        restart(&mut test, node).await;
    }
    for node in ALL {
        let wrong = addresses(&test, node).2;
        warned(&test, 1, &format!("node {node} advertises the address {wrong}, but node"), 1).await;
        test.logs(node, "cannot reach it there").await;
    }
    let kept = escrow(&test, &ALL, 1, 2).await;
    let settled = test.cluster.wait_settled(&ALL).await.expect("settled");
    assert_all_held(&test, 3, &kept).await;
    for node in ALL {
        assert_eq!(of(&settled, node).peer_address, addresses(&test, node).0);
        configure(&test, node, "advertise", "peer", &addresses(&test, node).0);
        restart(&mut test, node).await;
    }
    warned(&test, 1, "announces", 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_get_no_address_at_which_a_single_voter_does_not_answer() {
    let mut test = one_node().await;
    let (peer, api, elsewhere) = addresses(&test, 1);
    configure(&test, 1, "advertise", "peer", &elsewhere);
    restart(&mut test, 1).await;
    warned(&test, 1, &format!("advertises the address {elsewhere}"), 1).await;
    assert_eq!(of(&status(&test, 1).await, 1).peer_address, peer);

    let wrong = api.replace("127.0.0.1", "127.0.0.2");
    configure(&test, 1, "listen", "peer", &elsewhere);
    configure(&test, 1, "advertise", "api", &wrong);
    restart(&mut test, 1).await;
    warned(&test, 1, &format!("advertises the API address {wrong}"), 1).await;
    let recorded = of(&status(&test, 1).await, 1);
    assert_eq!((&recorded.peer_address, recorded.api_address), (&elsewhere, api));

    // The warning names this command for an address that only clients reach.
    repeat(&test, &[1], &["add", &elsewhere]).await;
    warned(&test, 1, "announces", 0).await;
    assert_eq!(of(&status(&test, 1).await, 1).api_address, wrong);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_with_an_address_of_its_own_does_not_take_over() {
    let mut test = three_of(4, "").await;
    test.cluster.stop(2).await.expect("stopped");
    let [spare, original] = [4, 2].map(|node| test.cluster.layout().node(node).expect("a node"));
    clone_into(spare, original, &original.data_path());
    let (peer, api, _) = addresses(&test, 4);
    configure(&test, 4, "advertise", "peer", &peer);
    configure(&test, 4, "advertise", "api", &api);
    test.cluster.start(2).await.expect("started");
    test.cluster.wait_settled(&ALL).await.expect("settled");
    test.cluster.start(4).await.expect("started");
    warned(&test, 1, &format!("{CLONE} 2"), 1).await;
    test.logs(4, "it is a clone").await;

    // Not even while the original is down, and at an operator's word.
    test.cluster.kill(2).await.expect("killed");
    let (code, error) = failure(&test.strongroom("operator", &[1], &["member", "locate", &peer]));
    assert!(code == 5 && error.to_string().contains("is a clone"), "{error}");
    let kept = escrow(&test, &[1, 3], 1, 2).await;
    test.cluster.start(2).await.expect("started");
    let settled = test.cluster.wait_settled(&ALL).await.expect("settled");
    assert_eq!(of(&settled, 2).peer_address, addresses(&test, 2).0);
    assert_all_held(&test, 2, &kept).await;
    assert!(ALL.iter().all(|node| !test.log(*node).contains("a member has moved")));
}

/// Nothing tells such a copy from a node that has moved.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_copy_that_starts_while_its_original_is_down_loses_no_key_and_only_one_of_the_two_counts() {
    let mut test = three_of(4, "").await;
    test.cluster.stop(2).await.expect("stopped");
    let [spare, original] = [4, 2].map(|node| test.cluster.layout().node(node).expect("a node"));
    clone_into(spare, original, &original.data_path());
    let (peer, api, _) = addresses(&test, 4);
    configure(&test, 4, "advertise", "peer", &peer);
    configure(&test, 4, "advertise", "api", &api);
    test.cluster.start(2).await.expect("started");
    let mut kept = escrow(&test, &ALL, 1, 2).await;
    test.cluster.wait_settled(&ALL).await.expect("settled");
    test.cluster.kill(2).await.expect("killed");
    test.cluster.start(4).await.expect("started");
    let has_moved = |status: &StatusResponse| of(status, 2).peer_address == peer;
    test.cluster.wait_for("the move", SOON, &[1], has_moved).await.expect("recorded");

    test.cluster.start(2).await.expect("started");
    warned(&test, 1, &format!("{CLONE} 2"), 1).await;
    test.logs(2, "it is a clone").await;
    kept.extend(escrow(&test, &[1, 3], 10, 2).await);
    test.cluster.wait_settled(&[1, 3]).await.expect("settled");
    assert_all_held(&test, 1, &kept).await;
    assert!(has_moved(&status(&test, 1).await));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_node_does_not_return_at_another_address() {
    let mut test = three_nodes().await;
    test.cluster.stop(3).await.expect("stopped");
    repeat(&test, &[1, 2], &["remove", "3", "--any-voter-count"]).await;
    let elsewhere = addresses(&test, 3).2;
    for section in ["listen", "advertise"] {
        configure(&test, 3, section, "peer", &elsewhere);
    }
    test.cluster.start(3).await.expect("started");
    test.logs(3, "was removed from the cluster").await;
    let locate = |profile| failure(&test.strongroom(profile, &[1], &["member", "locate", &elsewhere]));
    let (code, error) = locate("operator");
    assert!(code == 5 && error.to_string().contains("is not a member"), "{error}");
    assert_eq!(locate("helpdesk").0, 4);
    assert_eq!(status(&test, 1).await.nodes.len(), 2);
}
