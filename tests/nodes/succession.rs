//! No cluster ends another. A drill pauses beside the original, and old nodes pause beside a real restore.

use std::fs;

use strongroom_client::ClientError;
use strongroom_domain::escrow::Escrow;
use strongroom_domain::salvage::unapplied::{Unapplied, UnappliedKey};
use strongroom_local_cluster::ClusterPlan;
use strongroom_node::backup::{Backup, BackupContents};
use strongroom_node::seal::{Keyring, NodeKey};
use strongroom_protocol::proto::peer::{HandOverRequest, Introduction};
use strongroom_protocol::proto::{ClusterFork, ClusterOrigin, FindRequest, StatusResponse};
use strongroom_store::format;
use strongroom_trail::ChainHead;
use strongroom_values::ids::{ClusterId, LogPosition, NodeId, Timestamp};
use strongroom_values::key_state::KeyState;
use strongroom_values::sealed::{Fingerprint, Sealed};
use strongroom_values::secrets::SecretKind;
use uuid::Uuid;

use crate::agent::device::{Device, KEY_FILE};
use crate::backup::{done, lose_all, refused};
use crate::common::network::{Cut, Network};
use crate::common::steps::{escrow, make, remove};
use crate::common::*;

pub const HANDED_OVER: &str = "has handed over its keys and audit records";
const PAUSED: &str = "this node is paused because cluster";
const ALARM: &str = "Only one of the two clusters may run";

fn restore_on(node: NodeId) -> String {
    format!("restore saved --config node-{node}/node.toml --identity offline-identity.txt --yes")
}

/// Restores the backup `saved` on `node`, and returns the id of the new cluster.
pub fn restore(test: &TestCluster, node: NodeId) -> ClusterId {
    drop(fs::remove_dir_all(trail::data(test, node)));
    ClusterId(done(test, &restore_on(node))["cluster"].as_str().expect("an id").parse().expect("a UUID"))
}

/// Waits until the status at `node` has so many warnings that say `what`.
pub async fn warned(test: &TestCluster, node: NodeId, what: &str, times: usize) -> StatusResponse {
    let says = |status: &StatusResponse| {
        status.warnings.iter().filter(|warning| warning.contains(what)).count() == times
    };
    test.cluster.wait_for(what, SOON, &[node], says).await.expect(what)
}

/// Escrows a key, and makes the backup `saved`.
pub async fn back_up(test: &TestCluster) -> Vec<Kept> {
    let kept = escrow(test, &ALL, 1, 1).await;
    done(test, "backup create saved");
    kept
}

/// The claim of a cluster to descend from `cluster`, with a false proof.
fn descendant_of(cluster: &str) -> Introduction {
    let forks = vec![ClusterFork { cluster: cluster.to_owned(), index: 1, at_ms: 1 }];
    let origin = Some(ClusterOrigin { cluster: Uuid::max().to_string(), forks, ..Default::default() });
    Introduction { origin, proofs: vec![vec![0; 32].into()], addresses: vec![String::new()], left: None }
}

fn keyring_of_backup(test: &TestCluster) -> Keyring {
    let backup = Backup::open(&test.dir.path().join("saved"), None).and_then(BackupContents::verify);
    let identity = NodeKey::load(&test.cluster.layout().offline_identity()).expect("an identity");
    Keyring::open(&backup.expect("a backup").keyring.age_file, &identity).expect("opened")
}

async fn assert_serves_nobody(test: &TestCluster, node: NodeId) {
    let client = test.cluster.client_within("helpdesk-advanced", &[node], SOON / 60).expect("a client");
    let error = client.recover(key(1), "at an old node", None).await.expect_err("nothing is shown");
    assert!(matches!(error, ClientError::Unavailable { .. }), "{error:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn old_nodes_that_return_after_a_restore_only_hand_over_their_data() {
    let mut test = three_nodes_with("[recovery]\nquorum_timeout_ms = 500\n").await;
    let mut kept = back_up(&test).await;
    let desk = test.client("helpdesk-advanced", &[2]);
    kept.extend(escrow(&test, &ALL, 10, 70).await);
    desk.recover(key(10), "with a quorum", None).await.expect("shown");
    test.cluster.wait_settled(&ALL).await.expect("settled");
    for node in [1, 3] {
        test.cluster.kill(node).await.expect("killed");
    }
    desk.recover(key(11), "alone", None).await.expect("shown");
    test.cluster.kill(2).await.expect("killed");

    let new = restore(&test, 1);
    test.cluster.start(1).await.expect("started");
    let led = test.cluster.wait_for("a leader", SOON, &[1], |status| status.leader.is_some()).await;
    assert_eq!(led.expect("led").health, "degraded");
    warned(&test, 1, "has only one voting node", 1).await;
    refused(&test, &format!("{} --set data_dir=elsewhere", restore_on(2)), 5, "join its cluster instead");

    for node in [2, 3] {
        test.cluster.start(node).await.expect("started");
        test.logs(node, &format!("{PAUSED} {new}")).await;
    }
    let later = escrow(&test, &[2, 3, 1], 100, 12).await;
    assert!(later.iter().all(|(_, receipt)| receipt.cluster == new));
    warned(&test, 1, HANDED_OVER, 2).await;
    assert_all_held(&test, 1, &kept).await;
    let shown = trail::shown(&trail::audit_after(&test, 1, ChainHead::default()).await);
    assert_eq!(shown, [("alone".to_owned(), 1), ("with a quorum".to_owned(), 1)].into());
    for n in [10, 11] {
        let request = FindRequest { key_id_prefix: key(n).to_string(), ..FindRequest::default() };
        let found = test.client("auditor", &[1]).find(&request).await.expect("found");
        assert_eq!(found.keys[0].state, KeyState::Disclosed.as_str());
    }
    assert!(!test.log(1).contains("was replaced or wiped"));

    // An old node has the keyring, but cannot pass for a descendant of the new cluster.
    let keyring = keyring_of_backup(&test);
    let proof = keyring.prove_kinship(2, ClusterId(Uuid::max()), None).to_vec();
    let claim = Introduction { proofs: vec![proof.into()], ..descendant_of(&new.to_string()) };
    let refused = peers::caller_as(&test, 2, 1, false).await.meet(claim).await.expect_err("refused");
    assert!(refused.message().contains("proofs"), "{refused}");

    // The pause is not stored: without the successor, the old nodes are a quorum of their own cluster.
    for node in ALL {
        test.cluster.kill(node).await.expect("killed");
    }
    for node in [2, 3] {
        test.cluster.start(node).await.expect("started");
    }
    assert_ne!(escrow(&test, &[2, 3], 200, 1).await[0].1.cluster, new);
    for node in [2, 3] {
        test.cluster.kill(node).await.expect("killed");
        fs::remove_dir_all(trail::data(&test, node)).expect("wiped");
    }
    test.cluster.form().await.expect("they join under their old ids");
    warned(&test, 2, "has only one voting node", 0).await;
    assert_all_readable(&test, 3, &kept[69..]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_node_with_keys_outside_its_state_asks_to_keep_its_disk() {
    let mut test = three_nodes().await;
    back_up(&test).await;
    test.cluster.wait_settled(&ALL).await.expect("settled");
    test.cluster.stop_all().await.expect("stopped");
    let cut_off = trail::data(&test, 2).join("cut-off");
    fs::create_dir_all(&cut_off).expect("a folder");
    fs::write(cut_off.join("1.keys"), format::record::encode(&unapplied_escrow())).expect("written");
    fs::create_dir(trail::data(&test, 3).join("base/replaced-99")).expect("a folder");

    restore(&test, 1);
    test.cluster.start(1).await.expect("started");
    for (node, times) in [(2, 1), (3, 2)] {
        test.cluster.start(node).await.expect("started");
        warned(&test, 1, "may have keys that this cluster lacks", times).await;
    }
}

/// An escrow that no cluster has applied.
fn unapplied_escrow() -> Unapplied {
    let escrow = Escrow {
        key_id: key(77),
        key_id_given: true,
        machine: "PC-77".parse().expect("a machine"),
        volume: "C:".parse().expect("a volume"),
        kind: SecretKind::BitlockerPassword,
        sealed: Sealed { key_version: 1, nonce: [0; 12], ciphertext: vec![1; 20] },
        sealed_package: None,
        fingerprint: Fingerprint([7; 32]),
        user: None,
    };
    let by = "spiffe://acme/importer/import".parse().expect("an identity");
    let key = escrow.to_record(KeyState::Active, &by, Timestamp(1), LogPosition::default());
    Unapplied { keyrings: Vec::new(), keys: vec![UnappliedKey { key, is_salvaged: false }] }
}

/// Three members with the backup `saved`, and `spare` hosts whose addresses they do not know.
async fn production(spare: u64) -> (TestCluster, Network, Vec<Kept>) {
    let mut test = laid_out(&ClusterPlan { nodes: 3 + spare, members: 3, ..plan("") });
    let network = Network::between(test.cluster.layout());
    test.cluster.form().await.expect("formed");
    let kept = back_up(&test).await;
    (test, network, kept)
}

fn peer_address(test: &TestCluster, node: NodeId) -> String {
    let path = test.cluster.layout().node(node).expect("a node").config_path();
    strongroom_config::Config::load(&path).expect("its settings").advertise.peer
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drill_that_is_connected_pauses_and_never_stops_the_original() {
    let (mut test, network, mut kept) = production(1).await;
    let original = kept[0].1.cluster;
    network.isolate(4, Cut::Reset);
    restore(&test, 4);
    test.cluster.start(4).await.expect("started");
    assert_all_readable(&test, 4, &kept).await;

    network.heal();
    let paused = warned(&test, 4, PAUSED, 1).await;
    assert!(paused.warnings.concat().contains(&peer_address(&test, 1)), "{paused:?}");
    assert_serves_nobody(&test, 4).await;
    let at = format!("at {} is paused", peer_address(&test, 4));
    warned(&test, 1, &at, 1).await;
    // Nothing is written, so only their notes tell the members after a power cut that they have outlived the drill.
    for node in ALL {
        let note = trail::data(&test, node).join("quorum.json");
        test.cluster.wait_for("its note", SOON, &[node], |_| note.exists()).await.expect("written");
    }
    for node in ALL {
        test.cluster.kill(node).await.expect("killed");
    }
    warned(&test, 4, PAUSED, 0).await;
    test.cluster.start(1).await.expect("started");
    warned(&test, 1, ALARM, 1).await;
    test.client("helpdesk-advanced", &[1]).recover(key(1), "alone", None).await.expect("shown");

    test.cluster.start(2).await.expect("started");
    warned(&test, 4, PAUSED, 1).await;
    kept.extend(escrow(&test, &[4, 1, 2], 10, 3).await);
    assert!(kept.iter().all(|(_, receipt)| receipt.cluster == original));
    assert!(ALL.iter().all(|node| !test.log(*node).contains(PAUSED)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_on_a_node_that_was_only_cut_off_leaves_the_majority_alone() {
    let (mut test, network, kept) = production(0).await;
    let original = kept[0].1.cluster;
    test.cluster.wait_settled(&ALL).await.expect("settled");
    network.isolate(3, Cut::Reset);
    test.cluster.kill(3).await.expect("killed");
    done(&test, "restore --config node-3/node.toml --yes");
    test.cluster.start(3).await.expect("started");
    assert_ne!(escrow(&test, &[3], 10, 1).await[0].1.cluster, original);

    // A client that reaches both applies the rule itself.
    test.cluster.wait_for("a leader", SOON, &[1, 2], |status| status.leader.is_some()).await.expect("led");
    assert!(escrow(&test, &[3, 1, 2], 20, 6).await.iter().all(|(_, receipt)| receipt.cluster == original));

    network.heal();
    warned(&test, 3, PAUSED, 1).await;
    warned(&test, 1, "strongroom salvage", 1).await;
    // At its start a node asks the others whether it was removed, and node 3 has recorded that it was.
    test.cluster.kill(1).await.expect("killed");
    test.cluster.start(1).await.expect("started");
    assert_eq!(escrow(&test, &[1], 30, 1).await[0].1.cluster, original);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_has_missed_the_drill_goes_on_when_it_reaches_the_others() {
    let (mut test, network, kept) = production(1).await;
    test.cluster.wait_settled(&ALL).await.expect("settled");
    test.cluster.kill(3).await.expect("killed");
    for other in [1, 2] {
        network.cut(3, other, Cut::Reset);
        network.cut(4, other, Cut::Reset);
    }
    restore(&test, 4);
    for node in [4, 3] {
        test.cluster.start(node).await.expect("started");
    }
    warned(&test, 3, PAUSED, 1).await;
    network.heal();
    assert_eq!(escrow(&test, &[3], 10, 1).await[0].1.cluster, kept[0].1.cluster);
    warned(&test, 4, PAUSED, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_quorums_both_serve_and_each_names_the_other() {
    let (mut test, network, kept) = production(2).await;
    for (spare, member) in [4, 5].into_iter().flat_map(|spare| ALL.map(|member| (spare, member))) {
        network.cut(spare, member, Cut::Reset);
    }
    let rehearsal = restore(&test, 4);
    for node in [4, 5] {
        test.cluster.start(node).await.expect("started");
    }
    crate::restore_in_place::add_at(&test, &[4], &peer_address(&test, 5)).await;
    network.heal();
    for (node, other, cluster) in [(1, 4, kept[0].1.cluster), (4, 1, rehearsal)] {
        let address = peer_address(&test, other);
        let status = warned(&test, node, &format!("at {address} serves cluster"), 1).await;
        let alarm = status.warnings.iter().find(|warning| warning.contains(ALARM)).expect("an alarm");
        assert!(alarm.contains("systemctl disable --now strongroom") && alarm.contains("strongroom salvage"));
        assert_eq!(escrow(&test, &[node], 10 * node, 1).await[0].1.cluster, cluster);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn old_nodes_go_on_by_themselves_when_the_successor_is_gone() {
    let (mut test, _network, kept) = production(1).await;
    test.cluster.wait_settled(&ALL).await.expect("settled");
    for node in ALL {
        test.cluster.kill(node).await.expect("killed");
    }
    restore(&test, 4);
    for node in [4, 1] {
        test.cluster.start(node).await.expect("started");
    }
    warned(&test, 1, PAUSED, 1).await;
    // They do not know the successor's address, and learn it from node 1 before they can elect anybody.
    for node in [2, 3] {
        test.cluster.start(node).await.expect("started");
        assert_serves_nobody(&test, node).await;
    }
    warned(&test, 4, HANDED_OVER, 3).await;

    test.cluster.kill(4).await.expect("killed");
    let led = test.cluster.wait_for("a leader", 3 * SOON, &ALL, |status| status.leader.is_some()).await;
    led.expect("they go on");
    assert_eq!(escrow(&test, &ALL, 10, 1).await[0].1.cluster, kept[0].1.cluster);
    test.cluster.wait_settled(&ALL).await.expect("their replicas agree");
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_0_2_0_has_ended_form_no_quorum() {
    let mut test = three_nodes().await;
    test.cluster.stop_all().await.expect("stopped");
    for node in [2, 3] {
        fs::write(trail::data(&test, node).join("successor.json"), "{}").expect("written");
    }
    for node in ALL {
        test.cluster.start(node).await.expect("started");
    }
    test.logs(1, "an earlier release took it out of service").await;
    assert_serves_nobody(&test, 2).await;
    assert_eq!(test.client("operator", &[1]).status().await.expect("answered").leader, None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn three_isolated_restores_raise_the_alarm_and_clients_choose_the_same_one() {
    let mut test = three_nodes().await;
    back_up(&test).await;
    lose_all(&mut test).await;
    let clusters = [2, 1, 3].map(|node| restore(&test, node));
    for node in ALL {
        test.cluster.start(node).await.expect("started");
    }
    for node in ALL {
        warned(&test, node, ALARM, 2).await;
    }
    for (from, endpoints) in [(10, [3, 1, 2]), (20, [1, 2, 3])] {
        assert_eq!(escrow(&test, &endpoints, from, 1).await[0].1.cluster, clusters[0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn clients_that_reach_both_clusters_pass_over_an_old_node() {
    needs!("cryptsetup");
    let (mut test, network, _) = production(0).await;
    let device = Device::certified(&test, "LNX-1", KEY_FILE).encrypted();
    device.agent("run --once --timeout 60", 0);
    let first = device.id("key");
    let at_old = escrow(&test, &ALL, 10, 1).await;
    test.cluster.wait_settled(&ALL).await.expect("settled");
    for node in [1, 3] {
        test.cluster.kill(node).await.expect("killed");
    }
    network.isolate(1, Cut::Reset);
    test.cluster.wait_for("no leader", SOON, &[2], |status| status.leader.is_none()).await.expect("lost");

    let new = restore(&test, 1);
    test.cluster.start(1).await.expect("started");
    warned(&test, 1, "has only one voting node", 1).await;
    let status: serde_json::Value =
        serde_json::from_slice(&test.strongroom("operator", &[2, 1], &["status"]).stdout).expect("JSON");
    assert_eq!(status["cluster"], new.to_string());
    assert!(status["warnings"].to_string().contains("is not used, because the related cluster"), "{status}");
    device.agent("run --once --timeout 60", 0);
    let second = device.id("key");
    assert_ne!(second, first);
    let second = second.expect("a key").parse().expect("an id");
    test.client("helpdesk-advanced", &[1])
        .recover(second, "locked out", None)
        .await
        .expect("the successor has it");

    network.heal();
    warned(&test, 1, HANDED_OVER, 1).await;
    assert_all_readable(&test, 1, &at_old).await;
    assert_serves_nobody(&test, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_removed_node_nor_a_certificate_alone_can_pause_a_cluster() {
    let mut test = laid_out(&ClusterPlan { nodes: 5, members: 4, ..plan("") });
    test.cluster.form().await.expect("formed");
    back_up(&test).await;
    let old = test.cluster.wait_settled(&ALL).await.expect("settled").cluster;
    let claim = descendant_of(&old);
    let mut stranger = peers::caller_as(&test, 5, 1, false).await;
    assert!(stranger.meet(claim.clone()).await.expect_err("refused").message().contains("proof"));
    let request = HandOverRequest { sender: Some(claim), ..Default::default() };
    assert!(stranger.hand_over(request).await.expect_err("refused").message().contains("proof"));

    make(&test, &ALL, remove(4)).await;
    test.cluster.wait_settled(&ALL).await.expect("settled");
    test.cluster.stop_all().await.expect("stopped");
    restore(&test, 4);
    for node in [4, 1, 2, 3] {
        test.cluster.start(node).await.expect("started");
    }
    warned(&test, 4, ALARM, 3).await;
    assert_eq!(escrow(&test, &ALL, 10, 1).await[0].1.cluster.to_string(), old);
}
