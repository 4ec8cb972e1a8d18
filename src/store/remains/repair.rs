//! Makes a damaged data directory one that can be opened, for a restore in place.
//!
//! The steps, and the result of a crash after each:
//!
//! 1. Note that the node is recovering: it may have forgotten entries and votes, so it must not vote in the
//!    old cluster.
//! 2. Keep the keys of entries that are given up, and save the newest whole state as a snapshot. *Crash:* the log is
//!    still damaged, and the repair begins again.
//! 3. Write a new log that begins at the snapshot, and exchange the two folders in one step. *Crash before the
//!    exchange:* as after step 2.
//! 4. Write the identity again.

use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use strongroom_domain::apply::unapplied::Unapplied;
use strongroom_domain::reports::lookup;
use strongroom_values::ids::LogPosition;
use uuid::Uuid;

use super::Remains;
use crate::StoreError;
use crate::cut_off::CutOff;
use crate::directory::DataDir;
use crate::files::{remove_durably, sync_dir};
use crate::log::scan::ScannedLog;
use crate::log::{Log, LogOptions, StoredVote};
use crate::note::NoteValue as _;
use crate::snapshot::Snapshots;
use crate::watermark::{RecoveringNote, Shortfall};

/// Prefix of the folder that a damaged log is kept in.
const DAMAGED_LOG: &str = "log.damaged-";

impl Remains {
    /// Repairs the directory, whose identity is `storage`. Entries behind [`Remains::position`] are given up, apart
    /// from their keys. Blocks, in a process that does nothing else.
    pub async fn repair(self, storage: Uuid) -> Result<(), StoreError> {
        let Self { state, position, lacks_entries, mut unapplied, log, states, directory, .. } = self;
        let directory = directory.expect(super::NO_DIRECTORY).open_to_repair(storage)?;
        let recovering = RecoveringNote::open(&directory.recovering_note())?;
        if recovering.current().is_none() {
            recovering.set(Shortfall::UNREADABLE)?;
        }
        if log.is_damaged() {
            if lacks_entries {
                unapplied.keyrings.extend(lookup::keyring(&state)?);
                CutOff::of(&directory).write(&without_repeats(unapplied))?;
            }
            let saved = &states.newest.applied;
            if saved.position.is_some() {
                Snapshots::open(&directory.snapshots())?.write(saved, states.newest.view.database.rows())?;
            }
            // The disk has damaged one file, so the database is read through before it is used.
            if directory.database().is_dir() {
                remove_durably(&directory.database().join("witness"))?;
            }
            let path = free_path(&directory);
            write_log(&path, &log, saved.position, position).await?;
            let exchanged = renameat_with(CWD, &path, CWD, directory.log(), RenameFlags::EXCHANGE);
            let synced = exchanged.map_err(Into::into).and_then(|()| sync_dir(directory.path()));
            synced.map_err(StoreError::io("replacing", &directory.log()))?;
        }
        directory.repair_identity()
    }
}

/// Each file of cut-off keys gets all keyrings.
fn without_repeats(mut unapplied: Unapplied) -> Unapplied {
    unapplied
        .keyrings
        .sort_by(|one, other| (one.generation, &one.age_file).cmp(&(other.generation, &other.age_file)));
    unapplied.keyrings.dedup();
    unapplied
}

fn free_path(directory: &DataDir) -> PathBuf {
    let mut paths = (1_u64..).map(|number| directory.path().join(format!("{DAMAGED_LOG}{number}")));
    paths.find(|path| !path.exists()).expect("a folder has fewer entries than there are numbers")
}

/// Writes a log with the entries of `old` behind `purged`, up to `last`. Durable when this returns.
async fn write_log(
    path: &Path,
    old: &ScannedLog,
    purged: Option<LogPosition>,
    last: Option<LogPosition>,
) -> Result<(), StoreError> {
    let log = Log::open(path, &LogOptions::default())?;
    let index = |position: Option<LogPosition>| position.map(|position| position.index);
    let write = async {
        // The record of the last vote may be the damaged one.
        let least = StoredVote { term: last.unwrap_or_default().term, committed: false, node: 0 };
        log.save_vote(old.vote.map_or(least, |vote| vote.max(least))).await?;
        if let Some(purged) = purged {
            log.purge(purged).await?;
        }
        for entry in &old.entries {
            let at = Some(entry.position.index);
            if at > index(purged) && at <= index(last) {
                log.append(vec![(entry.position, entry.record.to_vec())], drop).await?;
                if at <= index(old.committed) {
                    log.save_committed(entry.position).await?;
                }
            }
        }
        log.sync().await
    };
    write.await.map_err(StoreError::Log)
}
