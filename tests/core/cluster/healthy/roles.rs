//! The rights of each role at the gRPC port.

use serde_json::json;
use strongroom_client::{ClientError, ExemptionDecision};
use strongroom_protocol::proto::{
    Consistency, FindRequest, GetComplianceRequest, ReadAuditRequest, ReportRequest,
};
use strongroom_values::ids::{KeyId, Role};
use uuid::Uuid;

use super::shared_cluster;
use crate::common::*;

#[tokio::test(flavor = "multi_thread")]
async fn each_role_can_do_over_the_ports_exactly_what_the_table_says() {
    let test = shared_cluster().await;
    let importer = test.client("importer", &ALL);
    let known = importer.escrow(&deposit(1)).await.expect("kept").key_id;
    // escrow, find, recover, custody, status, show the policy, set it, approve, list approvals, change the membership,
    // rotate the data key, read the audit trail, ask for checkpoints, ask what is owed, confirm a key
    let table = [
        (Role::Agent, "PC-00001", "x...x........xx"),
        (Role::Auditor, "ada", ".x.xxx.....xx.."),
        (Role::Helpdesk, "desk1", ".xxxxx........."),
        (Role::HelpdeskAdvanced, "desk2", ".xxxxx.xx......"),
        (Role::Importer, "imp", "x...x........xx"),
        (Role::Officer, "olga", ".x.xxxxxx.x...."),
        (Role::Operator, "ops", ".x.xxx...xx...."),
        (Role::SelfService, "CORP/user1", ".xx.x.........."),
    ];
    assert_eq!(table.len(), Role::ALL.len() - 1, "every role but nodes, which have a port of their own");
    for (node, (role, name, expected)) in ALL.iter().cycle().zip(table) {
        let client = test.client_as(role, name, *node);
        let user = deposit(1).user;
        let find = FindRequest { machine: deposit(1).machine.to_string(), ..FindRequest::default() };
        let dry_run = strongroom_protocol::proto::MembershipChange {
            dry_run: true,
            change: Some(strongroom_protocol::proto::membership_change::Change::Transfer(
                strongroom_protocol::proto::TransferLeader { to: None },
            )),
            ..Default::default()
        };
        let allowed = [
            let_in(client.escrow(&deposit(1)).await),
            let_in(client.find(&find).await),
            let_in(client.recover(known, "the table of roles", user.as_ref()).await),
            let_in(client.custody(known, None).await),
            let_in(client.status().await),
            let_in(client.policy(Consistency::Local).await),
            let_in(client.set_policy("{}", u64::MAX).await),
            let_in(client.decide_approval(Uuid::new_v4(), true).await),
            let_in(client.approvals(Consistency::Local).await),
            let_in(client.change_membership(&dry_run).await),
            let_in(client.rotate_keyring().await),
            let_in(client.read_audit(&ReadAuditRequest::default()).await),
            let_in(client.audit_checkpoints().await),
            let_in(client.rotation(&deposit(1).machine, 0).await),
            let_in(client.confirm_key(&deposit(1).machine, KeyId(Uuid::new_v4())).await),
        ];
        assert_eq!(String::from_iter(allowed), expected, "{role}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_role_has_exactly_its_rights_to_compliance_records() {
    let test = shared_cluster().await;
    let (machine, now) = (deposit(21).machine, strongroom_node::raft::now().to_string());
    let document =
        json!({"machine": machine.as_str(), "at": now, "policy": {"enforcement": "enforced"}, "volumes": []});
    let documents = [document.to_string()];
    let own_agent = test.client_as(Role::Agent, machine.as_str(), 1);
    own_agent.put_compliance(&documents[0]).await.expect("an agent reports on its own machine");
    // put, put many, get, report, recovery audit, request an exemption, decide about one, set the policy
    let table = [
        (Role::Agent, "PC-00022", "........"),
        (Role::Auditor, "alma", "..xxx..."),
        (Role::Helpdesk, "desk3", "..xx.x.."),
        (Role::HelpdeskAdvanced, "desk4", "..xx.x.."),
        (Role::Importer, "reports", "xx......"),
        (Role::Officer, "otto", "..xx..xx"),
        (Role::Operator, "ops2", "..xx.x.."),
    ];
    let get = GetComplianceRequest { machine: machine.to_string(), ..Default::default() };
    let report = |kind: &str| ReportRequest { report: kind.to_owned(), ..Default::default() };
    for (node, (role, name, expected)) in ALL.iter().cycle().zip(table) {
        let client = test.client_as(role, name, *node);
        let allowed = [
            succeeds(client.put_compliance(&documents[0]).await),
            succeeds(client.put_compliance_many(&documents).await),
            succeeds(client.compliance(&get).await),
            succeeds(client.report(&report("enterprise")).await),
            succeeds(client.report(&report("recovery-audit")).await),
            succeeds(client.request_exemption(&machine, "the table of roles", None).await),
            let_in(client.decide_exemption(&machine, Uuid::new_v4(), ExemptionDecision::Reject).await),
            let_in(client.set_compliance_policy("{}", u64::MAX).await),
        ];
        assert_eq!(String::from_iter(allowed), expected, "{role}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_end_user_sees_only_keys_of_machines_that_know_that_user() {
    let test = shared_cluster().await;
    let importer = test.client("importer", &ALL);
    let (own, foreign) = (
        importer.escrow(&deposit(11)).await.expect("kept"),
        importer.escrow(&deposit(12)).await.expect("kept"),
    );
    assert_ne!(deposit(11).user, deposit(12).user);
    let user = test.client_as(Role::SelfService, "corp/USER11", 2);
    let status = user.status().await.expect("the status");
    assert!(!status.health.is_empty() && status.warnings.is_empty() && status.nodes.len() == ALL.len());
    for node in status.nodes {
        let (id, zone, api_address) = (node.id, node.zone.clone(), node.api_address.clone());
        assert!(!api_address.is_empty(), "a client finds its zone by the address");
        assert_eq!(
            node,
            strongroom_protocol::proto::NodeStatus { id, zone, api_address, ..Default::default() }
        );
    }
    let find = |machine: &str| FindRequest {
        machine: machine.to_owned(),
        consistency: Consistency::Quorum.into(),
        ..FindRequest::default()
    };
    let found = user.find(&find(own.machine.as_str())).await.expect("found");
    assert_eq!(found.keys.len(), 1);
    let found = user.find(&find(foreign.machine.as_str())).await.expect("answered");
    assert!(found.keys.is_empty(), "not even that there is one");
    let everything = FindRequest { user: String::new(), ..FindRequest::default() };
    let found = user.find(&everything).await.expect("one's own keys, if nothing else is asked");
    assert!(found.keys.iter().all(|key| key.machine == own.machine.as_str()) && !found.keys.is_empty());
    let another = FindRequest { user: r"CORP\user12".to_owned(), ..FindRequest::default() };
    let found = user.find(&another).await.expect("answered");
    assert!(found.keys.is_empty(), "another user's machine: {found:?}");

    user.recover(own.key_id, "locked out", None).await.expect("one's own key");
    let refused = user.recover(foreign.key_id, "locked out", None).await.expect_err("somebody else's");
    let unknown = user.recover(KeyId(Uuid::new_v4()), "locked out", None).await.expect_err("nobody's");
    assert_eq!(refused.to_string(), unknown.to_string(), "one cannot tell one from the other");
}

/// As [`let_in`], for a valid request, which must succeed unless it is denied.
fn succeeds<T>(answer: Result<T, ClientError>) -> char {
    match answer {
        Ok(_) => 'x',
        Err(ClientError::Denied(_)) => '.',
        Err(other) => panic!("neither done nor denied: {other}"),
    }
}

/// The mark in a table: `x` if the request was authorised, whatever its result, and `.` if it was denied.
fn let_in<T>(answer: Result<T, ClientError>) -> char {
    match answer {
        Ok(_) | Err(ClientError::NotFound(_) | ClientError::Conflict(_) | ClientError::Invalid(_)) => 'x',
        Err(ClientError::Denied(_)) => '.',
        Err(other) => panic!("neither done nor denied: {other}"),
    }
}
