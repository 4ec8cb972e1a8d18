//! Reads the files of a log without opening it, and goes on behind damage.
//!
//! Every record of raft-log has a checksum, and begins with a small type number. So the next record behind a damaged
//! one is found by trying each offset.

use std::io;
use std::path::Path;

use bytes::{Buf as _, Bytes};
use raft_log::chunked_wal::Config;
use raft_log::codeq::Decode as _;
use raft_log::{RaftLogAction, RaftLogRecord, WALRecord};
use strongroom_values::ids::LogPosition;

use super::StoredVote;
use super::shared::next_index;
use super::wal::{EntryBytes, LogId, Wal};
use crate::StoreError;
use crate::files::entries;
use crate::remains::sectors::read_past_errors;

/// The type of a record with an entry.
const APPEND: u32 = 1;
/// The highest type of a record.
const TYPE_MAX: u8 = 5;
/// Type, position, and the length with its complement.
const ENTRY_HEADER_BYTES: usize = 28;
const CHECKSUM_BYTES: usize = 8;
/// The shortest record with an entry. Votes and commit indices are shorter.
const ENTRY_MIN_BYTES: usize = ENTRY_HEADER_BYTES + 2 + CHECKSUM_BYTES;

/// What is readable of a log. It takes as much memory as the log takes disk.
#[derive(Debug, Default)]
pub struct ScannedLog {
    /// The entries in the order of their indices. There may be gaps.
    pub entries: Vec<ScannedEntry>,
    /// Entries that Raft has cut off.
    pub cut_off: Vec<(LogPosition, Bytes)>,
    /// Entries with a wrong checksum. Most of their bytes are right.
    pub damaged: Vec<(LogPosition, Bytes)>,
    /// The last vote.
    pub vote: Option<StoredVote>,
    /// The last entry that is known to be committed.
    pub committed: Option<LogPosition>,
    /// The last entry that is known to have been there.
    pub last: Option<LogPosition>,
    /// Bytes behind the last of `entries` are unreadable, and may have held any number of entries.
    pub has_lost_end: bool,
    /// What could not be read.
    pub faults: Vec<String>,
}

/// An entry whose checksum is right.
#[derive(Debug)]
pub struct ScannedEntry {
    /// Its place in the log.
    pub position: LogPosition,
    /// Its encoded payload.
    pub record: Bytes,
    /// Unreadable bytes before it may have replaced earlier entries, even if no index is missing.
    pub follows_loss: bool,
}

impl ScannedLog {
    /// Reads the log in `dir`, and changes nothing. A missing log is an empty one. Blocks.
    ///
    /// # Errors
    /// [`StoreError::Io`] if this user may not read it.
    pub fn read(dir: &Path) -> Result<Self, StoreError> {
        let mut log = Self::default();
        let chunks = match entries(dir, |name| Config::parse_chunk_file_name(name).is_ok()) {
            Ok(chunks) => chunks,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(log),
            Err(error) => return log.unreadable(dir, error).map(|()| log),
        };
        // raft-log creates files ahead of their first record.
        let is_empty = |chunk: &Path| chunk.metadata().is_ok_and(|file| file.len() == 0);
        let count = chunks.iter().rposition(|chunk| !is_empty(chunk)).map_or(0, |last| last + 1);
        // The name of a chunk is its offset in the whole log.
        let mut end = None;
        for (number, chunk) in (1..).zip(&chunks[..count]) {
            let start = chunk.file_name().and_then(|name| Config::parse_chunk_file_name(name.to_str()?).ok());
            if end.is_some_and(|end| Some(end) != start) {
                log.lose(format!("{}: the log file before this one is missing", chunk.display()));
            }
            let mut content = Vec::new();
            let holes = read_past_errors(chunk, |piece| {
                content.extend_from_slice(piece);
                Ok(())
            });
            end = start.filter(|_| holes.is_ok()).map(|start| start + content.len() as u64);
            match holes {
                Ok(holes) => log.scan(chunk, &content.into(), number == count && holes == 0),
                Err(error) => log.unreadable(chunk, error)?,
            }
        }
        Ok(log)
    }

    /// Whether something could not be read. A node does not start on such a log.
    pub fn is_damaged(&self) -> bool {
        !self.faults.is_empty()
    }

    fn unreadable(&mut self, path: &Path, error: io::Error) -> Result<(), StoreError> {
        if error.kind() == io::ErrorKind::PermissionDenied {
            return Err(StoreError::io("reading", path)(error));
        }
        self.lose(format!("{}: {error}", path.display()));
        Ok(())
    }

    fn lose(&mut self, fault: String) {
        self.faults.push(fault);
        self.has_lost_end = true;
    }

    /// Reads a chunk. If it `may_be_torn`, an unfinished record at its end is no damage: it was never acknowledged.
    fn scan(&mut self, chunk: &Path, content: &Bytes, may_be_torn: bool) {
        let (mut at, mut first_damage, mut damaged_bytes) = (0, None, 0);
        while at < content.len() {
            let mut rest = &content[at..];
            let error = match RaftLogRecord::<Wal>::decode(&mut rest) {
                Ok(record) => {
                    at = content.len() - rest.len();
                    self.take(record);
                    continue;
                }
                Err(error) => error,
            };
            let rest = content.slice(at..);
            let entry = entry_in(&rest);
            let length = match &entry {
                Some(entry) => ENTRY_HEADER_BYTES + entry.len() + CHECKSUM_BYTES,
                None => (1..rest.len()).find(|skip| begins_record(&rest[*skip..])).unwrap_or(rest.len()),
            };
            let is_unfinished =
                || error.kind() == io::ErrorKind::UnexpectedEof || rest.iter().all(|byte| *byte == 0);
            if may_be_torn && length == rest.len() && is_unfinished() {
                break;
            }
            match entry {
                Some(entry) => {
                    // Its own position may be the damaged part.
                    let position =
                        LogPosition { index: next_index(self.last), ..self.last.unwrap_or_default() };
                    self.damaged.push((position, entry));
                    self.last = Some(position);
                }
                None => self.has_lost_end |= length >= ENTRY_MIN_BYTES,
            }
            first_damage.get_or_insert(at);
            damaged_bytes += length;
            at += length;
        }
        if let Some(first) = first_damage {
            let chunk = chunk.display();
            self.faults
                .push(format!("{chunk}: {damaged_bytes} bytes are damaged, the first at offset {first}"));
        }
    }

    fn take(&mut self, record: RaftLogRecord<Wal>) {
        match record {
            WALRecord::Action(RaftLogAction::Append(LogId(position), EntryBytes(record))) => {
                // The record of a cut may be unreadable.
                self.cut_from(position.index);
                let follows_loss = std::mem::take(&mut self.has_lost_end);
                self.entries.push(ScannedEntry { position, record, follows_loss });
                self.last = Some(position);
            }
            WALRecord::Action(RaftLogAction::TruncateAfter(last)) => {
                let last = last.map(|id| id.0);
                self.cut_from(next_index(last));
                self.last = self.last.min(last);
            }
            WALRecord::Action(RaftLogAction::SaveVote(vote)) => self.vote = Some(vote),
            // A purged entry is as good as any while its file is there.
            WALRecord::Action(
                RaftLogAction::Commit(LogId(position)) | RaftLogAction::PurgeUpto(LogId(position)),
            ) => {
                self.committed = self.committed.max(Some(position));
                self.last = self.last.max(Some(position));
            }
            WALRecord::Checkpoint(state) => {
                self.vote = state.vote().copied();
                self.committed = self.committed.max(state.committed().map(|id| id.0));
                self.last = state.last().map(|id| id.0);
            }
        }
    }

    fn cut_from(&mut self, index: u64) {
        let kept = self.entries.partition_point(|entry| entry.position.index < index);
        self.cut_off.extend(self.entries.drain(kept..).map(|entry| (entry.position, entry.record)));
    }
}

/// The entry in the record at the beginning of `bytes`, if its type and length are intact.
fn entry_in(bytes: &Bytes) -> Option<Bytes> {
    let mut header = bytes.get(..ENTRY_HEADER_BYTES)?;
    let (kind, _position, length, complement) =
        (header.get_u32(), header.get_u128(), header.get_u32(), header.get_u32());
    let end = ENTRY_HEADER_BYTES + length as usize;
    (kind == APPEND && length == !complement && end + CHECKSUM_BYTES <= bytes.len())
        .then(|| bytes.slice(ENTRY_HEADER_BYTES..end))
}

fn begins_record(mut bytes: &[u8]) -> bool {
    matches!(bytes, [0, 0, 0, kind, ..] if *kind <= TYPE_MAX)
        // Saves a checksum at each offset of a zeroed region.
        && bytes.iter().take(ENTRY_MIN_BYTES).any(|byte| *byte != 0)
        && RaftLogRecord::<Wal>::decode(&mut bytes).is_ok()
}
