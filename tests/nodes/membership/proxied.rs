//! Membership changes that a follower forwards to the leader.

use rustix::process::Signal;
use strongroom_client::ClientError;
use strongroom_protocol::proto::MembershipChange;

use crate::common::steps::*;
use crate::common::*;

/// Nobody is elected while the leader is silent for a moment.
const PATIENT: &str = "[raft]\nelection_min_ms = 60000\nelection_max_ms = 61000\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_stops_lets_go_of_the_change_it_passes_on() {
    let mut test = three_of(3, &format!("{PATIENT}{WAITS_LONG}")).await;
    let leader = test.leader().await;
    let follower = ALL.into_iter().find(|id| *id != leader).expect("three nodes");
    let other = ALL.into_iter().find(|id| ![leader, follower].contains(id)).expect("three nodes");

    // A leader that says nothing more: the change is under way for as long as this test likes.
    signal(&test, leader, Signal::STOP);
    let change = MembershipChange { change: Some(transfer(other)), ..MembershipChange::default() };
    let mut steps = test.client("operator", &[follower]).change_membership(&change).await.expect("taken");
    let asked = tokio::spawn(async move { steps.next().await });

    assert!(test.cluster.stop(follower).await.expect("stopped"), "it ends by itself, with success");
    let error = asked.await.expect("ran").expect_err("nobody knows what becomes of the change");
    signal(&test, leader, Signal::CONT);
    assert!(matches!(error, ClientError::Temporary(_)), "exit code 75: {error:?}");
    assert!(error.to_string().contains("is stopping"), "{error}");

    // Nothing is left behind that keeps it from starting, or the change from being made.
    test.cluster.start(follower).await.expect("its data directory is free");
    test.cluster.wait_settled(&ALL).await.expect("it follows again");
    repeat(&test, &ALL, &["transfer", &other.to_string()]).await;
}
