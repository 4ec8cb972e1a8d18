//! What a person may name as the source of a restore: the files of a folder, or a disk.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// Most entries of a folder with backups.
pub(super) const FOLDER_ENTRIES_MAX: usize = 100_000;

/// Whether `path` is the data directory of a node, even a damaged one.
pub fn is_disk(path: &Path) -> bool {
    ["log", "base", "snapshots", "upgrade/log"].iter().any(|name| path.join(name).is_dir())
}

/// The files in a folder by name, without unfinished backups and the records of `key show`. Opening a pipe would block.
///
/// # Errors
/// [`ErrorKind::QuotaExceeded`] if it has too many entries; those of the disk.
pub fn files_in(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let paths = folder.read_dir()?.take(FOLDER_ENTRIES_MAX + 1).map(|entry| entry.map(|entry| entry.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    if paths.len() > FOLDER_ENTRIES_MAX {
        let why = format!(
            "the folder has more than {FOLDER_ENTRIES_MAX} entries. Move the older backups to another folder"
        );
        return Err(io::Error::new(ErrorKind::QuotaExceeded, why));
    }
    paths.retain(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        !name.starts_with('.') && !name.ends_with(".shown") && path.is_file()
    });
    paths.sort();
    Ok(paths)
}
