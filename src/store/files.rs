//! File operations that survive a power loss.

use std::borrow::Borrow;
use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use strongroom_values::mutation::Mutation;

use super::StoreError;

/// Only the owner enters: secrets are sealed here, but names and times are private too.
const DIRECTORY_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;

/// The content of a file; `None` if there is none.
pub fn read_if_present(path: &Path) -> Result<Option<Vec<u8>>, StoreError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StoreError::io("reading", path)(error)),
    }
}

/// The entries of a folder whose names are `meant`, sorted.
pub fn entries(folder: &Path, meant: impl Fn(&str) -> bool) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if meant(&entry.file_name().to_string_lossy()) {
            found.push(entry.path());
        }
    }
    found.sort();
    Ok(found)
}

/// Makes a directory and its parents, for the owner only. Durable: without the sync of the parent, a power
/// loss could take the directory with every fsynced file in it.
pub fn create_dir(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        // A package or a person may have made it: keep others out.
        return fs::set_permissions(path, fs::Permissions::from_mode(DIRECTORY_MODE));
    }
    if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        if !parent.is_dir() {
            create_dir(parent)?;
        }
        DirBuilder::new().mode(DIRECTORY_MODE).create(path)?;
        return sync_dir(parent);
    }
    DirBuilder::new().mode(DIRECTORY_MODE).create(path)?;
    sync_dir(Path::new("."))
}

/// Makes creations, renames and removals in a directory durable: without it, a power loss may undo them.
pub(super) fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Makes it durable that `path` was created, renamed or removed.
pub(super) fn sync_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), sync_dir)
}

/// A new folder in `parent`, for the owner only.
pub(super) fn temporary_folder(parent: &Path) -> Result<tempfile::TempDir, StoreError> {
    let private = fs::Permissions::from_mode(DIRECTORY_MODE);
    let made = tempfile::Builder::new().prefix("strongroom-").permissions(private).tempdir_in(parent);
    made.map_err(StoreError::io("creating a temporary folder in", parent))
}

/// Creates a file for the owner only; an existing file of that name is emptied.
pub(super) fn create_file(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).truncate(true).write(true).read(true).mode(FILE_MODE).open(path)
}

/// Creates a lock file and locks it for the process that uses `directory`. The lock ends with the process.
pub(super) fn lock_file(path: &Path, directory: &Path) -> Result<File, StoreError> {
    let lock = create_file(path).map_err(StoreError::io("opening", path))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(StoreError::Locked(directory.to_owned())),
        Err(TryLockError::Error(error)) => Err(StoreError::io("locking", path)(error)),
    }
}

/// For removals: a file that does not exist counts as removed.
pub fn unless_gone(error: io::Error) -> io::Result<()> {
    if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) }
}

/// Removes a file, if there is one. Durable when this returns.
pub fn remove_durably(path: &Path) -> Result<(), StoreError> {
    let removed = fs::remove_file(path).or_else(unless_gone);
    removed.and_then(|()| path.parent().map_or(Ok(()), sync_dir)).map_err(StoreError::io("removing", path))
}

/// Replaces a small file in one step: after a crash at any point the file has its old content or the new one,
/// whole.
pub fn write_durably(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    let mut file = create_file(Path::new(&temporary))?;
    file.write_all(content)?;
    if Mutation::ReplaceUnsynced.is_active() {
        return fs::rename(&temporary, path);
    }
    // Without this, a power loss could leave the new name on an empty file.
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    path.parent().map_or(Ok(()), sync_dir)
}

/// Reads a file from its beginning, wherever others read it at the same time.
pub(super) struct FromStart<F> {
    file: F,
    offset: u64,
}

impl<F: Borrow<File>> FromStart<F> {
    pub(super) fn new(file: F) -> Self {
        Self { file, offset: 0 }
    }

    pub(super) fn skipping(self, offset: u64) -> Self {
        Self { offset, ..self }
    }
}

impl<F: Borrow<File>> Read for FromStart<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.borrow().read_at(buffer, self.offset)?;
        self.offset += read as u64;
        Ok(read)
    }
}
