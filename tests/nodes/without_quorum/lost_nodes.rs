//! The journals of nodes that are lost, removed or replaced.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::trail::AuditEvent;
use strongroom_protocol::proto::membership_change::Change;
use strongroom_protocol::proto::replace_member::Replacement;
use strongroom_protocol::proto::{FindRequest, MembershipChange, RemoveMember, ReplaceMember};
use strongroom_store::quarantine::{Cause, Quarantine, QuarantineNote, Stage};
use strongroom_trail::ChainHead;
use strongroom_values::ids::NodeId;

use super::{approvals, asked_for, escrow, set_policy};
use crate::common::steps::signal;
use crate::common::trail::*;
use crate::common::*;

const FIVE: [NodeId; 5] = [1, 2, 3, 4, 5];

/// Five voters, which have keys 1 and 2.
async fn five_nodes() -> TestCluster {
    let dir = tempfile::tempdir().expect("a directory for the test");
    let five = strongroom_local_cluster::ClusterPlan { nodes: 5, members: 5, ..plan("") };
    let mut cluster = strongroom_local_cluster::LocalCluster::open_or_create(dir.path(), &five, program())
        .expect("a layout");
    cluster.form().await.expect("a cluster forms");
    let test = TestCluster { cluster, dir };
    escrow(&test, &FIVE, 1..3).await;
    test
}

/// The node that got a copy of the reveal is removed too, before it can hand that over. It then has the only copy.
#[tokio::test(flavor = "multi_thread")]
async fn a_removed_node_hands_over_the_reveals_of_a_lost_node() {
    let mut test = five_nodes().await;
    test.cluster.wait_settled(&FIVE).await.expect("all have it");
    let rest = [1, 2, 3];
    for node in rest {
        test.cluster.kill(node).await.expect("killed");
    }
    let desk = test.client("helpdesk-advanced", &[4]);
    assert_eq!(consistency(&desk.recover(key(1), "told", None).await.expect("shown")), "degraded");
    test.cluster.kill(4).await.expect("lost for ever");
    test.cluster.kill(5).await.expect("down");
    for node in rest {
        test.cluster.start(node).await.expect("comes back");
    }
    for node in [4, 5] {
        let remove = Change::Remove(RemoveMember { node });
        let change = MembershipChange { change: Some(remove), any_voter_count: true, ..Default::default() };
        let operator = test.client("operator", &rest);
        let mut steps = operator.change_membership(&change).await.expect("begun");
        while steps.next().await.expect("it goes on").is_some() {}
    }
    test.cluster.start(5).await.expect("the process runs");
    let deadline = Instant::now() + ON_RECORD;
    let desk = test.client("helpdesk-advanced", &rest);
    let request = FindRequest { key_id_prefix: key(1).to_string(), ..FindRequest::default() };
    while desk.find(&request).await.expect("found").keys[0].state != "disclosed" {
        assert!(Instant::now() < deadline, "what the removed node was told is not handed over");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    all_on_record(&test, &rest).await;
    test.cluster.wait_settled(&rest).await.expect("settled");
    test.cluster.stop(1).await.expect("stopped");
    let records = audit_of(&test, 1).await;
    assert_eq!(shown(&records), BTreeMap::from([("told".to_owned(), 1)]));
    let decided_by = records.iter().find_map(|record| match &record.event {
        AuditEvent::Reveals(RevealEvent::RevealReconciled { reveal, .. }) => Some(reveal.source.node),
        _ => None,
    });
    assert_eq!(decided_by, Some(4));
}

/// Five voters, of which two are left; one of those reveals, tells the other, and is lost for ever.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn reveals_of_a_lost_node_are_audited_once_even_if_it_returns() {
    let mut test = five_nodes().await;
    let marked = format!(r#"{{"approval": {{"machines": ["{}"]}}}}"#, deposit(2).machine);
    set_policy(&test, &FIVE, &marked).await;
    test.cluster.wait_settled(&FIVE).await.expect("all have it");
    for node in [1, 2, 3] {
        test.cluster.kill(node).await.expect("killed");
    }
    let recovered =
        test.client("helpdesk-advanced", &[4]).recover(key(1), "told", None).await.expect("shown");
    assert_eq!(consistency(&recovered), "degraded");
    // Told before it was shown.
    let status = test.client("operator", &[5]).status().await.expect("status");
    assert_eq!((of(&status, 4).journal_own, of(&status, 5).journal_told), (1, 1));
    // An approval counts at the node where it was asked for: whoever decides finds it, and it is used there alone.
    let recover = ["recover", &key(2).to_string(), "--reason", "marked"];
    let asked = asked_for(&failure(&test.strongroom("helpdesk-advanced", &[4], &recover)).1);
    let granted = test.strongroom("officer", &[5, 4], &["approval", "grant", &asked]);
    assert!(granted.status.success(), "{}", String::from_utf8_lossy(&granted.stderr));
    let elsewhere = asked_for(&failure(&test.strongroom("helpdesk-advanced", &[5], &recover)).1);
    assert_ne!(elsewhere, asked, "node 5 was told of it, and has it asked for anew");
    test.cluster.kill(4).await.expect("lost");
    test.cluster.kill(5).await.expect("killed: it keeps it over a restart");
    let rest = [1, 2, 5];
    for node in rest {
        test.cluster.start(node).await.expect("comes back");
    }
    all_on_record(&test, &rest).await;
    test.cluster.start(4).await.expect("comes back after all");
    let four = [1, 2, 4, 5];
    all_on_record(&test, &four).await;
    test.cluster.wait_settled(&four).await.expect("settled");
    test.cluster.stop(4).await.expect("stopped");
    let records = audit_of(&test, 4).await;
    assert_eq!(shown(&records), BTreeMap::from([("told".to_owned(), 1)]));
    let entries = approvals(&records);
    assert!(entries.values().all(|(times, _)| *times == 1), "{entries:?}");
    let mut says: Vec<String> = entries.into_values().map(|(_, says)| says).collect();
    says.sort();
    let mut expected = [
        "shown ".to_owned(),
        format!("asked {asked}"),
        format!("granted {asked}"),
        format!("asked {elsewhere}"),
    ];
    expected.sort();
    assert_eq!(says, expected);
}

/// A node is cut off, reveals a key, and is killed and replaced. It is no longer a member when it returns.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_replaced_node_hands_over_its_journal_even_in_quarantine() {
    let mut test = three_of(4, "").await;
    escrow(&test, &ALL, 1..3).await;
    test.cluster.wait_settled(&ALL).await.expect("all have it");
    for node in [2, 3] {
        signal(&test, node, Signal::STOP);
    }
    let desk = test.client("helpdesk-advanced", &[1]);
    let recovered = desk.recover(key(1), "cut off", None).await.expect("shown");
    assert_eq!(consistency(&recovered), "degraded");
    test.cluster.kill(1).await.expect("killed");
    for node in [2, 3] {
        signal(&test, node, Signal::CONT);
    }
    test.cluster.start(4).await.expect("a new node");
    let address = test.cluster.layout().node(4).expect("a node").peer_address();
    let replace = ReplaceMember { old: 1, replacement: Some(Replacement::PeerAddress(address)) };
    let change = MembershipChange { change: Some(Change::Replace(replace)), ..Default::default() };
    let operator = test.client("operator", &[2, 3]);
    let mut steps = operator.change_membership(&change).await.expect("begun");
    while steps.next().await.expect("it goes on").is_some() {}
    let members = [2, 3, 4];
    test.cluster.wait_settled(&members).await.expect("three again");

    // Whatever else is wrong with it.
    let note = QuarantineNote::open(&data(&test, 1).join("quarantine.json")).expect("none yet");
    let (cause, stage) = (Cause::Scrub, Stage::Waiting);
    note.set(Quarantine { cause, index: 1, since_ms: 1, stage }).expect("quarantined");
    test.cluster.start(1).await.expect("the process runs");
    let deadline = Instant::now() + ON_RECORD;
    // The reveal itself may be audited without it: that was proposed too.
    let entry = entry_of(&recovered);
    while !named(&audit_after(&test, 2, ChainHead::default()).await).contains_key(&entry) {
        assert!(Instant::now() < deadline, "the journal of a node that was removed is not handed over");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let refused = test.client("helpdesk-advanced", &[1]).recover(key(2), "removed", None).await;
    assert!(refused.is_err(), "it shows nothing any more");
    all_on_record(&test, &members).await;
    test.cluster.wait_settled(&members).await.expect("settled");
    test.cluster.stop(4).await.expect("stopped");
    assert_eq!(shown(&audit_of(&test, 4).await), BTreeMap::from([("cut off".to_owned(), 1)]));
}
