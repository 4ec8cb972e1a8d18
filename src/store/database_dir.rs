//! The folder `base/`: which database is in use, and whether it can be trusted.
//!
//! sled's `flush` does not end in an fsync on Linux, so after a power loss the database may hold anything. It
//! is used again in two cases only: the page cache survived (same boot, same directory: the process died, not
//! the machine), or every row was read and the digest matched. Otherwise the database is moved aside and
//! rebuilt.
//!
//! ```text
//! base/current      the number of the database in use; replaced in one step
//! base/<n>/         a sled database
//! base/witness      how it was left: closed cleanly, or the boot it was last used in
//! base/damaged-<n>  the last damaged one, for an investigation
//! base/replaced-<n> one with keys that its replacement lacks (see `replaced`)
//! base/keep-<n>     under which of these two names that database is kept once it is replaced
//! ```

use std::fs;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::StoreError;
use super::applied::Applied;
use super::database::{Database, SEGMENT_BYTES};
use super::directory::free_bytes;
use super::files::{create_dir, entries, sync_dir, unless_gone, write_durably};
use super::removal;

/// Where Linux names the current boot.
const BOOT_ID_PATH: &str = "/proc/sys/kernel/random/boot_id";
/// Bytes of a segment that are read to check that it is readable.
const BLOCK_BYTES: usize = 4096;
/// Prefix of a database that cannot be read through. Only the last of these is kept.
pub(super) const DAMAGED: &str = "damaged-";
/// Prefix of a note that a database is to be kept.
const KEEP: &str = "keep-";
/// Prefix of a database with keys that its replacement lacks.
pub(super) const REPLACED: &str = "replaced-";

/// The folder `base/`.
pub(super) struct DatabaseDir {
    path: PathBuf,
    cache_bytes: u64,
    number: u64,
}

/// How the database was left.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Witness {
    /// It was closed after its files were fsynced.
    clean: bool,
    /// The boot in which it was last opened.
    boot: String,
    /// Device and inode of its directory: a copy or a restored disk image has others.
    device: u64,
    inode: u64,
}

impl DatabaseDir {
    /// Opens the folder, or makes it, and removes what a crash left.
    pub fn open(path: &Path, cache_bytes: u64) -> Result<Self, StoreError> {
        create_dir(path).map_err(StoreError::io("creating", path))?;
        let current = path.join("current");
        let number = named(&current).map_err(StoreError::io("reading", &current))?;
        let dir = Self { path: path.to_owned(), cache_bytes, number };
        dir.remove_leftovers().map_err(StoreError::io("clearing", path))?;
        Ok(dir)
    }

    /// Removes databases that are not in use.
    fn remove_leftovers(&self) -> io::Result<()> {
        // The database in use was not replaced after all.
        fs::remove_file(self.path.join(format!("{KEEP}{}", self.number))).or_else(unless_gone)?;
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            let number = entry.file_name().to_str().and_then(|name| name.parse::<u64>().ok());
            let Some(number) = number.filter(|number| *number != self.number) else { continue };
            if !self.try_settle_kept(number)? {
                // The previous process may still be removing it.
                fs::remove_dir_all(entry.path()).or_else(unless_gone)?;
            }
        }
        Ok(())
    }

    fn database(&self, number: u64) -> PathBuf {
        self.path.join(number.to_string())
    }

    /// Opens the database in use, if there is one.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if it cannot be trusted: move it aside.
    pub fn open_current(&self) -> Result<Option<(Database, Applied)>, StoreError> {
        let path = self.database(self.number);
        if self.number == 0 || !path.is_dir() {
            return Ok(None);
        }
        check_readable(&path)?;
        // Before sled opens its files, for it may write to them. If the power failed then, a witness of a
        // clean database would vouch for whatever is left.
        let trusted = self.is_trusted(&path);
        if trusted {
            self.witness(false)?;
        } else {
            self.distrust();
        }
        let database = Database::open(&path, self.cache_bytes)?;
        database.read_apart(Database::redo)?;
        let Some(applied) = database.applied()? else {
            return Err(StoreError::Damaged("its metadata is missing".to_owned()));
        };
        if !trusted {
            read_through(&database, &applied)?;
            self.witness(false)?;
        }
        Ok(Some((database, applied)))
    }

    /// Makes an empty database beside the one in use.
    pub fn create(&self) -> Result<(u64, Database), StoreError> {
        let number = self.number + 1;
        let path = self.database(number);
        if path.exists() {
            fs::remove_dir_all(&path).map_err(StoreError::io("removing", &path))?;
        }
        let database = Database::open(&path, self.cache_bytes)?;
        database.filter.complete_before(None);
        Ok((number, database))
    }

    /// Puts a database into use, in one step. The previous one stays until [`DatabaseDir::remove`].
    ///
    /// # Errors
    /// [`StoreError::Io`]: the previous one is still in use, and still has to be synced and vouched for.
    pub fn switch_to(&mut self, number: u64) -> Result<(), StoreError> {
        let current = self.path.join("current");
        if let Err(error) = write_durably(&current, format!("{number}\n").as_bytes()) {
            // The step that counts, the rename, may have succeeded.
            if named(&current).ok() != Some(number) {
                return Err(StoreError::io("writing", &current)(error));
            }
            tracing::warn!(
                %error,
                "the switch to a new copy of the database could not be flushed to disk, so the node may use \
                 the previous copy after a power loss. Check the node's disk"
            );
        }
        self.number = number;
        if let Err(error) = self.witness(false) {
            tracing::warn!(
                %error,
                "the node will verify its whole database at the next start, because a status file could not \
                 be written. Check the node's disk"
            );
            self.distrust();
        }
        Ok(())
    }

    /// Bytes free beside the databases.
    pub fn free_bytes(&self) -> Result<u64, StoreError> {
        free_bytes(&self.path)
    }

    /// The number of the database in use.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Closes and removes a database that was in use, on a thread of its own: sled syncs even a database that
    /// is about to be removed. The next start removes the rest.
    pub fn discard(&self, number: u64, database: Database) {
        let (path, dir) = (self.database(number), Self { path: self.path.clone(), ..*self });
        removal::in_background(move || {
            drop(database);
            match dir.settle_kept(number) {
                Ok(true) => return,
                Ok(false) => {}
                Err(error) => {
                    return tracing::warn!(
                        %error,
                        "an old copy of the database could not be moved aside. The node moves it at its \
                         next start"
                    );
                }
            }
            if let Err(error) = removal::remove_dir(&path) {
                tracing::warn!(
                    %error,
                    path = %path.display(),
                    "an old copy of the database could not be deleted. The node deletes it at its next start"
                );
            }
        });
    }

    /// Notes that the database in use is to be kept under `prefix` when its replacement takes over.
    pub fn keep(&self, prefix: &str) -> Result<(), StoreError> {
        let path = self.path.join(format!("{KEEP}{}", self.number));
        write_durably(&path, prefix.as_bytes()).map_err(StoreError::io("writing", &path))
    }

    /// Moves the database in use aside and keeps it. The next one begins with nothing.
    pub fn give_up(&self) -> Result<(), StoreError> {
        self.distrust();
        self.move_aside(self.number, REPLACED).map_err(StoreError::io("setting aside", &self.path))
    }

    /// Moves a replaced database aside if [`DatabaseDir::keep`] noted that; returns whether it did.
    pub fn settle_kept(&self, number: u64) -> Result<bool, StoreError> {
        self.try_settle_kept(number).map_err(StoreError::io("setting aside", &self.path))
    }

    fn try_settle_kept(&self, number: u64) -> io::Result<bool> {
        let note = self.path.join(format!("{KEEP}{number}"));
        if !note.exists() {
            return Ok(false);
        }
        let prefix = if fs::read(&note)? == DAMAGED.as_bytes() { DAMAGED } else { REPLACED };
        self.move_aside(number, prefix)?;
        fs::remove_file(&note)?;
        sync_dir(&self.path)?;
        Ok(true)
    }

    /// Removes a database that is not in use.
    pub fn remove(&self, number: u64) -> Result<(), StoreError> {
        let path = self.database(number);
        fs::remove_dir_all(&path).or_else(unless_gone).map_err(StoreError::io("removing", &path))
    }

    /// Moves the database in use aside, because it is damaged.
    pub fn set_aside(&self) -> Result<(), StoreError> {
        let path = self.database(self.number);
        self.move_aside(self.number, DAMAGED).map_err(StoreError::io("setting aside", &path))
    }

    /// Moves a database, if it is there, to a name with `prefix`. Earlier damaged ones are removed.
    fn move_aside(&self, number: u64, prefix: &str) -> io::Result<()> {
        let path = self.database(number);
        if !path.is_dir() {
            return Ok(());
        }
        if prefix == DAMAGED {
            entries(&self.path, |name| name.starts_with(DAMAGED))?.iter().try_for_each(fs::remove_dir_all)?;
        }
        // Numbers begin again if `current` is lost, and an earlier database of this number may still wait for salvage.
        let mut names = (number..=u64::MAX).map(|number| self.path.join(format!("{prefix}{number}")));
        fs::rename(&path, names.find(|name| !name.exists()).ok_or(io::ErrorKind::AlreadyExists)?)?;
        sync_dir(&self.path)
    }

    /// Notes that the database is in use, or that it was closed cleanly. The latter only after
    /// [`DatabaseDir::sync_files`]: without the sync, the next start would trust rows that a power loss has
    /// taken.
    pub fn witness(&self, clean: bool) -> Result<(), StoreError> {
        let path = self.witness_path();
        let write = || {
            let metadata = fs::metadata(self.database(self.number))?;
            let witness = Witness { clean, boot: boot_id(), device: metadata.dev(), inode: metadata.ino() };
            write_durably(&path, &serde_json::to_vec(&witness)?)
        };
        write().map_err(StoreError::io("writing", &path))
    }

    /// The file that [`DatabaseDir::witness`] writes.
    pub fn witness_path(&self) -> PathBuf {
        self.path.join("witness")
    }

    /// Forgets how the database was left, so that it is read through before it is used again.
    pub fn distrust(&self) {
        distrust(&self.witness_path());
    }

    /// Syncs every file of the database in use: sled does not.
    pub fn sync_files(&self) -> Result<(), StoreError> {
        let path = self.database(self.number);
        sync_tree(&path).map_err(StoreError::io("syncing", &path))
    }

    /// Whether the database was closed cleanly, or only the process died and not the machine.
    fn is_trusted(&self, database: &Path) -> bool {
        let read = || -> Option<(Witness, fs::Metadata)> {
            let witness = serde_json::from_slice(&fs::read(self.witness_path()).ok()?).ok()?;
            Some((witness, fs::metadata(database).ok()?))
        };
        read().is_some_and(|(witness, metadata)| {
            let same_place = (witness.device, witness.inode) == (metadata.dev(), metadata.ino());
            let same_boot = !witness.boot.is_empty() && witness.boot == boot_id();
            same_place && (witness.clean || same_boot)
        })
    }
}

/// Compares all rows with the digest.
fn read_through(database: &Database, applied: &Applied) -> Result<(), StoreError> {
    let counted = database.read_apart(Database::recount)?;
    if applied.describes(&counted) {
        return Ok(());
    }
    Err(StoreError::Damaged("its contents do not match its checksum".to_owned()))
}

/// See [`DatabaseDir::distrust`].
pub(super) fn distrust(witness: &Path) {
    // If even this fails the disk is gone, and with it what could be trusted wrongly.
    let _ = fs::remove_file(witness);
}

/// The number in the file `current`; 0 if there is none.
fn named(current: &Path) -> io::Result<u64> {
    match fs::read_to_string(current) {
        Ok(text) => Ok(text.trim().parse().unwrap_or(0)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        Err(error) => Err(error),
    }
}

/// Reads the parts that sled must read when it opens the database at `path`: the beginning of each segment,
/// and the snapshot of its page table. sled skips a segment whose beginning is unreadable as if it had never
/// been written, and rows would be missing or old. The rest of each segment is not read: where sled cannot
/// read on, it takes an earlier state, and the log is applied from there.
fn check_readable(path: &Path) -> Result<(), StoreError> {
    for entry in fs::read_dir(path).map_err(StoreError::io("reading", path))? {
        let path = entry.map_err(StoreError::io("reading", path))?.path();
        if path.is_dir() {
            continue;
        }
        let step =
            if path.file_name().is_some_and(|name| name == "db") { SEGMENT_BYTES } else { BLOCK_BYTES };
        let read = || {
            let (file, mut block) = (fs::File::open(&path)?, vec![0; BLOCK_BYTES]);
            let length = file.metadata()?.len();
            // The last read may be short.
            (0..length).step_by(step).try_for_each(|offset| file.read_at(&mut block, offset).map(drop))
        };
        read().map_err(StoreError::io("reading", &path))?;
    }
    Ok(())
}

fn sync_tree(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            sync_tree(&entry.path())?;
        } else {
            fs::File::open(entry.path())?.sync_all()?;
        }
    }
    sync_dir(path)
}

/// The current boot; empty where the system does not name it, and then no database is trusted.
fn boot_id() -> String {
    fs::read_to_string(BOOT_ID_PATH).map(|text| text.trim().to_owned()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memtable::Changes;

    #[test]
    fn a_switch_whose_note_cannot_be_written_counts_and_vouches_for_nothing() {
        let root = tempfile::tempdir().unwrap();
        let mut dir = filled(root.path());
        fs::remove_file(dir.witness_path()).unwrap();
        fs::create_dir(dir.witness_path()).unwrap();
        let (number, database) = dir.create().unwrap();
        database.write(&Changes::new(), &Applied::default()).unwrap();
        dir.switch_to(number).unwrap();
        assert_eq!(dir.number(), number);
        drop(database);
        let dir = DatabaseDir::open(root.path(), 1024 * 1024).unwrap();
        assert_eq!(dir.number(), number);
        assert!(!dir.is_trusted(&dir.database(number)));
    }

    #[test]
    fn two_replaced_databases_of_one_number_are_both_kept() {
        let root = tempfile::tempdir().unwrap();
        for _ in 0..2 {
            filled(root.path()).give_up().unwrap();
            fs::remove_file(root.path().join("current")).unwrap();
        }
        assert_eq!(entries(root.path(), |name| name.starts_with(REPLACED)).unwrap().len(), 2);
    }

    fn filled(path: &Path) -> DatabaseDir {
        let mut dir = DatabaseDir::open(path, 1024 * 1024).unwrap();
        let (number, database) = dir.create().unwrap();
        let mut applied = Applied::default();
        applied.change(b"\x01key", None, Some(b"value"));
        database.write(&Changes::from([("\x01key".into(), Some("value".into()))]), &applied).unwrap();
        database.write_out().unwrap();
        dir.switch_to(number).unwrap();
        dir
    }

    #[test]
    fn a_clean_database_counts_as_in_use_from_its_next_opening_on() {
        let root = tempfile::tempdir().unwrap();
        let dir = filled(root.path());
        dir.witness(true).unwrap();
        let _database = dir.open_current().unwrap().unwrap();
        let witness: Witness = serde_json::from_slice(&fs::read(dir.witness_path()).unwrap()).unwrap();
        assert!(!witness.clean);
    }

    #[test]
    fn a_copy_of_a_clean_database_is_read_through() {
        let root = tempfile::tempdir().unwrap();
        let dir = filled(root.path());
        let (database, applied) = dir.open_current().unwrap().unwrap();
        let foreign = Changes::from([("\x01more".into(), Some("value".into()))]);
        database.write(&foreign, &applied).unwrap();
        database.write_out().unwrap();
        drop(database);
        dir.witness(true).unwrap();
        // Like a restored backup, the copy has another inode under the same name.
        let (path, copy) = (dir.database(dir.number()), root.path().join("copy"));
        fs::create_dir(&copy).unwrap();
        for name in ["conf", "db"] {
            fs::copy(path.join(name), copy.join(name)).unwrap();
        }
        fs::rename(&path, root.path().join("old")).unwrap();
        fs::rename(&copy, &path).unwrap();
        assert!(matches!(dir.open_current().err(), Some(StoreError::Damaged(_))));
        assert!(!dir.witness_path().exists());
    }

    #[test]
    fn a_switch_that_fails_leaves_the_old_database_in_use() {
        let root = tempfile::tempdir().unwrap();
        let mut dir = filled(root.path());
        let before = dir.number();
        let (number, _database) = dir.create().unwrap();
        fs::remove_file(root.path().join("current")).unwrap();
        fs::create_dir(root.path().join("current")).unwrap();
        assert!(matches!(dir.switch_to(number), Err(StoreError::Io { .. })));
        assert_eq!(dir.number(), before);
    }
}
