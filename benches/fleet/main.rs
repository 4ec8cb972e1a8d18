//! Keys and compliance of many machines: `benches/run fleet [MACHINES] [backup]`.
//!
//! A cluster of three real processes takes 20,000 machines (or as many as given), as a migration would bring
//! them: first the inventory of a directory, then two recovery keys of each machine by bulk import, then a
//! report of each with two volumes. Most machines comply and their keys are in escrow. Of each fifty, one has
//! a volume without a key in escrow, one has another protector than the one in escrow, and one sent no report
//! for long. One machine in ten has a volume that is not encrypted. Then one node makes reports, one is
//! restarted, all machines report again, and single escrows come in at a steady rate. `STRONGROOM_PROGRAM`
//! measures another binary than the one that is built with the bench.
//!
//! The output has:
//!
//! - the rate of each load, and the time of each report;
//! - how long the nodes compacted their databases, after the loads and at the end;
//! - after each of these, for each node: its payload (the keys and values of its rows), the files of its log,
//!   database and snapshots, its whole data directory as a multiple of the payload, its memory now, and its
//!   peak since the last such table;
//! - for a follower that was killed or stopped right after uploads, and restarted after more of them: the
//!   size of its log, and the time until its admin port answers, until it is ready, and until it has applied
//!   what was committed at its start;
//! - p50 and p99 of the steady escrows, measured from their scheduled times: on a quiet cluster, while one
//!   node makes a report of all details as CSV, and while any node writes a snapshot, with the ratio to the
//!   quiet p99. The log is filled beforehand until a snapshot is due, and the escrows begin with it. The last
//!   table includes a part of that log, which is kept after a snapshot.
//!
//! With `backup`, the bench measures the commands of `strongroom backup` after the load, and nothing else.
//!
//! Everything runs on one machine, beside the bench, in the directory for temporary files (`TMPDIR`), which
//! should be on a disk. Compare only figures of one run.

mod backup;
mod fill;
mod nodes;
mod restart;

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use common::{ALL, TestCluster};
use steady::{Steady, Tally};
use strongroom::domain::ids::Timestamp;
use strongroom_benches::{keys, machines, metrics, running, snapshots, steady, upload};
use strongroom_testing as common;

/// Default number of machines.
const MACHINES: u64 = 20_000;
/// The age of the first reports: a day, which is recent enough to count.
const BEFORE_MS: u64 = 24 * 60 * 60 * 1_000;
/// The smallest log that triggers a snapshot, so that there are some with few machines too. With many
/// machines, the share of the state counts.
const CONFIG: &str = "[raft]\nsnapshot_log_bytes = 1048576\n";
/// How long steady escrows are measured on a quiet cluster, and at least while reports are made.
const MEASURED: Duration = Duration::from_secs(20);
/// The largest report.
const DETAILS: [&str; 4] = ["enterprise", "--details", "--format", "csv"];

#[tokio::main]
async fn main() {
    // `cargo bench` passes a flag of its own.
    let machines = std::env::args().skip(1).find_map(|argument| argument.parse().ok()).unwrap_or(MACHINES);
    let beginning = running::now_ms() - BEFORE_MS;
    let mut test = running::form(common::program(), tempfile::tempdir().expect("a directory"), CONFIG).await;
    running::takes_compliance(&test).await;

    fill::machines(&test, machines).await.show("machines imported");
    fill::keys(&test, machines).await.show("keys imported");
    fill::documents(&test, machines, beginning).await.show("documents taken");
    settled(&test, "after the load").await;
    nodes::compacted(&test).await;
    settled(&test, "written anew").await;
    if std::env::args().any(|argument| argument == "backup") {
        return backup::show(&mut test).await;
    }
    reports(&test, beginning).await;
    settled(&test, "after the reports").await;
    restart::show_both(&mut test, machines, beginning + 10_000).await;
    fill::documents(&test, machines, beginning + 60_000).await.show("documents, nothing new");
    settled(&test, "after nothing new").await;
    steady_escrows(&test, beginning + BEFORE_MS).await;
    settled(&test, "with new snapshots").await;
    nodes::compacted(&test).await;
    settled(&test, "written anew").await;
}

async fn settled(test: &TestCluster, when: &str) {
    test.cluster.wait_settled(&ALL).await.expect("settled");
    nodes::show(test, when).await;
}

async fn reports(test: &TestCluster, beginning: u64) {
    let as_of = Timestamp(beginning + BEFORE_MS / 2).to_string();
    for arguments in [
        &["enterprise", "--format", "csv"][..],
        &DETAILS,
        &["enterprise", "--details", "--format", "csv", "--sort", "model"],
        &["enterprise", "--format", "csv", "--as-of", &as_of],
        &["findings", "--format", "csv"],
    ] {
        let began = Instant::now();
        let lines = make(report(test, arguments)).await;
        let what = arguments.join(" ").replace(" --format csv", "").replace(&as_of, "TIME");
        println!("report {what:<46} {lines:>9} lines {:>8.2} s", began.elapsed().as_secs_f64());
    }
}

/// The command that makes a report at node 1.
fn report(test: &TestCluster, arguments: &[&str]) -> Command {
    let layout = test.cluster.layout();
    let mut command = Command::new(common::program());
    command
        .arg("report")
        .args(arguments)
        .env("STRONGROOM_ENDPOINTS", layout.node(1).expect("a node").api_address())
        .env("STRONGROOM_PROFILE", layout.profile("auditor"))
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    command
}

/// Runs the command and counts its lines.
async fn make(mut command: Command) -> usize {
    let made = tokio::task::spawn_blocking(move || {
        let mut child = command.spawn().expect("the command starts");
        let lines = BufReader::new(child.stdout.take().expect("piped")).lines().count();
        assert!(child.wait().expect("it ends").success(), "{command:?}");
        lines
    });
    made.await.expect("it ends")
}

async fn steady_escrows(test: &TestCluster, now: u64) {
    let mut steady = Steady::new(test).await;
    let [mut quiet, mut reporting, mut writing] = [(); 3].map(|()| Tally::new());
    Tally::show_header();
    steady.during(&mut quiet, tokio::time::sleep(MEASURED)).await;
    quiet.show("on a quiet cluster", &quiet);
    let reports = async {
        let began = Instant::now();
        while began.elapsed() < MEASURED {
            make(report(test, &DETAILS)).await;
        }
    };
    steady.during(&mut reporting, reports).await;
    reporting.show("while a report is made as CSV", &quiet);
    let took = snapshots::written(test, &mut steady, &mut writing, now).await;
    let what = format!("while snapshots are written ({:.1} s)", took.as_secs_f64());
    writing.show(&what, &quiet);
}
