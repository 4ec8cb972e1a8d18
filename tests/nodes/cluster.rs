//! The core guarantees of a cluster, tested with the built binary, real sockets, TLS and `kill -9`.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use strongroom_protocol::proto::{Consistency, NodeStatus};
use strongroom_protocol::tls::ca::{Authority, FileNames, IssueRequest};
use strongroom_replication::storage::StorageOptions;
use strongroom_rows::Tables as _;
use strongroom_store::directory::DataDir;
use strongroom_store::format::Payload;
use strongroom_values::ids::{NodeId, Role};

use crate::common::steps::signal;
use crate::common::*;

/// Waits until `node` has noticed that no quorum is in contact.
async fn quorum_lost(test: &TestCluster, node: NodeId) {
    let client = test.client("auditor", &[node]);
    let deadline = Instant::now() + SOON;
    loop {
        let found = client.find(&find_machine("PC-00001", Consistency::Local)).await.expect("a local read");
        if found.freshness.expect("said").quorum_age_ms.is_none_or(|age| age > 1_000) {
            return;
        }
        assert!(Instant::now() < deadline, "the loss of the quorum is not noticed");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Kills the leader and then a follower with `kill -9`, while keys come in.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn acknowledged_keys_survive_kill_9_of_leader_and_follower_under_load() {
    let mut test = three_nodes().await;
    let load = Load::start(&test, 6);
    load.progress(60).await;

    let leader = test.leader().await;
    test.cluster.kill(leader).await.expect("killed");
    load.progress(60).await;
    test.cluster.start(leader).await.expect("comes back");
    // Under load applied indexes differ from moment to moment; that it votes and follows again is enough here.
    let back = test
        .cluster
        .wait_for("the node's return", SOON, &ALL, |status| status.nodes.iter().all(|node| node.reachable));
    back.await.expect("all reachable");

    let leader = test.leader().await;
    let follower = ALL.into_iter().find(|id| *id != leader).expect("three nodes");
    test.cluster.kill(follower).await.expect("killed");
    load.progress(60).await;
    test.cluster.start(follower).await.expect("comes back");

    let (acknowledged, _) = load.finish().await;
    test.cluster.wait_settled(&ALL).await.expect("equal digests at equal index");
    for node in ALL {
        assert_all_readable(&test, node, &acknowledged).await;
    }
    test.cluster.wait_settled(&ALL).await.expect("equal digests after the reveals");
}

/// All processes are killed at once, and then restarted.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_cluster_killed_whole_and_restarted_has_every_acknowledged_key() {
    let mut test = three_nodes().await;
    let load = Load::start(&test, 6);
    load.progress(100).await;
    for node in ALL {
        signal(&test, node, Signal::KILL);
    }
    for node in ALL {
        test.cluster.kill(node).await.expect("reaped");
    }
    for node in ALL {
        test.cluster.start(node).await.expect("comes back");
    }
    let (acknowledged, _) = load.finish().await;
    test.cluster.wait_settled(&ALL).await.expect("equal digests");
    for node in ALL {
        assert_all_readable(&test, node, &acknowledged).await;
    }
}

/// Two of three nodes are down.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn without_a_quorum_an_escrow_fails_in_time_and_stores_nothing() {
    let mut test = three_nodes().await;
    let survivor = test.leader().await;
    let known = deposit(1);
    test.client("importer", &ALL).escrow(&known).await.expect("kept");
    test.cluster.wait_settled(&ALL).await.expect("all have it");
    for node in ALL.into_iter().filter(|id| *id != survivor) {
        test.cluster.kill(node).await.expect("killed");
    }
    // What a leader took in the instant before it noticed may still be committed after the heal, as in any Raft: the
    // guarantee is about a cluster that is known to be without a quorum.
    quorum_lost(&test, survivor).await;

    let began = Instant::now();
    let secret = String::from_utf8(deposit(2).secret.expose().to_vec()).expect("digits");
    let arguments = ["escrow", "--machine", "PC-00002", "--volume", "C:", "--kind", "bitlocker-password"];
    let output = test.strongroom_with_input("importer", &[survivor], &arguments, &secret);
    let (code, error) = failure(&output);
    assert_eq!(code, 75, "{error}");
    assert_eq!(error["code"], "unavailable");
    assert!(began.elapsed() < SOON, "bounded: {:?}", began.elapsed());

    // What it has, it still shows, and does not call it a quorum's.
    let client = test.client("helpdesk", &[survivor]);
    let found =
        client.find(&find_machine("PC-00002", Consistency::Local)).await.expect("a local read needs nobody");
    assert!(found.keys.is_empty(), "nothing was stored");
    let found = client.find(&find_machine("PC-00001", Consistency::Local)).await.expect("a local read");
    assert_eq!(found.keys.len(), 1);
    assert_eq!(found.freshness.expect("said").consistency, "local");
    let refused = client.find(&find_machine("PC-00001", Consistency::Quorum)).await;
    assert!(refused.is_err(), "no quorum read without a quorum");

    // And after the heal the refused escrow is still not there.
    for node in ALL.into_iter().filter(|id| *id != survivor) {
        test.cluster.start(node).await.expect("comes back");
    }
    test.cluster.wait_settled(&ALL).await.expect("healed");
    let client = test.client("helpdesk", &ALL);
    let found = client.find(&find_machine("PC-00002", Consistency::Quorum)).await.expect("healed");
    assert!(found.keys.is_empty(), "nothing was stored");
}

/// The log that a node needs is purged while the node is down.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_down_past_the_purge_catches_up_by_snapshot() {
    let mut test = three_nodes_with("[raft]\nsnapshot_log_bytes = 1048576\nkeep_entries = 10\n").await;
    let leader = test.leader().await;
    let away = ALL.into_iter().find(|id| *id != leader).expect("three nodes");
    let before = deposit(900_000);
    test.client("importer", &ALL).escrow(&before).await.expect("kept");
    let status = test.cluster.wait_settled(&ALL).await.expect("settled");
    let had = status.nodes.iter().find(|node| node.id == away).expect("a member").applied;
    test.cluster.kill(away).await.expect("killed");

    let load = Load::start(&test, 16);
    let purged_past = |status: &strongroom_protocol::proto::StatusResponse| {
        status.nodes.iter().filter(|node| node.id != away).all(|node| node.purged > had)
    };
    let others: Vec<_> = ALL.into_iter().filter(|id| *id != away).collect();
    let purged = test.cluster.wait_for("the purge", 3 * SOON, &others, purged_past).await;
    let (acknowledged, failed) = load.finish().await;
    purged.expect("the log is purged past what the absent node has");
    assert_eq!(failed, Failed::NONE, "a snapshot and a purge fail no request");

    test.cluster.start(away).await.expect("comes back");
    let status = test.cluster.wait_settled(&ALL).await.expect("caught up with an equal digest");
    let caught_up = status.nodes.iter().find(|node| node.id == away).expect("a member");
    assert!(caught_up.snapshot > had, "it came by snapshot");
    let sample: Vec<_> = acknowledged.into_iter().step_by(50).collect();
    assert_all_readable(&test, away, &sample).await;
}

/// A leader that was paused and replaced must not answer a quorum read from its own state (etcd #20418, #16666).
#[tokio::test(flavor = "multi_thread")]
async fn a_deposed_leader_never_answers_a_quorum_read_with_old_state() {
    let test = three_nodes().await;
    let old = test.leader().await;
    signal(&test, old, Signal::STOP);
    let others: Vec<_> = ALL.into_iter().filter(|id| *id != old).collect();
    let elected = test
        .cluster
        .wait_for("another leader", SOON, &others, |status| status.leader.is_some_and(|leader| leader != old))
        .await;
    let receipt = test.client("importer", &others).escrow(&deposit(500)).await;
    signal(&test, old, Signal::CONT);
    elected.expect("the others elect");
    let receipt = receipt.expect("the others write");

    let answer = test.client("auditor", &[old]).find(&find_machine("PC-00500", Consistency::Quorum)).await;
    if let Ok(found) = answer {
        assert_eq!(found.keys.len(), 1, "an answer labelled quorum has everything acknowledged before");
        assert!(found.freshness.expect("said").applied >= receipt.index);
    }
    test.cluster.wait_settled(&ALL).await.expect("it joins the others again");
}

/// A stopping leader hands over first, so that nobody's request fails.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_leader_that_is_stopped_hands_over_and_no_request_fails() {
    let mut test = three_nodes().await;
    let load = Load::start(&test, 6).with_readers(&test, &ALL);
    load.progress(30).await;
    let leader = test.leader().await;
    assert!(test.cluster.stop(leader).await.expect("stopped"), "it ends by itself, with success");
    assert!(!test.log(leader).contains("still in use"), "nothing holds it up once it has stopped");
    load.progress(60).await;
    test.cluster.start(leader).await.expect("comes back");
    let (acknowledged, failed) = load.finish().await;
    assert_eq!(failed, Failed::NONE, "of {} escrows", acknowledged.len());
    test.cluster.wait_settled(&ALL).await.expect("equal digests");
}

/// A wiped voter that returned under its id could vote twice. So the others refuse it, and continue without it.
#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_voter_that_comes_back_under_its_id_is_refused() {
    let mut test = three_nodes().await;
    test.client("importer", &ALL).escrow(&deposit(1)).await.expect("kept");
    let leader = test.leader().await;
    let wiped = ALL.into_iter().find(|id| *id != leader).expect("three nodes");
    test.cluster.kill(wiped).await.expect("killed");
    let plan = test.cluster.layout().node(wiped).expect("a node").clone();
    std::fs::remove_dir_all(plan.data_path()).expect("its disk is replaced");
    test.cluster.start(wiped).await.expect("the process runs");

    // It is asked to follow all the time; that it still has nothing after the others went on is the refusal.
    let others: Vec<_> = ALL.into_iter().filter(|id| *id != wiped).collect();
    for n in 2..20 {
        test.client("importer", &others).escrow(&deposit(n)).await.expect("two of three go on");
    }
    let client = test.client("operator", &[wiped]);
    let status = client.status().await.expect("it answers for itself");
    assert_eq!(status.cluster, "", "it belongs to no cluster");
    for node in [leader, wiped] {
        test.logs(node, &format!("the disk of node {wiped} was replaced or wiped")).await;
    }

    let add = test.strongroom("operator", &others, &["member", "add", &plan.peer_address()]);
    let (code, error) = failure(&add);
    assert_eq!(code, 5, "{error}");
    assert!(error["message"].as_str().expect("a message").contains("never used twice"), "{error}");
}

/// Where addresses belong to a place, such as a pod's, a node whose disk is lost is replaced by one with another id at the
/// same addresses, while the old certificate is still in nobody's revocation list.
#[tokio::test(flavor = "multi_thread")]
async fn a_lost_node_is_replaced_by_one_with_a_new_id_at_the_same_addresses() {
    let mut test = three_nodes().await;
    let deposited = deposit(1);
    let receipt = test.client("importer", &ALL).escrow(&deposited).await.expect("kept");
    let leader = test.leader().await;
    let lost = ALL.into_iter().find(|id| *id != leader).expect("three nodes");
    test.cluster.kill(lost).await.expect("killed");
    let plan = test.cluster.layout().node(lost).expect("a node").clone();
    let config = std::fs::read_to_string(plan.config_path()).expect("readable");
    let (old, new) = (format!("node_id = {lost}\n"), "node_id = 4\n");
    assert!(config.contains(&old), "{config}");
    std::fs::write(plan.config_path(), config.replace(&old, new)).expect("written");
    let authority = Authority::open(&test.cluster.layout().authority()).expect("the CA");
    let issued = authority.issue(IssueRequest::new(Role::Node, "4")).expect("issued");
    authority.replace(&plan.dir, &issued, FileNames::NODE).expect("written");

    // The volume turns up after all: it is another node's.
    let mut server = Command::new(program());
    server.args(["server", "--check", "--config"]).arg(plan.config_path());
    let output = run(server, "");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(said.contains(&format!("belongs to node {lost} of cluster")), "{said}");

    std::fs::remove_dir_all(plan.data_path()).expect("the disk is lost");
    test.cluster.start(lost).await.expect("the process runs");
    let others: Vec<_> = ALL.into_iter().filter(|id| *id != lost).collect();
    let replace = ["member", "replace", &lost.to_string(), &plan.peer_address()];
    let output = test.strongroom("operator", &others, &replace);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let deadline = Instant::now() + SOON;
    loop {
        let status = test.client("operator", &others).status().await.expect("answered");
        let mut members: Vec<_> = status.nodes.iter().map(|node| node.id).collect();
        members.sort_unstable();
        assert_eq!(members, [others[0], others[1], 4]);
        let well = |node: &NodeStatus| node.voter && node.reachable && node.digest == status.nodes[0].digest;
        if status.nodes.iter().all(well) {
            break;
        }
        assert!(Instant::now() < deadline, "the new node agrees with the others: {status:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_all_readable(&test, lost, &[(deposited, receipt)]).await;
}

/// A rolling restart under load: each node hands over, drains and comes back, and no request fails.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_cluster_restarted_one_by_one_keeps_serving_and_agrees() {
    let mut test = three_nodes().await;
    let load = Load::start(&test, 3).with_readers(&test, &ALL);
    for node in ALL {
        load.progress(20).await;
        assert!(test.cluster.stop(node).await.expect("stopped"), "it ends by itself");
        test.cluster.start(node).await.expect("comes back");
        let all_back = |status: &strongroom_protocol::proto::StatusResponse| {
            status.leader.is_some() && status.nodes.iter().all(|node| node.reachable && node.applied > 0)
        };
        test.cluster.wait_for("the node's return", SOON, &ALL, all_back).await.expect("back");
    }
    let (acknowledged, failed) = load.finish().await;
    assert_eq!(failed, Failed::NONE, "of {} escrows", acknowledged.len());
    test.cluster.wait_settled(&ALL).await.expect("equal digests");
    for node in ALL {
        assert_all_readable(&test, node, &acknowledged).await;
    }
}

/// etcd 3.5.0 to 3.5.2 stored the applied index separately from the applied data. Here a node is killed with `kill -9`
/// under load. Its database must equal, row by row, a replay of its log up to the stored applied index.
#[tokio::test(flavor = "multi_thread")]
async fn the_database_of_a_node_killed_under_load_is_a_replay_of_its_log() {
    let mut test = three_nodes().await;
    let load = Load::start(&test, 4).with_readers(&test, &ALL);
    let node = test.leader().await;
    for round in 1..=3 {
        load.progress(60).await;
        test.cluster.kill(node).await.expect("killed");
        let data = test.cluster.layout().node(node).expect("a node").data_path();
        let stands_at = assert_database_is_a_replay(&data).await;
        assert!(stands_at > 0, "round {round}: the base was written to");
        test.cluster.start(node).await.expect("comes back");
    }
    let (acknowledged, _) = load.finish().await;
    test.cluster.wait_settled(&ALL).await.expect("equal digests");
    assert_all_held(&test, node, &acknowledged).await;
}

/// Opens the storage of a stopped node without starting consensus. Returns the applied position of its database.
async fn assert_database_is_a_replay(data: &Path) -> u64 {
    let data = DataDir::open_or_create(data).expect("nobody has it open");
    let storage = strongroom_node::disk::open(&data, StorageOptions::default()).await.expect("it opens");
    let applied = storage.state_store.applied();
    let mut replay = std::collections::BTreeMap::new();
    let entries = storage.log.read(0, applied.index() + 1, usize::MAX).await.expect("read");
    assert_eq!(entries.len() as u64, applied.index() + 1, "nothing of the log is purged");
    for (_, record) in &entries {
        if let Payload::Decision(decision) = Payload::decode(record).expect("decodes") {
            replay.extend(decision.rows().map(|(key, value)| (key.to_vec(), value.map(<[u8]>::to_vec))));
        }
    }
    let view = storage.state_store.view().expect("it is open");
    for (key, value) in &replay {
        assert_eq!(view.get(key[0], &key[1..]).expect("read").as_deref(), value.as_deref());
    }
    assert_eq!(replay.values().flatten().count() as u64, applied.rows);
    applied.index()
}
