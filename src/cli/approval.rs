//! `strongroom approval`: reveals that need a second person.

use clap::Subcommand;
use serde_json::{Value, json};
use strongroom_domain::values::ids::Timestamp;
use strongroom_protocol::proto;
use strongroom_protocol::proto::json::JournalReport;
use uuid::Uuid;

use super::args::ConsistencyArgs;
use super::output::{facts, freshness};
use super::{Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(super) enum ApprovalCommand {
    /// Allow a reveal once.
    Grant {
        /// The id of the request, as `approval list` shows it.
        #[arg(value_name = "REQUEST_ID")]
        approval: Uuid,
    },
    /// List reveals that wait for a second person, or were approved and not used yet.
    List(ConsistencyArgs),
    /// Reject a reveal, also an approved one that was not used yet.
    Reject {
        /// The id of the request, as `approval list` shows it.
        #[arg(value_name = "REQUEST_ID")]
        approval: Uuid,
    },
}

impl ApprovalCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let client = global.client()?;
        let (approval, granted) = match self {
            Self::List(ConsistencyArgs { consistency }) => {
                let waiting = client.approvals(consistency).await?;
                return printer.result(&waiting, || text_of(&waiting));
            }
            Self::Grant { approval } => (approval, true),
            Self::Reject { approval } => (approval, false),
        };
        let decided = client.decide_approval(approval, granted).await?;
        printer.result(&decided_json(approval, granted, &decided), || {
            let decision = if granted { "granted: it can be used once" } else { "rejected" };
            format!("reveal {approval} is {decision}{}", decided_where(&decided))
        })
    }
}

fn decided_json(approval: Uuid, granted: bool, decided: &proto::DecideApprovalResponse) -> Value {
    json!({
        "approval": approval,
        "granted": granted,
        "journal": JournalReport::of(&decided.journal, decided.journal_sequence),
        "freshness": decided.freshness,
    })
}

/// Where a decision without a quorum counts, and how long.
fn decided_where(decided: &proto::DecideApprovalResponse) -> String {
    match (&decided.freshness, decided.journal_sequence) {
        (Some(freshness), 1..) => format!(
            "\n\nwithout a quorum: it counts at node {} alone, until a quorum answers;\nit is entry {} of its journal, not on record yet",
            freshness.node, decided.journal_sequence
        ),
        _ => String::new(),
    }
}

fn text_of(waiting: &proto::ListApprovalsResponse) -> String {
    let blocks: Vec<String> = waiting.approvals.iter().map(block).collect();
    let text =
        if blocks.is_empty() { "no reveal waits for approval".to_owned() } else { blocks.join("\n\n") };
    format!("{text}\n\n{}", freshness(waiting.freshness.as_ref()))
}

/// An approval with all its fields: the second person decides by them, above all by the reason.
fn block(approval: &proto::Approval) -> String {
    let proto::Approval {
        id,
        key_id,
        machine,
        asked_by,
        user,
        reason,
        asked_at_ms,
        expires_at_ms,
        granted_by,
        degraded,
    } = approval;
    let state = if granted_by.is_empty() { "waits".to_owned() } else { format!("granted by {granted_by}") };
    let counts = if *degraded { "at this node alone, until a quorum answers" } else { "at every node" };
    let user = if user.is_empty() { "not named" } else { user };
    facts(&[
        ("request", id.clone()),
        ("key", key_id.clone()),
        ("machine", machine.clone()),
        ("user", user.to_owned()),
        ("asked by", asked_by.clone()),
        ("reason", reason.clone()),
        ("asked", Timestamp(*asked_at_ms).to_string()),
        ("expires", Timestamp(*expires_at_ms).to_string()),
        ("state", state),
        ("counts", counts.to_owned()),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_approval_shows_all_that_the_decision_needs() {
        let approval = proto::Approval {
            id: "11111111-1111-4111-8111-111111111111".into(),
            key_id: "b0b1c2d3-0000-4000-8000-000000000001".into(),
            machine: "CEO-1".into(),
            asked_by: "spiffe://demo/helpdesk-advanced/desk2".into(),
            user: String::new(),
            reason: "forgotten PIN".into(),
            asked_at_ms: 1_700_000_000_000,
            expires_at_ms: 1_700_003_600_000,
            granted_by: String::new(),
            degraded: true,
        };
        let waiting = proto::ListApprovalsResponse { approvals: vec![approval], freshness: None };
        let text = text_of(&waiting);
        for said in [
            "CEO-1",
            "forgotten PIN",
            "helpdesk-advanced/desk2",
            "2023-11-14T23:13:20",
            "waits",
            "at this node alone",
        ] {
            assert!(text.contains(said), "{text}");
        }
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert!(text_of(&proto::ListApprovalsResponse::default()).starts_with("no reveal waits"));
    }

    #[test]
    fn a_decision_without_a_quorum_says_where_it_counts() {
        let freshness = proto::Freshness { node: 2, consistency: "quorum".into(), ..Default::default() };
        let mut decided = proto::DecideApprovalResponse { freshness: Some(freshness), ..Default::default() };
        assert_eq!(decided_where(&decided), "");
        assert_eq!(decided_json(Uuid::nil(), true, &decided)["journal"], Value::Null);
        (decided.journal, decided.journal_sequence) = ("0b".into(), 3);
        let text = decided_where(&decided);
        assert!(text.contains("at node 2 alone") && text.contains("entry 3 of its journal"), "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert_eq!(decided_json(Uuid::nil(), true, &decided)["journal"]["sequence"], 3);
    }
}
