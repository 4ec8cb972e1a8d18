//! The databases and snapshots of a disk. sled writes to what it opens, so it gets copies.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::fragments::{TakeRow, search_database, search_snapshot};
use super::sectors::read_past_errors;
use crate::StoreError;
use crate::applied::Applied;
use crate::database::Database;
use crate::database_dir::{DAMAGED, REPLACED};
use crate::directory::DataDir;
use crate::files::{entries, temporary_folder};
use crate::rebuild::load;
use crate::shared::{OpenDatabase, SharedState};
use crate::snapshot::SnapshotFile;
use crate::view::View;

/// Memory of sled's cache for each copy.
const CACHE_BYTES: u64 = 8 * 1024 * 1024;

/// A state whose rows match its digest, in a temporary folder.
pub struct WholeState {
    /// Its rows.
    pub view: View,
    /// Where it stands.
    pub applied: Applied,
    /// `None` for the state of a running node.
    _folder: Option<TempDir>,
}

/// The states of a disk.
pub struct States {
    /// The newest whole state of the node's own history. It is empty if there is none.
    pub newest: WholeState,
    /// Whole states that were set aside, or that a snapshot has overtaken.
    pub others: Vec<WholeState>,
    /// The database or the snapshot in use is damaged.
    pub has_damage: bool,
    /// A state that was set aside for its keys is damaged.
    pub has_lost_keys: bool,
    /// The databases that `newest` does not stand for.
    other_databases: Vec<PathBuf>,
    own_database: Option<PathBuf>,
    damaged_snapshots: Vec<PathBuf>,
}

impl States {
    /// Reads each database and snapshot by itself. Notes in `unread` those that are not whole. The state of a
    /// `running` node stands for its database and its snapshots.
    pub fn read(
        directory: &DataDir,
        running: Option<View>,
        unread: &mut Vec<String>,
    ) -> Result<Self, StoreError> {
        let (mut own, mut others, mut other_databases) = (Vec::new(), Vec::new(), Vec::new());
        let (mut has_damage, mut has_lost_keys) = (false, false);
        let mut list = |folder: PathBuf, meant: &dyn Fn(&str) -> bool| match entries(&folder, meant) {
            Ok(paths) => paths,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => {
                unread.push(format!("{}: {error}", folder.display()));
                has_damage = true;
                Vec::new()
            }
        };
        // `base/current` may be damaged, so every number counts.
        let in_use = list(directory.database(), &|name| running.is_none() && name.parse::<u64>().is_ok());
        let replaced = list(directory.database(), &|name| name.starts_with(REPLACED));
        other_databases.extend(list(directory.database(), &|name| name.starts_with(DAMAGED)));
        let snapshots = list(directory.snapshots(), &|name| running.is_none() && name.ends_with(".snapshot"));
        let mut damaged_snapshots = list(directory.snapshots(), &|name| name.ends_with(".damaged"));
        let proposals = directory.proposals().unwrap_or_default().into_iter();
        let proposals = Vec::from_iter(
            proposals
                .flat_map(|folder| list(folder, &|name| running.is_none() && name.ends_with(".snapshot"))),
        );
        let mut note = |path: &Path, error: StoreError| {
            let why = match error {
                StoreError::Snapshot { reason, .. } | StoreError::Damaged(reason) => reason,
                error => error.to_string(),
            };
            unread.push(format!(
                "{} is damaged, and was searched for keys that are still readable: {why}",
                path.display()
            ));
        };
        if let Some(view) = running {
            let applied = Applied { position: view.position(), ..Applied::default() };
            own.push((WholeState { view, applied, _folder: None }, None));
        }
        for path in in_use {
            match WholeState::of_database(&path) {
                Ok(state) => own.push((state, Some(path))),
                Err(error) => {
                    note(&path, error);
                    has_damage = true;
                    other_databases.push(path);
                }
            }
        }
        for path in replaced {
            match WholeState::of_database(&path) {
                Ok(state) => others.push(state),
                Err(error) => {
                    note(&path, error);
                    has_lost_keys = true;
                }
            }
            other_databases.push(path);
        }
        // In an upgrade, a node that has lagged may hold the data of another.
        for path in proposals {
            match SnapshotFile::open(&path).and_then(|file| WholeState::of_snapshot(Some(&file))) {
                Ok(state) => others.push(state),
                Err(error) => {
                    note(&path, error);
                    damaged_snapshots.push(path);
                }
            }
        }
        for path in snapshots.into_iter().rev() {
            let newest = own.iter().map(|(state, _)| state.applied.position).max().flatten();
            let loaded = SnapshotFile::open(&path).and_then(|file| match file.position() > newest {
                true => WholeState::of_snapshot(Some(&file)).map(Some),
                false => file.verify_hash().map(|()| None),
            });
            match loaded {
                Ok(state) => own.extend(state.map(|state| (state, None))),
                Err(error) => {
                    note(&path, error);
                    has_damage = true;
                    damaged_snapshots.push(path);
                }
            }
        }
        own.sort_by_key(|(state, _)| state.applied.position);
        let (newest, own_database) = match own.pop() {
            Some(newest) => newest,
            None => (WholeState::of_snapshot(None)?, None),
        };
        for (state, path) in own {
            others.push(state);
            other_databases.extend(path);
        }
        Ok(Self {
            newest,
            others,
            has_damage,
            has_lost_keys,
            other_databases,
            own_database,
            damaged_snapshots,
        })
    }

    /// The states in `files`. The first counts as the newest. Those that are not `related` to it are left out, and so noted
    /// in `unread`.
    pub fn of_snapshots(
        files: &[SnapshotFile],
        related: fn(&View, &View) -> bool,
        unread: &mut Vec<String>,
    ) -> Result<Self, StoreError> {
        let (newest, mut others) = (WholeState::of_snapshot(files.first())?, Vec::new());
        for file in files.iter().skip(1) {
            match WholeState::of_snapshot(Some(file)) {
                Ok(state) if related(&state.view, &newest.view) => others.push(state),
                Ok(_) => unread.push(format!(
                    "{} was skipped because it belongs to another cluster. To read it, specify that \
                         file instead of the folder",
                    file.path().display()
                )),
                Err(error) => unread.push(error.to_string()),
            }
        }
        Ok(Self {
            newest,
            others,
            has_damage: false,
            has_lost_keys: !unread.is_empty(),
            other_databases: Vec::new(),
            own_database: None,
            damaged_snapshots: Vec::new(),
        })
    }

    /// Searches the files that may have more than the whole states. Behind damage sled silently goes back to an
    /// earlier state, so a whole database is searched too, unless the log has all that came after it.
    pub fn search(&self, has_all_entries: bool, unread: &mut Vec<String>, take: TakeRow<'_>) {
        let mut note = |path: &Path, searched: io::Result<()>| {
            unread.extend(searched.err().map(|error| format!("{}: {error}", path.display())));
        };
        for path in &self.damaged_snapshots {
            note(path, search_snapshot(path, take));
        }
        for database in
            self.other_databases.iter().chain(self.own_database.iter().filter(|_| !has_all_entries))
        {
            // sled keeps large pages in files of their own.
            let blobs = entries(&database.join("blobs"), |_| true).unwrap_or_default();
            for path in [database.join("db")].iter().chain(&blobs) {
                note(path, search_database(path, take));
            }
        }
    }
}

impl WholeState {
    fn of_database(path: &Path) -> Result<Self, StoreError> {
        let folder = temporary_folder(&std::env::temp_dir())?;
        copy(path, folder.path())?;
        let database = Database::open(folder.path(), CACHE_BYTES)?;
        let applied = database.read_apart(|database| {
            database.redo()?;
            let counted = database.recount()?;
            let applied = database.applied()?.filter(|applied| applied.describes(&counted));
            applied.ok_or_else(|| StoreError::Damaged("its contents do not match its checksum".to_owned()))
        })?;
        Self::new(database, applied, folder)
    }

    /// The empty state for `None`.
    fn of_snapshot(file: Option<&SnapshotFile>) -> Result<Self, StoreError> {
        let folder = temporary_folder(&std::env::temp_dir())?;
        let database = Database::open(folder.path(), CACHE_BYTES)?;
        load(&database, file)?;
        Self::new(database, file.map(SnapshotFile::applied).cloned().unwrap_or_default(), folder)
    }

    fn new(database: Database, applied: Applied, folder: TempDir) -> Result<Self, StoreError> {
        let view =
            SharedState::new(OpenDatabase::new(database, applied.clone())?, usize::MAX, usize::MAX).view()?;
        Ok(Self { view, applied, _folder: Some(folder) })
    }
}

/// Copies the files in a folder.
fn copy(from: &Path, to: &Path) -> Result<(), StoreError> {
    for path in entries(from, |_| true).map_err(StoreError::io("listing", from))? {
        let target = to.join(path.file_name().unwrap_or_default());
        let failed = StoreError::io("copying the database to", &target);
        if path.is_dir() {
            fs::create_dir(&target).map_err(failed)?;
            copy(&path, &target)?;
            continue;
        }
        let mut file = File::create(&target).map_err(failed)?;
        let holes = read_past_errors(&path, |piece| file.write_all(piece)).map_err(failed)?;
        if holes > 0 {
            return Err(StoreError::Damaged(format!("{holes} bytes cannot be read")));
        }
    }
    Ok(())
}
