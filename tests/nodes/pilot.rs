//! A pilot of the agents, as the cluster sees it: what they may change, what they report, and unusual recoveries.

use std::process::Output;
use std::time::Duration;

use serde_json::{Value, json};
use strongroom_client::{ClientError, Deposit};
use strongroom_domain::computers::reported::DeviceError;
use strongroom_domain::computers::reported::agent::{AgentReport, HardwareTest};
use strongroom_node::raft::now;
use strongroom_protocol::proto::Consistency;
use strongroom_values::ids::{MachineId, NodeId};
use strongroom_values::requirements::MayChange;

use crate::common::network::{Cut, three_nodes_on_a_network};
use crate::common::*;

const PC: &str = "PC-0001";
const STOPPED: &str = r#"{"enforce": true, "groups": [{"group": "pilot", "may_change": "nothing"}]}"#;

fn pc() -> MachineId {
    PC.parse().expect("a name")
}

/// Makes the group `pilot`.
async fn prepare(test: &TestCluster, nodes: &[NodeId]) {
    test.client("officer", nodes).set_policy(r#"{"groups": {"pilot": ["PC-0001"]}}"#, 0).await.expect("set");
}

#[track_caller]
fn text(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[track_caller]
fn parsed(output: Output) -> Value {
    serde_json::from_str(&text(output)).expect("JSON")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_officer_stops_a_group_and_no_older_file_releases_it() {
    let test = one_node().await;
    prepare(&test, &[1]).await;
    let [agent, officer] = ["agent-PC-0001", "officer"].map(|name| test.client(name, &[1]));
    let folder = tempfile::tempdir().expect("a folder");
    let set = |policy: &str| {
        let file = folder.path().join("policy.json");
        std::fs::write(&file, policy).expect("written");
        test.strongroom("officer", &[1], &["compliance", "policy", "set", file.to_str().expect("a path")])
    };
    let told = async |known| agent.agent_requirements(&pc(), known).await.expect("told").may_change;
    text(set(STOPPED));
    assert_eq!(told(None).await, Some(MayChange::Nothing));
    let older = agent.show_requirements(PC).await.expect("told");
    assert!(!older.enforce && older.exempt, "as an agent of 0.2.0 asks");
    assert!(!agent.agent_requirements(&pc(), None).await.expect("told").is_exempt);
    let show =
        |more: &[&str]| test.strongroom("auditor", &[1], &[&["compliance", "policy", "show"], more].concat());
    assert_eq!(parsed(show(&[]))["policy"]["groups"][0]["may_change"], "nothing");
    assert_eq!(parsed(show(&["--machine", PC]))["may_change"], "nothing");
    assert_eq!(parsed(show(&["--machine", "PC-2"])).get("may_change"), Some(&Value::Null));
    assert!(text(test.strongroom("auditor", &[1], &["audit", "export"])).contains("may_change"));

    let older = r#"{"enforce": true}"#;
    assert_eq!(failure(&set(older)).0, 2);
    let refused = officer.set_compliance_policy(older, 1).await;
    assert!(matches!(&refused, Err(ClientError::Invalid(_))), "{refused:?}");
    assert_eq!(told(None).await, Some(MayChange::Nothing));

    text(set(r#"{"enforce": true, "may_change": null}"#));
    assert_eq!(told(Some(MayChange::Nothing)).await, None);
    let stored = officer.compliance_policy(Consistency::Quorum).await.expect("shown").policy;
    assert!(!stored.contains("may_change"), "a program of 0.2.0 can read it again: {stored}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lags_releases_no_agent() {
    let (test, network) = three_nodes_on_a_network("").await;
    prepare(&test, &ALL).await;
    let behind = others(test.leader().await)[0];
    let (agent, officer) = (test.client("agent-PC-0001", &[behind]), test.client("officer", &others(behind)));
    let told = async |known| agent.agent_requirements(&pc(), known).await.expect("told").may_change;
    officer.set_compliance_policy(r#"{"may_change": "everything"}"#, 0).await.expect("set");
    test.cluster.wait_settled(&ALL).await.expect("settled");
    assert_eq!(told(Some(MayChange::Everything)).await, Some(MayChange::Everything));
    network.isolate(behind, Cut::Silent);
    officer.set_compliance_policy(r#"{"may_change": "nothing"}"#, 1).await.expect("set");
    assert_eq!(told(Some(MayChange::Nothing)).await, Some(MayChange::Nothing));
    let first = tokio::time::timeout(Duration::from_secs(2), agent.agent_requirements(&pc(), None)).await;
    assert!(!matches!(first, Ok(Ok(_))), "{first:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_readiness_and_an_unusual_recovery_reach_the_reports() {
    let test = one_node().await;
    prepare(&test, &[1]).await;
    test.client("officer", &[1]).set_compliance_policy(STOPPED, 0).await.expect("set");
    let agent = test.client("agent-PC-0001", &[1]);
    agent.escrow(&Deposit { machine: pc(), ..deposit(1) }).await.expect("kept");
    let put = async |own: &AgentReport| {
        let document = json!({
            "machine": PC, "at": now().to_string(), "tpm": "ready", "policy": {"enforcement": "enforced"},
            "error": {"code": DeviceError::NEEDS_PERSON},
            "volumes": [{"volume": "C:", "kind": "os", "protection": "on", "conversion": "encrypted"}],
        });
        agent.put_agent_report(&document.to_string(), &own.to_json()).await.expect("stored").index
    };
    let error = |code| DeviceError { code, text: "C: failed".to_owned() };
    let mut own = AgentReport {
        errors: vec![error(DeviceError::NEEDS_PERSON), error(DeviceError::TPM_DOES_NOT_OPEN)],
        changed_at: Some(now()),
        hardware_test: HardwareTest::Failed,
        ..AgentReport::default()
    };
    put(&own).await;
    // Only what the agent says of itself is new.
    own.would_do.push("D: encrypt".to_owned());
    put(&own).await;
    put(&own).await;
    let run = |arguments: &[&str]| test.strongroom("auditor", &[1], arguments);
    let shown = &parsed(run(&["compliance", "get", PC]))["agent"];
    assert_eq!(
        [&shown["errors"][1]["code"], &shown["would_do"], &shown["tpm"], &shown["hardware_test"]],
        [&json!(DeviceError::TPM_DOES_NOT_OPEN), &json!(["D: encrypt"]), &json!("ready"), &json!("failed")]
    );

    test.client("helpdesk-advanced", &[1]).recover(key(1), "locked out", None).await.expect("shown");
    // The census makes a report of the present, and a pass over the tables one with a time.
    let at = now().to_string();
    for time in [&[][..], &["--at", &at]] {
        let report =
            |more: &[&str]| text(run(&[&["report", "findings", "--format", "csv"], more, time].concat()));
        let (all, only) = (report(&[]), report(&["--finding", "unusual-recovery"]));
        assert!(all.contains("tpm-does-not-open") && all.contains("unusual-recovery"), "{all}");
        assert!(only.lines().count() == 2 && only.contains("unusual-recovery"), "{only}");
    }
    let trail = text(run(&["audit", "export"]));
    let record = trail.lines().find(|line| line.contains(r#""event":"unusual-recovery""#)).expect("a record");
    assert!(record.contains("after-change") && record.contains("pilot"), "{record}");
}
