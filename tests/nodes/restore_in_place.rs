//! `restore` from a survivor's own data after a permanent loss of the quorum, with real processes, `kill -9`, and lost nodes that return.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use serde_json::Value;
use strongroom_client::{Client, ClientError, Deposit};
use strongroom_config::Config;
use strongroom_domain::backups::BackupEvent;
use strongroom_domain::trail::{self, AuditEvent, AuditRecord};
use strongroom_domain::{audit, cluster};
use strongroom_local_cluster::{ClusterPlan, LocalCluster};
use strongroom_node::raft::recovery::Allowed;
use strongroom_node::server::recover::{RecoverError, RecoveryOrder, recover};
use strongroom_protocol::proto::StatusResponse;
use strongroom_protocol::signed::receipt::Receipt;
use strongroom_replication::storage::StorageOptions;
use strongroom_store::directory::DataDir;
use strongroom_values::ids::{ClusterId, NodeId};

use crate::common::peers::{caller_of, every_peer_call};
use crate::common::*;

const POLL: Duration = Duration::from_millis(100);

/// A cluster of `members`, the first of `machines` that have a configuration and a certificate.
async fn cluster_of(members: &[NodeId], machines: u64) -> TestCluster {
    let dir = tempfile::tempdir().expect("a directory for the test");
    let plan = ClusterPlan { nodes: machines, members: 1, ..plan("") };
    let mut cluster = LocalCluster::open_or_create(dir.path(), &plan, program()).expect("a layout");
    let layout = cluster.layout().clone();
    let mut init = Command::new(program());
    init.args(["init", "--config"]).arg(layout.node(1).expect("a node").config_path());
    init.arg("--offline-identity-out").arg(layout.offline_identity());
    assert!(run(init, "").status.success(), "the first node makes the cluster");
    for id in members {
        cluster.start(*id).await.expect("starts");
    }
    let mut test = TestCluster { cluster, dir };
    test.cluster.wait_for("a leader", SOON, &[1], |status| status.leader.is_some()).await.expect("led");
    for id in &members[1..] {
        add(&mut test, &[1], *id).await;
    }
    test.cluster.wait_settled(members).await.expect("settled");
    test
}

async fn add(test: &mut TestCluster, through: &[NodeId], id: NodeId) {
    let address = test.cluster.layout().node(id).expect("a node").peer_address();
    add_at(test, through, &address).await;
}

pub async fn add_at(test: &TestCluster, through: &[NodeId], address: &str) {
    let operator = test.client("operator", through);
    let deadline = Instant::now() + SOON;
    // Again, as the hint says, while it cannot be reached yet.
    while let Err(error) = add_once(&operator, address).await {
        let may_pass = matches!(
            error,
            ClientError::Conflict(_) | ClientError::Unavailable { .. } | ClientError::Temporary(_)
        );
        assert!(may_pass && Instant::now() < deadline, "{address} does not become a voter: {error}");
        tokio::time::sleep(POLL).await;
    }
}

async fn add_once(operator: &Client, address: &str) -> Result<(), ClientError> {
    let mut change = operator.add_member(address, false).await?;
    while change.next().await?.is_some() {}
    Ok(())
}

/// Escrows `count` keys from number `from` on.
async fn escrow(test: &TestCluster, nodes: &[NodeId], from: u64, count: u64) -> Vec<(Deposit, Receipt)> {
    let importer = test.client("importer", nodes);
    let mut acknowledged = Vec::new();
    for n in from..from + count {
        let deposit = deposit(n);
        let receipt = importer.escrow(&deposit).await.expect("kept");
        acknowledged.push((deposit, receipt));
    }
    acknowledged
}

fn config_of(test: &TestCluster, node: NodeId) -> PathBuf {
    test.cluster.layout().node(node).expect("a node").config_path()
}

fn restore_command(test: &TestCluster, node: NodeId, arguments: &[&str]) -> Command {
    let mut command = Command::new(program());
    command.arg("restore").args(arguments).arg("--config").arg(config_of(test, node));
    command.env("STRONGROOM_OUTPUT", "json");
    command
}

fn restore(test: &TestCluster, node: NodeId, arguments: &[&str]) -> Output {
    run(restore_command(test, node, arguments), "")
}

fn document(output: &Output) -> Value {
    let stderr = String::from_utf8_lossy(&output.stderr);
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("no document; it said: {stderr}"))
}

/// The survey as `node` makes it. A dry run fails exactly if there are objections.
fn plan_of(test: &TestCluster, node: NodeId) -> Value {
    let output = restore(test, node, &["--dry-run"]);
    let plan = document(&output)["survey"].clone();
    let code = if plan["objections"] == serde_json::json!([]) { 0 } else { 5 };
    assert_eq!(output.status.code(), Some(code), "{}", String::from_utf8_lossy(&output.stderr));
    plan
}

/// Asserts that a restore on `node` is refused with a conflict that says `why`.
#[track_caller]
fn assert_refused(test: &TestCluster, node: NodeId, why: &str) {
    let output = restore(test, node, &["--yes"]);
    let (code, error) = failure(&output);
    let message = error["message"].as_str().expect("a message");
    assert_eq!(code, 5, "{error}");
    assert!(message.contains(why), "{message:?} does not say {why:?}");
}

/// Waits until nothing speaks against recovering on `node`: whoever saw the quorum last has given it up.
async fn quorum_given_up(test: &TestCluster, node: NodeId, expected: &[&str]) -> Value {
    let deadline = Instant::now() + SOON;
    loop {
        let plan = plan_of(test, node);
        let objections = plan["objections"].as_array().expect("a list").clone();
        if objections.len() == expected.len()
            && objections
                .iter()
                .zip(expected)
                .all(|(objection, why)| objection.as_str().is_some_and(|objection| objection.contains(why)))
        {
            return plan;
        }
        assert!(Instant::now() < deadline, "still: {objections:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The audit trail and the cluster of a stopped node.
async fn audit_of(test: &TestCluster, node: NodeId) -> (ClusterId, Vec<AuditEvent>) {
    let data = DataDir::open_or_create(test.cluster.layout().node(node).expect("a node").data_path());
    let data = data.expect("the node is stopped");
    let storage =
        strongroom_node::disk::open(&data, StorageOptions::default()).await.expect("its storage opens");
    storage.replay_committed().await.expect("what is committed applies");
    let (cluster, records, heads) = {
        let view = storage.state_store.view().expect("a view");
        let records = AuditRecord::after(&view, 0, usize::MAX).expect("the trail");
        let cluster = cluster::cluster(&view).expect("read").expect("a cluster").id;
        (cluster, records, audit::heads(&view).expect("read"))
    };
    assert_eq!(
        trail::follow(&records, strongroom_trail::ChainHead::default()),
        Ok(heads.audit),
        "the chain is whole"
    );
    storage.close().await.expect("closed");
    (cluster, records.into_iter().map(|record| record.event).collect())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_lone_survivor_becomes_a_new_cluster_that_old_nodes_cannot_join() {
    let mut test = cluster_of(&[1, 2, 3], 5).await;
    // One person reads every key at every node, which is more than a new cluster allows in a day.
    let policy = test.dir.path().join("policy.json");
    std::fs::write(&policy, r#"{"limits": {"person_per_day": 200}}"#).expect("written");
    document(&test.strongroom("officer", &[1], &["policy", "set", policy.to_str().expect("text")]));
    let acknowledged = escrow(&test, &ALL, 1, 20).await;
    test.cluster.wait_settled(&ALL).await.expect("all have it");
    let before = test.client("operator", &[1]).status().await.expect("status").cluster;
    for node in [2, 3] {
        test.cluster.kill(node).await.expect("killed");
    }

    // The plan needs no stop, and the restore does.
    let plan = quorum_given_up(&test, 1, &["this node is still running"]).await;
    assert_eq!((&plan["running"], &plan["most"]), (&true.into(), &1.into()));
    assert_eq!((&plan["survivors"], &plan["quorum"]), (&serde_json::json!([1]), &2.into()));
    assert_eq!(plan["may_lose_after"], plan["members"][0]["last_log"], "{plan}");
    assert!(plan["loss"].as_str().expect("words").contains("1 of 3 voters survive"), "{plan}");
    assert_refused(&test, 1, "this node is still running");
    assert!(test.cluster.stop(1).await.expect("stopped"), "by itself");

    // Another survivor, started again, makes a quorum with this one.
    test.cluster.start(2).await.expect("comes back");
    assert_refused(&test, 1, "are a majority. Start them");
    test.cluster.kill(2).await.expect("killed for good");

    // It is said what would be done; nothing is done without a confirmation.
    let plan = plan_of(&test, 1);
    assert_eq!((&plan["running"], &plan["objections"]), (&false.into(), &serde_json::json!([])));
    assert_eq!(plan["most"], 1);
    let (code, error) = failure(&restore(&test, 1, &[]));
    assert!(code == 2 && error["hint"].as_str().expect("a hint").contains("--yes"), "{error}");
    let (_, error) = failure(&restore(&test, 1, &["--yes", "--revoke", "nobody"]));
    assert!(error.to_string().contains("--revoke nobody matches no profile"), "{error}");
    let (unchanged, _) = audit_of(&test, 1).await;
    assert_eq!(unchanged.to_string(), before);

    let after = apply_through_a_crash(&mut test).await;
    let (cluster, events) = audit_of(&test, 1).await;
    assert_eq!(cluster.to_string(), after);
    let recovered: Vec<_> = events
        .iter()
        .filter(|event| matches!(event, AuditEvent::Backups(BackupEvent::ClusterRecovered { .. })))
        .collect();
    let previous = ClusterId(before.parse().expect("an id"));
    assert_eq!(
        recovered,
        [&AuditEvent::Backups(BackupEvent::ClusterRecovered { survivor: 1, lost: vec![2, 3], previous })]
    );

    test.cluster.start(1).await.expect("serves");
    test.cluster.wait_settled(&[1]).await.expect("alone");
    let verified = document(&test.strongroom("auditor", &[1], &["audit", "verify"]));
    let missing =
        verified["missing_journals"].as_array().expect("a list").iter().map(|one| one["node"].as_u64());
    assert_eq!(Vec::from_iter(missing), [Some(2), Some(3)], "the lost nodes may have revealed keys alone");
    assert_refused(&test, 1, "this node is still running");
    let mut acknowledged = acknowledged;
    assert_all_readable(&test, 1, &acknowledged).await;
    assert_verifies(&test, &acknowledged[0].1);
    acknowledged.extend(escrow(&test, &[1], 100, 3).await);

    // Who became a member while the survivor was away is in no register of its own, and may still have a quorum of the old.
    let mut unheard_of = caller_of(&test, Arc::new(OnceLock::from(previous)), 5, 1, true).await;
    for (call, answer) in every_peer_call(&mut unheard_of).await {
        let refusal = answer.expect_err(call);
        assert!(refusal.message().contains("belongs to cluster"), "{call}: {refusal}");
    }

    for node in [4, 5] {
        test.cluster.start(node).await.expect("a new node");
        // Whatever it says of itself while it comes by the time of the old cluster binds it to nothing.
        let client = test.client("operator", &[node]);
        let asked = tokio::spawn(async move {
            loop {
                drop(client.status().await);
            }
        });
        add(&mut test, &[1], node).await;
        asked.abort();
    }
    let grown = [1, 4, 5];
    let status = test.cluster.wait_settled(&grown).await.expect("three again");
    assert_eq!(status.nodes.iter().map(|node| node.id).collect::<Vec<_>>(), grown);
    for node in grown {
        assert_all_readable(&test, node, &acknowledged).await;
    }

    // The dead come back, one alone and then both, who would be a quorum of the old cluster.
    for node in [2, 3] {
        test.cluster.start(node).await.expect("the process runs");
        test.logs(node, "this node is paused").await;
        test.cluster.kill(node).await.expect("killed");
    }
    for node in [2, 3] {
        test.cluster.start(node).await.expect("the process runs");
    }
    escrow(&test, &grown, 200, 3).await;
    let status = test.cluster.wait_settled(&grown).await.expect("undisturbed");
    assert_eq!(status.nodes.iter().map(|node| node.id).collect::<Vec<_>>(), grown);
    assert_eq!(status.cluster, after);
}

/// Begins, is killed in the middle, is not served in between, and goes on; answers the id of the new cluster.
async fn apply_through_a_crash(test: &mut TestCluster) -> String {
    let note = test.cluster.layout().node(1).expect("a node").data_path().join("recovery.json");
    let before_it = memberships_in_the_log(test);
    let mut command = restore_command(test, 1, &["--yes"]);
    let mut begun = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it starts");
    // Behind that entry it waits for an election, which takes longer than a look at the log.
    let deadline = Instant::now() + SOON;
    while !note.exists() || memberships_in_the_log(test) <= before_it {
        assert!(Instant::now() < deadline, "it does not begin");
        assert!(begun.try_wait().expect("waited").is_none(), "it was not caught in the middle");
    }
    begun.kill().expect("killed");
    begun.wait().expect("gone");
    let text = std::fs::read_to_string(&note).expect("the note is still there");
    let promised: Value = serde_json::from_str(&text).expect("JSON");

    let error = test.cluster.start(1).await.expect_err("it is not served half done").to_string();
    assert!(error.contains("incomplete. Run `strongroom restore` again"), "{error}");
    let plan = plan_of(test, 1);
    assert_eq!(plan["begun"], promised["cluster"], "{plan}");

    let output = restore(test, 1, &["--yes"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let done = document(&output);
    assert_eq!(done["cluster"], promised["cluster"], "the identity of the first attempt");
    assert_eq!(promised["lost"], serde_json::json!([2, 3]));
    assert!(!note.exists());
    assert_refused(test, 1, "are a majority. Start them");
    done["cluster"].as_str().expect("an id").to_owned()
}

/// How often the address of node 1 stands in its log: once for each membership.
fn memberships_in_the_log(test: &TestCluster) -> usize {
    let plan = test.cluster.layout().node(1).expect("a node");
    let address = plan.peer_address().into_bytes();
    let files = std::fs::read_dir(plan.data_path().join("log")).expect("the log").flatten();
    let logs = files.filter(|file| file.file_name().to_string_lossy().ends_with(".wal"));
    // A file may be renamed between the listing and the reading.
    let logs = logs.filter_map(|file| std::fs::read(file.path()).ok());
    logs.map(|log| log.windows(address.len()).filter(|at| *at == address).count()).sum()
}

/// A receipt from before names the cluster that ended, and is as good as it was.
fn assert_verifies(test: &TestCluster, receipt: &Receipt) {
    let path = test.dir.path().join("receipt.json");
    std::fs::write(&path, serde_json::to_vec(receipt).expect("JSON")).expect("written");
    let path = path.display().to_string();
    let output = test.strongroom("importer", &[1], &["receipt", "verify", &path]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_survivors_of_five_the_one_with_more_of_the_log_goes_on() {
    let all = [1, 2, 3, 4, 5];
    let mut test = cluster_of(&all, 5).await;
    let leader = test.leader().await;
    let mut others = all.into_iter().filter(|id| *id != leader);
    let (lesser, greater) = (others.next().expect("five"), others.next().expect("five"));
    let early = escrow(&test, &all, 1, 5).await;
    test.cluster.wait_settled(&all).await.expect("all have it");
    test.cluster.kill(lesser).await.expect("killed");
    let majority: Vec<_> = all.into_iter().filter(|id| *id != lesser).collect();
    let late = escrow(&test, &majority, 50, 5).await;
    test.cluster.wait_settled(&majority).await.expect("four have it");
    for node in majority.iter().filter(|id| **id != greater) {
        test.cluster.kill(*node).await.expect("killed");
    }

    // The lesser one sees who has more, whether that one runs or not; it must not go on without it unnoticed.
    let ahead = format!("node {greater} has newer data than this node");
    let plan = quorum_given_up(&test, lesser, &[&ahead]).await;
    assert_eq!((&plan["most"], &plan["quorum"]), (&greater.into(), &3.into()), "{plan}");
    let before = plan["cluster"].as_str().expect("an id").to_owned();
    assert_refused(&test, lesser, &ahead);
    let (unchanged, _) = audit_of(&test, lesser).await;
    assert_eq!(unchanged.to_string(), before);

    test.cluster.start(lesser).await.expect("it still starts");
    assert!(test.cluster.stop(greater).await.expect("stopped"), "by itself");
    quorum_given_up(&test, greater, &[]).await;
    let output = restore(&test, greater, &["--yes"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let after = document(&output)["cluster"].as_str().expect("an id").to_owned();
    test.cluster.start(greater).await.expect("serves");
    test.cluster.wait_settled(&[greater]).await.expect("alone");
    assert_all_readable(&test, greater, &early).await;
    assert_all_readable(&test, greater, &late).await;

    // The other one must not begin a history of its own beside it.
    assert!(test.cluster.stop(lesser).await.expect("stopped"), "by itself");
    assert_refused(&test, lesser, &format!("already restored on node {greater}, as cluster {after}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_directory_is_not_made_into_a_node() {
    let test = cluster_of(&[1], 2).await;
    let (code, error) = failure(&restore(&test, 2, &["--dry-run"]));
    assert_eq!(code, 2, "{error}");
    assert!(error["message"].as_str().expect("a message").contains("contains no node data"), "{error}");
    assert!(!test.cluster.layout().node(2).expect("a node").data_path().exists());
}

/// A cluster whose node 2 is lost and whose node 1 is stopped. Node 3 has never run.
async fn stopped_survivor() -> TestCluster {
    let mut test = cluster_of(&[1, 2], 3).await;
    test.cluster.kill(2).await.expect("killed");
    assert!(test.cluster.stop(1).await.expect("stopped"), "by itself");
    test
}

/// The files and folders at `path` that belong to root.
fn roots_files(path: &Path) -> Vec<PathBuf> {
    let below = std::fs::read_dir(path).into_iter().flatten();
    let mut found: Vec<_> = below.flat_map(|entry| roots_files(&entry.expect("listed").path())).collect();
    found.extend((path.symlink_metadata().expect("there").uid() == 0).then(|| path.to_owned()));
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn root_leaves_no_file_of_its_own_in_the_directory_of_another_user() {
    if !rustix::process::geteuid().is_root() {
        return;
    }
    let mut test = stopped_survivor().await;
    let [data, empty] = [1, 3].map(|node| test.cluster.layout().node(node).expect("a node").data_path());
    std::fs::create_dir(&empty).expect("made");
    let given = Command::new("chown").args(["-R", "4242"]).args([&data, &empty]).status();
    assert!(given.expect("chown runs").success());
    let none: [PathBuf; 0] = [];

    // A trial, a refusal and a recovery.
    for (arguments, succeeds) in [(&["--dry-run"][..], true), (&[], false), (&["--yes"], true)] {
        let output = restore(&test, 1, arguments);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() == succeeds && !said.contains("belongs to user"), "{said}");
        assert_eq!(roots_files(&data), none, "{arguments:?}");
    }
    test.cluster.start(1).await.expect("starts");
    assert!(test.cluster.stop(1).await.expect("stopped"), "by itself");
    assert_eq!(roots_files(&data), none, "server");

    let mut init = Command::new(program());
    init.args(["init", "--config"]).arg(config_of(&test, 3));
    init.arg("--offline-identity-out").arg(test.dir.path().join("other-identity.txt"));
    assert!(run(init, "").status.success());
    assert_eq!(roots_files(&empty), none, "init");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_advises_to_salvage_the_old_disks() {
    let test = stopped_survivor().await;
    let next = document(&restore(&test, 1, &["--yes"]))["next"].to_string();
    assert!(next.contains("Run `strongroom salvage` on every other old disk"), "{next}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_node_cannot_recover_the_cluster() {
    let test = stopped_survivor().await;
    let data = test.cluster.layout().node(1).expect("a node").data_path();
    std::fs::write(data.join("removed"), "node 1 was removed").expect("written");
    let why = "the cluster cannot be restored from this node (node 1 was removed";
    assert_refused(&test, 1, why);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_survivor_recovers_the_cluster_although_it_is_quarantined() {
    let mut test = cluster_of(&[1], 1).await;
    let kept = escrow(&test, &[1], 1, 3).await;
    assert!(test.cluster.stop(1).await.expect("stopped"), "by itself");
    let data = test.cluster.layout().node(1).expect("a node").data_path();
    std::fs::write(data.join("quarantine.json"), "{").expect("written");
    let remark = plan_of(&test, 1)["members"][0]["remark"].to_string();
    assert!(remark.contains("out of service: its record of an earlier quarantine"), "{remark}");
    document(&restore(&test, 1, &["--yes"]));
    test.cluster.start(1).await.expect("it starts");
    assert_all_held(&test, 1, &kept).await;
    escrow(&test, &[1], 10, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quarantined_state_that_cannot_be_rebuilt_does_not_become_the_cluster() {
    let mut test = laid_out(&ClusterPlan { nodes: 1, members: 1, ..plan("[raft]\nkeep_entries = 1\n") });
    test.cluster.form().await.expect("formed");
    escrow(&test, &[1], 1, 10).await;
    // A backup takes a snapshot, before which the log is purged.
    crate::backup::done(&test, "backup create saved");
    let is_purged = |status: &StatusResponse| status.nodes[0].purged > 0;
    test.cluster.wait_for("the purge", SOON, &[1], is_purged).await.expect("purged");
    assert!(test.cluster.stop(1).await.expect("stopped"), "by itself");
    let data = test.cluster.layout().node(1).expect("a node").data_path();
    std::fs::write(data.join("quarantine.json"), "{").expect("written");
    std::fs::remove_dir_all(data.join("snapshots")).expect("removed");
    assert_refused(&test, 1, "the cluster cannot be restored from this node");
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_another_cluster_than_the_confirmed_one_is_left_alone() {
    let test = stopped_survivor().await;
    let cluster = plan_of(&test, 1)["cluster"].as_str().expect("an id").to_owned();
    let config = Config::load(&test.cluster.layout().node(1).expect("a node").config_path()).expect("valid");
    let allowed = Allowed { losing_entries_of: [2].into(), ..Allowed::default() };
    let order =
        RecoveryOrder { allowed, confirmed: Some(ClusterId(uuid::Uuid::new_v4())), revoked: Vec::new() };
    let refusal = recover(&config, &order, None).await.expect_err("refused");
    assert!(matches!(refusal, RecoverError::Unconfirmed(own) if own.to_string() == cluster), "{refusal}");
    assert_eq!(plan_of(&test, 1)["cluster"], cluster);
}
