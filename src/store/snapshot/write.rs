//! Writing a snapshot.

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use strongroom_values::mutation::Mutation;

use super::{BUFFER_BYTES, MAGIC, SnapshotFile, Snapshots};
use crate::StoreError;
use crate::applied::Applied;
use crate::block::{BLOCK_MAX_BYTES, Packer};
use crate::database::StoredBlock;
use crate::files::create_file;
use crate::format;
use crate::scan::Row;

/// Bytes after which the file is synced. A single sync at the end of a gigabyte would delay the fsyncs of the
/// log, which share the journal of the file system, by about a second.
const SYNC_EVERY_BYTES: usize = 2 * 1024 * 1024;

impl Snapshots {
    /// Writes the rows of the state at `applied`, in the order of keys, and makes the file the newest
    /// snapshot. Blocks.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if `applied` does not describe the rows: then nothing is published.
    /// [`StoreError::Io`]; errors of `rows`.
    pub(crate) fn write(
        &self,
        applied: &Applied,
        rows: impl Iterator<Item = Result<Row, StoreError>>,
    ) -> Result<SnapshotFile, StoreError> {
        self.copy(applied, rows.map(|row| Ok((row?, None))))
    }

    /// As [`Snapshots::write`]. A row may come with the block that begins with it, which is then copied instead of its rows.
    pub(crate) fn copy(
        &self,
        applied: &Applied,
        rows: impl Iterator<Item = Result<(Row, Option<StoredBlock>), StoreError>>,
    ) -> Result<SnapshotFile, StoreError> {
        let path = self.temporary();
        let (mut file, mut counted, mut copied_to) =
            (BlockWriter::create(&path.0, applied)?, Applied::default(), Bytes::new());
        for row in rows {
            let (row, block) = row?;
            // The log is purged on the strength of this file, so it must not lack a page that sled has silently lost.
            counted.change(&row.0, None, Some(&row.1));
            if let Some(StoredBlock { keys, packed }) = block {
                file.end_block()?;
                file.write_block(&packed)?;
                copied_to = keys.into_inner().1;
            } else if row.0 > copied_to {
                file.add(row)?;
            }
        }
        if !applied.describes(&counted) {
            let reason = "its contents did not match its checksum while it was being copied".to_owned();
            return Err(StoreError::Damaged(reason));
        }
        file.finish()?;
        self.adopt(SnapshotFile::open_temporary(path)?)
    }
}

/// A snapshot file while it is written.
struct BlockWriter {
    file: HashedFile,
    /// Of the blocks so far, with their lengths.
    written_bytes: u64,
    packer: Packer,
    /// The rows of the next block.
    rows: Vec<Row>,
    row_bytes: usize,
}

impl BlockWriter {
    fn create(path: &Path, applied: &Applied) -> Result<Self, StoreError> {
        let (mut file, header) = (HashedFile::create(path)?, format::encode(applied));
        file.write(MAGIC)?;
        file.write_length(header.len())?;
        file.write(&header)?;
        Ok(Self { file, written_bytes: 0, packer: Packer::default(), rows: Vec::new(), row_bytes: 0 })
    }

    fn add(&mut self, row: Row) -> Result<(), StoreError> {
        self.row_bytes += row.0.len() + row.1.len();
        self.rows.push(row);
        if self.row_bytes < BLOCK_MAX_BYTES { Ok(()) } else { self.end_block() }
    }

    fn end_block(&mut self) -> Result<(), StoreError> {
        if self.rows.is_empty() {
            return Ok(());
        }
        let packed = self.packer.pack_one(&self.rows);
        self.rows.clear();
        self.row_bytes = 0;
        self.write_block(&packed)
    }

    fn write_block(&mut self, packed: &[u8]) -> Result<(), StoreError> {
        self.written_bytes += (size_of::<u32>() + packed.len()) as u64;
        self.file.write_length(packed.len())?;
        self.file.write(packed)
    }

    fn finish(mut self) -> Result<(), StoreError> {
        self.end_block()?;
        self.file.write(&self.written_bytes.to_le_bytes())?;
        self.file.finish()
    }
}

/// A file that ends in the SHA-256 of its content.
pub struct HashedFile {
    context: Context,
    file: BufWriter<std::fs::File>,
    path: PathBuf,
    unsynced: usize,
}

impl HashedFile {
    /// Creates the file, or empties it.
    pub fn create(path: &Path) -> Result<Self, StoreError> {
        let file = create_file(path).map_err(StoreError::io("creating", path))?;
        let file = BufWriter::with_capacity(BUFFER_BYTES, file);
        Ok(Self { context: Context::new(&SHA256), file, path: path.to_owned(), unsynced: 0 })
    }

    /// Appends `bytes`.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        self.context.update(bytes);
        self.try_write(bytes).map_err(StoreError::io("writing", &self.path))
    }

    fn try_write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.unsynced += bytes.len();
        if self.unsynced < SYNC_EVERY_BYTES {
            return Ok(());
        }
        self.unsynced = 0;
        self.file.flush()?;
        self.file.get_ref().sync_data()
    }

    /// Appends a length, as [`format::read_length`] reads it.
    pub fn write_length(&mut self, length: usize) -> Result<(), StoreError> {
        let length = u32::try_from(length)
            .map_err(|_| StoreError::Damaged(format!("a record has an impossible size of {length} bytes")))?;
        self.write(&length.to_le_bytes())
    }

    /// Appends the hash, and syncs the file.
    pub fn finish(self) -> Result<(), StoreError> {
        let Self { context, mut file, path, .. } = self;
        let finish = move || -> io::Result<()> {
            file.write_all(context.finish().as_ref())?;
            file.flush()?;
            if Mutation::SnapshotUnsynced.is_active() {
                return Ok(());
            }
            // Without this, a power loss could leave the name on a file without its content.
            file.get_ref().sync_all()
        };
        finish().map_err(StoreError::io("writing", &path))
    }
}
