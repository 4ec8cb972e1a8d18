//! The clocks of running nodes jump forward and back, by hours and days.
//!
//! Limits and approvals use the timestamps of commands, which never go back. One timestamp from a fast clock would
//! freeze all later ones, and keep a grant valid for too long (see `raft::admission::clock_skew`). Leases and quorum
//! reads use the monotonic clock.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use strongroom_local_cluster::LocalClusterError;
use strongroom_node::raft::admission::clock_skew::CLOCK_BOUND;
use strongroom_values::ids::Timestamp;

use crate::common::*;
use crate::nemesis::failing_disk::all_have;
use crate::nemesis::faults::exited_for_early_clock;
use crate::nemesis::trial::Trial;

/// By how much the leader's clock jumps, in seconds. Set back further than certificates are old it takes nobody's any more.
const JUMPS_SECONDS: [i64; 3] = [2 * 3_600, -3 * 3_600, 20 * 24 * 3_600];
/// How far its clock is ahead of the others', as a node's metrics have it.
const AHEAD: &str = "strongroom_clock_ahead_seconds";
/// How much of a jump a node may miss, in seconds: the time that an answer takes.
const MISSED_SECONDS: f64 = 2.0;

/// The leader's clock jumps: it says so, hands the leadership over and stamps nothing, while the others go on, by the right
/// time. Set right, it takes part as before. Quorum reads see all that was acknowledged, all the while.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_clock_jumps_stamps_no_command() {
    let trial = Trial::without_disks("").await;
    let began = now();
    let load = Load::start(&trial.test, 4).with_readers(&trial.test, &ALL);
    load.progress(20).await;
    for ahead in JUMPS_SECONDS {
        let node = trial.test.leader().await;
        let shows = |holds: fn(f64, f64) -> bool| {
            move |_: u16, page: &str| metric(page, AHEAD).is_some_and(|shown| holds(shown, ahead as f64))
        };
        trial.shims[&node].set_clock(ahead);
        trial
            .test
            .wait_for_page(node, "/metrics", shows(|shown, ahead| (shown - ahead).abs() < MISSED_SECONDS))
            .await;
        let rest = others(node);
        let elsewhere = trial.test.cluster.wait_for("another leader", SOON, &rest, |status| {
            status.leader.is_some_and(|leader| leader != node)
        });
        elsewhere.await.expect("it hands over");
        load.progress(20).await;
        trial.shims[&node].set_clock(0);
        trial
            .test
            .wait_for_page(node, "/metrics", shows(|shown, _| shown.abs() < CLOCK_BOUND.as_secs_f64()))
            .await;
        trial.test.cluster.wait_settled(&ALL).await.expect("settled, with equal digests");
        load.progress(20).await;
    }
    assert_right_times(&trial, load, began).await;
}

/// The leader is left alone, and its clock jumps. Clients keep asking it while a second voter returns.
#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_jumps_during_an_outage_moves_no_cluster_time() {
    let mut trial = Trial::without_disks("").await;
    let began = now();
    let load = Load::start(&trial.test, 4);
    load.progress(20).await;
    let node = trial.test.leader().await;
    for other in others(node) {
        trial.test.cluster.kill(other).await.expect("killed");
    }
    trial
        .test
        .cluster
        .wait_for("no leader", SOON, &[node], |status| status.leader.is_none())
        .await
        .expect("it is alone");
    trial.shims[&node].set_clock(JUMPS_SECONDS[0]);
    for other in others(node) {
        trial.test.cluster.start(other).await.expect("comes back");
        load.progress(20).await;
    }
    trial.shims[&node].set_clock(0);
    assert_right_times(&trial, load, began).await;
}

/// A host boots with its clock in the past, as after a flat battery, and synchronises it later.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_starts_before_its_certificate_is_valid_asks_to_be_restarted() {
    let mut trial = Trial::without_disks("").await;
    trial.test.cluster.kill(3).await.expect("killed");
    trial.shims[&3].set_clock(JUMPS_SECONDS[1]);
    let started = trial.test.cluster.start(3).await;
    let Err(LocalClusterError::NodeEnded { how, tail, .. }) = started else { panic!("{started:?}") };
    assert!(exited_for_early_clock(&how, &tail), "{how}: {tail}");

    trial.shims[&3].set_clock(0);
    trial.test.cluster.start(3).await.expect("it starts with the right time");
    trial.test.cluster.wait_settled(&ALL).await.expect("settled, with equal digests");
}

async fn assert_right_times(trial: &Trial, load: Load, began: Duration) {
    let (kept, _) = load.finish().await;
    let is_right = |at: Timestamp| {
        let at = Duration::from_millis(at.0);
        began - CLOCK_BOUND <= at && at <= now() + CLOCK_BOUND
    };
    for (_, receipt) in &kept {
        assert!(is_right(receipt.at), "{receipt:?}");
    }
    for record in all_have(trial, &kept).await {
        assert!(is_right(record.at), "{record:?}");
    }
}

/// By the clock of the machine.
fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970")
}
