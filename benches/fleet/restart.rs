//! Restarts of a follower: the time until it is ready, has caught up, shows the fleet, and has counted it again.

use std::time::{Duration, Instant};

use strongroom_benches::restart::{Started, start};
use strongroom_values::ids::NodeId;

use crate::bed::Size;
use crate::common::{ALL, TestCluster};
use crate::fill::documents;
use crate::headline::{Headline, Unit};
use crate::nodes::{Memory, data, mib_under};
use crate::visitor::Visitor;

/// Machines that report before the node goes down, and again while it is down.
const SPEAKING: u64 = 4_096;

/// Restarts a follower after a kill, and again after a stop; prints both.
pub async fn show_both(test: &mut TestCluster, size: Size, memory: &mut Memory, headline: &mut Headline) {
    let leader = test.leader().await;
    let node = *ALL.iter().find(|node| **node != leader).expect("there are three");
    let (speaking, mut slowest) = (size.machines.min(SPEAKING), [Duration::ZERO; 2]);
    let columns = ["log MiB", "answers", "ready", "caught up", "fleet page", "counted"];
    println!("\n{:<36}{}", "restart, in seconds", columns.map(|column| format!("{column:>11}")).concat());
    for (turn, kills) in (1..).zip([true, false]) {
        let at = size.reported + 2_000 * turn;
        // The node has to apply again what was not on its disk yet.
        documents(test, speaking, at).await;
        memory.note(test, "restarts");
        let what = if kills { kill(test, node).await } else { stop(test, node).await };
        documents(test, speaking, at + 1_000).await;
        let [ready, page, counted] = show(test, node, &what).await;
        if kills {
            headline.add("ready after `kill -9`", Unit::Milliseconds, ready.as_secs_f64() * 1_000.0);
        }
        slowest = [slowest[0].max(page), slowest[1].max(counted)];
        test.cluster.wait_settled(&ALL).await.expect("settled");
    }
    memory.note(test, "restarts");
    let rows =
        ["fleet page after a start, with the saved figures", "all machines counted again after a start"];
    for (what, took) in rows.into_iter().zip(slowest) {
        headline.add(what, Unit::Milliseconds, took.as_secs_f64() * 1_000.0);
    }
}

async fn kill(test: &mut TestCluster, node: NodeId) -> String {
    test.cluster.kill(node).await.expect("killed");
    format!("node {node} after kill -9")
}

async fn stop(test: &mut TestCluster, node: NodeId) -> String {
    let began = Instant::now();
    let how = if test.cluster.stop(node).await.expect("stopped") { "a stop" } else { "a stop that FAILED" };
    format!("node {node} after {how} ({:.2} s)", began.elapsed().as_secs_f64())
}

/// Starts a node while a visitor waits for it, and prints the times. Returns those until it is ready, until the
/// fleet page has machines, and until all are counted again.
async fn show(test: &mut TestCluster, node: NodeId, what: &str) -> [Duration; 3] {
    let log = mib_under(&data(test, node).join("log"));
    let (mut desk, began) = (Visitor::new(test, "helpdesk-advanced", node), Instant::now());
    let (Started { answers, ready, caught_up }, page) =
        tokio::join!(start(test, node), desk.get("/computers"));
    assert!(
        String::from_utf8_lossy(&page.body).contains("/computer?name=PC-"),
        "the fleet page has no machines"
    );
    desk.wait_for_search().await;
    let times = [answers, ready, caught_up, page.took, began.elapsed()];
    println!("{what:<36}{log:>11.1}{}", times.map(|took| format!("{:>11.2}", took.as_secs_f64())).concat());
    [ready, page.took, times[4]]
}
