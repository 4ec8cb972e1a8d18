//! The watermark: the term of this node's last vote, and the end of its log. It is stored beside the log.
//!
//! A voter that forgets what it acknowledged can lose it for the cluster: it elects a leader without the
//! entry, or becomes one. A log that was lost, cut short or restored from an older copy does not show it. But
//! it falls short of the watermark, and then the node is recovering (see
//! `disk_loss::recovering` in replication).
//!
//! - *No false alarm.* The watermark is raised after the vote or entry is on the disk, and lowered, durably,
//!   before entries are removed. So neither a crash nor a power loss leaves a log that falls short of it.
//! - *Cost.* 40 bytes are written in place beside each sync of the log, and not synced themselves. After a
//!   power loss the watermark may be older, and detect less.
//! - *Copies.* A copied watermark counts for nothing, because it may have been copied at another moment than
//!   the log: nodes restored from copies start normally. The file is recognised by its inode and creation
//!   time.
//! - *Releases.* A release that does not know the file leaves an outdated watermark. Watermarks are compared
//!   by the term first, so an outdated watermark raises no alarm when entries of a later term have replaced
//!   others.

use std::fmt;
use std::fs::{File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use std::time::UNIX_EPOCH;

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use strongroom_util::mutex::lock;

use super::StoreError;
use super::note::{Note, NoteValue};

/// Slots are written in turns, so a power loss during a write leaves the other one intact. Each is in a
/// sector of its own.
const SLOT_OFFSETS: [u64; 2] = [0, 4_096];
const FIELDS: usize = 4;
const SUM_BYTES: usize = 8;
const SLOT_BYTES: usize = FIELDS * 8 + SUM_BYTES;

/// How far a log goes. Compared by the term first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogWatermark {
    /// The term of the last vote.
    pub term: u64,
    /// The index of the last entry.
    pub index: u64,
}

impl fmt::Display for LogWatermark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "entry {} (election term {})", self.index, self.term)
    }
}

/// A log that falls short of its watermark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortfall {
    /// The watermark. The name of the field is stored in the note.
    pub promised: LogWatermark,
    /// How far the log goes.
    pub found: LogWatermark,
    /// Whether the node has followed a leader since. Then it may have acknowledged entries into this log, and
    /// no other log that is put in its place has them all.
    pub has_followed: bool,
    /// The log is not too short, but has entries that the cluster went on without. The state is set aside at
    /// the next start.
    #[serde(default)]
    pub is_forked: bool,
}

impl Shortfall {
    /// Whether a log that goes up to `found` ends the shortfall, for example because the right disk is
    /// mounted now.
    pub fn is_over_with(&self, found: LogWatermark) -> bool {
        !self.has_followed && found.term > 0 && found >= self.promised
    }
}

impl fmt::Display for Shortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { promised, found, is_forked, .. } = self;
        if *is_forked {
            return f.write_str(
                "it has changes that the rest of the cluster has lost, and keeps them so that their keys \
                 can be recovered",
            );
        }
        if *promised == LogWatermark::default() {
            return f.write_str("its log of recent changes was lost or truncated");
        }
        if found == promised {
            return f.write_str("it has taken over the data of the nodes that continued without its changes");
        }
        write!(f, "it has lost recent changes: its log ends at {found}, but had reached {promised}")
    }
}

impl NoteValue for Shortfall {
    const UNREADABLE: Self = Self {
        promised: LogWatermark { term: 0, index: 0 },
        found: LogWatermark { term: 0, index: 0 },
        has_followed: true,
        is_forked: false,
    };
}

/// The note that this node is recovering. It stays until the node has caught up with all that it may have
/// lost.
pub type RecoveringNote = Note<Shortfall>;

/// The watermark, in a file and in memory.
#[derive(Debug)]
pub struct WatermarkFile {
    file: File,
    /// Distinguishes the file from a copy.
    identity: u64,
    path: PathBuf,
    last: Mutex<Slot>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Slot {
    /// Counts writes: the slot with the higher number is valid.
    turn: u64,
    watermark: LogWatermark,
    /// A failed write was logged since the last success.
    failure_is_logged: bool,
}

impl WatermarkFile {
    /// Opens the file at `path`, or makes one with an empty watermark.
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        let open = || {
            let mut options = OpenOptions::new();
            let file = options.create(true).truncate(false).read(true).write(true).mode(0o600).open(path)?;
            let identity = identity(&file.metadata()?);
            let mut last = Slot::default();
            for offset in SLOT_OFFSETS {
                let slot = read(&file, offset, identity)?.filter(|slot| slot.turn > last.turn);
                last = slot.unwrap_or(last);
            }
            Ok(Self { file, identity, path: path.to_owned(), last: Mutex::new(last) })
        };
        open().map_err(StoreError::io("opening", path))
    }

    /// The watermark.
    pub fn watermark(&self) -> LogWatermark {
        self.last().watermark
    }

    /// Raises the watermark after a vote of `term` is on the disk.
    pub(super) fn voted(&self, term: u64) {
        self.raise(|watermark| watermark.term = watermark.term.max(term));
    }

    /// Raises the watermark after the log is on the disk up to `index`.
    pub(super) fn reached(&self, index: u64) {
        self.raise(|watermark| watermark.index = watermark.index.max(index));
    }

    /// Lowers the watermark before the log is cut to end at `index`. Durable when this returns.
    ///
    /// # Errors
    /// The watermark cannot be written: then nothing may be removed from the log.
    pub(super) fn lower(&self, index: u64) -> io::Result<()> {
        let watermark = self.watermark();
        if watermark.index > index { self.set(LogWatermark { index, ..watermark }) } else { Ok(()) }
    }

    /// Replaces the watermark. Durable when this returns.
    pub fn set(&self, watermark: LogWatermark) -> io::Result<()> {
        self.write(&mut self.last(), watermark)?;
        self.file.sync_data()
    }

    fn raise(&self, change: impl FnOnce(&mut LogWatermark)) {
        let mut last = self.last();
        let mut watermark = last.watermark;
        change(&mut watermark);
        if watermark == last.watermark {
            return;
        }
        // The log is as good without a watermark.
        if let Err(error) = self.write(&mut last, watermark)
            && !std::mem::replace(&mut last.failure_is_logged, true)
        {
            let path = self.path.display();
            tracing::warn!(
                %error,
                %path,
                "the node cannot record how far its change log reaches, so it may not notice if the disk \
                 loses recent changes. Check the node's disk and its free space"
            );
        }
    }

    fn write(&self, last: &mut Slot, watermark: LogWatermark) -> io::Result<()> {
        let turn = last.turn + 1;
        let slot = encode([turn, watermark.term, watermark.index, self.identity]);
        self.file.write_all_at(&slot, SLOT_OFFSETS[usize::from(turn % 2 == 1)])?;
        *last = Slot { turn, watermark, failure_is_logged: false };
        Ok(())
    }

    fn last(&self) -> MutexGuard<'_, Slot> {
        lock(&self.last)
    }
}

fn encode(fields: [u64; FIELDS]) -> [u8; SLOT_BYTES] {
    let mut slot = [0; SLOT_BYTES];
    for (part, field) in slot.as_chunks_mut().0.iter_mut().zip(fields) {
        *part = field.to_le_bytes();
    }
    let sum = digest(&SHA256, &slot[..FIELDS * 8]);
    slot[FIELDS * 8..].copy_from_slice(&sum.as_ref()[..SUM_BYTES]);
    slot
}

/// Distinguishes a file from its copies: inode and creation time, or the inode alone where the file system
/// has no creation times.
fn identity(file: &Metadata) -> u64 {
    let made = file.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    // The low bits, seconds and fractions, are those that differ.
    file.ino() ^ made.map_or(0, |made| made.as_nanos() as u64)
}

/// The slot at `offset`, if it is whole and was written to the file with this identity.
fn read(file: &File, offset: u64, identity: u64) -> io::Result<Option<Slot>> {
    let mut slot = [0; SLOT_BYTES];
    match file.read_exact_at(&mut slot, offset) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error),
    }
    let mut fields = [0; FIELDS];
    for (field, part) in fields.iter_mut().zip(slot.as_chunks().0) {
        *field = u64::from_le_bytes(*part);
    }
    let [turn, term, index, written_to] = fields;
    let is_sound = slot == encode(fields) && written_to == identity;
    Ok(is_sound.then_some(Slot { turn, watermark: LogWatermark { term, index }, failure_is_logged: false }))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const WATERMARK: LogWatermark = LogWatermark { term: 7, index: 100 };

    fn raised(path: &Path) -> WatermarkFile {
        let watermark_file = WatermarkFile::open(path).unwrap();
        watermark_file.voted(WATERMARK.term);
        watermark_file.reached(WATERMARK.index);
        watermark_file
    }

    #[test]
    fn the_watermark_survives_a_restart_and_falls_only_when_it_is_lowered() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("promises");
        let watermark_file = raised(&path);
        watermark_file.voted(6);
        watermark_file.reached(99);
        assert_eq!(watermark_file.watermark(), WATERMARK);
        drop(watermark_file);
        let watermark_file = WatermarkFile::open(&path).unwrap();
        assert_eq!(watermark_file.watermark(), WATERMARK);
        watermark_file.lower(101).unwrap();
        assert_eq!(watermark_file.watermark(), WATERMARK);
        watermark_file.lower(90).unwrap();
        assert_eq!(WatermarkFile::open(&path).unwrap().watermark(), LogWatermark { term: 7, index: 90 });
    }

    #[test]
    fn a_slot_that_was_cut_off_leaves_the_one_before_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("promises");
        let watermark_file = raised(&path);
        watermark_file.reached(101);
        let newest = SLOT_OFFSETS[usize::from(watermark_file.last().turn % 2 == 1)];
        watermark_file.file.write_all_at(&[0xff; 16], newest).unwrap();
        assert_eq!(WatermarkFile::open(&path).unwrap().watermark(), WATERMARK);
    }

    #[test]
    fn a_copy_says_nothing_and_one_that_was_moved_does() {
        let dir = tempfile::tempdir().unwrap();
        let [path, copy, moved] = ["promises", "copy", "moved"].map(|name| dir.path().join(name));
        drop(raised(&path));
        fs::copy(&path, &copy).unwrap();
        assert_eq!(WatermarkFile::open(&copy).unwrap().watermark(), LogWatermark::default());
        fs::rename(&path, &moved).unwrap();
        assert_eq!(WatermarkFile::open(&moved).unwrap().watermark(), WATERMARK);
    }
}
