//! Old states with keys or revocations that their replacement lacks.
//!
//! Applied entries are committed, and keys are never deleted. So if a new state lacks a key that the old one
//! has, the cluster lost that key. The old state stays beside the database (`base/replaced-<n>`) until the
//! `raft` module has restored the lost keys (see
//! `raft::disk_loss::salvage` in the node). It takes as much disk as it did in use.

use std::path::{Path, PathBuf};
use std::{fs, io};

use strongroom_domain::audit::kind::EventKind;
use strongroom_domain::audit::{AuditRecord, Heads};
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::salvage::is_ending;
use strongroom_domain::state::Table;
use strongroom_domain::state::rows::{ONLY_ROW, number_key};

use super::database::Database;
use super::database_dir::{DatabaseDir, REPLACED};
use super::directory::DataDir;
use super::files::{entries, sync_dir, unless_gone};
use super::shared::{OpenDatabase, SharedState};
use super::view::{View, row_key};
use super::{StoreError, format, removal};

/// Memory of sled's cache for such a state. It is read once, from one end to the other.
const CACHE_BYTES: u64 = 8 * 1024 * 1024;
/// Extension of a folder that is being removed.
const GIVEN_UP: &str = "given-up";

/// An old state.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Replaced {
    path: PathBuf,
}

impl Replaced {
    /// All old states in `directory`.
    pub fn all(directory: &DataDir) -> Result<Vec<Self>, StoreError> {
        let path = directory.database();
        let found = entries(&path, |name| name.starts_with(REPLACED));
        let found = found.map_err(StoreError::io("listing", &path))?;
        Ok(found.into_iter().map(|path| Self { path }).collect())
    }

    /// Its path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Opens it for reading. Blocks. Its rows may be damaged: compare each key with its fingerprint.
    pub fn view(&self) -> Result<View, StoreError> {
        let database = Database::open(&self.path, CACHE_BYTES)?;
        if let Err(error) = database.read_apart(Database::redo) {
            tracing::warn!(
                %error,
                "an old copy of the database could not be read completely, and may lack its newest changes"
            );
        }
        let applied = database.read_apart(Database::applied)?.unwrap_or_default();
        SharedState::new(OpenDatabase::new(database, applied)?, usize::MAX, usize::MAX).view()
    }

    /// Removes it. Blocks.
    pub fn remove(&self) -> Result<(), StoreError> {
        removal::remove_dir(&self.path).or_else(unless_gone).map_err(StoreError::io("removing", &self.path))
    }
}

/// Whether `old` has a key of an entry up to `upto` that `new` lacks, or holds with another secret.
pub(super) fn has_more_keys(old: &Database, new: &Database, upto: u64) -> Result<bool, StoreError> {
    let table = Table::Key as u8;
    let keys = |database: &Database| database.range(vec![table]..vec![table + 1]);
    let secret = |value: &[u8]| format::decode::<KeyRecord>(value).map(|key| key.fingerprint);
    let mut kept = keys(new).peekable();
    for row in keys(old) {
        let (id, key) = row?;
        while kept.next_if(|row| row.as_ref().is_ok_and(|(other, _)| *other < id)).is_some() {}
        match kept.next_if(|row| row.as_ref().is_ok_and(|(other, _)| *other == id)) {
            Some(Ok((_, same))) if same == key || secret(&same).ok() == secret(&key).ok() => {}
            _ if format::decode::<KeyRecord>(&key).is_ok_and(|key| key.position.index > upto) => {}
            _ => return Ok(true),
        }
    }
    Ok(false)
}

/// Whether `old` has audited an enrolment or the end of a right in an entry up to `upto`, and `new` has not.
pub(super) fn has_more_changes(old: &Database, new: &Database, upto: u64) -> Result<bool, StoreError> {
    let Some(heads) = old.get(&row_key::<Heads>(ONLY_ROW))? else { return Ok(false) };
    let last = format::decode::<Heads>(&heads).map_or(0, |heads| heads.audit.sequence);
    for sequence in (1..=last).rev() {
        let key = row_key::<AuditRecord>(&number_key(sequence));
        // Each record covers those before it.
        let Some(record) =
            old.get(&key)?.filter(|record| new.get(&key).ok().flatten().as_ref() != Some(record))
        else {
            break;
        };
        let Ok(AuditRecord { position, event, .. }) = format::decode(&record) else { continue };
        if position.index <= upto && (is_ending(&event) || event.kind() == EventKind::Enrolment) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Makes the database one of the [`Replaced`]. The next start rebuilds it from the snapshot and the log. Blocks.
pub fn set_database_aside(directory: &DataDir) -> Result<(), StoreError> {
    DatabaseDir::open(&directory.database(), CACHE_BYTES)?.give_up()
}

/// Makes `directory` that of a node without data; its old state becomes one of the [`Replaced`]. Repeat it
/// after a crash: until it is complete, the node has all its data, or a part of the same history. Blocks.
pub fn begin_anew(directory: &DataDir) -> Result<(), StoreError> {
    // The state first: if the node stops after that, log and snapshot can still restore it.
    set_database_aside(directory)?;
    for path in [directory.log(), directory.snapshots()] {
        give_up(&path).map_err(StoreError::io("removing", &path))?;
    }
    Ok(())
}

/// After [`begin_anew`], makes the snapshot in [`DataDir::replacement`] the state of the node. If the node has not begun
/// anew, that folder is left from a replacement that did not take place, and is removed. Blocks.
pub fn take_replacement(directory: &DataDir) -> Result<(), StoreError> {
    let (replacement, snapshots) = (directory.replacement(), directory.snapshots());
    let taken = match (replacement.exists(), snapshots.exists()) {
        (false, _) => Ok(()),
        (true, true) => give_up(&replacement),
        (true, false) => fs::rename(&replacement, &snapshots).and_then(|()| sync_dir(directory.path())),
    };
    taken.map_err(StoreError::io("moving", &replacement))
}

/// Removes a folder; under its own name it disappears in one step.
fn give_up(path: &Path) -> io::Result<()> {
    let aside = path.with_extension(GIVEN_UP);
    fs::remove_dir_all(&aside).or_else(unless_gone)?;
    fs::rename(path, &aside).or_else(unless_gone)?;
    path.parent().map_or(Ok(()), sync_dir)?;
    fs::remove_dir_all(&aside).or_else(unless_gone)
}
