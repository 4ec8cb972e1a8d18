//! The folder `upgrade/`, in which a replica is built beside that of an earlier release.
//!
//! | state of the directory | the node's replica is |
//! |---|---|
//! | it has an earlier format | the old one. `upgrade/` is scratch, and the earlier release still runs here |
//! | `upgrade/in-use` exists | in `upgrade/`. The old files are kept, but only this release opens the directory |
//! | `upgrade/confirmed` exists | in `upgrade/`. The old files are gone, and the next start moves the new ones up |
//!
//! Nothing moves while the node runs, so it serves the help desk through all of this.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::{DIRECTORY_FORMAT, DataDir, read_identity, write_identity};
use crate::StoreError;
use crate::database_dir::{DAMAGED, REPLACED};
use crate::files::{create_dir, entries, sync_dir, unless_gone, write_durably};
use crate::staging::discard;

const FOLDER: &str = "upgrade";
const IN_USE: &str = "in-use";
const CONFIRMED: &str = "confirmed";
/// Prefix of a folder in `upgrade/` with a snapshot that the cluster may go on with.
pub const PROPOSAL: &str = "proposal-";
/// The files and folders of a replica. All others belong to the node, whichever replica it uses.
pub(super) const REPLICA: [&str; 10] = [
    "base",
    "census",
    "cut-off",
    "doubt.json",
    "log",
    "other-history.json",
    "promises",
    "quarantine.json",
    "replacement",
    "snapshots",
];

/// Where the files of the replica are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    /// In the data directory itself.
    Top,
    /// In `upgrade/`.
    Beside,
    /// In `upgrade/`, apart from those that a start has moved up before it was interrupted.
    Either,
}

impl Place {
    /// Of the directory at `path`, whose identity may be damaged. Changes nothing.
    pub(super) fn find(path: &Path) -> Self {
        let is_marked = |mark| path.join(FOLDER).join(mark).exists();
        match read_identity(path) {
            Ok(Some(identity)) if identity.format < DIRECTORY_FORMAT => Self::Top,
            _ if is_marked(IN_USE) => Self::Beside,
            _ if is_marked(CONFIRMED) => Self::Either,
            _ => Self::Top,
        }
    }

    /// As [`Place::find`], after a confirmed replica was moved up. The caller has the lock.
    pub(super) fn settle(path: &Path) -> Result<Self, StoreError> {
        match Self::find(path) {
            Self::Either => move_up(path).map(|()| Self::Top),
            place => Ok(place),
        }
    }

    pub(super) fn of(self, directory: &Path, name: &str) -> PathBuf {
        debug_assert!(REPLICA.contains(&name));
        let beside = || directory.join(FOLDER).join(name);
        match self {
            Self::Beside => beside(),
            Self::Either if beside().exists() => beside(),
            Self::Top | Self::Either => directory.join(name),
        }
    }
}

/// Copies the files in the folder `from`, if that exists.
fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    let files = entries(from, |_| true).or_else(|error| unless_gone(error).map(|()| Vec::new()))?;
    files.iter().try_for_each(|file| {
        create_dir(to)?;
        write_durably(&to.join(file.file_name().unwrap_or_default()), &fs::read(file)?)
    })
}

fn move_up(path: &Path) -> Result<(), StoreError> {
    let folder = path.join(FOLDER);
    for name in REPLICA {
        let moved = fs::rename(folder.join(name), path.join(name)).or_else(unless_gone);
        moved.map_err(StoreError::io("moving", &folder.join(name)))?;
    }
    sync_dir(path).and_then(|()| sync_dir(&folder)).map_err(StoreError::io("syncing", path))?;
    discard(&folder)
}

impl DataDir {
    /// Whether an earlier release has written the directory, and can still open it.
    ///
    /// # Errors
    /// As [`DataDir::open_or_create`].
    pub fn has_earlier_format(&self) -> Result<bool, StoreError> {
        Ok(read_identity(&self.path)?.is_some_and(|identity| identity.format < DIRECTORY_FORMAT))
    }

    /// The folder `upgrade/`, while this handle uses the replica in it.
    pub fn upgrade_folder(&self) -> Option<PathBuf> {
        (self.place == Place::Beside).then(|| self.path.join(FOLDER))
    }

    /// The folders of [proposals](PROPOSAL).
    pub fn proposals(&self) -> Result<Vec<PathBuf>, StoreError> {
        let Some(folder) = self.upgrade_folder() else { return Ok(Vec::new()) };
        entries(&folder, |name| name.starts_with(PROPOSAL)).map_err(StoreError::io("listing", &folder))
    }

    /// Makes `upgrade/` anew, and has this handle use the replica in it, which has only the keys that were cut off. Returns the folder. Only for a directory of
    /// an earlier format.
    pub fn begin_upgrade(&mut self) -> Result<PathBuf, StoreError> {
        let folder = self.path.join(FOLDER);
        discard(&folder)?;
        create_dir(&folder).map_err(StoreError::io("creating", &folder))?;
        let cut_off = self.cut_off();
        self.place = Place::Beside;
        // The old files go in the end, and these keys may not have been returned by then.
        copy_files(&cut_off, &self.cut_off()).map_err(StoreError::io("copying", &cut_off))?;
        Ok(folder)
    }

    /// Makes the replica that this handle uses that of the node, and has earlier releases refuse the directory. Durable when
    /// this returns.
    pub fn commit_upgrade(&self) -> Result<(), StoreError> {
        if !self.has_earlier_format()? {
            return Ok(());
        }
        match self.upgrade_folder().map(|folder| folder.join(IN_USE)) {
            Some(mark) => write_durably(&mark, b"").map_err(StoreError::io("writing", &mark))?,
            None => discard(&self.path.join(FOLDER))?,
        }
        write_identity(&self.path, self.storage, DIRECTORY_FORMAT).map(drop)
    }

    /// Removes the old replica after [`DataDir::commit_upgrade`]. Databases that it has set aside go to the new one,
    /// because they may have keys that no other has. Blocks.
    pub fn confirm_upgrade(&self) -> Result<(), StoreError> {
        let folder = self.path.join(FOLDER);
        if !folder.join(IN_USE).exists() {
            return Ok(());
        }
        let old = Place::Top.of(&self.path, "base");
        let kept = keep_set_aside(&old, &self.database()).or_else(unless_gone);
        kept.map_err(StoreError::io("moving the old databases in", &old))?;
        REPLICA.iter().try_for_each(|name| discard(&self.path.join(name)))?;
        let marked = sync_dir(&self.path)
            .and_then(|()| fs::rename(folder.join(IN_USE), folder.join(CONFIRMED)))
            .and_then(|()| sync_dir(&folder));
        marked.map_err(StoreError::io("completing", &folder))
    }
}

fn keep_set_aside(old: &Path, new: &Path) -> io::Result<()> {
    for database in entries(old, |name| name.starts_with(REPLACED) || name.starts_with(DAMAGED))? {
        let name = format!("{}-before-upgrade", database.file_name().unwrap_or_default().display());
        fs::rename(&database, new.join(name))?;
    }
    sync_dir(new)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A directory of an earlier format, with a new replica beside the old one.
    fn begun(path: &Path) -> DataDir {
        let mut directory = DataDir::open_or_create(path).unwrap();
        write_identity(path, directory.storage, DIRECTORY_FORMAT - 1).unwrap();
        let fill = |directory: &DataDir, content| {
            for folder in [directory.log(), directory.database()] {
                fs::create_dir(&folder).unwrap();
                fs::write(folder.join("file"), content).unwrap();
            }
        };
        fill(&directory, "old");
        fs::create_dir(directory.database().join("replaced-1")).unwrap();
        directory.begin_upgrade().unwrap();
        fill(&directory, "new");
        directory
    }

    fn replica(directory: &DataDir) -> [String; 2] {
        [directory.log(), directory.database()].map(|folder| fs::read_to_string(folder.join("file")).unwrap())
    }

    fn assert_uses(path: &Path, expected: &str) {
        assert_eq!(replica(&DataDir::open_to_read(path).unwrap()), [expected; 2]);
        assert_eq!(replica(&DataDir::open_or_create(path).unwrap()), [expected; 2]);
    }

    #[test]
    fn the_old_replica_counts_until_the_format_is_raised_and_is_kept_until_the_new_one_is_confirmed() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path();
        drop(begun(path));
        fs::write(path.join(FOLDER).join(IN_USE), "").unwrap();
        assert_uses(path, "old");

        let root = tempfile::tempdir().unwrap();
        let path = root.path();
        begun(path).commit_upgrade().unwrap();
        assert_uses(path, "new");
        assert_eq!(fs::read_to_string(path.join("log/file")).unwrap(), "old");

        DataDir::open_or_create(path).unwrap().confirm_upgrade().unwrap();
        assert!(!path.join("log").exists() && !path.join("base").exists());
        // A start that was killed between two moves.
        fs::rename(path.join(FOLDER).join("base"), path.join("base")).unwrap();
        assert_uses(path, "new");
        assert!(!path.join(FOLDER).exists() && path.join("base/replaced-1-before-upgrade").exists());
    }
}
