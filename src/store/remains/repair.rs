//! Makes a damaged data directory one that can be opened, for a restore in place.
//!
//! The steps, and the result of a crash after each:
//!
//! 1. Note that the node is recovering: it may have forgotten entries and votes, so it must not vote in the
//!    old cluster.
//! 2. The caller keeps what it needs of the entries that are given up. Save the newest whole state as a snapshot.
//!    *Crash:* the log is still damaged, and the repair begins again.
//! 3. Write a new log that begins at the snapshot, and exchange the two folders in one step. *Crash before the
//!    exchange:* as after step 2.
//! 4. Write the identity again.

use std::path::PathBuf;

use strongroom_values::ids::LogPosition;
use uuid::Uuid;

use super::WholeState;
use crate::StoreError;
use crate::directory::DataDir;
use crate::files::remove_durably;
use crate::log::StoredVote;
use crate::log::rewrite::NewLog;
use crate::log::scan::ScannedLog;
use crate::note::NoteValue as _;
use crate::snapshot::Snapshots;
use crate::watermark::{RecoveringNote, Shortfall};

/// Prefix of the folder that a damaged log is kept in.
const DAMAGED_LOG: &str = "log.damaged-";

/// A repair after its first step.
pub struct Repair {
    /// The directory, open for writing.
    pub directory: DataDir,
}

impl Repair {
    /// Begins the repair of `directory`, which is open for reading, and whose identity is `storage`.
    pub fn begin(directory: DataDir, storage: Uuid) -> Result<Self, StoreError> {
        let directory = directory.open_to_repair(storage)?;
        let recovering = RecoveringNote::open(&directory.recovering_note())?;
        if recovering.current().is_none() {
            recovering.set(Shortfall::UNREADABLE)?;
        }
        Ok(Self { directory })
    }

    /// Replaces `log`, if it is damaged, by its entries from `state` up to `last`. `is_earlier` says that the data is of an
    /// earlier release. Blocks, in a process that does nothing else.
    pub async fn finish(
        self,
        log: ScannedLog,
        state: &WholeState,
        last: Option<LogPosition>,
        is_earlier: bool,
    ) -> Result<(), StoreError> {
        let Self { directory } = self;
        if log.is_damaged() {
            let purged = state.applied.position;
            if purged.is_some() {
                Snapshots::open(&directory.snapshots())?.write(&state.applied, state.view.database.rows())?;
            }
            // The disk has damaged one file, so the database is read through before it is used.
            if directory.database().is_dir() {
                remove_durably(&directory.database().join("witness"))?;
            }
            let index = |position: Option<LogPosition>| position.map(|position| position.index);
            let mut entries =
                Vec::from_iter(log.entries.into_iter().map(|entry| (entry.position, entry.record)));
            entries.retain(|(at, _)| Some(at.index) > index(purged) && Some(at.index) <= index(last));
            // The record of the last vote may be the damaged one.
            let least = StoredVote { term: last.unwrap_or_default().term, committed: false, node: 0 };
            let new =
                NewLog { vote: log.vote.max(Some(least)), purged, entries, committed: index(log.committed) };
            new.replace(&directory, &free_path(&directory)).await?;
        }
        directory.repair_identity(is_earlier)
    }
}

fn free_path(directory: &DataDir) -> PathBuf {
    let mut paths = (1_u64..).map(|number| directory.path().join(format!("{DAMAGED_LOG}{number}")));
    paths.find(|path| !path.exists()).expect("a folder has fewer entries than there are numbers")
}
