//! Opening the database, or rebuilding it from a snapshot.

use strongroom_values::ids::LogPosition;

use super::StoreError;
use super::applied::Applied;
use super::database::Database;
use super::database_dir::{DAMAGED, DatabaseDir, REPLACED};
use super::log::Log;
use super::memtable::Changes;
use super::replaced::{HasMore, StoredRows};
use super::shared::OpenDatabase;
use super::snapshot::{SnapshotFile, Snapshots};

/// Opens the database in use, if there is one.
pub(super) fn open_current(dir: &DatabaseDir) -> Result<Option<OpenDatabase>, StoreError> {
    dir.open_current()?.map(|(database, applied)| OpenDatabase::new(database, applied)).transpose()
}

/// Returns the `current` database, or rebuilds it from the newest snapshot if the node cannot go on from it. An old
/// database that is damaged, or has keys that the new one lacks, is kept.
pub(super) fn use_or_rebuild(
    dir: &mut DatabaseDir,
    current: Result<Option<OpenDatabase>, StoreError>,
    snapshots: &Snapshots,
    log: &Log,
    has_more: HasMore,
) -> Result<OpenDatabase, StoreError> {
    let snapshot = snapshots.newest();
    let durable = snapshot.as_ref().map_or_else(Applied::default, |file| file.applied().clone());
    let purged = index(log.state().map_err(StoreError::Log)?.purged);
    let (mut is_damaged, mut old) = (false, None);
    match current {
        Ok(Some(opened)) => {
            if index(opened.applied.position) >= purged && can_go_on(&opened.applied, &durable, log)? {
                return Ok(opened);
            }
            let (database, snapshot) = (opened.applied.index(), durable.index());
            // The log field keeps its released name "base".
            tracing::warn!(
                base = database,
                snapshot,
                purged,
                "the database does not match the node's change log, so the node rebuilds it automatically"
            );
            old = Some(opened.database);
        }
        Ok(None) => {}
        // A lack of file handles, space or rights says nothing about the database: it stays until that is
        // mended.
        Err(error) if !error.is_damage() => return Err(error),
        Err(error) => {
            tracing::error!(
                %error,
                "the node's database is damaged, so the node tries to rebuild it automatically"
            );
            is_damaged = true;
        }
    }
    if index(durable.position) < purged {
        return Err(StoreError::Unrecoverable { purged, snapshot: index(durable.position) });
    }
    if is_damaged {
        dir.set_aside()?;
    }
    let before = dir.number();
    let (number, database) = dir.create()?;
    load(&database, snapshot.as_ref())?;
    if let Some(old) = old {
        keep_if_it_has_more(dir, &old, &database, u64::MAX, has_more)?;
    }
    dir.switch_to(number)?;
    if !dir.settle_kept(before)? {
        dir.remove(before)?;
    }
    OpenDatabase::new(database, durable)
}

/// Keeps `old`, the database in use, beside its replacement `new` if it [has more](HasMore): nobody else may have that.
pub(super) fn keep_if_it_has_more(
    dir: &DatabaseDir,
    old: &Database,
    new: &Database,
    upto: u64,
    has_more: HasMore,
) -> Result<(), StoreError> {
    let new = new.clone();
    match old.read_apart(move |old| has_more(&StoredRows(old), &StoredRows(&new), upto)) {
        Ok(false) => Ok(()),
        Ok(true) => {
            tracing::error!(
                "the node's new database lacks keys that its old one has, so the old one is kept to recover \
                 them. Do not delete anything in the data directory"
            );
            // Without this sync a power loss could take those keys: the log, which has them too, may be
            // purged next.
            old.write_out()?;
            dir.sync_files()?;
            dir.keep(REPLACED)
        }
        Err(error) => {
            tracing::warn!(
                %error,
                "the node's old database cannot be read completely, and is kept in a folder named \
                 damaged-N. Check the node's disk"
            );
            dir.keep(DAMAGED)
        }
    }
}

fn index(position: Option<LogPosition>) -> Option<u64> {
    position.map(|position| position.index)
}

/// Whether a database at `applied` may be used. Behind the snapshot it lacks entries that the log may no
/// longer have. Ahead of the snapshot it must stand at an entry of the log, or behind the log's end: applied
/// entries are committed, and where the log has lost them, the database may be the last that has them. The
/// log then begins there.
fn can_go_on(applied: &Applied, durable: &Applied, log: &Log) -> Result<bool, StoreError> {
    match applied.position {
        Some(position) if applied.position > durable.position => {
            let last = index(log.state().map_err(StoreError::Log)?.last);
            Ok(Some(position.index) > last || log.holds(position).map_err(StoreError::Log)?)
        }
        position => Ok(position == durable.position),
    }
}

/// Fills an empty database with the blocks of a snapshot and checks all rows. The position is written last, so
/// a half-filled database never passes for a complete one.
pub(super) fn load(database: &Database, snapshot: Option<&SnapshotFile>) -> Result<(), StoreError> {
    let mut applied = Applied::default();
    if let Some(snapshot) = snapshot {
        snapshot.read_blocks(|_, block, packed| database.append(block, packed))?;
        applied.clone_from(snapshot.applied());
    }
    database.write(&Changes::new(), &applied)?;
    database.write_out()
}
