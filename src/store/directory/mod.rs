//! The data directory: its layout, its identity and its owner.
//!
//! ```text
//! <data>/storage.json   the identity of this storage, and its formats
//! <data>/owner.json     the node and the cluster that it belongs to
//! <data>/lock           held by the process that has the directory open
//! <data>/removed        exists once the node knows that it was removed from its cluster; says so
//! <data>/quorum.json    when the cluster last had a quorum; written when it meets a cluster that was restored from it
//! <data>/log/           the Raft log (see `log`)
//! <data>/base/          the database, which can be rebuilt (see `database`)
//! <data>/snapshots/     the newest snapshot (see `snapshot`)
//! <data>/replacement/   the snapshot that is about to replace the state (see `replaced`)
//! <data>/cut-off/       keys of entries that Raft has removed from the log (see `cut_off`)
//! <data>/journal/       reveals that were decided without a quorum (see `journal`)
//! <data>/reserve        disk space for a start on a full disk (see `reserve`)
//! <data>/addresses      the last good IP addresses of the members and the domain controllers
//! <data>/reports/       temporary files of reports (see `spool`); emptied at every start
//! <data>/census         the figures and the list of the fleet, for the time after a start (see `census`)
//! <data>/backups/       backups, unless the configuration names another folder (see `backup`)
//! <data>/drill/         the data directory of a drill, while it runs
//! <data>/members.json   the members, for a node that lost its state
//! <data>/promises       the watermark: how far the log went (see `watermark`)
//! <data>/doubt.json     the log came back shorter than that, and has not caught up (see `watermark`)
//! <data>/other-history.json  a leader's log contradicts this node's (see `other_history`)
//! <data>/quarantine.json  why the node has taken itself out of service (see `quarantine`)
//! <data>/recovery.json  an unfinished restore from this data (see `recovery`)
//! <data>/keyring.stand-in  a keyring, sealed to an identity that has replaced a lost one
//! <data>/upgrade/       the new replica, during an upgrade from an earlier format (see `upgrade`)
//! <data>/before-restore-N/  the data that a restore has replaced (see `aside`)
//! ```

mod damaged;
pub mod upgrade;

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use strongroom_values::ids::{ClusterName, NodeId};
use uuid::Uuid;

use self::upgrade::Place;
use super::files::{create_dir, lock_file, read_if_present, write_durably};
use super::{StoreError, format};

/// The layout that is written, and the newest one that is opened. From format 4 on, log entries hold rows.
pub const DIRECTORY_FORMAT: u32 = 4;
/// The oldest layout that is opened. Data of builds before the first release cannot be read: one of its rows
/// could be mistaken for another, or stop this node and every other at some later entry.
const DIRECTORY_FORMAT_OLDEST: u32 = 3;
/// Longest `storage.json` or `owner.json` that is read; ours have some hundred bytes.
const IDENTITY_MAX_BYTES: u64 = 4_096;

pub(super) const IDENTITY_FILE: &str = "storage.json";
pub(super) const LOCK_FILE: &str = "lock";
const OWNER_FILE: &str = "owner.json";
const LOG_DIRECTORY: &str = "log";
const REMOVED_FILE: &str = "removed";

/// The contents of `storage.json`.
#[derive(Debug, Serialize, Deserialize)]
struct StorageIdentity {
    format: u32,
    /// The newest [`format::VERSION`] that a header or a log record in the directory may have. It is raised before the first
    /// such record is written, so that an older release stops here, before it has touched a file. The first
    /// builds did not note it.
    #[serde(default = "first_version")]
    records: u32,
    storage: Uuid,
}

fn first_version() -> u32 {
    1
}

/// The node that a directory belongs to: its disk may be mounted at another node by mistake.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// The name of the cluster.
    pub cluster: ClusterName,
    /// The id of the node.
    pub node: NodeId,
}

/// Facts about a data directory that is not opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inspection {
    /// The identity of its storage; `None` if it is new.
    pub storage: Option<Uuid>,
    /// Its owner, if it has one.
    pub owner: Option<Owner>,
    /// Whether it holds a log, so that a node has run in it.
    pub has_log: bool,
}

/// An open data directory. While it lives, no other process can open the same one.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    place: Place,
    storage: Uuid,
    /// The lock ends with the process, even if it dies.
    lock: File,
}

impl Drop for DataDir {
    fn drop(&mut self) {
        // Closing is not enough: a child process that another thread is starting holds a copy for a moment.
        let _ = self.lock.unlock();
    }
}

impl DataDir {
    /// Opens the directory at `path`, or makes it with a new identity.
    ///
    /// From now on the process creates files for its owner only: sled and raft-log use the default mode.
    ///
    /// # Errors
    /// [`StoreError::Locked`] if a process has it open; [`StoreError::Directory`] if it is not ours;
    /// [`StoreError::Newer`] or [`StoreError::Unreleased`] if this release cannot read it;
    /// [`StoreError::Io`].
    pub fn open_or_create(path: impl Into<PathBuf>) -> Result<Self, StoreError> {
        let path = path.into();
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
        create_dir(&path).map_err(StoreError::io("creating the data directory", &path))?;
        let lock = lock_file(&path.join(LOCK_FILE), &path)?;
        let storage = match read_identity(&path)? {
            // Before anything is written in the newer format.
            Some(StorageIdentity { storage, records, format: DIRECTORY_FORMAT })
                if records < u32::from(format::VERSION) =>
            {
                write_identity(&path, storage, DIRECTORY_FORMAT)?
            }
            Some(identity) => identity.storage,
            None => write_identity(&path, Uuid::new_v4(), DIRECTORY_FORMAT)?,
        };
        Ok(Self { place: Place::settle(&path)?, path, storage, lock })
    }

    /// Inspects the directory at `path` without opening or changing anything; `None` if there is none.
    ///
    /// # Errors
    /// As [`DataDir::open_or_create`], but the lock is ignored.
    pub fn inspect(path: &Path) -> Result<Option<Inspection>, StoreError> {
        match fs::metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(StoreError::io("accessing", path)(error)),
            Ok(metadata) if !metadata.is_dir() => {
                let error = io::Error::from(io::ErrorKind::NotADirectory);
                return Err(StoreError::io("accessing", path)(error));
            }
            Ok(_) => {}
        }
        let storage = read_identity(path)?.map(|identity| identity.storage);
        let owner = read_owner(path)?;
        let has_log = Place::find(path).of(path, LOG_DIRECTORY).is_dir();
        Ok(Some(Inspection { storage, owner, has_log }))
    }

    /// Makes `owner` the owner of this directory for good, unless it has one.
    ///
    /// # Errors
    /// [`StoreError::Directory`] if it belongs to another node; [`StoreError::Io`].
    pub fn claim(&self, owner: &Owner) -> Result<(), StoreError> {
        match read_owner(&self.path)? {
            Some(found) => found.check(owner, &self.path),
            None => Self::write_file(&self.path.join(OWNER_FILE), owner),
        }
    }

    /// The identity that was drawn when the directory was made. After the disk is wiped there is another one.
    pub fn storage(&self) -> Uuid {
        self.storage
    }

    /// Its path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The folder of the Raft log.
    pub fn log(&self) -> PathBuf {
        self.place.of(&self.path, LOG_DIRECTORY)
    }

    /// The folder of the database. Its name on the disk is `base`.
    pub fn database(&self) -> PathBuf {
        self.place.of(&self.path, "base")
    }

    /// The folder of snapshots.
    pub fn snapshots(&self) -> PathBuf {
        self.place.of(&self.path, "snapshots")
    }

    /// The folder with the keys of log entries that were removed.
    pub fn cut_off(&self) -> PathBuf {
        self.place.of(&self.path, "cut-off")
    }

    /// The folder of the snapshot that is about to replace the state.
    pub fn replacement(&self) -> PathBuf {
        self.place.of(&self.path, "replacement")
    }

    /// The folder of the journal.
    pub fn journal(&self) -> PathBuf {
        self.path.join("journal")
    }

    /// The folder for temporary files of reports.
    pub fn reports(&self) -> PathBuf {
        self.path.join("reports")
    }

    /// The saved census.
    pub fn census(&self) -> PathBuf {
        self.place.of(&self.path, "census")
    }

    /// The file that lists the members.
    pub fn members(&self) -> PathBuf {
        self.path.join("members.json")
    }

    /// The file of the [watermark](super::watermark). Its name on the disk is `promises`.
    pub fn watermark_file(&self) -> PathBuf {
        self.place.of(&self.path, "promises")
    }

    /// The note that the node is recovering. Its name on the disk is `doubt.json`.
    pub fn recovering_note(&self) -> PathBuf {
        self.place.of(&self.path, "doubt.json")
    }

    /// The note that a leader has another history.
    pub fn other_history(&self) -> PathBuf {
        self.place.of(&self.path, "other-history.json")
    }

    /// The note that the node is quarantined.
    pub fn quarantine(&self) -> PathBuf {
        self.place.of(&self.path, "quarantine.json")
    }

    /// The note with which release 0.2.0 has ended the node for good, when it met a restored cluster.
    pub fn successor(&self) -> PathBuf {
        self.path.join("successor.json")
    }

    /// The note of when the cluster last had a quorum.
    pub fn last_quorum(&self) -> PathBuf {
        self.path.join("quorum.json")
    }

    /// The note that the node was removed from its cluster.
    pub fn removal_mark(&self) -> RemovalMark {
        RemovalMark { path: self.path.join(REMOVED_FILE) }
    }

    /// Replaces a small JSON file in one step, durably.
    pub fn write_file<T: Serialize>(path: &Path, content: &T) -> Result<(), StoreError> {
        let bytes = serde_json::to_vec_pretty(content).map_err(io::Error::from);
        bytes.and_then(|bytes| write_durably(path, &bytes)).map_err(StoreError::io("writing", path))
    }

    /// The content of a small JSON file, if it exists.
    ///
    /// # Errors
    /// [`StoreError::Io`]; [`StoreError::Directory`] if [`DataDir::write_file`] did not write it.
    pub fn read_file<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, StoreError> {
        let Some(bytes) = read_if_present(path)? else { return Ok(None) };
        let content = serde_json::from_slice(&bytes);
        content.map(Some).map_err(|error| StoreError::Directory {
            path: path.to_owned(),
            reason: format!(
                "this file is damaged ({error}). Check the disk. If the node does not start, keep its data \
                 directory and replace the node (see \"Replace a node\" in the manual)"
            ),
        })
    }
}

/// Whether a node has run in the directory at `path`. Changes nothing.
pub fn holds_data(path: &Path) -> bool {
    path.join(IDENTITY_FILE).exists()
}

/// The note that the node was removed from its cluster: a sentence for people.
#[derive(Debug, Clone)]
pub struct RemovalMark {
    path: PathBuf,
}

impl RemovalMark {
    /// The sentence; `None` if the node does not know of a removal.
    pub fn read(&self) -> Result<Option<String>, StoreError> {
        let why = read_if_present(&self.path)?;
        Ok(why.map(|why| String::from_utf8_lossy(&why).trim_end().to_owned()))
    }

    /// Writes the note. Durable, or a removed node that restarts where it reaches nobody would serve again.
    pub fn write(&self, why: &str) -> Result<(), StoreError> {
        write_durably(&self.path, why.as_bytes()).map_err(StoreError::io("writing", &self.path))
    }
}

impl Owner {
    /// Fails if this owner, which the directory at `path` names, is not `wanted`.
    ///
    /// # Errors
    /// [`StoreError::Directory`]: under another node's id, its log would vote a second time.
    pub fn check(&self, wanted: &Self, path: &Path) -> Result<(), StoreError> {
        if self == wanted {
            return Ok(());
        }
        let reason = format!(
            "it belongs to node {} of cluster {}, but the configuration is for node {} of cluster {}. Check \
             that the right disk is mounted, and check the settings data_dir, node_id and cluster",
            self.node, self.cluster, wanted.node, wanted.cluster
        );
        Err(StoreError::Directory { path: path.to_owned(), reason })
    }
}

/// As [`DataDir::read_file`], for a file that may be somebody else's: at most [`IDENTITY_MAX_BYTES`] of it
/// are read.
fn read_small<T: DeserializeOwned>(path: &Path, what: &str) -> Result<Option<T>, StoreError> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(StoreError::io("opening", path)(error)),
    };
    let mut text = String::new();
    file.take(IDENTITY_MAX_BYTES).read_to_string(&mut text).map_err(StoreError::io("reading", path))?;
    serde_json::from_str(&text).map(Some).map_err(|error| StoreError::Directory {
        path: path.to_owned(),
        reason: format!(
            "this file is damaged: it should contain {what} ({error}). Keep the data directory for \
             `strongroom salvage`, and replace the node (see \"Replace a node\" in the manual)"
        ),
    })
}

fn read_owner(path: &Path) -> Result<Option<Owner>, StoreError> {
    read_small(&path.join(OWNER_FILE), "the node's ID and cluster name")
}

/// The identity of the directory at `path`, if this release may open it; `None` if it is new. Changes
/// nothing.
fn read_identity(path: &Path) -> Result<Option<StorageIdentity>, StoreError> {
    let file_path = path.join(IDENTITY_FILE);
    let Some(identity) = read_small::<StorageIdentity>(&file_path, "the ID of the data directory")? else {
        return refuse_foreign(path).map(|()| None);
    };
    let newer =
        |what, found, supported| Err(StoreError::Newer { path: file_path.clone(), what, found, supported });
    let records = u32::from(format::VERSION);
    if identity.format > DIRECTORY_FORMAT {
        return newer("belongs to a data directory", identity.format, DIRECTORY_FORMAT);
    }
    if identity.format < DIRECTORY_FORMAT_OLDEST {
        let (found, oldest) = (identity.format, DIRECTORY_FORMAT_OLDEST);
        return Err(StoreError::Unreleased { path: path.to_owned(), found, oldest });
    }
    if identity.records > records {
        return newer("says that the data directory contains records", identity.records, records);
    }
    Ok(Some(identity))
}

/// A directory without an identity must be new. With a new identity for an existing log, a voter would come
/// back under another name, or the loss of the old identity would go unnoticed.
fn refuse_foreign(path: &Path) -> Result<(), StoreError> {
    if path.join(super::staging::STAGE).exists() || super::aside::is_unfinished(path) {
        let reason =
            "it contains an unfinished restore. To finish it, run `strongroom restore` again with the same \
             source"
                .to_owned();
        return Err(StoreError::Directory { path: path.to_owned(), reason });
    }
    let entries = fs::read_dir(path).map_err(StoreError::io("listing", path))?;
    for entry in entries {
        let name = entry.map_err(StoreError::io("listing", path))?.file_name();
        let ours = [LOCK_FILE, &format!("{IDENTITY_FILE}.tmp"), "lost+found"];
        if !ours.iter().any(|known| name == **known) {
            let reason = format!(
                "it is not empty (it contains {}), but lacks the file {IDENTITY_FILE} that marks a node's \
                 data. For a new node, set data_dir to an empty directory. If a node has run here, keep the \
                 directory for `strongroom salvage`, and replace the node (see \"Replace a node\" in the \
                 manual)",
                name.display()
            );
            return Err(StoreError::Directory { path: path.to_owned(), reason });
        }
    }
    Ok(())
}

fn write_identity(path: &Path, storage: Uuid, format: u32) -> Result<Uuid, StoreError> {
    let identity = StorageIdentity { format, records: format::VERSION.into(), storage };
    DataDir::write_file(&path.join(IDENTITY_FILE), &identity)?;
    Ok(storage)
}

/// The size of a file system, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// Bytes that this process can still write.
    pub free: u64,
    /// All bytes, used or not.
    pub size: u64,
}

impl Space {
    /// The space of the file system that holds `path`.
    pub fn of(path: &Path) -> Result<Self, StoreError> {
        let stat = rustix::fs::statvfs(path)
            .map_err(|error| StoreError::io("checking the free space of", path)(error.into()))?;
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        Ok(Self { free: bytes(stat.f_bavail), size: bytes(stat.f_blocks) })
    }
}

/// Bytes that this process can still write to the file system of `path`.
pub fn free_bytes(path: &Path) -> Result<u64, StoreError> {
    Space::of(path).map(|space| space.free)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    /// The first builds did not note the version of records.
    #[test]
    fn a_directory_of_a_build_before_the_first_release_is_refused_and_left_as_it_is() {
        let storage = Uuid::new_v4();
        for records in ["", "\"records\": 1, "] {
            let root = tempfile::tempdir().unwrap();
            let text = format!("{{\"format\": 1, {records}\"storage\": \"{storage}\"}}");
            let identity = root.path().join(IDENTITY_FILE);
            fs::write(&identity, &text).unwrap();
            for refused in
                [DataDir::open_or_create(root.path()).map(|_| ()), DataDir::inspect(root.path()).map(|_| ())]
            {
                let error = refused.unwrap_err().to_string();
                for part in ["of format 1", "before the first release", "an empty data directory"] {
                    assert!(error.contains(part), "{error:?} does not say {part:?}");
                }
            }
            assert_eq!(fs::read_to_string(&identity).unwrap(), text);
        }
    }

    #[test]
    fn a_directory_keeps_its_identity_and_a_wiped_one_gets_another() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("deep/data");
        let first = DataDir::open_or_create(&path).unwrap().storage();
        assert_eq!(DataDir::open_or_create(&path).unwrap().storage(), first);
        fs::remove_dir_all(&path).unwrap();
        assert_ne!(DataDir::open_or_create(&path).unwrap().storage(), first);
    }

    #[test]
    fn only_the_owner_may_enter() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("data");
        fs::create_dir(&path).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        let _data = DataDir::open_or_create(&path).unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&path), 0o700);
        assert_eq!(mode(&path.join(IDENTITY_FILE)), 0o600);
    }

    #[test]
    fn a_directory_belongs_to_one_node_of_one_cluster_for_good() {
        let root = tempfile::tempdir().unwrap();
        let owner = |cluster: &str, node| Owner { cluster: cluster.parse().unwrap(), node };
        let data = DataDir::open_or_create(root.path()).unwrap();
        data.claim(&owner("acme", 1)).unwrap();
        data.claim(&owner("acme", 1)).unwrap();
        for another in [owner("acme", 2), owner("other", 1)] {
            let error = data.claim(&another).unwrap_err().to_string();
            assert!(error.contains("belongs to node 1 of cluster acme"), "{error}");
        }
        let seen = DataDir::inspect(root.path()).unwrap().unwrap();
        let expected =
            Inspection { storage: Some(data.storage()), owner: Some(owner("acme", 1)), has_log: false };
        assert_eq!(seen, expected);
    }

    #[test]
    fn looking_at_a_directory_changes_nothing() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("data");
        assert_eq!(DataDir::inspect(&path).unwrap(), None);
        assert!(!path.exists());
        fs::create_dir(&path).unwrap();
        let new = Inspection { storage: None, owner: None, has_log: false };
        assert_eq!(DataDir::inspect(&path).unwrap(), Some(new));
        assert_eq!(fs::read_dir(&path).unwrap().count(), 0);
        fs::write(path.join("notes.txt"), "").unwrap();
        assert!(DataDir::inspect(&path).unwrap_err().to_string().contains("not empty"));
        assert!(DataDir::inspect(&path.join("notes.txt")).is_err());
    }

    #[test]
    fn a_removal_is_remembered_in_the_directory() {
        let root = tempfile::tempdir().unwrap();
        let mark = DataDir::open_or_create(root.path()).unwrap().removal_mark();
        assert_eq!(mark.read().unwrap(), None);
        mark.write("node 4 was removed").unwrap();
        let again = DataDir::open_or_create(root.path()).unwrap().removal_mark();
        assert_eq!(again.read().unwrap().as_deref(), Some("node 4 was removed"));
    }

    #[test]
    fn a_directory_in_use_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let _open = DataDir::open_or_create(root.path()).unwrap();
        assert!(matches!(DataDir::open_or_create(root.path()), Err(StoreError::Locked(_))));
    }

    #[test]
    fn a_newer_format_and_a_lost_identity_are_refused() {
        let root = tempfile::tempdir().unwrap();
        drop(DataDir::open_or_create(root.path()).unwrap());
        let identity = root.path().join(IDENTITY_FILE);
        let text = fs::read_to_string(&identity).unwrap();
        let records = format::VERSION.into();
        for (field, what, ours) in
            [("format", "a data directory", DIRECTORY_FORMAT), ("records", "records", records)]
        {
            let newer = text.replace(&format!("\"{field}\": {ours}"), &format!("\"{field}\": {}", ours + 1));
            assert_ne!(newer, text);
            fs::write(&identity, newer).unwrap();
            let error = DataDir::open_or_create(root.path()).unwrap_err().to_string();
            let formats = [format!("of format {}", ours + 1), format!("only up to format {ours}")];
            assert!(error.contains(what) && formats.iter().all(|part| error.contains(part)), "{error}");
        }

        fs::remove_file(&identity).unwrap();
        fs::create_dir(root.path().join("log")).unwrap();
        let error = DataDir::open_or_create(root.path()).unwrap_err().to_string();
        assert!(error.contains("not empty"), "{error}");
    }
}
