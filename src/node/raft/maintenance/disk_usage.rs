//! Measures every few seconds how much disk and memory this node uses, and keeps its disk reserves filled.
//!
//! A call to the file system can hang with the disk. So one task of its own makes these calls, and all other
//! code reads the last measurement.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::disk::journal::Journal;
use strongroom_store::directory::Space;
use strongroom_store::state_store::StateStoreStats;
use strongroom_store::{StoreError, reserve};
use tokio::time::Instant;

use crate::raft::admission::disk_space::RESERVE_BYTES;
use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::on_own_thread;
use strongroom_duties::{Failure, Schedule};
use strongroom_replication::storage::Storage;

/// Between two measurements.
const MEASURE_EVERY: Duration = Duration::from_secs(2);
/// Between two looks at the reserves.
const REFILL_EVERY: Duration = Duration::from_secs(10);

/// The disk and memory that a node uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    /// Size and free space of the file system with the data directory.
    pub space: Space,
    /// Size of the log on the disk.
    pub log_bytes: u64,
    /// Size of the newest snapshot.
    pub snapshot_bytes: u64,
    /// Size of the state, in memory and on the disk.
    pub machine: StateStoreStats,
    /// When this was measured.
    pub at: Instant,
}

impl Usage {
    /// Size of log, snapshot and state on the disk.
    pub fn disk_bytes(&self) -> u64 {
        self.log_bytes + self.snapshot_bytes + self.machine.base_bytes
    }

    /// Blocks the thread.
    fn measure(storage: &Storage, directory: &Path) -> Result<Self, StoreError> {
        Ok(Self {
            space: Space::of(directory)?,
            log_bytes: storage.log.bytes_on_disk().map_err(StoreError::Log)?,
            snapshot_bytes: storage.state_store.snapshots().newest().map_or(0, |file| file.bytes()),
            machine: storage.state_store.stats()?,
            at: Instant::now(),
        })
    }
}

/// Measures the disk and memory that this node uses. Clones share the last measurement.
#[derive(Debug, Clone, Default)]
pub struct UsageMeter(Arc<Mutex<Option<Usage>>>);

impl UsageMeter {
    /// The last measurement; `None` if none has succeeded yet.
    pub fn last(&self) -> Option<Usage> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether less than [`RESERVE_BYTES`] are free on the disk.
    pub(super) fn is_full(&self) -> bool {
        self.last().is_some_and(|usage| usage.space.free < RESERVE_BYTES)
    }

    pub(super) fn start(consensus: &Consensus) -> Self {
        let meter = Self::default();
        let (last, storage) = (meter.clone(), consensus.storage().clone());
        let directory = consensus.directory().path().to_owned();
        let measure = move || {
            let (last, storage, directory) = (last.clone(), storage.clone(), directory.clone());
            async move {
                let usage = on_own_thread(move || Ok(Usage::measure(&storage, &directory)?)).await?;
                *last.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(usage);
                Ok::<_, NodeError>(())
            }
        };
        consensus.duties().start("disk-usage", Schedule::every(MEASURE_EVERY).repeat(measure));
        meter
    }
}

/// Refills the [reserves](reserve) whenever there is space. A file system that has none is no reason for an alarm.
pub(super) async fn keep_reserves(data_dir: PathBuf, journal: Journal) {
    let refill = || {
        let (data_dir, journal) = (data_dir.clone(), journal.clone());
        async {
            let refilled = on_own_thread(move || {
                Ok(journal.refill_reserve().and_then(|()| reserve::refill(&data_dir))?)
            });
            refilled.await.map_err(|error: NodeError| Failure::excused(error.to_string()))
        }
    };
    Schedule::every(REFILL_EVERY).repeat(refill).await;
}
