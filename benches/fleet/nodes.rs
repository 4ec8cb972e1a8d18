//! Memory and disk usage of the nodes.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use strongroom_values::ids::NodeId;

use crate::common::{ALL, TestCluster};
use crate::headline::{Headline, Unit};
use crate::machines::{bytes_under, memory_mib};
use crate::meter::Meter;
use crate::metrics::metric;

/// A node measures its usage every two seconds.
const LOOK: Duration = Duration::from_secs(3);
/// Pause between two checks for a compaction.
const POLL: Duration = Duration::from_millis(500);
/// Longest time of a compaction.
const COMPACTION_MAX: Duration = Duration::from_secs(1_800);

/// Bytes of a MiB.
const MIB: f64 = 1_048_576.0;

/// The peak of each node's resident memory in MiB, for each part of the run.
#[derive(Default)]
pub struct Memory(Vec<(&'static str, [u64; ALL.len()])>);

impl Memory {
    /// Counts the peaks since the last call for `part`. A node forgets its peak when it ends.
    pub fn note(&mut self, test: &TestCluster, part: &'static str) {
        let mut peaks = self.0.pop_if(|(last, _)| *last == part).map(|(_, peaks)| peaks).unwrap_or_default();
        for (node, peak) in ALL.into_iter().zip(&mut peaks) {
            let pid = test.cluster.pid(node).expect("it runs").to_string();
            *peak = memory_mib(&pid).1.max(*peak);
            forget_peak(&pid);
        }
        self.0.push((part, peaks));
    }

    /// Prints all peaks.
    pub fn show(&self, headline: &mut Headline) {
        println!("\n{:<36}{}", "peak of memory, in MiB", ALL.map(|node| format!(" node {node}")).concat());
        for (part, peaks) in &self.0 {
            println!("{part:<36}{}", peaks.map(|peak| format!("{peak:>7}")).concat());
        }
        let highest = self.0.iter().flat_map(|(_, peaks)| *peaks).max().unwrap_or(0);
        headline.add("memory of a node at its peak", Unit::Mebibytes, highest as f64);
    }
}

/// Prints for each node the keys and values of its rows, the files of its log, database and snapshots, and its data
/// directory, also as a multiple of the rows.
pub async fn show_disk(test: &TestCluster) {
    tokio::time::sleep(LOOK).await;
    let columns = ["payload", "log", "base", "snaps", "disk", "times"];
    println!("\n{:<12}{}", "MiB", columns.map(|column| format!("{column:>8}")).concat());
    for node in ALL {
        let (payload, data) = (metric(test, node, "strongroom_state_bytes").await / MIB, data(test, node));
        let [log, base, snapshots] = ["log", "base", "snapshots"].map(|part| mib_under(&data.join(part)));
        let disk = mib_under(&data);
        let sizes = [payload, log, base, snapshots, disk].map(|mib| format!("{mib:>8.1}")).concat();
        println!("node {node:<7}{sizes}{:>8.2}", disk / payload);
    }
}

/// A meter of the nodes' processor time.
pub fn meter(test: &TestCluster) -> Meter {
    Meter::new(ALL.iter().filter_map(|node| test.cluster.pid(*node)).collect(), None)
}

/// Waits until no node is compacting its database.
pub async fn compacted(test: &TestCluster) {
    let began = Instant::now();
    while ALL.iter().any(|node| is_compacting(&data(test, *node))) {
        assert!(began.elapsed() < COMPACTION_MAX, "a compaction does not end");
        tokio::time::sleep(POLL).await;
    }
}

/// Whether there is a second database beside the one in use.
fn is_compacting(data: &Path) -> bool {
    let entries = std::fs::read_dir(data.join("base")).expect("there is a base");
    let names = entries.flatten().map(|entry| entry.file_name());
    names.filter(|name| name.to_string_lossy().parse::<u64>().is_ok()).count() > 1
}

/// MiB of all files below `path`.
pub fn mib_under(path: &Path) -> f64 {
    bytes_under(path) as f64 / MIB
}

/// Resets the peak memory of a process. If the system refuses, the peak stays that since its start.
fn forget_peak(pid: &str) {
    let _ = std::fs::write(format!("/proc/{pid}/clear_refs"), "5");
}

/// The data directory of a node.
pub fn data(test: &TestCluster, node: NodeId) -> PathBuf {
    test.cluster.layout().node(node).expect("a node").data_path()
}
