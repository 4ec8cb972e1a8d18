//! Reveals without a quorum. Any surviving node shows keys, but never without a journal entry. After the heal, each
//! reveal is audited exactly once. The tests use real processes and `kill -9`.

mod approvals;
mod journal;
mod lost_nodes;
mod outages;

use std::collections::BTreeMap;

use serde_json::Value;
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_values::ids::{JournalPlace, NodeId};

use crate::common::*;

async fn escrow(test: &TestCluster, nodes: &[NodeId], keys: std::ops::Range<u64>) {
    let importer = test.client("importer", nodes);
    for n in keys {
        importer.escrow(&deposit(n)).await.expect("kept");
    }
}

/// The audited approvals without a quorum, in journal order: how often each entry is audited, and what it says.
fn approvals(records: &[AuditRecord]) -> BTreeMap<JournalPlace, (usize, String)> {
    let mut found: BTreeMap<JournalPlace, (usize, String)> = BTreeMap::new();
    for record in records {
        let (place, says) = match &record.event {
            AuditEvent::Reveals(RevealEvent::ApprovalAskReconciled { place, ask }) => {
                (place, format!("asked {}", ask.approval))
            }
            AuditEvent::Reveals(RevealEvent::ApprovalDecisionReconciled { place, decision }) => {
                let outcome = match (&decision.denied, decision.granted) {
                    (Some(_), _) => "denied",
                    (None, true) => "granted",
                    (None, false) => "rejected",
                };
                (place, format!("{outcome} {}", decision.approval))
            }
            AuditEvent::Reveals(RevealEvent::RevealReconciled { place, reveal }) => {
                let approval = reveal.approval.map(|approval| approval.to_string()).unwrap_or_default();
                (place, format!("shown {approval}"))
            }
            _ => continue,
        };
        found.entry(*place).or_insert((0, says)).0 += 1;
    }
    found
}

/// The id in the command that a denied reveal asks another person to run.
#[track_caller]
fn asked_for(error: &Value) -> String {
    let hint = error["hint"].as_str().expect("a hint");
    let command = hint.split('`').nth(1).expect("the command to run");
    command.strip_prefix("strongroom approval grant ").expect("a grant").to_owned()
}

async fn set_policy(test: &TestCluster, nodes: &[NodeId], policy: &str) {
    test.client("officer", nodes).set_policy(policy, 0).await.expect("set");
}
