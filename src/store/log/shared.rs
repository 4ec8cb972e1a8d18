//! raft-log behind a lock. Calls that may block run off the async threads.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Instant;

use bytes::Bytes;
use raft_log::RaftLog;
use strongroom_util::task::spawn_blocking;
use strongroom_values::ids::LogPosition;

use super::wal::{EntryBytes, FirstError, LogId, OnFlush, Wal};
use super::{LogState, QUEUE_MAX_BYTES, QUEUE_MAX_FLUSHES};
use crate::metrics::LogMetrics;
use crate::watermark::WatermarkFile;

/// The log that all clones share.
pub(super) struct SharedLog {
    wal: RwLock<RaftLog<Wal>>,
    pub chunk_max_bytes: u64,
    /// Bytes until the open chunk is full: the write that fills it creates a file and syncs a directory.
    chunk_space: AtomicU64,
    /// Flushes that have not been reported yet. Shared with the callbacks, which must not hold the log
    /// itself: dropping it joins the thread they run on.
    pub flushing: Arc<AtomicU64>,
    /// A write failed. Accessed under the lock of `wal`.
    failed: AtomicBool,
    /// A commit index was written, and not synced yet. Accessed under the lock of `wal`.
    pub commit_is_unsynced: AtomicBool,
    /// Shared with the callbacks.
    first_error: FirstError,
    pub metrics: Arc<LogMetrics>,
    /// The watermark to raise after each flush, if one is kept. Shared with the callbacks.
    pub watermark_file: OnceLock<Arc<WatermarkFile>>,
}

pub(super) fn next_index(position: Option<LogPosition>) -> u64 {
    position.map_or(0, |position| position.index + 1)
}

pub(super) fn state_of(wal: &RaftLog<Wal>) -> LogState {
    let state = wal.log_state();
    LogState {
        vote: state.vote().copied(),
        committed: state.committed().map(|id| id.0),
        purged: state.purged().map(|id| id.0),
        last: state.last().map(|id| id.0),
    }
}

pub(super) fn holds(wal: &RaftLog<Wal>, position: LogPosition) -> io::Result<bool> {
    if position.index < next_index(state_of(wal).purged) {
        return Ok(true);
    }
    match wal.read(position.index, position.index + 1).next() {
        Some(entry) => Ok(entry?.0 == LogId(position)),
        None => Ok(false),
    }
}

impl SharedLog {
    pub fn new(wal: RaftLog<Wal>, chunk_max_bytes: u64, metrics: LogMetrics) -> Self {
        let chunk_space = AtomicU64::new(chunk_space(&wal, chunk_max_bytes));
        Self {
            wal: RwLock::new(wal),
            chunk_max_bytes,
            chunk_space,
            flushing: Arc::default(),
            failed: AtomicBool::default(),
            commit_is_unsynced: AtomicBool::default(),
            first_error: FirstError::default(),
            metrics: Arc::new(metrics),
            watermark_file: OnceLock::new(),
        }
    }

    /// Calls `raise` after a successful flush.
    pub fn raising_watermark(
        &self,
        raise: impl FnOnce(&WatermarkFile) + Send + 'static,
    ) -> impl FnOnce(&io::Result<()>) + Send + 'static {
        let watermark_file = self.watermark_file.get().cloned();
        move |flushed| {
            if let (Ok(()), Some(watermark_file)) = (flushed, &watermark_file) {
                raise(watermark_file);
            }
        }
    }

    pub fn read(&self) -> io::Result<RwLockReadGuard<'_, RaftLog<Wal>>> {
        self.wal.read().map_err(|_| broken())
    }

    fn lock(&self) -> io::Result<RwLockWriteGuard<'_, RaftLog<Wal>>> {
        self.wal.write().map_err(|_| broken())
    }

    /// Runs a write of about `bytes`: here if it only fills memory, on a blocking thread otherwise.
    pub async fn write(
        self: &Arc<Self>,
        bytes: usize,
        write: impl FnOnce(&mut RaftLog<Wal>) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let stays_in_chunk = (bytes as u64) < self.chunk_space.load(Ordering::Relaxed);
        let queue_is_short = self.flushing.load(Ordering::Relaxed) < QUEUE_MAX_FLUSHES;
        if stays_in_chunk && queue_is_short && bytes < QUEUE_MAX_BYTES / 8 {
            return self.write_now(write);
        }
        let log = self.clone();
        spawn_blocking(move || log.write_now(write)).await.map_err(io::Error::other)?
    }

    fn write_now(&self, write: impl FnOnce(&mut RaftLog<Wal>) -> io::Result<()>) -> io::Result<()> {
        let mut wal = self.lock()?;
        // raft-log goes on after a chunk that it could not begin, and its memory may hold half of the failed
        // write. A later write could then be acknowledged without the entries before it.
        if self.failed.load(Ordering::Relaxed) {
            return Err(self.first_error.or(io::Error::other("writing stopped after an earlier error")));
        }
        let before = wal.on_disk_size();
        let result = write(&mut wal).map_err(|error| self.first_error.or(error));
        if result.is_err() {
            self.failed.store(true, Ordering::Relaxed);
        }
        let written = wal.on_disk_size().saturating_sub(before);
        let space = self.chunk_space.load(Ordering::Relaxed);
        let space = if written < space { space - written } else { chunk_space(&wal, self.chunk_max_bytes) };
        self.chunk_space.store(space, Ordering::Relaxed);
        result
    }

    pub fn read_range(&self, from: u64, to: u64, max_bytes: usize) -> io::Result<Vec<(LogPosition, Bytes)>> {
        let wal = self.read()?;
        let mut entries = Vec::new();
        let mut bytes = 0;
        for entry in wal.read(from, to.max(from)) {
            let (LogId(position), EntryBytes(record)) = entry?;
            bytes += record.len();
            if bytes > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push((position, record));
        }
        Ok(entries)
    }

    /// A flush callback that is counted while it waits, and timed.
    pub fn counted(&self, tell: impl FnOnce(io::Result<()>) + Send + 'static) -> OnFlush {
        self.flushing.fetch_add(1, Ordering::Relaxed);
        let (flushing, metrics, began) = (self.flushing.clone(), self.metrics.clone(), Instant::now());
        OnFlush::new(self.first_error.clone(), move |result| {
            flushing.fetch_sub(1, Ordering::Relaxed);
            match &result {
                Ok(()) => metrics.flush.observe(began.elapsed()),
                Err(_) => drop(metrics.flush_failures.inc()),
            }
            tell(result);
        })
    }

    /// A flush callback for a write that has no waiting caller. Its error is remembered.
    pub fn uncounted(&self, tell: impl FnOnce(io::Result<()>) + Send + 'static) -> OnFlush {
        OnFlush::new(self.first_error.clone(), tell)
    }
}

/// Bytes that fit into the open chunk.
fn chunk_space(wal: &RaftLog<Wal>, chunk_max_bytes: u64) -> u64 {
    chunk_max_bytes.saturating_sub(wal.stat().open_chunk.size)
}

fn broken() -> io::Error {
    io::Error::other("the log writer crashed, so the node must be restarted")
}
