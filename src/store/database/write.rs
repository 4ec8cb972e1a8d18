//! Writes changes to the database, with their position or not at all. Otherwise a crash would apply an entry
//! twice or never.
//!
//! A small flush is one batch of sled. A large one takes several, because sled blocks all readers during a
//! batch:
//!
//! 1. The changes are written to the file `run` in the folder of the database, and synced.
//! 2. Each batch but the last removes the position, and writes a mark that says how far the flush has come.
//! 3. The last batch removes the mark, and writes the new position. Then the file is removed.
//!
//! A start that finds the mark finishes the flush from the file. If the disk has lost the file, the database
//! counts as damaged, and is rebuilt from snapshot and log. A release that knows no such mark finds no
//! position, and rebuilds it too.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, Write as _};
use std::ops::Bound;
use std::os::unix::fs::OpenOptionsExt as _;
use std::sync::atomic::{AtomicUsize, Ordering};

use aws_lc_rs::digest::{Context, SHA256, digest};
use bytes::{Buf as _, Bytes};
use serde::{Deserialize, Serialize};
use sled::Batch;
use strongroom_values::mutation::Mutation;

use super::{APPLIED_KEY, Database};
use crate::applied::Applied;
use crate::block::{BLOCK_MAX_BYTES, Block, LAST_BOUND, Packer};
use crate::files::{sync_dir, unless_gone};
use crate::memtable::Changes;
use crate::{StoreError, format};

/// Blocks at which a batch is full. sled writes them in a few milliseconds.
const BATCH_FULL_BLOCKS: usize = 256;
/// Bytes of changes at which a batch is full. New rows that are neighbours split one block into many.
const BATCH_FULL_BYTES: usize = BATCH_FULL_BLOCKS * BLOCK_MAX_BYTES;
/// The key of the [`FlushMark`], beside that of the position.
const MARK_KEY: &[u8] = &[0, 1];
/// The file with the changes of a large flush: key and value of each, behind their lengths. Its name on the
/// disk is `run`.
const FLUSH_FILE: &str = "run";
/// Stands in that file for the length of a removed value.
const REMOVED: u32 = u32::MAX;
const FILE_BUFFER_BYTES: usize = 256 * 1024;

/// Batches that are being written. Meanwhile sled blocks the readers of all databases of the process.
static WRITING: AtomicUsize = AtomicUsize::new(0);

/// An unfinished flush.
#[derive(Serialize, Deserialize)]
struct FlushMark {
    /// SHA-256 of its file.
    sha256: Vec<u8>,
    /// The first change that is not written yet.
    next: Bytes,
    upto: Applied,
}

impl Database {
    /// Writes changed rows and their position. Readers may see a part of them meanwhile.
    pub fn write(&self, changes: &Changes, upto: &Applied) -> Result<(), StoreError> {
        changes.keys().for_each(|key| self.filter.add(key));
        match self.begin_flush(changes, upto)? {
            Some(mark) => self.finish_flush(changes, mark),
            None => Ok(()),
        }
    }

    /// Stores a packed `block` as it is, behind all others, in a database that is being filled.
    pub fn append(&self, block: &Block, packed: &[u8]) -> Result<(), StoreError> {
        let rows = block.rows()?;
        rows.iter().for_each(|(key, _)| self.filter.add(key));
        rows.last().map(|(bound, _)| self.db.insert(bound, packed)).transpose()?;
        Ok(())
    }

    /// Finishes the flush that a crash has interrupted, if there is one. Call it before anything is read.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if its file is missing or damaged.
    pub fn redo(&self) -> Result<(), StoreError> {
        let Some(mark) = self.db.get(MARK_KEY)? else { return self.remove_flush() };
        let damaged = || {
            StoreError::Damaged(
                "a write was interrupted, and the file that is needed to complete it is missing or damaged"
                    .to_owned(),
            )
        };
        let mark: FlushMark = format::decode(&mark).map_err(|_| damaged())?;
        let path = self.path.join(FLUSH_FILE);
        let file = fs::read(&path).or_else(|error| unless_gone(error).map(|()| Vec::new()));
        let file = file.map_err(StoreError::io("reading", &path))?;
        if digest(&SHA256, &file).as_ref() != mark.sha256 {
            return Err(damaged());
        }
        tracing::info!(index = mark.upto.index(), "finishing an interrupted write of the base");
        self.finish_flush(&decode_flush(file.into()).ok_or_else(damaged)?, mark)
    }

    /// Writes the first batch. Returns a mark if more have to follow.
    fn begin_flush(&self, changes: &Changes, upto: &Applied) -> Result<Option<FlushMark>, StoreError> {
        let (batch, next) = self.batch(changes, &[])?;
        let mark = next.map(|next| {
            self.save_flush(changes).map(|sha256| FlushMark { sha256, next, upto: upto.clone() })
        });
        let mark = mark.transpose().map_err(sled::Error::Io)?;
        self.commit(batch, mark.as_ref(), upto)?;
        Ok(mark)
    }

    /// Writes the next batch. Returns whether more have to follow.
    fn continue_flush(&self, changes: &Changes, mark: &mut FlushMark) -> Result<bool, StoreError> {
        let (batch, next) = self.batch(changes, &mark.next)?;
        let has_more = next.is_some();
        mark.next = next.unwrap_or_default();
        self.commit(batch, has_more.then_some(mark), &mark.upto)?;
        Ok(has_more)
    }

    fn finish_flush(&self, changes: &Changes, mut mark: FlushMark) -> Result<(), StoreError> {
        while self.continue_flush(changes, &mut mark)? {}
        // Without this, a kill could take the last batches after their file is gone.
        self.write_out()?;
        self.remove_flush()
    }

    /// The blocks of the changes from the key `from` on, and the first change that did not fit.
    fn batch(&self, changes: &Changes, from: &[u8]) -> Result<(Batch, Option<Bytes>), StoreError> {
        let (mut batch, mut packer, mut blocks) = (Batch::default(), Packer::default(), 0);
        let (mut bytes, mut end) = (0, None);
        let rest = changes.range::<[u8], _>((Bound::Included(from), Bound::Unbounded));
        let fitting = rest.take_while(|(key, change)| {
            end = (bytes >= BATCH_FULL_BYTES).then_some(*key);
            bytes += key.len() + change.as_ref().map_or(0, Bytes::len);
            end.is_none()
        });
        let mut changes = fitting.peekable();
        while let Some((key, _)) = changes.peek().filter(|_| blocks < BATCH_FULL_BLOCKS) {
            let (bound, before) = self
                .stored_block(Bound::Included(key))?
                .unwrap_or_else(|| (LAST_BOUND.into(), Block::empty().into()));
            let rows = before.changed(&mut changes, &bound)?;
            let packed = packer.pack(&rows, &bound);
            blocks += packed.len().max(1);
            if packed.is_empty() {
                batch.remove(bound);
            }
            packed.into_iter().for_each(|(bound, block)| batch.insert(bound, block));
        }
        let next = changes.next().map(|(key, _)| key);
        Ok((batch, next.or(end).cloned()))
    }

    /// Writes a batch with the mark of its unfinished flush, or else with the position `upto`.
    fn commit(&self, mut batch: Batch, mark: Option<&FlushMark>, upto: &Applied) -> Result<(), StoreError> {
        if Mutation::PositionApart.is_active() {
            self.db.insert(APPLIED_KEY, format::encode(upto))?;
        }
        match mark {
            Some(_) if Mutation::RunUnmarked.is_active() => {}
            Some(mark) => {
                batch.remove(APPLIED_KEY);
                batch.insert(MARK_KEY, format::encode(mark));
            }
            None => {
                batch.remove(MARK_KEY);
                batch.insert(APPLIED_KEY, format::encode(upto));
            }
        }
        let _writing = Writing::begin();
        let applied = self.db.apply_batch(batch);
        self.recent.forget();
        self.row_bytes.store(upto.bytes, Ordering::Relaxed);
        Ok(applied?)
    }

    /// Writes the file of a flush, and returns its SHA-256.
    fn save_flush(&self, changes: &Changes) -> io::Result<Vec<u8>> {
        let path = self.path.join(FLUSH_FILE);
        // An existing file belongs to a mark, and must stay as it is.
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
        // Without the syncs, a power loss could leave a mark without its file. The database may have the last
        // copy of a key.
        let saved = encode_flush(changes, &file)
            .and_then(|sha256| file.sync_data().and(sync_dir(&self.path)).map(|()| sha256));
        // After a full disk, the next attempt must find no file.
        saved.inspect_err(|_| drop(fs::remove_file(&path)))
    }

    fn remove_flush(&self) -> Result<(), StoreError> {
        Ok(fs::remove_file(self.path.join(FLUSH_FILE)).or_else(unless_gone).map_err(sled::Error::Io)?)
    }
}

/// Writes changes to `file`, and returns the SHA-256 of the bytes.
fn encode_flush(changes: &Changes, file: &File) -> io::Result<Vec<u8>> {
    let (mut file, mut hash, mut row) =
        (BufWriter::with_capacity(FILE_BUFFER_BYTES, file), Context::new(&SHA256), Vec::new());
    for (key, change) in changes {
        row.clear();
        for field in [Some(&key[..]), change.as_deref()] {
            row.extend(field.map_or(REMOVED, |field| field.len() as u32).to_be_bytes());
            row.extend_from_slice(field.unwrap_or_default());
        }
        hash.update(&row);
        file.write_all(&row)?;
    }
    file.flush()?;
    Ok(hash.finish().as_ref().to_vec())
}

fn decode_flush(mut file: Bytes) -> Option<Changes> {
    let field = |file: &mut Bytes| match file.try_get_u32().ok()? {
        REMOVED => Some(None),
        length => (length as usize <= file.len()).then(|| Some(file.split_to(length as usize))),
    };
    let mut changes = Changes::new();
    while !file.is_empty() {
        changes.insert(field(&mut file)??, field(&mut file)?);
    }
    Some(changes)
}

/// Whether a reader of any database would have to wait for one that is being written.
pub fn is_being_written() -> bool {
    WRITING.load(Ordering::Relaxed) > 0
}

/// A batch while it is written.
struct Writing;

impl Writing {
    fn begin() -> Self {
        WRITING.fetch_add(1, Ordering::Relaxed);
        Self
    }
}

impl Drop for Writing {
    fn drop(&mut self) {
        WRITING.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::database_dir::DatabaseDir;

    /// Leaves a database after so many batches of a flush of four that changes, empties and removes rows.
    /// Returns the state at its end.
    fn interrupted(root: &Path, batches: usize) -> (DatabaseDir, Applied) {
        let mut dir = DatabaseDir::open(root, 1024 * 1024).unwrap();
        let (number, database) = dir.create().unwrap();
        dir.switch_to(number).unwrap();
        let keys = || (0..4 * BATCH_FULL_BLOCKS).map(|number| Bytes::from(format!("\u{6}{number:06}")));
        let old = keys().map(|key| (key, Some(vec![7; BLOCK_MAX_BYTES].into()))).collect();
        database.write(&old, &Applied::default()).unwrap();
        let changes: Changes =
            keys().zip([Some("new".into()), None, Some("".into())].into_iter().cycle()).collect();
        let mut upto = Applied::default();
        changes.iter().for_each(|(key, change)| upto.change(key, None, change.as_deref()));
        let mut mark = database.begin_flush(&changes, &upto).unwrap().unwrap();
        for batch in 2..=batches {
            assert_eq!(database.continue_flush(&changes, &mut mark).unwrap(), batch < 4);
        }
        database.write_out().unwrap();
        (dir, upto)
    }

    #[test]
    fn a_flush_that_is_interrupted_after_any_batch_is_finished_at_the_next_start() {
        for batches in 1..=4 {
            let root = tempfile::tempdir().unwrap();
            let (dir, upto) = interrupted(root.path(), batches);
            let (database, applied) = dir.open_current().unwrap().unwrap();
            assert_eq!(applied, upto);
            assert!(applied.describes(&database.recount().unwrap()));
            assert!(!database.path.join(FLUSH_FILE).exists());
        }
    }

    #[test]
    fn many_new_neighbours_take_several_batches() {
        let root = tempfile::tempdir().unwrap();
        let database = Database::open(root.path(), 1024 * 1024).unwrap();
        let row =
            |number| (Bytes::from(format!("\u{6}{number:06}")), Some(vec![7; BATCH_FULL_BYTES / 10].into()));
        let changes: Changes = (0..25).map(row).collect();
        assert_eq!(database.batch(&changes, &[]).unwrap().1, Some(row(10).0));
        database.write(&changes, &Applied::default()).unwrap();
        assert_eq!(database.recount().unwrap().rows, 25);
    }

    #[test]
    fn without_its_whole_file_an_interrupted_run_is_damage() {
        let root = tempfile::tempdir().unwrap();
        let (dir, _) = interrupted(root.path(), 2);
        let folder = root.path().join("1");
        assert_eq!(
            Database::open(&folder, 1024 * 1024).unwrap().applied().unwrap(),
            None,
            "as older releases see it"
        );
        let (path, is_damaged) = (folder.join(FLUSH_FILE), || dir.open_current().err().unwrap().is_damage());
        let mut file = fs::read(&path).unwrap();
        *file.last_mut().unwrap() ^= 1;
        fs::write(&path, &file).unwrap();
        assert!(is_damaged());
        fs::remove_file(&path).unwrap();
        assert!(is_damaged());
    }
}
