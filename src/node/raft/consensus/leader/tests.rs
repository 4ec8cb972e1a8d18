use strongroom_domain::callers::source::RecordedSource;
use strongroom_domain::dispatch::{Action, Command};
use strongroom_domain::reveals::Reveal;
use strongroom_values::ids::{Identity, KeyId, RequestId};
use uuid::Uuid;

use super::*;
use crate::raft::Node;
use crate::server::in_process::{Fixture, until};

fn reveal(through: &Node, by: &str) -> Command {
    let by: Identity = by.parse().unwrap();
    let reveal = Reveal { key_id: KeyId(Uuid::new_v4()), user: None, reason: "lost PIN".to_owned() };
    Command {
        request: RequestId(Uuid::new_v4()),
        at: crate::raft::now(),
        by,
        source: RecordedSource { node: through.options().id, address: "192.0.2.1:1".to_owned() }.into(),
        action: Action::Reveal(reveal),
    }
}

/// If a node took a refusal for the lack of a quorum, it would reveal the key by itself.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_by_the_leader_is_not_reported_as_a_missing_quorum() {
    let fixture = Fixture::new(3);
    let [first, second, third] = fixture.three().await;
    until("node 2 knows the leader", || second.node.leader_in_contact() == Some(1)).await;

    // The leader has no memory left for commands.
    let held = first.node.core.proposals.acquire_many(u32::try_from(PROPOSALS_MAX_KIB).unwrap()).await;
    let desk = reveal(&second.node, "spiffe://test/helpdesk-advanced/desk2");
    let answer = second.node.propose_within(&desk, Duration::from_millis(500)).await;
    assert!(matches!(&answer, Err(NodeError::Declined(why)) if why.contains("overloaded")), "{answer:?}");
    drop(held);
    second.node.propose(&desk).await.unwrap();
    for running in [first, second, third] {
        running.stop().await;
    }
}
