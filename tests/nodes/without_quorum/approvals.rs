//! Approvals that are asked for, granted and used without a quorum.

use std::collections::BTreeMap;

use serde_json::Value;
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::trail::AuditEvent;
use strongroom_protocol::proto::Consistency;
use strongroom_values::ids::NodeId;

use super::{approvals, asked_for, escrow, set_policy};
use crate::common::trail::*;
use crate::common::*;

async fn power_cut(test: &mut TestCluster, node: NodeId) {
    test.cluster.kill(node).await.expect("killed");
    test.cluster.start(node).await.expect("comes back alone");
}

/// Asked for, granted by another and used once at the only node that is left, which dies after each step.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_approval_at_a_lone_survivor_is_used_and_audited_once() {
    let mut test = three_nodes().await;
    escrow(&test, &ALL, 1..2).await;
    set_policy(&test, &ALL, r#"{"without_quorum": "approve"}"#).await;
    test.cluster.wait_settled(&ALL).await.expect("all have it");
    // It led: what it would propose now might be committed after the heal.
    let alone = test.leader().await;
    let others: Vec<NodeId> = ALL.into_iter().filter(|id| *id != alone).collect();
    for node in &others {
        test.cluster.kill(*node).await.expect("killed");
    }
    let id = key(1).to_string();
    let recover = ["recover", &id, "--reason", "roof on fire"];
    let (code, error) = failure(&test.strongroom("helpdesk-advanced", &[alone], &recover));
    assert_eq!(code, 4, "{error}");
    assert!(
        error["message"].as_str().expect("words").contains(&format!("Only node {alone} has the request")),
        "{error}"
    );
    let asked = asked_for(&error);
    power_cut(&mut test, alone).await;

    let listed =
        test.client("officer", &[alone]).approvals(Consistency::Local).await.expect("listed").approvals;
    let [waits] = listed.as_slice() else { panic!("one waits: {listed:?}") };
    assert_eq!((&waits.id, waits.degraded, waits.granted_by.as_str()), (&asked, true, ""));
    let (code, error) =
        failure(&test.strongroom("helpdesk-advanced", &[alone], &["approval", "grant", &asked]));
    assert_eq!(code, 4, "{error}");
    assert!(error["message"].as_str().expect("words").contains("cannot approve your own request"), "{error}");
    power_cut(&mut test, alone).await;
    let (code, error) = failure(&test.strongroom("helpdesk-advanced", &[alone], &recover));
    assert_eq!((code, asked_for(&error)), (4, asked.clone()), "it waits still: {error}");

    let output = test.strongroom("officer", &[alone], &["approval", "grant", &asked]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let granted: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(
        (&granted["journal"]["sequence"], &granted["freshness"]["consistency"]),
        (&3.into(), &"degraded".into())
    );
    power_cut(&mut test, alone).await;

    let output = test.strongroom("helpdesk-advanced", &[alone], &recover);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let shown_once: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert!(deposit(1).secret.expose() == shown_once["secret"].as_str().expect("a secret").as_bytes());
    assert_eq!(
        (&shown_once["freshness"]["consistency"], &shown_once["journal"]["sequence"]),
        (&"degraded".into(), &4.into())
    );
    power_cut(&mut test, alone).await;

    let (code, error) = failure(&test.strongroom("helpdesk-advanced", &[alone], &recover));
    let again = asked_for(&error);
    assert_eq!(code, 4, "used once: {error}");
    assert_ne!(again, asked);
    let granted = test.strongroom("officer", &[alone], &["approval", "grant", &again]);
    assert!(granted.status.success(), "{}", String::from_utf8_lossy(&granted.stderr));
    power_cut(&mut test, alone).await;

    // With a quorum it is good for nothing, granted or not, and machines that are not marked need none.
    for node in others {
        test.cluster.start(node).await.expect("comes back");
    }
    all_on_record(&test, &ALL).await;
    let listed =
        test.client("officer", &[alone]).approvals(Consistency::Quorum).await.expect("listed").approvals;
    assert!(listed.is_empty(), "{listed:?}");
    let (code, error) = failure(&test.strongroom("officer", &ALL, &["approval", "grant", &again]));
    assert_eq!(code, 3, "{error}");
    test.cluster.wait_settled(&ALL).await.expect("settled");
    for node in ALL {
        assert!(test.cluster.stop(node).await.expect("stopped"), "by itself");
    }
    for node in ALL {
        let records = audit_of(&test, node).await;
        let entries: Vec<(usize, String)> = approvals(&records).into_values().collect();
        let expected = [
            format!("asked {asked}"),
            format!("denied {asked}"),
            format!("granted {asked}"),
            format!("shown {asked}"),
            format!("asked {again}"),
            format!("granted {again}"),
        ];
        assert_eq!(entries, expected.map(|says| (1, says)), "node {node}");
        assert_eq!(shown(&records), BTreeMap::from([("roof on fire".to_owned(), 1)]));
        let refused = records.iter().filter(|record| {
            matches!(&record.event, AuditEvent::Reveals(RevealEvent::ApprovalRefused { approval, .. }) if approval.to_string() == again)
        });
        assert_eq!(refused.count(), 1, "node {node}: what was tried after the heal is on record as well");
    }
}
