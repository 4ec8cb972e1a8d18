//! Snapshots: the whole state after one entry, in one file.
//!
//! ```text
//! "STRGSNP2"            8 bytes
//! length of the header  4 bytes
//! header                `Applied`, by `format`
//! blocks                each: its length (4 bytes), and a block of rows as the database stores it; sorted
//! length of all blocks  8 bytes
//! SHA-256               32 bytes, of everything before
//! ```
//!
//! Lengths are little endian. The [blocks](crate::block) are copied from the database and back into one, without being packed
//! again. The header has the digest of the rows, so that a file is checked against the state that it was made from, and not
//! only against itself.
//!
//! A snapshot is durable before anything relies on it: written under a temporary name, fsynced, renamed, the
//! directory fsynced. Only then is an older one removed, and only then may the log be purged. A process that
//! has a file open can still read it after its removal.

mod changed;
mod file;
mod receive;
mod replace;
mod rows;
mod unpacked;
pub mod write;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::{fs, io};

use strongroom_util::mutex::lock;
use strongroom_values::ids::LogPosition;
use tokio::sync::watch;

pub use self::file::SnapshotFile;
use self::file::TemporaryPath;
pub use self::receive::{SnapshotHash, SnapshotReceiver};
pub use self::rows::SnapshotRows;
use super::directory::free_bytes;
use super::files::{create_dir, entries, sync_dir, unless_gone};
use super::{StoreError, removal};

const MAGIC: &[u8; 8] = b"STRGSNP2";
const HASH_BYTES: u64 = 32;
/// Longest header: a membership and sixteen digests.
const HEADER_MAX_BYTES: usize = 1024 * 1024;
const BUFFER_BYTES: usize = 1024 * 1024;
const EXTENSION: &str = ".snapshot";
const TEMPORARY: &str = ".tmp";
/// Extension of a snapshot that is being removed.
const RETIRED: &str = ".old";

/// The folder `snapshots/`. Clones share it.
#[derive(Debug, Clone)]
pub struct Snapshots(Arc<Folder>);

#[derive(Debug)]
struct Folder {
    newest: Mutex<Option<SnapshotFile>>,
    path: PathBuf,
    /// The position of the last snapshot that replaced wrong ones, until [`Snapshots::replacement`] has
    /// reported it.
    replacement: watch::Sender<Option<LogPosition>>,
}

impl Snapshots {
    /// Opens the folder, or makes it; removes unfinished files, and checks the hash of the newest snapshot.
    /// Blocks. Its rows were compared with its digest before it got its name, and are again whenever they are loaded.
    ///
    /// A damaged snapshot is renamed and kept for an investigation, and the next older one counts, if there
    /// is one. A snapshot that cannot be read at the moment may be good, and stays.
    ///
    /// # Errors
    /// [`StoreError::Io`]; [`StoreError::Newer`] if a newer release wrote one of them: then nothing is
    /// touched.
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        create_dir(path).map_err(StoreError::io("creating", path))?;
        Self::refuse_newer(path)?;
        let mut complete = sweep(path).map_err(StoreError::io("clearing", path))?;
        let mut newest = None;
        while let Some(candidate) = complete.pop() {
            let opened = SnapshotFile::open(&candidate).and_then(|file| file.verify_hash().map(|()| file));
            match opened {
                Ok(file) => {
                    newest = Some(file);
                    break;
                }
                Err(error) if !error.is_damage() => return Err(error),
                Err(error) => {
                    tracing::error!(
                        %error,
                        "a saved copy of the database (snapshot) is damaged, and is renamed to *.damaged. \
                         Check the node's disk"
                    );
                    let aside = candidate.with_extension("damaged");
                    fs::rename(&candidate, &aside).map_err(StoreError::io("setting aside", &candidate))?;
                }
            }
        }
        let (newest, path, replacement) = (newest.into(), path.to_owned(), watch::Sender::default());
        Ok(Self(Arc::new(Folder { newest, path, replacement })))
    }

    /// Fails if a newer release wrote one of the snapshots in `path`, or if the header of the newest cannot be read at the
    /// moment. Changes nothing.
    ///
    /// # Errors
    /// [`StoreError::Newer`] in the first case; [`StoreError::Io`] in the second, and if the folder cannot be read.
    pub fn refuse_newer(path: &Path) -> Result<(), StoreError> {
        if !path.exists() {
            return Ok(());
        }
        let snapshots = complete(path).map_err(StoreError::io("listing", path))?;
        for snapshot in &snapshots {
            match SnapshotFile::open(snapshot) {
                Err(error @ StoreError::Newer { .. }) => return Err(error),
                // Damaged files are dealt with when the folder is opened.
                Err(error) if !error.is_damage() && Some(snapshot) == snapshots.last() => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// The newest complete snapshot.
    pub fn newest(&self) -> Option<SnapshotFile> {
        self.0.lock().clone()
    }

    /// Bytes that can still be written to the file system of the folder.
    pub fn free_bytes(&self) -> Result<u64, StoreError> {
        free_bytes(&self.0.path)
    }

    /// Gives a verified file its final name and makes it the newest, unless there is a newer one. Durable
    /// when this returns; older ones are removed after that.
    pub(super) fn adopt(&self, file: SnapshotFile) -> Result<SnapshotFile, StoreError> {
        let newest = self.0.lock();
        if let Some(newest) = newest.as_ref().filter(|newest| newest.position() >= file.position()) {
            return Ok(newest.clone());
        }
        self.put(newest, file)
    }

    /// Checks a received file completely and makes it the newest snapshot, unless there is a newer one. For a
    /// node whose state is not open. Blocks.
    ///
    /// # Errors
    /// [`StoreError::Snapshot`] if it is damaged; [`StoreError::Io`].
    pub fn keep(&self, file: SnapshotFile) -> Result<SnapshotFile, StoreError> {
        file.verify()?;
        self.adopt(file)
    }

    fn put(
        &self,
        mut newest: MutexGuard<'_, Option<SnapshotFile>>,
        file: SnapshotFile,
    ) -> Result<SnapshotFile, StoreError> {
        let path = self.0.path.join(file_name(&file));
        let before = newest.clone();
        let file = self.publish(&mut newest, file, path)?;
        // Still under the lock: otherwise this could remove a newer snapshot that another thread has published.
        if let Some(before) = before.filter(|before| before.path() != file.path() && before.is_unshared()) {
            retire(before.path());
        }
        // The next start removes the others.
        if let Err(error) = self.remove(|other| other != file.path()) {
            tracing::warn!(
                %error,
                "an outdated copy of the database (snapshot) could not be deleted. The node deletes it at \
                 its next start"
            );
        }
        Ok(file)
    }

    fn publish(
        &self,
        newest: &mut Option<SnapshotFile>,
        file: SnapshotFile,
        path: PathBuf,
    ) -> Result<SnapshotFile, StoreError> {
        // Without the sync, a power loss could take the name back after the log was purged.
        let named = fs::rename(file.path(), &path).and_then(|()| sync_dir(&self.0.path));
        named.map_err(StoreError::io("publishing", &path))?;
        let file = file.renamed(path);
        *newest = Some(file.clone());
        Ok(file)
    }

    /// Removes the complete snapshots that `which` selects; returns how many. Not durable by itself.
    fn remove(&self, which: impl Fn(&Path) -> bool) -> Result<usize, StoreError> {
        let paths = complete(&self.0.path).map_err(StoreError::io("listing", &self.0.path))?;
        let mut removed = 0;
        for path in paths.iter().filter(|path| which(path)) {
            fs::remove_file(path).map_err(StoreError::io("removing", path))?;
            removed += 1;
        }
        Ok(removed)
    }

    /// A path for a file that is being written.
    fn temporary(&self) -> TemporaryPath {
        TemporaryPath(self.0.path.join(format!("{}{TEMPORARY}", uuid::Uuid::new_v4().simple())))
    }
}

impl Folder {
    fn lock(&self) -> MutexGuard<'_, Option<SnapshotFile>> {
        lock(&self.newest)
    }
}

/// Names sort like the snapshots: by index, then term.
fn file_name(file: &SnapshotFile) -> String {
    let LogPosition { term, index } = file.position().unwrap_or_default();
    let hash = data_encoding::HEXLOWER.encode(&file.sha256()[..8]);
    format!("{index:020}-{term:020}-{hash}{EXTENSION}")
}

/// Removes an unused snapshot on a thread of its own. Under its new name it does not count as a snapshot, and
/// the next start removes what is left.
fn retire(path: &Path) {
    let retired = path.with_extension(RETIRED.trim_start_matches('.'));
    if let Err(error) = fs::rename(path, &retired) {
        return tracing::warn!(
            %error,
            "an outdated copy of the database (snapshot) could not be renamed for deletion. The node \
             deletes it at its next start"
        );
    }
    removal::in_background(move || {
        // A drill may have removed its whole folder by now.
        if let Err(error) = removal::remove_file(&retired).or_else(unless_gone) {
            tracing::warn!(
                %error,
                path = %retired.display(),
                "an outdated copy of the database (snapshot) could not be deleted. The node deletes it at \
                 its next start"
            );
        }
    });
}

/// Removes unfinished files and all but the newest damaged one; returns the complete ones.
fn sweep(path: &Path) -> io::Result<Vec<PathBuf>> {
    for unfinished in entries(path, |name| name.ends_with(TEMPORARY) || name.ends_with(RETIRED))? {
        // The previous process may still be removing it.
        fs::remove_file(unfinished).or_else(unless_gone)?;
    }
    let mut damaged = entries(path, |name| name.ends_with(".damaged"))?;
    damaged.pop();
    damaged.iter().try_for_each(fs::remove_file)?;
    complete(path)
}

/// The complete snapshots in a folder, the newest last.
fn complete(path: &Path) -> io::Result<Vec<PathBuf>> {
    entries(path, |name| name.ends_with(EXTENSION))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::applied::Applied;

    #[test]
    fn two_snapshots_at_once_do_not_remove_the_newest() {
        let dir = tempfile::tempdir().unwrap();
        let snapshots = Snapshots::open(dir.path()).unwrap();
        let write = |index| {
            let applied = Applied { position: Some(LogPosition { term: 1, index }), ..Applied::default() };
            snapshots.write(&applied, std::iter::empty()).unwrap();
        };
        for round in 1..=50 {
            std::thread::scope(|scope| {
                for offset in 0..4 {
                    scope.spawn(move || write(4 * round + offset));
                }
            });
            let newest = snapshots.newest().unwrap();
            assert_eq!(complete(dir.path()).unwrap(), [newest.path()], "round {round}");
        }
    }
}
