//! A data directory whose own files may be damaged or missing.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::Path;

use uuid::Uuid;

use super::{
    DIRECTORY_FORMAT, DIRECTORY_FORMAT_OLDEST, DataDir, IDENTITY_FILE, LOCK_FILE, OWNER_FILE, Owner, Place,
    holds_data, read_identity, read_owner, write_identity,
};
use crate::files::lock_file;
use crate::{StoreError, is_of_the_disk};

impl DataDir {
    /// Opens the directory at `path` for reading, and changes nothing in it. No node starts in it meanwhile. Its
    /// [`DataDir::storage`] is nil.
    ///
    /// # Errors
    /// [`StoreError::Locked`] if a node has it open; [`StoreError::Directory`] if it holds no data;
    /// [`StoreError::Io`].
    pub fn open_to_read(path: &Path) -> Result<Self, StoreError> {
        let no_data = || StoreError::Directory {
            path: path.to_owned(),
            reason: "it contains no data of a Strongroom node. Check the path, and that the disk is mounted"
                .to_owned(),
        };
        // Without a lock file no node uses the directory.
        let lock = match File::open(path.join(LOCK_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(error),
            opened => opened.or_else(|_| File::open(path)),
        };
        let lock = lock.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => no_data(),
            _ => StoreError::io("opening", path)(error),
        })?;
        // Other errors come from a file system without locks.
        if let Err(TryLockError::WouldBlock) = lock.try_lock_shared() {
            return Err(StoreError::Locked(path.to_owned()));
        }
        let directory = Self { path: path.to_owned(), place: Place::find(path), storage: Uuid::nil(), lock };
        let has_folder =
            [directory.log(), directory.database(), directory.snapshots()].iter().any(|path| path.is_dir());
        if has_folder || holds_data(path) { Ok(directory) } else { Err(no_data()) }
    }

    /// What is wrong with the files that say whose directory this is; `None` if nothing is.
    ///
    /// # Errors
    /// [`StoreError::Newer`], [`StoreError::Unreleased`], [`StoreError::Io`]: these need not be damage.
    pub fn identity_fault(&self) -> Result<Option<String>, StoreError> {
        if !holds_data(&self.path) {
            return Ok(Some(format!("{} is missing", self.path.join(IDENTITY_FILE).display())));
        }
        match read_identity(&self.path).and_then(|_| read_owner(&self.path)) {
            Ok(_) => Ok(None),
            Err(error @ StoreError::Directory { .. }) => Ok(Some(error.to_string())),
            Err(error) if error.is_damage() => Ok(Some(error.to_string())),
            Err(StoreError::Io { path, source, .. }) if is_of_the_disk(&source) => {
                Ok(Some(format!("{}: {source}", path.display())))
            }
            Err(error) => Err(error),
        }
    }

    /// Fails if the directory says that it belongs to another node than `owner`.
    pub fn check_owner(&self, owner: &Owner) -> Result<(), StoreError> {
        read_owner(&self.path).ok().flatten().map_or(Ok(()), |found| found.check(owner, &self.path))
    }

    /// Opens for writing what was opened for reading. `storage` is the identity that the cluster knows it by.
    pub(crate) fn open_to_repair(self, storage: Uuid) -> Result<Self, StoreError> {
        let path = self.path.clone();
        drop(self);
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
        let lock = lock_file(&path.join(LOCK_FILE), &path)?;
        Ok(Self { place: Place::settle(&path)?, path, storage, lock })
    }

    /// Writes the identity again if it is damaged or missing. `is_earlier` says that the data is of an earlier release. A
    /// damaged owner is removed: the next start writes it.
    pub(crate) fn repair_identity(&self, is_earlier: bool) -> Result<(), StoreError> {
        if read_owner(&self.path).is_err() {
            let owner = self.path.join(OWNER_FILE);
            fs::remove_file(&owner).map_err(StoreError::io("removing", &owner))?;
        }
        if !matches!(read_identity(&self.path), Ok(Some(_))) {
            let format = if is_earlier { DIRECTORY_FORMAT_OLDEST } else { DIRECTORY_FORMAT };
            write_identity(&self.path, self.storage, format)?;
        }
        Ok(())
    }
}
