//! Counters and timers of the log and the state.

use strongroom_util::label;
use strongroom_util::metrics::{Counter, Counters, Histogram};

/// Metrics of the log. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct LogMetrics {
    /// Entries handed to the log.
    pub appended_entries: Counter,
    /// Their bytes.
    pub appended_bytes: Counter,
    /// From the append until the data is on disk.
    pub flush: Histogram,
    /// Failed flushes; after one the log accepts no more.
    pub flush_failures: Counter,
}

/// Metrics of the state. Clones share them.
#[derive(Debug, Clone)]
pub struct StateStoreMetrics {
    /// Applying one entry, including the wait for space in the memtable.
    pub apply: Histogram,
    /// Writing a snapshot.
    pub snapshot_build: Histogram,
    /// Bytes of snapshots written.
    pub snapshot_built_bytes: Counter,
    /// Replacing the state with a received snapshot.
    pub snapshot_install: Histogram,
    /// Bytes of snapshots installed.
    pub snapshot_installed_bytes: Counter,
    /// Snapshots that could not be written or installed.
    pub snapshot_failures: Counters<SnapshotAction>,
}

impl Default for StateStoreMetrics {
    fn default() -> Self {
        Self {
            apply: Histogram::of_short_times(),
            snapshot_build: Histogram::of_long_times(),
            snapshot_built_bytes: Counter::default(),
            snapshot_install: Histogram::of_long_times(),
            snapshot_installed_bytes: Counter::default(),
            snapshot_failures: Counters::default(),
        }
    }
}

label! {
    /// A step with a snapshot.
    SnapshotAction, "action" {
        /// Writing it.
        Build = "build",
        /// Replacing the state with it.
        Install = "install",
    }
}

/// Counts of reads and writes since the state was opened. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct StateWork {
    /// Lookups of a row or a range of rows. Those of a table's only row, which is always in memory, do not count.
    pub reads: Counters<Reader>,
    /// Rows that entries have added, changed or removed.
    pub written_rows: Counter,
    /// Bytes of their keys and new values.
    pub written_bytes: Counter,
}

label! {
    /// Who reads the state.
    Reader, "reader" {
        /// The leader while it decides, and every replica while it applies an entry.
        Apply = "apply",
        /// The census and the index of the audit trail, while they follow changes.
        Census = "census",
        /// Requests and other background tasks.
        Other = "other",
    }
}
