//! The resources that a system uses while it is driven, by the kernel's counters: processor time of its
//! processes, and flushes of the disk.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Ticks per second in `/proc/PID/stat`: `USER_HZ`, which is constant on Linux.
const TICKS_PER_SECOND: f64 = 100.0;
/// Positions in `/proc/PID/stat` after the name of the process: its parent, and the user and system times of
/// the process and of its reaped children.
const PARENT: usize = 1;
const TIMES: std::ops::Range<usize> = 11..15;
/// Position of the flushes in the `stat` of a block device, since Linux 5.5.
const FLUSHES: usize = 15;

/// The period over which processes are checked for rest.
const REST: Duration = Duration::from_millis(300);
/// Most seconds of processor time in that period: their background work takes less.
const REST_MAX_CPU: f64 = 0.05;
/// Longest wait for rest.
const REST_WAIT: Duration = Duration::from_secs(60);

/// Reads the counters of some processes and a disk.
pub struct Meter {
    /// Processes that are measured with their children.
    roots: Vec<u32>,
    /// The `stat` file of the disk, if there is one.
    disk: Option<PathBuf>,
}

/// The counters at one moment.
pub struct Reading {
    ticks: u64,
    own_ticks: u64,
    flushes: Option<u64>,
}

/// The usage between two readings.
#[derive(Debug, Default, Clone, Copy)]
pub struct Used {
    /// Seconds of processor time of the system; `None` if it is part of this process.
    pub cpu: Option<f64>,
    /// Seconds of processor time of this process, which makes the load.
    pub own_cpu: f64,
    /// Flushes of the disk by all processes.
    pub flushes: Option<u64>,
}

impl Meter {
    pub fn new(roots: Vec<u32>, disk: Option<PathBuf>) -> Self {
        Self { roots, disk }
    }

    pub fn read(&self) -> Reading {
        let processes = processes();
        let ticks = self.roots.iter().map(|root| ticks_of_tree(&processes, *root)).sum();
        let own_ticks = processes.get(&std::process::id()).map_or(0, |process| process.ticks);
        let flushes = self.disk.as_ref().and_then(|stat| {
            let stat = std::fs::read_to_string(stat).ok()?;
            stat.split_whitespace().nth(FLUSHES)?.parse().ok()
        });
        Reading { ticks, own_ticks, flushes }
    }

    /// Waits until the processes have finished the work that they had put off.
    pub async fn rest(&self) {
        let began = Instant::now();
        while began.elapsed() < REST_WAIT {
            let before = self.read();
            tokio::time::sleep(REST).await;
            if self.since(&before).cpu.is_none_or(|cpu| cpu <= REST_MAX_CPU) {
                return;
            }
        }
        eprintln!("the systems do not come to rest");
    }

    pub fn since(&self, before: &Reading) -> Used {
        let now = self.read();
        let seconds = |from: u64, to: u64| to.saturating_sub(from) as f64 / TICKS_PER_SECOND;
        let flushes = now.flushes.zip(before.flushes).map(|(now, before)| now.saturating_sub(before));
        Used {
            cpu: (!self.roots.is_empty()).then(|| seconds(before.ticks, now.ticks)),
            own_cpu: seconds(before.own_ticks, now.own_ticks),
            // A disk without a write cache gets none.
            flushes: flushes.filter(|flushes| *flushes > 0),
        }
    }
}

struct Process {
    parent: u32,
    ticks: u64,
}

/// All running processes.
fn processes() -> BTreeMap<u32, Process> {
    let entries = std::fs::read_dir("/proc").expect("there is /proc").flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    ids.filter_map(|id| Some((id, process(id)?))).collect()
}

/// `None` if it has ended meanwhile.
fn process(id: u32) -> Option<Process> {
    let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
    // The name may contain anything, even brackets.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let parent = fields.get(PARENT)?.parse().ok()?;
    let ticks = fields.get(TIMES)?.iter().filter_map(|ticks| ticks.parse::<u64>().ok()).sum();
    Some(Process { parent, ticks })
}

fn ticks_of_tree(processes: &BTreeMap<u32, Process>, root: u32) -> u64 {
    let own = processes.get(&root).map_or(0, |process| process.ticks);
    let children = processes.iter().filter(|(_, process)| process.parent == root);
    own + children.map(|(child, _)| ticks_of_tree(processes, *child)).sum::<u64>()
}
