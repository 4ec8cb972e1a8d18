//! Membership changes among nodes in this process, interrupted at points that no command can reach.

use std::collections::BTreeSet;

use tokio::sync::mpsc;

use super::*;
use crate::server::in_process::{Fixture, Running, add, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_completes_its_own_demotion_hands_over_to_a_voter() {
    let fixture = Fixture::new(3);
    let [first, second, third] = fixture.three().await;
    {
        // Simulates a leader that died while it was taking its own vote.
        let (caller, _progress) = mpsc::channel(1);
        let guard = first.node.membership_lock().operator(&caller).await.unwrap();
        first.node.membership.enter_joint(BTreeSet::from([2, 3])).await.unwrap();
        assert_eq!(first.node.leader(), Some(1));
        drop(guard);
    }
    for Running { node, .. } in [&first, &second, &third] {
        until("one of the voters leads", || {
            let members = node.membership.member_ids();
            members.voters == BTreeSet::from([2, 3])
                && members.learners == BTreeSet::from([1])
                && members.leader.is_some_and(|leader| leader != 1)
        })
        .await;
    }
    for running in [first, second, third] {
        running.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_may_be_outdated_admits_nobody() {
    let fixture = Fixture::new(4);
    let [first, second, third] = fixture.three().await;
    fixture.initialize(4).await;
    let stranger = fixture.serve(4).await;
    until("node 4 leads its own cluster", || stranger.node.leader() == Some(4)).await;
    let address = fixture.config(4).advertise.peer;

    let outcome = add(&first.node, &address).await;
    assert!(matches!(outcome, Err(NodeError::Change(_))), "it belongs to another cluster: {outcome:?}");
    // A leader that cannot confirm its leadership may have an outdated register.
    second.stop().await;
    third.stop().await;
    let outcome = add(&first.node, &address).await;
    assert!(matches!(outcome, Err(NodeError::NoQuorum(_) | NodeError::NotLeader(_))), "{outcome:?}");
    first.stop().await;
    stranger.stop().await;
}
