//! Fills an empty data directory completely or not at all.
//!
//! The data is built in a data directory of its own inside the empty one, which may be a mount point. Then its
//! entries move up, the identity last. No node starts in a directory that has entries and no identity, so a crash
//! leaves nothing that could serve. The next attempt recognises the remains, and begins again.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Dir, Gid, Mode, OFlags, Uid, chownat, openat};
use rustix::io::Errno;
use rustix::path::Arg;

use super::aside::is_aside;
use super::directory::{DataDir, IDENTITY_FILE, LOCK_FILE, holds_data};
use super::files::{create_dir, entries, lock_file, sync_dir, unless_gone};
use super::{StoreError, removal};

/// The folder in which the data is built.
pub(super) const STAGE: &str = "unfinished-restore";
/// The entries that move up, in this order.
const MOVED: [&str; 6] = ["base", "log", "snapshots", "promises", "owner.json", IDENTITY_FILE];

/// An empty data directory that is being filled.
pub struct Staging {
    path: PathBuf,
    stage: DataDir,
    _lock: File,
}

impl Staging {
    /// Whether `path` holds the remains of an attempt.
    pub fn is_unfinished(path: &Path) -> bool {
        path.join(STAGE).exists() && !holds_data(path)
    }

    /// Checks that `path` is missing or empty, apart from the entries `kept`, data that was moved aside, and the remains
    /// of an earlier attempt. Changes nothing.
    ///
    /// # Errors
    /// [`StoreError::Directory`] if it holds anything else; [`StoreError::Io`].
    pub fn check(path: &Path, kept: &[&Path]) -> Result<(), StoreError> {
        let was_begun = Self::is_unfinished(path);
        let is_ours = |name: &str| {
            [LOCK_FILE, STAGE, "lost+found"].contains(&name)
                || is_aside(name)
                || (was_begun && MOVED.contains(&name))
        };
        let others =
            entries(path, |name| !is_ours(name)).or_else(|error| unless_gone(error).map(|()| Vec::new()));
        let others = others.map_err(StoreError::io("listing", path))?;
        let Some(other) = others.iter().find(|other| !kept.contains(&other.as_path())) else { return Ok(()) };
        let reason = format!(
            "it is not empty (it contains {}). Move its contents elsewhere, or restore into an empty \
             directory",
            other.file_name().unwrap_or_default().display()
        );
        Err(StoreError::Directory { path: path.to_owned(), reason })
    }

    /// Locks the directory, and removes the remains of an earlier attempt.
    ///
    /// # Errors
    /// As [`Staging::check`]; [`StoreError::Locked`].
    pub fn begin(path: &Path, kept: &[&Path]) -> Result<Self, StoreError> {
        create_dir(path).map_err(StoreError::io("creating", path))?;
        let lock = lock_file(&path.join(LOCK_FILE), path)?;
        Self::check(path, kept)?;
        MOVED.iter().chain(&[STAGE]).try_for_each(|name| discard(&path.join(name)))?;
        Ok(Self { path: path.to_owned(), stage: DataDir::open_or_create(path.join(STAGE))?, _lock: lock })
    }

    /// The directory to build the data in.
    pub fn stage(&self) -> &DataDir {
        &self.stage
    }

    /// Moves the data up. If root has built it, the owner of the directory gets it, and the files `beside` it.
    pub fn finish(self, beside: &[&Path]) -> Result<(), StoreError> {
        let (path, stage) = (&self.path, self.stage.path());
        let move_up = || -> io::Result<()> {
            if rustix::process::geteuid().is_root() {
                let owner = fs::metadata(path)?;
                [stage, &path.join(LOCK_FILE)]
                    .iter()
                    .chain(beside)
                    .try_for_each(|made| give(CWD, *made, &owner))?;
            }
            for name in MOVED {
                fs::rename(stage.join(name), path.join(name))?;
                // Or a power loss could keep the identity, and lose an entry before it.
                sync_dir(path)?;
            }
            Ok(())
        };
        move_up().map_err(StoreError::io("completing", path))?;
        discard(stage)
    }
}

/// Gives everything in a data directory to the owner of the directory, after root has written to it.
///
/// # Errors
/// [`StoreError::Io`].
pub fn give_to_owner(path: &Path) -> Result<(), StoreError> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let given = || {
        let folder = File::open(path)?;
        give_contents(folder.as_fd(), &folder.metadata()?)
    };
    given().map_err(StoreError::io("setting the owner of the files in", path))
}

/// Removes a file or a folder, if it exists, without delaying the syncs of a log on the same disk. Blocks.
pub fn discard(path: &Path) -> Result<(), StoreError> {
    let remove = |found: fs::Metadata| {
        if found.is_dir() { removal::remove_dir(path) } else { removal::remove_file(path) }
    };
    path.symlink_metadata().and_then(remove).or_else(unless_gone).map_err(StoreError::io("removing", path))
}

/// Goes by descriptors and follows no link: the owner could otherwise swap a folder for a link to files of root.
fn give_contents(folder: BorrowedFd<'_>, owner: &fs::Metadata) -> io::Result<()> {
    for entry in Dir::read_from(folder)? {
        let entry = entry?;
        if ![c".", c".."].contains(&entry.file_name()) {
            give(folder, entry.file_name(), owner).or_else(unless_gone)?;
        }
    }
    Ok(())
}

fn give(parent: BorrowedFd<'_>, name: impl Arg + Copy, owner: &fs::Metadata) -> io::Result<()> {
    match openat(parent, name, OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()) {
        Ok(folder) => give_contents(folder.as_fd(), owner)?,
        Err(Errno::NOTDIR | Errno::LOOP) => {}
        Err(error) => return Err(error.into()),
    }
    let (user, group) = (Uid::from_raw(owner.uid()), Gid::from_raw(owner.gid()));
    Ok(chownat(parent, name, Some(user), Some(group), AtFlags::SYMLINK_NOFOLLOW)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_owner_gets_every_file_but_none_behind_a_link() {
        if !rustix::process::geteuid().is_root() {
            // The test harness would hide what `eprintln!` prints.
            let line = b"SKIPPED: staging::tests: only root can hand files over\n";
            return std::io::Write::write_all(&mut std::io::stderr(), line).unwrap();
        }
        let (data, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (own, foreign) = (data.path().join("log/file"), elsewhere.path().join("file"));
        fs::create_dir(data.path().join("log")).unwrap();
        fs::write(&own, "").unwrap();
        fs::write(&foreign, "").unwrap();
        std::os::unix::fs::symlink(elsewhere.path(), data.path().join("link")).unwrap();
        std::os::unix::fs::chown(data.path(), Some(1_234), Some(1_234)).unwrap();
        give_to_owner(data.path()).unwrap();
        let paths = [&own, &data.path().join("log"), &foreign, elsewhere.path()];
        assert_eq!(paths.map(|path| fs::metadata(path).unwrap().uid()), [1_234, 1_234, 0, 0]);
    }

    fn filled(path: &Path) -> Staging {
        let staging = Staging::begin(path, &[]).unwrap();
        for name in MOVED.into_iter().filter(|name| *name != IDENTITY_FILE) {
            assert!(!path.join(name).exists(), "{name} is left");
            fs::write(staging.stage().path().join(name), "").unwrap();
        }
        staging
    }

    #[test]
    fn after_a_crash_at_any_step_no_node_starts_and_the_next_attempt_succeeds() {
        for moved in 0..MOVED.len() {
            let root = tempfile::tempdir().unwrap();
            let path = root.path();
            // A child process of another test may hold a copy of the file for a moment.
            filled(path)._lock.unlock().unwrap();
            for name in &MOVED[..moved] {
                fs::rename(path.join(STAGE).join(name), path.join(name)).unwrap();
            }
            assert!(
                DataDir::inspect(path).unwrap_err().to_string().contains("run `strongroom restore` again")
            );
            let staging = filled(path);
            assert!(matches!(Staging::begin(path, &[]), Err(StoreError::Locked(_))));
            staging.finish(&[]).unwrap();
            assert!(holds_data(path) && !path.join(STAGE).exists());
            fs::create_dir(path.join(STAGE)).unwrap();
            assert!(Staging::check(path, &[]).is_err(), "complete data is never taken for remains");
        }
    }
}
