use strongroom_domain::callers::source::RecordedSource;
use strongroom_domain::reveals::journal::{self, DegradedReveal, JournalEvent, Knowledge};
use strongroom_values::ids::{JournalPlace, KeyId, LogPosition, Timestamp};
use uuid::Uuid;

use super::*;
use crate::server::in_process::{Fixture, until};

fn decided_by(node: NodeId, sequence: u64, reason: &str) -> JournalEntry {
    let place = JournalPlace { journal: Uuid::from_u128(0xb), sequence };
    let reveal = DegradedReveal {
        request: RequestId(Uuid::from_u64_pair(1, sequence)),
        at: Timestamp(1),
        by: "spiffe://test/helpdesk-advanced/desk1".parse().unwrap(),
        source: RecordedSource { node, address: String::new() },
        key_id: KeyId(Uuid::from_u128(0xa1)),
        machine: None,
        user: None,
        reason: reason.to_owned(),
        denied: None,
        approval: None,
        knowledge: Knowledge {
            position: LogPosition { term: 1, index: 1 },
            quorum_age_ms: None,
            policy_version: 0,
        },
    };
    JournalEntry { place, previous: [0; 32], what: JournalEvent::Reveal(reveal) }
}

fn request(entries: &[&JournalEntry]) -> KeepJournalRequest {
    KeepJournalRequest { entries: entries.iter().map(|entry| format::encode(*entry).into()).collect() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_stores_only_valid_journal_entries_of_members() {
    let fixture = Fixture::new(1);
    fixture.initialize(1).await;
    let running = fixture.serve(1).await;
    let node = &running.node;
    until("the node leads", || node.leader() == Some(1)).await;
    let (valid, blank) = (decided_by(1, 1, "lost PIN"), decided_by(1, 2, " "));
    node.maintenance.degraded_reveals.keep_journal(1, &request(&[&blank, &valid])).await.unwrap();
    let kept = node.maintenance.degraded_reveals.journal.told();
    assert!(!kept.contains(&blank), "it could never be recorded, and would wait for ever");
    let record = journal::reconciled(&node.view().unwrap(), &valid).unwrap();
    assert!(kept.contains(&valid) || record.is_some());

    let unknown = decided_by(9, 3, "lost PIN");
    for (sender, entry) in [(1, &unknown), (9, &valid)] {
        let refused =
            node.maintenance.degraded_reveals.keep_journal(sender, &request(&[entry])).await.unwrap_err();
        assert!(matches!(refused, NodeError::Invalid(_)), "{refused}");
    }
    assert!(!node.maintenance.degraded_reveals.journal.told().contains(&unknown));
    running.stop().await;
}
