//! Membership changes among nodes in this process, interrupted at points that no command can reach.

use std::collections::BTreeSet;

use strongroom_domain::cluster::NodeRecord;
use strongroom_domain::cluster::members::AdmitNode;
use strongroom_domain::dispatch::{Action, Command, Reply};
use tokio::sync::mpsc;

use super::*;
use crate::raft::consensus::KeyringChange;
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_registered_without_the_keyring_gets_it_when_it_is_added_again() {
    let fixture = Fixture::new(2);
    fixture.initialize(1).await;
    let (first, second) = (fixture.serve(1).await, fixture.serve(2).await);
    let (leader, address) = (&first.node, fixture.config(2).advertise.peer);
    until("node 1 leads", || leader.leader_in_contact() == Some(1)).await;
    let Candidate { id, member, recipient } = leader.membership.candidate(&address).await.unwrap();
    let node = NodeRecord {
        id,
        peer_address: member.peer_address,
        api_address: member.api_address,
        zone: member.zone,
        storage: member.storage,
        recipient,
        admitted_at: crate::raft::now(),
    };
    // Simulates a leader that died after the command that only asks for a second person was granted.
    let stand_in = NodeRecord { recipient: leader.recipient(), ..node.clone() };
    let keyring = leader.resealed(KeyringChange::Joins(stand_in)).await.unwrap();
    let command = Command {
        by: "spiffe://test/operator/ops".parse().unwrap(),
        ..leader.own_command(Action::AdmitNode(AdmitNode { node, keyring }))
    };
    let committed = leader.propose(&command).await.unwrap();
    assert_eq!(committed.reply, Reply::Done);
    leader.wait_applied(committed.position.index).await.unwrap();

    add(leader, &address).await.unwrap();
    until("node 2 opens the keyring", || second.node.keyring().is_ok()).await;
    second.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_elected_again_during_a_handover_asks_its_successor_again() {
    let fixture = Fixture::configured(1, "[raft]\nelection_max_ms = 2000\n");
    fixture.initialize(1).await;
    let running = fixture.serve(1).await;
    let node = &running.node;
    until("node 1 leads", || node.leader_in_contact() == Some(1)).await;
    // Node 2 does not exist, so each request ends in an election that node 1 wins.
    let elections = async {
        for _ in 0..2 {
            let term = node.metrics().current_term;
            until("it stands again", || node.metrics().current_term > term).await;
        }
    };
    tokio::select! {
        () = elections => {}
        outcome = node.membership.hand_over_to(2) => panic!("it has asked only once: {outcome:?}"),
    }
    running.stop().await;
}
