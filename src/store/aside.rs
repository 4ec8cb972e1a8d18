//! Moves the data of a node out of the way of a restore, and deletes nothing.
//!
//! The data directory may be a mount point, so its entries go into a folder inside it: `before-restore-1`, and so on.
//! That folder is a data directory itself. It gets its number last, so a crash leaves a move that the next call finishes.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::StoreError;
use super::directory::{IDENTITY_FILE, LOCK_FILE};
use super::files::{create_dir, entries, lock_file, sync_dir};

const PREFIX: &str = "before-restore-";
/// The folder that is being filled.
const UNFINISHED: &str = "before-restore.unfinished";

/// Whether an entry of a data directory holds data that was moved aside.
pub fn is_aside(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// Whether a move was interrupted, so that neither place has the whole data.
pub fn is_unfinished(data_dir: &Path) -> bool {
    data_dir.join(UNFINISHED).exists()
}

/// The folders with data that was moved aside, the oldest first.
pub fn folders(data_dir: &Path) -> Vec<PathBuf> {
    let mut found = entries(data_dir, is_aside).unwrap_or_default();
    found.sort_by_key(|path| number(path));
    found
}

/// The folder that the next move fills.
pub fn next_folder(data_dir: &Path) -> PathBuf {
    let last = folders(data_dir).last().map_or(0, |path| number(path));
    data_dir.join(format!("{PREFIX}{}", last.saturating_add(1)))
}

/// Moves all entries but those `kept` to the [`next_folder`], and returns that. Durable when this returns.
///
/// # Errors
/// [`StoreError::Locked`] while a node runs; [`StoreError::Io`].
pub fn move_aside(data_dir: &Path, kept: &[&Path]) -> Result<PathBuf, StoreError> {
    let _lock = lock_file(&data_dir.join(LOCK_FILE), data_dir)?;
    let (unfinished, folder) = (data_dir.join(UNFINISHED), next_folder(data_dir));
    let work = || -> io::Result<()> {
        create_dir(&unfinished)?;
        let is_moved = |name: &str| ![LOCK_FILE, UNFINISHED, "lost+found"].contains(&name) && !is_aside(name);
        let mut moved = entries(data_dir, is_moved)?;
        moved.retain(|path| !kept.contains(&path.as_path()));
        // Without its identity, no node starts on the rest.
        moved.sort_by_key(|path| !path.ends_with(IDENTITY_FILE));
        for path in moved {
            fs::rename(&path, unfinished.join(path.file_name().unwrap_or_default()))?;
            sync_dir(&unfinished).and_then(|()| sync_dir(data_dir))?;
        }
        fs::rename(&unfinished, &folder).and_then(|()| sync_dir(data_dir))
    };
    work().map_err(StoreError::io("moving aside the data in", data_dir))?;
    Ok(folder)
}

fn number(folder: &Path) -> u64 {
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    name.strip_prefix(PREFIX).and_then(|number| number.parse().ok()).unwrap_or(0)
}
