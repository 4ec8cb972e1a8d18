//! `strongroom salvage` recovers keys that the cluster lacks from the disk of a lost node.

use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;
use strongroom_client::Deposit;
use strongroom_domain::filing::KeyEvent;
use strongroom_domain::trail::AuditEvent;
use strongroom_local_cluster::ClusterPlan;
use strongroom_node::server::offline::OfflineDisk;
use strongroom_protocol::proto::escrow_service_client::EscrowServiceClient;
use strongroom_protocol::proto::salvage_answer::Answer;
use strongroom_protocol::proto::{EscrowRequest, KeptKey, LostKey, SalvageRequest};
use strongroom_trail::ChainHead;
use strongroom_values::limits::SALVAGED_PER_ENTRY_MAX;
use strongroom_values::secret::Secret;
use tonic::Code;

use crate::common::steps::{done, escrow, refused};
use crate::common::trail::{audit_after, data};
use crate::common::*;

fn salvage(test: &TestCluster, profile: &str, disk: &Path, identity: &Path, more: &[&str]) -> Output {
    let path = |path: &Path| path.to_str().expect("text").to_owned();
    let (disk, identity) = (path(disk), path(identity));
    let arguments = [&["salvage", &disk, "--identity", &identity], more].concat();
    test.strongroom(profile, &[1], &arguments)
}

/// Leaves node 1 to go on alone, without what the others have.
async fn recover_from_node_1(test: &mut TestCluster) {
    for node in [2, 3] {
        test.cluster.kill(node).await.expect("killed");
    }
    let mut recover = Command::new(program());
    recover.args(["restore", "--yes", "--config"]);
    recover.arg(test.cluster.layout().node(1).expect("a node").config_path());
    let output = run(recover, "");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    test.cluster.start(1).await.expect("it serves");
    test.cluster.wait_settled(&[1]).await.expect("alone");
}

fn ids(lacking: &Value, outcome: &str) -> Vec<String> {
    let keys = lacking["lacking"].as_array().expect("keys").iter();
    keys.map(|key| {
        assert_eq!(key["outcome"], outcome, "{key}");
        key["key_id"].as_str().expect("an id").to_owned()
    })
    .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_keys_are_salvaged_from_the_disk_of_an_old_node() {
    let mut test = three_nodes().await;
    let kept = escrow(&test, &ALL, 1, 5).await;
    test.cluster.wait_settled(&ALL).await.expect("all have them");
    assert!(test.cluster.stop(1).await.expect("stopped"), "by itself");
    let mut lost = escrow(&test, &[2, 3], 100, 70).await;
    let with_package = Deposit { package: Some(Secret::new(vec![1, 2, 3, 0xff])), ..deposit(200) };
    let receipt = test.client("importer", &[2, 3]).escrow(&with_package).await.expect("kept");
    lost.push((with_package, receipt));
    lost.sort_by_key(|(_, receipt)| receipt.key_id);
    let seen = lost[0].1.key_id;
    test.client("helpdesk-advanced", &[2, 3]).recover(seen, "before the loss", None).await.expect("shown");
    test.cluster.wait_settled(&[2, 3]).await.expect("both have them");
    recover_from_node_1(&mut test).await;
    // Meanwhile another secret came under the id of the last one.
    let taken = lost.last().expect("some").1.key_id;
    let other = Deposit { key_id: Some(taken), ..deposit(300) };
    test.client("importer", &[1]).escrow(&other).await.expect("kept");

    let (disk, identity) = (data(&test, 2), test.cluster.layout().offline_identity());
    refused(&salvage(&test, "operator", &disk, &identity, &["--apply"]), 4, &["bring back lost keys"]);
    let expected: Vec<_> = lost.iter().map(|(_, receipt)| receipt.key_id.to_string()).collect();
    // Twice: the first time changed nothing.
    for _ in 0..2 {
        let found = done(&salvage(&test, "officer", &disk, &identity, &[]));
        assert_eq!(
            (&found["applied"], &found["on_disk"]),
            (&false.into(), &(kept.len() + lost.len()).into())
        );
        assert_eq!(ids(&found, "lacking"), expected);
    }
    let table = salvage(&test, "officer", &disk, &identity, &["--output", "table"]);
    let table = String::from_utf8(table.stdout).expect("text");
    assert!(table.lines().all(|line| line.chars().count() <= 80), "{table}");
    for words in ["is missing 71 of 76 keys", "the cluster was not changed: run this again with", "new ID "] {
        assert!(table.contains(words), "{words:?} is not said: {table}");
    }

    let output = salvage(&test, "officer", &disk, &identity, &["--apply"]);
    let printed = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    for (deposit, _) in &lost {
        assert!(!printed.contains(deposit.secret.expose_text().expect("text")), "no secret is shown");
    }
    let returned = done(&output);
    assert_eq!(ids(&returned, "kept"), expected);
    let again = done(&salvage(&test, "officer", &disk, &identity, &["--apply"]));
    assert_eq!(again["lacking"], Value::Array(Vec::new()));

    let (beside, whole) = lost.split_last().expect("some");
    assert_all_held(&test, 1, &[&kept[..], whole].concat()).await;
    assert_all_readable(&test, 1, &whole[..3]).await;
    let new_id =
        returned["lacking"].as_array().and_then(|keys| keys.last()).expect("some")["kept_as"].clone();
    let new_id = new_id.as_str().expect("an id").parse().expect("an id");
    assert_ne!(new_id, taken);
    let desk = test.client("helpdesk-advanced", &[1]);
    let recovered = desk.recover_with(new_id, "locked out", None, true).await.expect("shown");
    assert!(same(&recovered.secret, &beside.0.secret), "the secret of then");
    assert!(recovered.package.is_some_and(|package| package.expose() == [1, 2, 3, 0xff]), "and its package");
    let recovered = desk.recover(taken, "locked out", None).await.expect("shown");
    assert!(same(&recovered.secret, &other.secret), "what came under its id meanwhile");
    let trail = audit_after(&test, 1, ChainHead::default()).await;
    let salvaged =
        trail.iter().filter(|record| matches!(record.event, AuditEvent::Keys(KeyEvent::KeySalvaged { .. })));
    assert_eq!(salvaged.count(), lost.len(), "each is on record once");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_salvaged_key_needs_the_approval_that_it_needed_before() {
    let mut test = three_nodes().await;
    test.cluster.wait_settled(&ALL).await.expect("settled");
    escrow(&test, &ALL, 1, 1).await;
    test.cluster.wait_settled(&ALL).await.expect("all have it");
    assert!(test.cluster.stop(1).await.expect("stopped"), "by itself");
    let lost = escrow(&test, &[2, 3], 100, 2).await;
    let [moved, other] = [0, 1].map(|place| lost[place].1.key_id.to_string());
    let [from, to] = [0, 1].map(|place| lost[place].0.machine.to_string());
    done(&test.strongroom("officer", &[2, 3], &["machine", "lost", &from, "--reason", "stolen"]));
    done(&test.strongroom("officer", &[2, 3], &["key", "move", &moved, "--to", &to]));
    test.cluster.wait_settled(&[2, 3]).await.expect("both have them");
    recover_from_node_1(&mut test).await;

    done(&salvage(
        &test,
        "officer",
        &data(&test, 2),
        &test.cluster.layout().offline_identity(),
        &["--apply"],
    ));
    let reveal = |key| test.strongroom("helpdesk-advanced", &[1], &["reveal", key, "--reason", "locked out"]);
    refused(&reveal(&moved), 4, &["approv"]);
    done(&reveal(&other));
}

/// A cluster of one node, which has one key.
async fn one_node() -> TestCluster {
    let mut test = laid_out(&ClusterPlan { nodes: 1, members: 1, ..plan("") });
    test.cluster.form().await.expect("a cluster forms");
    escrow(&test, &[1], 1, 1).await;
    test
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_is_not_from_this_cluster_is_refused_unchanged() {
    let (test, mut other) = (one_node().await, one_node().await);
    let (disk, identity) = (data(&test, 1), test.cluster.layout().offline_identity());
    refused(&salvage(&test, "officer", &disk, &identity, &[]), 5, &["in use by another process"]);
    let nowhere = test.dir.path().join("nowhere");
    refused(
        &salvage(&test, "officer", &nowhere, &identity, &[]),
        1,
        &["contains no data of a Strongroom node"],
    );
    assert!(!nowhere.exists());

    assert!(other.cluster.stop(1).await.expect("stopped"), "by itself");
    let (disk, its_identity) = (data(&other, 1), other.cluster.layout().offline_identity());
    refused(
        &salvage(&test, "officer", &disk, &identity, &[]),
        2,
        &["this private key cannot decrypt the cluster's encryption keys"],
    );
    refused(&salvage(&test, "officer", &disk, &nowhere, &[]), 2, &["identity"]);
    let words = ["to another cluster", "the disk or backup belongs to cluster test"];
    refused(&salvage(&test, "officer", &disk, &its_identity, &["--apply"]), 5, &words);
}

/// A generic key that says it has `fingerprint`.
fn offered(n: u64, fingerprint: Vec<u8>) -> LostKey {
    let escrow = EscrowRequest {
        request_id: uuid::Uuid::new_v4().to_string(),
        machine: "PC-1".into(),
        volume: "C:".into(),
        kind: "generic".into(),
        key_id: key(n).to_string(),
        secret: b"s3cret".into(),
        ..EscrowRequest::default()
    };
    let kept = KeptKey {
        escrow: Some(escrow),
        state: "active".into(),
        escrowed_by: "spiffe://test/importer/importer".into(),
        ..KeptKey::default()
    };
    LostKey { key_id: key(n).to_string(), fingerprint, package_bytes: None, kept: Some(kept) }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_takes_back_no_secret_that_the_cluster_never_had() {
    let mut test = one_node().await;
    assert!(test.cluster.stop(1).await.expect("stopped"), "by itself");
    let identity =
        strongroom_node::seal::NodeKey::load(&test.cluster.layout().offline_identity()).expect("read");
    let copy = OfflineDisk::open(&data(&test, 1), identity.into());
    let mark = copy.expect("it opens").mark().to_vec();
    test.cluster.start(1).await.expect("it starts");
    test.cluster.wait_settled(&[1]).await.expect("it serves");

    let mut officer = EscrowServiceClient::new(test.channel("officer", 1).await);
    for (keyring, count, code) in [
        (&mark, 0, Code::InvalidArgument),
        (&mark, SALVAGED_PER_ENTRY_MAX + 1, Code::InvalidArgument),
        (&vec![0; 32], 1, Code::FailedPrecondition),
    ] {
        let keys = vec![offered(2, vec![0; 32]); count];
        let refused = officer.salvage(SalvageRequest { keyring: keyring.clone(), keys }).await;
        assert_eq!(refused.expect_err("refused").code(), code, "{count} keys");
    }
    let keys = vec![offered(2, vec![0; 32]), offered(3, vec![0; 31])];
    let answers =
        officer.salvage(SalvageRequest { keyring: mark, keys }).await.expect("answered").into_inner();
    for answer in &answers.answers {
        let Some(Answer::Refused(refused)) = &answer.answer else { panic!("{answer:?}") };
        assert_eq!(refused.field, "fingerprint");
    }
    assert_eq!(answers.answers.len(), 2);
}
