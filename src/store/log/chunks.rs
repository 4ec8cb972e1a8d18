//! Gets entries off the disk. A purge frees only chunks that are closed, and raft-log closes a chunk only when it is full.

use std::fs::File;
use std::io::{self, BufReader};

use raft_log::api::raft_log_writer::RaftLogWriter as _;
use raft_log::codeq::{Decode as _, Span as _};
use raft_log::{RaftLogRecord, WALRecord};
use strongroom_values::ids::LogPosition;

use super::Log;
use super::wal::{LogId, Wal};

/// Bytes that one call adds to the open chunk. Appends wait meanwhile, for about a millisecond.
const FILL_STEP_BYTES: u64 = 64 * 1024;

impl Log {
    /// Whether a chunk may still hold `position` or an earlier entry, even a purged one. Blocks.
    pub fn has_chunk_up_to(&self, position: LogPosition) -> io::Result<bool> {
        let file = {
            // Under the lock, so that no purge removes the file before it is open.
            let wal = self.0.read()?;
            let stat = wal.stat();
            let oldest = stat.closed_chunks.first().unwrap_or(&stat.open_chunk);
            File::open(wal.config().wal.chunk_path(oldest.chunk_id))?
        };
        // Each chunk begins with the state of the log before it.
        match RaftLogRecord::<Wal>::decode(BufReader::new(file)) {
            Ok(WALRecord::Checkpoint(before)) => Ok(before.last() < Some(&LogId(position))),
            Ok(WALRecord::Action(_)) => {
                Err(io::Error::other("a file of the log is damaged: it does not begin with a checkpoint"))
            }
            // The chunk is so new that nothing is written yet.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The last entry of the chunk that holds `position`; `None` while that chunk is open.
    pub fn end_of_chunk(&self, position: LogPosition) -> io::Result<Option<LogPosition>> {
        let stat = self.0.read()?.stat();
        let mut ends = stat.closed_chunks.iter().filter_map(|chunk| chunk.log_state.last().map(|id| id.0));
        Ok(ends.find(|end| *end >= position))
    }

    /// Fills a part of the open chunk with records that only repeat the state of the log. So it closes in raft-log's own
    /// way, and a crash meanwhile is like one during any other write.
    pub async fn fill_chunk(&self) -> io::Result<()> {
        let max_bytes = self.0.chunk_max_bytes;
        self.write_synced(2 * FILL_STEP_BYTES as usize, move |wal| {
            let mut left = max_bytes.saturating_sub(wal.stat().open_chunk.size).clamp(1, FILL_STEP_BYTES);
            while left > 0 {
                left = left.saturating_sub(wal.save_user_data(None)?.size().0);
            }
            Ok(())
        })
        .await
    }
}
