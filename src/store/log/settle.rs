//! Everything that is read at opening must be on the disk.
//!
//! A process that is killed between a write and its sync leaves records in the page cache only. After a
//! failed sync they may never reach the disk, although the kernel calls their pages clean and a later sync
//! succeeds. Once the log is open they look like any other record and are acknowledged without another write:
//! a leader that sends such an entry again is told that it is there, and such a vote counts as cast. A power
//! loss would then take an acknowledged entry. So the files that may hold such records are rewritten, without
//! any page of the old files.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use raft_log::chunked_wal::Config;

use crate::StoreError;
use crate::files::{create_file, entries, lock_file, sync_dir};

/// How many chunks with records are rewritten. raft-log writes the first record of a chunk only after it
/// synced the previous one. So unsynced records are in the last chunk that has any; one more is rewritten for
/// good measure.
const CHUNKS: usize = 2;
/// A shorter file may lack its first record, which has at most 83 bytes, and does not count as a chunk.
const BEGUN_BYTES: u64 = 128;
/// raft-log ignores names that do not end in `.wal`.
const TEMPORARY: &str = ".settling";
/// The lock file of raft-log, in the directory of the log.
const LOCK_FILE: &str = "LOCK";

/// Makes everything in the newest chunks durable, before the log in `dir` is opened.
///
/// # Errors
/// [`StoreError::Locked`] if the log is open; [`StoreError::Log`] if a chunk was emptied; [`StoreError::Io`],
/// also on a full disk: chunks are copied.
pub(super) fn settle(dir: &Path) -> Result<(), StoreError> {
    let lock_path = dir.join(LOCK_FILE);
    // A process that has the log open would go on writing to a file without a name, and lose its entries.
    let lock = lock_file(&lock_path, dir)?;
    let chunks = newest_first(dir).map_err(StoreError::io("listing", dir))?;
    refuse_emptied(&chunks)?;
    let mut begun = 0;
    for chunk in chunks {
        let bytes = rewrite(&chunk).map_err(StoreError::io("settling", &chunk))?;
        begun += usize::from(bytes >= BEGUN_BYTES);
        if begun == CHUNKS {
            break;
        }
    }
    // Without this, a power loss could bring the old files back.
    sync_dir(dir).map_err(StoreError::io("syncing", dir))?;
    // Closing is not enough: a child process that another thread is starting holds a copy for a moment.
    lock.unlock().map_err(StoreError::io("unlocking", &lock_path))
}

/// The chunk files, newest first. Removes what an interrupted rewrite left.
fn newest_first(dir: &Path) -> io::Result<Vec<PathBuf>> {
    entries(dir, |name| name.ends_with(TEMPORARY))?.iter().try_for_each(fs::remove_file)?;
    let mut chunks = entries(dir, |name| Config::parse_chunk_file_name(name).is_ok())?;
    chunks.reverse();
    Ok(chunks)
}

/// Refuses an empty chunk in front of a chunk with records. raft-log creates files ahead of their first
/// record, which it writes once the previous chunk is synced, so such a chunk was emptied by something else.
/// raft-log considers that impossible, and panics.
fn refuse_emptied(newest_first: &[PathBuf]) -> Result<(), StoreError> {
    let mut is_begun = false;
    for chunk in newest_first {
        let length = fs::metadata(chunk).map_err(StoreError::io("reading", chunk))?.len();
        if length == 0 && is_begun {
            let why =
                format!("the log is damaged: {} is empty, but later log files are not", chunk.display());
            return Err(StoreError::Log(io::Error::new(io::ErrorKind::InvalidData, why)));
        }
        is_begun |= length > 0;
    }
    Ok(())
}

fn rewrite(chunk: &Path) -> io::Result<u64> {
    let mut temporary = chunk.as_os_str().to_owned();
    temporary.push(TEMPORARY);
    let mut copy = create_file(Path::new(&temporary))?;
    // Through memory, not `fs::copy`: a copy within the kernel may share the old file's blocks, which may be
    // lost.
    let content = fs::read(chunk)?;
    copy.write_all(&content)?;
    // Without this, a power loss could leave the name on an empty file.
    copy.sync_all()?;
    fs::rename(&temporary, chunk)?;
    Ok(content.len() as u64)
}
