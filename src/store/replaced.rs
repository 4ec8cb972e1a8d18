//! Old states with rows that their replacement lacks.
//!
//! Applied entries are committed. So if a new state lacks something that is never deleted, the cluster has lost it. The
//! old state then stays beside the database (`base/replaced-<n>`) until the node has given that back. It takes as much
//! disk as it did in use.

use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Bytes;

use super::database::Database;
use super::database_dir::{DatabaseDir, REPLACED};
use super::directory::DataDir;
use super::files::{entries, sync_parent, unless_gone};
use super::shared::{OpenDatabase, SharedState};
use super::view::{View, short_key};
use super::{StoreError, removal};

/// Memory of sled's cache for such a state. It is read once, from one end to the other.
const CACHE_BYTES: u64 = 8 * 1024 * 1024;
/// Extension of a folder that is being removed.
const GIVEN_UP: &str = "given-up";

/// Whether the entries up to the index `upto` have left something in the state `old` that must not be lost, and that `new` lacks.
pub type HasMore = fn(old: &StoredRows<'_>, new: &StoredRows<'_>, upto: u64) -> Result<bool, StoreError>;

/// The rows of a database that is being replaced, or of its replacement.
pub struct StoredRows<'a>(pub(super) &'a Database);

impl StoredRows<'_> {
    /// The value under `key`, if there is one.
    pub fn get(&self, table: u8, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.0.get(&short_key(table, key))
    }

    /// The keys and values of a table, in order. Each key begins with the table's number.
    pub fn table(&self, table: u8) -> impl Iterator<Item = Result<(Bytes, Bytes), StoreError>> {
        self.0.range(vec![table]..vec![table + 1])
    }
}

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

    /// Opens it for reading. Blocks. Its rows may be damaged, and the error beside the view says that its index lacks some.
    pub fn view(&self) -> Result<(View, Option<StoreError>), StoreError> {
        let database = Database::open(&self.path, CACHE_BYTES)?;
        if let Err(error) = database.read_apart(Database::redo) {
            tracing::warn!(
                %error,
                "an old copy of the database could not be read completely, and may lack its newest changes"
            );
        }
        let applied = database.read_apart(Database::applied)?.unwrap_or_default();
        let (opened, indexed) = OpenDatabase::in_part(database, applied)?;
        Ok((SharedState::new(opened, usize::MAX, usize::MAX).view()?, indexed.err()))
    }

    /// Removes it. Blocks.
    pub fn remove(&self) -> Result<(), StoreError> {
        removal::remove_dir(&self.path).or_else(unless_gone).map_err(StoreError::io("removing", &self.path))
    }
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
        (true, false) => fs::rename(&replacement, &snapshots).and_then(|()| sync_parent(&snapshots)),
    };
    taken.map_err(StoreError::io("moving", &replacement))
}

/// Removes a folder; under its own name it disappears in one step.
fn give_up(path: &Path) -> io::Result<()> {
    let aside = path.with_extension(GIVEN_UP);
    fs::remove_dir_all(&aside).or_else(unless_gone)?;
    fs::rename(path, &aside).or_else(unless_gone)?;
    sync_parent(path)?;
    fs::remove_dir_all(&aside).or_else(unless_gone)
}
