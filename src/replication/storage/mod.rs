//! Opens the log, the snapshots and the state of a node, and makes them consistent before openraft uses them.

pub mod blocking;
mod history;
pub mod log_store;
pub mod state_machine;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::{fmt, io};

use strongroom_store::StoreError;
use strongroom_store::directory::DataDir;
use strongroom_store::format::{FormatError, Payload, VERSION};
use strongroom_store::log::{Log, LogOptions};
use strongroom_store::metrics::Reader;
use strongroom_store::other_history::OtherHistoryNote;
use strongroom_store::policy::{SnapshotPolicy, space_for_snapshot};
use strongroom_store::quarantine::{Quarantine, QuarantineNote};
use strongroom_store::replaced::HasMore;
use strongroom_store::snapshot::Snapshots;
use strongroom_store::state_store::{StateStore, StateStoreOptions};
use strongroom_store::view::View;
use strongroom_store::watermark::{RecoveringNote, Shortfall, WatermarkFile};
use strongroom_util::task::spawn_blocking;
use strongroom_values::ids::LogPosition;

use self::blocking::BlockingPolicy;
pub use self::history::sole_voter;
use self::log_store::LogStore;
use self::state_machine::StateMachine;

/// Most entries, and most of their bytes, that a decision reads from the log. With more it waits until they are applied.
const PENDING_ENTRIES_MAX: u64 = 64;
const PENDING_MAX_BYTES: usize = 4 * 1024 * 1024;

/// Sizes and time limits of the storage. Tests use smaller ones.
#[derive(Debug, Clone, Default)]
pub struct StorageOptions {
    /// Options of the log.
    pub log: LogOptions,
    /// Options of the state.
    pub machine: StateStoreOptions,
    /// When to take a snapshot.
    pub snapshots: SnapshotPolicy,
}

/// Gets the log, the state, and the index from which the entries of the log are about to be removed. Blocks.
pub type BeforeCut = dyn Fn(&Log, &StateStore, u64) -> Result<(), StoreError> + Send + Sync;

/// Saves rows that Raft is about to discard, but that may have been acknowledged by a majority which has forgotten them.
/// Only the application knows which rows matter.
#[derive(Clone)]
pub struct Keeper {
    /// Decides whether a state that is replaced stays on the disk.
    pub has_more: HasMore,
    /// If it fails, the entries stay in the log.
    pub before_cut: Arc<BeforeCut>,
}

/// The storage of a node. Clones share it.
#[derive(Clone)]
pub struct Storage {
    /// The Raft log.
    pub log: Log,
    /// The replicated state.
    pub state_store: StateStore,
    /// Decides on which threads short operations run.
    pub blocking: BlockingPolicy,
    /// When to take a snapshot.
    pub policy: SnapshotPolicy,
    /// Whether this node is quarantined.
    pub quarantine: QuarantineNote,
    /// Whether the log has lost entries that this node had acknowledged.
    pub doubt: RecoveringNote,
    /// Whether a leader has another history than this node.
    pub other_history: OtherHistoryNote,
    keeper: Keeper,
    /// Whether a snapshot was written that openraft does not know of.
    pub has_unreported_snapshot: Arc<AtomicBool>,
}

/// The log since the newest snapshot of a quarantined node, which takes no new ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeldLog {
    /// Current size.
    pub bytes: u64,
    /// Maximum size. Beyond it, the node stops.
    pub max_bytes: u64,
    /// Why the node is quarantined.
    pub quarantine: Quarantine,
}

/// The next step that removes erased data from the log and the snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErasureStep {
    /// Fill the open chunk of the log, so that it closes.
    FillChunk,
    /// Take a snapshot.
    Snapshot,
    /// Purge the log up to this index, which the newest snapshot covers.
    Purge(u64),
}

impl fmt::Display for HeldLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (size, max) = (self.bytes >> 20, self.max_bytes >> 20);
        write!(
            f,
            "{}. Its backlog of changes has grown to {size} MiB, and the node stops if it reaches {max} \
             MiB before the repair",
            self.quarantine
        )
    }
}

impl HeldLog {
    /// Whether the log exceeds its maximum size.
    pub fn is_too_much(&self) -> bool {
        self.bytes > self.max_bytes
    }
}

impl Storage {
    /// Opens the storage in `data`.
    ///
    /// # Errors
    /// [`StoreError::Newer`] if a newer release wrote to it; otherwise as [`Log::open`],
    /// [`Snapshots::open`], [`StateStore::open`].
    pub async fn open(data: &DataDir, options: StorageOptions, keeper: Keeper) -> Result<Self, StoreError> {
        let paths = (data.log(), data.snapshots(), data.database());
        let (watermark_file, members) = (data.watermark_file(), data.members());
        let notes = (data.quarantine(), data.recovering_note(), data.other_history());
        let open = move || {
            let (log_dir, snapshots_dir, database_dir) = paths;
            // Checked first, because the log and sled write to their files when they open. A newer or
            // unreadable snapshot must leave the data unchanged.
            Snapshots::refuse_newer(&snapshots_dir)?;
            let (quarantine, recovering) = (QuarantineNote::open(&notes.0)?, RecoveringNote::open(&notes.1)?);
            let log = Log::open(&log_dir, &options.log)?;
            refuse_newer_entries(&log, &log_dir)?;
            let snapshots = || Snapshots::open(&snapshots_dir);
            let state_store =
                StateStore::open_beside(&database_dir, &options.machine, snapshots, &log, keeper.has_more)?;
            let watermark_file = WatermarkFile::open(&watermark_file)?;
            let was_member = state_store.applied().position.is_some() || members.exists();
            check_for_losses(&log, &watermark_file, &recovering, was_member)?;
            log.note_in(watermark_file);
            let (blocking, policy) = (BlockingPolicy::new(), options.snapshots);
            Ok::<_, StoreError>(Self {
                log,
                state_store,
                blocking,
                policy,
                quarantine,
                doubt: recovering,
                other_history: OtherHistoryNote::open(&notes.2)?,
                keeper,
                has_unreported_snapshot: Arc::default(),
            })
        };
        let storage =
            spawn_blocking(open).await.map_err(|panic| StoreError::Stopped(panic.to_string()))??;
        storage.reconcile().await?;
        Ok(storage)
    }

    /// Purges a log that does not contain the last applied entry. A crash after a snapshot was installed, but
    /// before the log was purged, leaves a log that ends before the snapshot or has another entry at its
    /// position. A log that lost its end, or everything, ends before the state. Applied entries are
    /// committed, so the state is right and the log is purged. Before that, the state is saved as a snapshot,
    /// because it must no longer depend on the log.
    pub async fn reconcile(&self) -> Result<(), StoreError> {
        match self.state_store.applied().position {
            Some(applied) if !self.log.holds(applied).map_err(StoreError::Log)? => {
                if self.state_store.snapshots().newest().and_then(|file| file.position()) < Some(applied) {
                    self.state_store.snapshot().await?;
                }
                self.keep_before_snapshot(applied).await?;
                self.log.purge(applied).await.map_err(StoreError::Log)?;
                self.log.sync().await.map_err(StoreError::Log)
            }
            // Applied entries are committed. After a power loss, the log may no longer know that.
            Some(applied) => self.log.save_committed(applied).await.map_err(StoreError::Log),
            None => Ok(()),
        }
    }

    /// Keeps what matters of the entries from the index `from` on, before they are removed. They may have been
    /// acknowledged by a majority that has forgotten them.
    pub(super) async fn keep_from(&self, from: u64) -> Result<(), StoreError> {
        let Self { keeper, log, state_store, .. } = self.clone();
        let kept = spawn_blocking(move || (keeper.before_cut)(&log, &state_store, from)).await;
        kept.map_err(|panic| StoreError::Stopped(panic.to_string()))?
    }

    /// Keeps what matters of the entries that are not known to be committed, if a snapshot at `position` is about to
    /// replace the whole log.
    async fn keep_before_snapshot(&self, position: LogPosition) -> Result<(), StoreError> {
        if self.log.holds(position).map_err(StoreError::Log)? {
            return Ok(());
        }
        let state = self.log.state().map_err(StoreError::Log)?;
        self.keep_from(state.committed.max(state.purged).map_or(0, |last| last.index + 1)).await
    }

    /// The log, for openraft.
    pub fn log_store(&self) -> LogStore {
        LogStore::of(self)
    }

    /// The state, for openraft.
    pub fn state_machine(&self) -> StateMachine {
        StateMachine::new(self)
    }

    /// The state after the entry `last` of the log; `None` if too much before it is not applied, or the log has changed. Blocks.
    ///
    /// # Errors
    /// The storage fails.
    pub fn state_after(&self, last: LogPosition) -> Result<Option<View>, StoreError> {
        let mut view = self.state_store.view()?.of(Reader::Apply);
        let next = view.position().map_or(0, |applied| applied.index + 1);
        if (next..next + PENDING_ENTRIES_MAX).contains(&last.index) {
            let records = self.log.read_blocking(next, last.index + 1, PENDING_MAX_BYTES);
            let pending = records.map_err(StoreError::Log)?.into_iter();
            let pending =
                pending.map(|(position, record)| Ok((position, Payload::of_entry(position, &record)?)));
            // The first of them may have been applied and purged just now.
            let Ok(after) = view.after(pending.collect::<Result<Vec<_>, StoreError>>()?) else {
                return Ok(None);
            };
            view = after;
        }
        Ok(Some(view).filter(|view| view.position() == Some(last)))
    }

    /// Whether a snapshot is due. The caller checks this regularly, and then triggers one through openraft.
    ///
    /// # Errors
    /// As [`SnapshotPolicy::is_due_for`].
    pub fn snapshot_is_due(&self) -> Result<bool, StoreError> {
        self.policy.is_due_for(&self.state_store, &self.log)
    }

    /// Index up to which the log can be purged now: one chunk of entries that the newest snapshot covers.
    /// `None` if there is nothing to purge. The last `keep_entries` before the snapshot stay, so that a
    /// slightly lagging follower needs no snapshot, unless they would take as much space as makes a snapshot
    /// due ([`SnapshotPolicy::floor_bytes`]).
    ///
    /// # Errors
    /// [`StoreError::Log`] if an earlier panic has broken the log.
    pub fn next_cut(&self, keep_entries: u64) -> Result<Option<u64>, StoreError> {
        let Some(newest) = self.state_store.snapshots().newest().and_then(|file| file.position()) else {
            return Ok(None);
        };
        self.next_cut_before(newest.index, keep_entries).map_err(StoreError::Log)
    }

    fn next_cut_before(&self, snapshot: u64, keep_entries: u64) -> io::Result<Option<u64>> {
        if let Some(upto) = snapshot.checked_sub(keep_entries)
            && let Some(cut) = self.log.next_cut(upto)?
        {
            return Ok(Some(cut));
        }
        let Some(cut) = self.log.next_cut(snapshot)? else { return Ok(None) };
        let kept = self.log.bytes_since(Some(cut))?.saturating_sub(self.log.bytes_since(Some(snapshot))?);
        Ok((kept >= self.policy.floor_bytes).then_some(cut))
    }

    /// The next step towards a log and a snapshot without what the entry at `erasure` has deleted; `None` if nothing can
    /// be done now. It follows from the files alone, so the work goes on after a restart. Blocks.
    ///
    /// # Errors
    /// [`StoreError::Log`] if the log cannot be read; [`StoreError::DiskFull`] if a snapshot would not fit.
    pub fn next_erasure_step(&self, erasure: LogPosition) -> Result<Option<ErasureStep>, StoreError> {
        let (applied, snapshots) = (self.state_store.applied(), self.state_store.snapshots());
        // The log of such a node may be all that can repair it.
        let is_sound = self.quarantine.current().is_none() && self.doubt.current().is_none();
        let is_applied = applied.position >= Some(erasure);
        if !is_sound || !is_applied || !self.log.has_chunk_up_to(erasure).map_err(StoreError::Log)? {
            return Ok(None);
        }
        let covered = snapshots.newest().and_then(|file| file.position()).map(|position| position.index);
        let step = match self.log.end_of_chunk(erasure).map_err(StoreError::Log)? {
            None => ErasureStep::FillChunk,
            Some(end) if covered >= Some(end.index) => {
                return Ok(self.log.next_cut(end.index).map_err(StoreError::Log)?.map(ErasureStep::Purge));
            }
            Some(end) if applied.index() >= end.index => ErasureStep::Snapshot,
            Some(_) => return Ok(None),
        };
        let (needed, free) = (space_for_snapshot(&applied), snapshots.free_bytes()?);
        if free < needed { Err(StoreError::DiskFull { needed, free }) } else { Ok(Some(step)) }
    }

    /// The log that a quarantined node keeps until it is repaired; `None` if the node is not quarantined.
    ///
    /// # Errors
    /// [`StoreError::Log`] if an earlier panic has broken the log.
    pub fn held_log(&self) -> Result<Option<HeldLog>, StoreError> {
        let Some(quarantine) = self.quarantine.current() else { return Ok(None) };
        let newest = self.state_store.snapshots().newest();
        let since = newest.as_ref().and_then(|file| file.position()).map(|position| position.index);
        let bytes = self.log.bytes_since(since).map_err(StoreError::Log)?;
        // Not the size of the current state, which grows with the log: the limit would never be reached.
        let state_bytes = newest.map_or(0, |file| file.applied().bytes);
        let max_bytes = self.policy.quarantine_log_max_bytes(state_bytes);
        Ok(Some(HeldLog { bytes, max_bytes, quarantine }))
    }

    /// Term of the last log entry; 0 if the log is empty, or broken, which stops the node anyway.
    pub fn last_log_term(&self) -> u64 {
        self.log.state().ok().and_then(|state| state.last).map_or(0, |last| last.term)
    }

    /// Syncs the log and closes the state, after openraft has stopped.
    ///
    /// # Errors
    /// The remaining data could not be written. Nothing acknowledged is lost.
    pub async fn close(&self) -> Result<(), StoreError> {
        let state_store = self.state_store.close().await;
        self.log.sync().await.map_err(StoreError::Log)?;
        state_store
    }
}

/// Compares the log with its watermark. Notes that the node is recovering if something is missing, and
/// clears it once everything is back.
///
/// Early releases kept no watermark. For their data, a former member whose log contains
/// no vote counts as having lost it.
fn check_for_losses(
    log: &Log,
    watermark_file: &WatermarkFile,
    recovering: &RecoveringNote,
    was_member: bool,
) -> Result<(), StoreError> {
    let (found, promised) = (log.watermark().map_err(StoreError::Log)?, watermark_file.watermark());
    let is_short = found < promised || (found.term == 0 && was_member);
    match recovering.current() {
        None if is_short => {
            let shortfall = Shortfall { promised, found, has_followed: false, is_forked: false };
            tracing::error!(why = %shortfall, "the log of this node has less than it had: is a disk missing?");
            return recovering.set(shortfall);
        }
        Some(shortfall) if is_short || !shortfall.is_over_with(found) => return Ok(()),
        Some(_) => {
            tracing::info!("the log of this node is complete again");
            recovering.lift()?;
        }
        None => {}
    }
    // An earlier release may have extended the log without updating the watermark.
    if found == promised { Ok(()) } else { watermark_file.set(found).map_err(StoreError::Log) }
}

/// Refuses a log whose last entry was written by a newer release.
fn refuse_newer_entries(log: &Log, path: &Path) -> Result<(), StoreError> {
    let last = log.last_entry().map_err(StoreError::Log)?;
    match last.map(|(_, record)| Payload::decode(&record).map(drop)) {
        Some(Err(FormatError::Newer { found })) => Err(StoreError::Newer {
            path: path.to_owned(),
            what: "contains log entries",
            found: found.into(),
            supported: VERSION.into(),
        }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
