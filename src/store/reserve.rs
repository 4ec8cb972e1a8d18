//! Disk space that is held back for the day when something else fills the disk.
//!
//! A reserve is a file of length zero with blocks allocated behind its end, so backups and copies of the data directory
//! do not grow by it. There are two kinds:
//!
//! - `<data>/reserve` is deleted when the node starts on a full disk, because opening the log and the database needs
//!   space.
//! - Two spare files take turns as the journal of reveals while the disk is full. Their blocks are overwritten and
//!   never freed, so this also works while another program takes every free block, or after root has used up the
//!   blocks that ext4 keeps for it.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::StoreError;
use super::directory::{DataDir, free_bytes};
use super::files::{create_file, remove_durably, sync_dir, write_durably};

const START_FILE: &str = "reserve";
/// Enough to copy a chunk of the log, and to audit reveals for a long time. It is less than [`KEEP_FREE_BYTES`], so that
/// devices and imports do not use it up.
const START_BYTES: u64 = 48 << 20;
/// A node counts its disk as full below this, so a reserve never takes the last of it.
pub const KEEP_FREE_BYTES: u64 = 64 << 20;
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// Gives the reserve for a start back to the file system, if less than that is free.
///
/// # Errors
/// [`StoreError::Io`].
pub fn release_if_full(data: &DataDir) -> Result<(), StoreError> {
    let path = data.path().join(START_FILE);
    if path.exists() && free_bytes(data.path())? < START_BYTES {
        tracing::warn!(
            data_dir = %data.path().display(),
            "the disk is full, so the node uses its reserved space to start. Free some space or enlarge the \
             disk"
        );
        remove_durably(&path)?;
    }
    Ok(())
}

/// Allocates the reserve for a start, unless it exists or the disk is nearly full.
///
/// # Errors
/// [`StoreError::Io`], also if the file system cannot allocate ahead.
pub fn refill(data_dir: &Path) -> Result<(), StoreError> {
    refill_files(data_dir, &[data_dir.join(START_FILE)], START_BYTES)
}

/// The two spare files for one file that must be replaceable on a full disk.
#[derive(Debug)]
pub struct Spares {
    directory: PathBuf,
    files: [PathBuf; 2],
    /// The space for each.
    bytes: u64,
}

impl Spares {
    /// The spares in `directory`, of so many `bytes` each.
    pub fn in_directory(directory: &Path, bytes: u64) -> Self {
        Self {
            directory: directory.to_owned(),
            bytes,
            files: ["spare-1", "spare-2"].map(|name| directory.join(name)),
        }
    }

    /// Makes two empty spares, unless they exist or the disk is nearly full.
    pub fn refill(&self) -> Result<(), StoreError> {
        refill_files(&self.directory, &self.files, self.bytes)
    }

    /// As [`write_durably`], also on a full disk.
    pub fn write(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        // Once `path` is a former spare, a new file in its place would free its blocks for whatever fills the disk.
        if !self.files[0].exists() && matches!(self.replace(path, content), Some(Ok(()))) {
            return Ok(());
        }
        write_durably(path, content).or_else(|error| match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
                self.replace(path, content).unwrap_or(Err(error))
            }
            _ => Err(error),
        })
    }

    /// As [`write_durably`], without a new block. `None` if there is no spare.
    fn replace(&self, path: &Path, content: &[u8]) -> Option<io::Result<()>> {
        let mut present = self.files.iter().filter(|spare| spare.exists());
        let (spare, is_last) = (present.next()?, present.next().is_none());
        let replace = || {
            // If the sync after the last exchange has failed, the disk may still have this file under `path`.
            sync_dir(&self.directory)?;
            let mut file = OpenOptions::new().write(true).open(spare)?;
            file.write_all(content)?;
            // Only if it is longer: setting the length frees the blocks behind the end, which may not come back.
            if file.metadata()?.len() > content.len() as u64 {
                file.set_len(content.len() as u64)?;
                let _ = allocate(&file, self.bytes);
            }
            // Without this, a power loss could leave the name on a half-written file.
            file.sync_all()?;
            if is_last && path.exists() {
                // The old file was the other spare, and becomes one again.
                renameat_with(CWD, spare, CWD, path, RenameFlags::EXCHANGE)?;
            } else {
                fs::rename(spare, path)?;
            }
            sync_dir(&self.directory)
        };
        Some(replace())
    }
}

fn refill_files(directory: &Path, files: &[PathBuf], bytes: u64) -> Result<(), StoreError> {
    let is_ready = |path: &&PathBuf| {
        fs::metadata(path).is_ok_and(|file| file.len() == 0 && file.blocks() * BLOCK_BYTES >= bytes)
    };
    for path in files.iter().filter(|path| !is_ready(path)) {
        if free_bytes(directory)? >= bytes + KEEP_FREE_BYTES {
            let allocated = create_file(path).and_then(|file| allocate(&file, bytes));
            allocated.map_err(StoreError::io("reserving space in", path))?;
        }
    }
    Ok(())
}

#[cfg(target_os = "linux")]
fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    Ok(rustix::fs::fallocate(file, rustix::fs::FallocateFlags::KEEP_SIZE, 0, bytes)?)
}

#[cfg(not(target_os = "linux"))]
fn allocate(_file: &File, _bytes: u64) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spares_take_turns_and_are_emptied_by_a_refill() {
        let dir = tempfile::tempdir().unwrap();
        let (spares, path) = (Spares::in_directory(dir.path(), 4_096), dir.path().join("own"));
        assert!(spares.replace(&path, b"no spare yet").is_none());
        spares.refill().unwrap();
        let inode = |path: &PathBuf| fs::metadata(path).unwrap().ino();
        let inodes = spares.files.each_ref().map(inode);
        for (turn, content) in
            ["first", "a longer second", "a still longer third", "short"].into_iter().enumerate()
        {
            // As after one write that met a full disk. The later ones stay with the spares, although there is space.
            let written = if turn == 0 {
                spares.replace(&path, content.as_bytes()).unwrap()
            } else {
                spares.write(&path, content.as_bytes())
            };
            written.unwrap();
            assert_eq!(
                (fs::read_to_string(&path).unwrap().as_str(), inode(&path)),
                (content, inodes[turn % 2])
            );
        }
        spares.refill().unwrap();
        assert!(spares.files.iter().all(|spare| fs::read(spare).unwrap().is_empty()));
        assert_eq!(fs::read_to_string(&path).unwrap(), "short");
    }
}
