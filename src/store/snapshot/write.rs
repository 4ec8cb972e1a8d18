//! Writing a snapshot.

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use strongroom_values::mutation::Mutation;

use super::{BUFFER_BYTES, MAGIC, SnapshotFile, Snapshots};
use crate::StoreError;
use crate::applied::Applied;
use crate::files::create_file;
use crate::format;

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
        rows: impl Iterator<Item = Result<(Bytes, Bytes), StoreError>>,
    ) -> Result<SnapshotFile, StoreError> {
        let path = self.temporary();
        write_file(&path.0, applied, rows)?;
        self.adopt(SnapshotFile::open_temporary(path)?)
    }
}

fn write_file(
    path: &Path,
    applied: &Applied,
    rows: impl Iterator<Item = Result<(Bytes, Bytes), StoreError>>,
) -> Result<(), StoreError> {
    let mut file = HashedFile::create(path)?;
    let header = format::encode(applied);
    file.write(MAGIC)?;
    file.write_length(header.len())?;
    file.write(&header)?;
    let mut counted = Applied::default();
    for row in rows {
        let (key, value) = row?;
        counted.change(&key, None, Some(&value));
        file.write_length(key.len())?;
        file.write_length(value.len())?;
        file.write(&key)?;
        file.write(&value)?;
    }
    if !applied.describes(&counted) {
        let reason = "its contents did not match its checksum while it was being copied".to_owned();
        return Err(StoreError::Damaged(reason));
    }
    file.finish()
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
