//! The Raft log, the truth of this node: entries, the vote and the commit index, over raft-log.
//!
//! This module relies on these properties of raft-log 0.4.6 and chunked-wal 0.2.3, read in their source:
//! - *Durability.* One worker thread writes the queue, ends each batch with one `fdatasync`, and then runs
//!   the callbacks of the batch. After creating a chunk file it fsyncs the directory, before any record of
//!   that file can be acknowledged. We only have to sync the directory above.
//! - *Errors.* After a failed write or fsync (a full disk, say) the worker stops for good. The batch gets the
//!   error; everything behind it is dropped, and `Drop` of our callback reports that; every later flush
//!   fails. That is what we want: after a failed fsync nobody knows what is on the disk, so the node must
//!   open the log again. An error in front of the worker, such as a chunk file that cannot be created, does
//!   not stop it, so `SharedLog` refuses every write after a failed one.
//! - *Opening.* A torn record, or zeros, at the end of the *last* chunk is a write that was never
//!   acknowledged, and is cut off. Damage anywhere else makes opening fail: an acknowledged entry may be
//!   gone, and a voter that forgets one can lose it for the cluster. Replace such a node, do not repair it.
//!   `wal` ensures that a damaged length does not pass for a torn record. Opening syncs nothing that it
//!   reads; `settle` does that.
//! - *Memory.* Payloads of the open chunk always stay in memory, so the chunk size bounds memory too.

mod chunks;
pub mod rewrite;
pub mod scan;
mod settle;
mod shared;
mod wal;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use raft_log::api::raft_log_writer::RaftLogWriter;
use raft_log::{Config, RaftLog};
use strongroom_util::task::spawn_blocking;
use strongroom_values::ids::{LogPosition, NodeId};
use strongroom_values::mutation::Mutation;

use self::settle::settle;
use self::shared::{SharedLog, holds, next_index, state_of};
use self::wal::{EntryBytes, LogId, Wal};
use super::StoreError;
use super::files::create_dir;
use super::watermark::{LogWatermark, WatermarkFile};
use crate::metrics::LogMetrics;

/// Entries kept in memory for readers.
pub const CACHE_MAX_ENTRIES: usize = 65_536;
/// Bytes that may wait for the worker. Past that, an append waits.
pub const QUEUE_MAX_BYTES: usize = 32 * 1024 * 1024;
/// Flushes that may wait for the worker before an append moves off the async thread. raft-log blocks at
/// 1,024.
const QUEUE_MAX_FLUSHES: u64 = 512;
/// Buffer for reading chunks at opening, in bytes.
const READ_BUFFER_BYTES: usize = 1024 * 1024;
/// Reads that begin this close to the end are served from memory: the default cache holds so many full entries of escrows.
/// Others may go to the disk.
const HOT_ENTRIES: u64 = 32;
/// Bytes of a record beyond its payload, rounded up.
const RECORD_OVERHEAD_BYTES: usize = 64;

/// Sizes and waits of a [`Log`]; smaller in tests.
#[derive(Debug, Clone)]
pub struct LogOptions {
    /// Bytes of payloads kept in memory for readers: for applying, and for followers that are not far behind.
    pub cache_max_bytes: usize,
    /// Size at which a chunk file is closed, in bytes. A purge frees whole chunks only.
    pub chunk_max_bytes: usize,
    /// How long the worker collects writes before it syncs. Every lonely write pays it. At zero the worker would
    /// sync after each write, even if others are queued. Routine commands need no more: they share their entries.
    pub flush_batch_wait: Duration,
    /// The metrics it updates.
    pub metrics: LogMetrics,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            cache_max_bytes: 16 * 1024 * 1024,
            chunk_max_bytes: 16 * 1024 * 1024,
            flush_batch_wait: Duration::from_micros(1),
            metrics: LogMetrics::default(),
        }
    }
}

/// The vote of this node, and whether a quorum agreed.
///
/// In one term, an elected leader orders after any vote and so replaces it: the node may have voted for
/// another candidate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredVote {
    /// The term.
    pub term: u64,
    /// A quorum agreed: `node` leads the term.
    pub committed: bool,
    /// The candidate or leader.
    pub node: NodeId,
}

/// How far the log goes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogState {
    /// The last saved vote.
    pub vote: Option<StoredVote>,
    /// The last saved commit index.
    pub committed: Option<LogPosition>,
    /// The last entry that was purged.
    pub purged: Option<LogPosition>,
    /// The last entry; `purged` if there is none behind it.
    pub last: Option<LogPosition>,
}

/// An open Raft log. Clones share it.
#[derive(Clone)]
pub struct Log(Arc<SharedLog>);

impl Log {
    /// Opens the log in `dir`, or begins an empty one. Blocks: reads all records that are not purged, and
    /// rewrites the newest chunks, so that everything it holds is on the disk.
    ///
    /// # Errors
    /// [`StoreError::Log`] if the log is damaged (see the module), [`StoreError::Locked`] if it is open,
    /// [`StoreError::Io`].
    pub fn open(dir: &Path, options: &LogOptions) -> Result<Self, StoreError> {
        create_dir(dir).map_err(StoreError::io("creating", dir))?;
        // Without this, a write that was never synced would count as durable, because it is found here.
        settle(dir)?;
        Self::open_settled(dir, options)
    }

    fn open_settled(dir: &Path, options: &LogOptions) -> Result<Self, StoreError> {
        let path = dir.to_str().ok_or_else(|| StoreError::Directory {
            path: dir.to_owned(),
            reason: "the path is not valid UTF-8. Set data_dir to a path without such characters".to_owned(),
        })?;
        let mut config = Config::new(path);
        config.log_cache_capacity = Some(options.cache_max_bytes);
        config.log_cache_max_items = Some(CACHE_MAX_ENTRIES);
        config.wal.chunk_max_size = Some(options.chunk_max_bytes);
        config.wal.chunk_max_records = Some(usize::MAX);
        config.wal.flush_batch_wait = Some(options.flush_batch_wait.max(Duration::from_nanos(1)));
        config.wal.flush_queue_max_bytes = Some(QUEUE_MAX_BYTES);
        config.wal.read_buffer_size = Some(READ_BUFFER_BYTES);
        let wal = with_exact_timers(|| RaftLog::open(Arc::new(config))).map_err(StoreError::Log)?;
        Ok(Self(Arc::new(SharedLog::new(wal, options.chunk_max_bytes as u64, options.metrics.clone()))))
    }

    /// Appends entries behind the last one. They can be read at once. `on_flush` is called on another thread
    /// once they are on the disk, or never will be.
    ///
    /// # Errors
    /// The entries do not follow the last one, or the log stopped after an earlier error. `on_flush` gets an
    /// error too.
    pub async fn append(
        &self,
        entries: Vec<(LogPosition, Vec<u8>)>,
        on_flush: impl FnOnce(io::Result<()>) + Send + 'static,
    ) -> io::Result<()> {
        let last = entries.last().map_or(0, |(position, _)| position.index);
        let raise = self.0.raising_watermark(move |watermark_file| watermark_file.reached(last));
        let on_flush = self.0.counted(move |flushed| {
            // Before the entries are acknowledged: otherwise their loss could go unnoticed.
            raise(&flushed);
            on_flush(flushed);
        });
        let payload = entries.iter().map(|(_, record)| record.len()).sum::<usize>();
        let bytes = payload + entries.len() * RECORD_OVERHEAD_BYTES;
        self.0.metrics.appended_entries.inc_by(entries.len() as u64);
        self.0.metrics.appended_bytes.inc_by(payload as u64);
        let log = self.0.clone();
        self.0
            .write(bytes, move |wal| {
                log.commit_is_unsynced.store(false, Ordering::Relaxed);
                wal.append(entries.into_iter().map(|(id, record)| (LogId(id), EntryBytes(record.into()))))?;
                wal.flush(!Mutation::AcknowledgeBeforeFsync.is_active(), Some(on_flush))
            })
            .await
    }

    /// Removes all entries behind `last`, or all entries for `None`. Durable when this returns: if a
    /// conflicting tail came back after a snapshot was installed over it, log and state would contradict each
    /// other.
    ///
    /// # Errors
    /// There is no entry `last`, or a committed entry would go, or the log cannot be written.
    pub async fn truncate_after(&self, last: Option<LogPosition>) -> io::Result<()> {
        let next = next_index(last);
        self.lower_watermark(next.saturating_sub(1)).await?;
        self.0
            .write(RECORD_OVERHEAD_BYTES, move |wal| {
                let state = state_of(wal);
                if next >= next_index(state.last) {
                    return Ok(());
                }
                let next = next.max(next_index(state.purged));
                wal.truncate(next).map(drop)
            })
            .await?;
        self.sync().await
    }

    /// Removes all entries up to and including `upto`; the state up to there must be durable elsewhere. If
    /// the log ends before `upto`, or holds another entry there (a tail that was never committed), nothing is
    /// left of it.
    ///
    /// The record of the purge is synced before files are unlinked. In the other order, a crash could leave a
    /// gap.
    ///
    /// # Errors
    /// The log stopped after an earlier error.
    pub async fn purge(&self, upto: LogPosition) -> io::Result<()> {
        if !self.holds(upto)? {
            self.lower_watermark(upto.index).await?;
        }
        let raise = self.0.raising_watermark(move |watermark_file| watermark_file.reached(upto.index));
        let on_flush = self.0.uncounted(move |flushed| raise(&flushed));
        self.0
            .write(RECORD_OVERHEAD_BYTES, move |wal| {
                let state = state_of(wal);
                if upto.index < next_index(state.purged) {
                    return Ok(());
                }
                if !holds(wal, upto)? && state.last > state.purged {
                    wal.truncate(next_index(state.purged.max(state.committed)))?;
                }
                wal.purge(LogId(upto))?;
                wal.flush(true, Some(on_flush))
            })
            .await
    }

    /// Whether the log holds the entry at `position`, or has purged that index.
    pub fn holds(&self, position: LogPosition) -> io::Result<bool> {
        holds(&*self.0.read()?, position)
    }

    /// The entries from `from` up to, but not including, `to`. Stops at `max_bytes`, after at least one
    /// entry.
    pub async fn read(&self, from: u64, to: u64, max_bytes: usize) -> io::Result<Vec<(LogPosition, Bytes)>> {
        let last = self.state()?.last.map_or(0, |position| position.index);
        if last.saturating_sub(from) <= HOT_ENTRIES {
            return self.0.read_range(from, to, max_bytes);
        }
        let log = self.0.clone();
        spawn_blocking(move || log.read_range(from, to, max_bytes)).await.map_err(io::Error::other)?
    }

    /// As [`Log::read`], for a thread that may block.
    pub fn read_blocking(
        &self,
        from: u64,
        to: u64,
        max_bytes: usize,
    ) -> io::Result<Vec<(LogPosition, Bytes)>> {
        self.0.read_range(from, to, max_bytes)
    }

    /// The entries from the index `from` up to, but not including, `to`, read about `batch_bytes` at a time. It ends
    /// after an error. Blocks.
    pub fn entries(
        &self,
        from: u64,
        to: u64,
        batch_bytes: usize,
    ) -> impl Iterator<Item = io::Result<(LogPosition, Bytes)>> {
        let mut next = Some(from);
        let batches = std::iter::from_fn(move || match self.read_blocking(next.take()?, to, batch_bytes) {
            Ok(batch) => {
                next = Some(batch.last()?.0.index + 1);
                Some(Vec::from_iter(batch.into_iter().map(Ok)))
            }
            Err(error) => Some(vec![Err(error)]),
        });
        batches.flatten()
    }

    /// The last entry, unless all are purged. Blocks.
    pub fn last_entry(&self) -> io::Result<Option<(LogPosition, Bytes)>> {
        let Some(last) = self.state()?.last else { return Ok(None) };
        Ok(self.0.read_range(last.index, last.index + 1, usize::MAX)?.pop())
    }

    /// Saves the vote. Durable when this returns: otherwise a node that crashed could vote twice in one term.
    ///
    /// # Errors
    /// The vote is older than the saved one, or the log cannot be written.
    pub async fn save_vote(&self, vote: StoredVote) -> io::Result<()> {
        if Mutation::ForgetVote.is_active() {
            return Ok(());
        }
        self.write_synced(RECORD_OVERHEAD_BYTES, move |wal| wal.save_vote(vote).map(drop)).await?;
        if let Some(watermark_file) = self.0.watermark_file.get() {
            watermark_file.voted(vote.term);
        }
        Ok(())
    }

    /// The last saved vote.
    pub fn vote(&self) -> io::Result<Option<StoredVote>> {
        Ok(self.0.read()?.log_state().vote().copied())
    }

    /// Saves the commit index. It outlives this process, but is not synced: the next append syncs it, or
    /// [`Log::sync_committed`]. An index past the end of the log, or before the saved one, is ignored.
    ///
    /// # Errors
    /// The log stopped after an earlier error.
    pub async fn save_committed(&self, committed: LogPosition) -> io::Result<()> {
        let on_flush = self.0.uncounted(drop);
        let log = self.0.clone();
        self.0
            .write(RECORD_OVERHEAD_BYTES, move |wal| {
                let state = state_of(wal);
                if Some(committed) <= state.committed || Some(committed) > state.last {
                    return Ok(());
                }
                wal.commit(LogId(committed))?;
                log.commit_is_unsynced.store(true, Ordering::Relaxed);
                wal.flush(false, Some(on_flush))
            })
            .await
    }

    /// Syncs the commit index, unless an append has done so. Call it now and then: after a power loss this
    /// node may be the only one that has an entry, and must then know that it was committed.
    pub async fn sync_committed(&self) -> io::Result<()> {
        if self.0.commit_is_unsynced.swap(false, Ordering::Relaxed) { self.sync().await } else { Ok(()) }
    }

    /// The last saved commit index.
    pub fn committed(&self) -> io::Result<Option<LogPosition>> {
        Ok(self.state()?.committed)
    }

    /// How far the log goes.
    pub fn state(&self) -> io::Result<LogState> {
        Ok(state_of(&*self.0.read()?))
    }

    /// Bytes the log takes on disk.
    pub fn bytes_on_disk(&self) -> io::Result<u64> {
        Ok(self.0.read()?.on_disk_size())
    }

    /// Approximate bytes on disk behind the entry `index`; within a chunk, by the share of its entries. Taken
    /// from the files, so that a restart does not reset it.
    pub fn bytes_since(&self, index: Option<u64>) -> io::Result<u64> {
        let stat = self.0.read()?.stat();
        let next = index.map_or(0, |index| index + 1);
        let mut first = 0;
        let mut bytes = 0;
        for chunk in stat.closed_chunks.iter().chain([&stat.open_chunk]) {
            let end = next_index(chunk.log_state.last().map(|id| id.0));
            let all = end.saturating_sub(first);
            bytes += match end.saturating_sub(next.max(first)) {
                // A chunk without entries (votes, commits) behind the index counts too: a log that consists
                // of those must be purged as well.
                0 if all == 0 && end >= next => chunk.size,
                newer => u64::try_from(u128::from(chunk.size) * u128::from(newer) / u128::from(all.max(1)))
                    .unwrap_or(chunk.size),
            };
            first = first.max(end);
        }
        Ok(bytes)
    }

    /// The entry to purge up to next, so that at most one chunk is freed and nothing behind `upto` is purged.
    /// `None` if everything up to there is purged.
    pub fn next_cut(&self, upto: u64) -> io::Result<Option<u64>> {
        let wal = self.0.read()?;
        let purged = next_index(state_of(&wal).purged);
        // The common case, without a look at the chunks.
        if upto < purged {
            return Ok(None);
        }
        let stat = wal.stat();
        let mut ends =
            stat.closed_chunks.iter().map(|chunk| next_index(chunk.log_state.last().map(|id| id.0)));
        let oldest = ends.find(|end| *end > purged).map(|end| end - 1);
        Ok(Some(oldest.map_or(upto, |oldest| oldest.min(upto))))
    }

    /// How far the log goes, to be compared with the stored watermark.
    pub fn watermark(&self) -> io::Result<LogWatermark> {
        let LogState { vote, last, .. } = self.state()?;
        Ok(LogWatermark { term: vote.map_or(0, |vote| vote.term), index: last.map_or(0, |last| last.index) })
    }

    /// Keeps the watermark in `watermark_file` up to date from now on.
    pub fn note_in(&self, watermark_file: WatermarkFile) {
        // Set once, when the log is opened.
        drop(self.0.watermark_file.set(Arc::new(watermark_file)));
    }

    /// Lowers the watermark before the log is cut to end at `index`. In the other order, a crash would leave
    /// a log shorter than its watermark, and the node would take a sound log for a short one.
    async fn lower_watermark(&self, index: u64) -> io::Result<()> {
        let Some(watermark_file) = self.0.watermark_file.get().cloned() else { return Ok(()) };
        if self.state()?.last.is_none_or(|last| last.index <= index) {
            return Ok(());
        }
        // A flush that is under way would raise the watermark again.
        self.sync().await?;
        spawn_blocking(move || watermark_file.lower(index)).await.map_err(io::Error::other)?
    }

    /// Sets the watermark to what the log holds now.
    ///
    /// # Errors
    /// The watermark cannot be written; the log is broken by an earlier panic.
    pub async fn reset_watermark(&self) -> io::Result<()> {
        self.sync().await?;
        let (watermark, watermark_file) = (self.watermark()?, self.0.watermark_file.get().cloned());
        let Some(watermark_file) = watermark_file else { return Ok(()) };
        spawn_blocking(move || watermark_file.set(watermark)).await.map_err(io::Error::other)?
    }

    /// Waits until everything written so far is on the disk.
    pub async fn sync(&self) -> io::Result<()> {
        self.write_synced(0, |_| Ok(())).await
    }

    /// Runs a write of about `bytes`, and waits until it is on the disk.
    async fn write_synced(
        &self,
        bytes: usize,
        write: impl FnOnce(&mut RaftLog<Wal>) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let (tell, told) = tokio::sync::oneshot::channel();
        // If this future is dropped, nobody waits for the result.
        let on_flush = self.0.counted(move |result| drop(tell.send(result)));
        self.0
            .write(bytes, move |wal| {
                write(wal)?;
                wal.flush(true, Some(on_flush))
            })
            .await?;
        told.await.map_err(io::Error::other)?
    }
}

/// Runs `start`, whose threads inherit timers without slack. By default Linux prolongs every wait by 50 µs, and an
/// escrow would pay that at the leader and at each follower.
fn with_exact_timers<T>(start: impl FnOnce() -> T) -> T {
    // A failure only costs latency.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::set_current_timer_slack(Some(std::num::NonZeroU64::MIN));
    let started = start();
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::set_current_timer_slack(None);
    started
}

#[cfg(test)]
mod tests;
