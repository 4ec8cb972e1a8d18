//! Implements openraft's state machine on [`store::state_store`](strongroom_store::state_store).

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use openraft::alias::{EntryOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::entry::EntryPayload;
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{OptionalSend, Snapshot, SnapshotMeta, StoredMembership};
use strongroom_store::quarantine::QuarantineNote;
use strongroom_store::snapshot::SnapshotFile;
use strongroom_store::state_store::StateStore;
use strongroom_store::{StoreError, applied};
use tokio::time::{Instant, sleep};

use super::Storage;
use super::blocking::run_blocking;
use super::log_store::{decode_membership, log_id, payload_of, position};
use crate::types::{LogId, TypeConfig};

/// Most entries applied in one batch. Their callers are answered after it.
pub const APPLY_BATCH_MAX: usize = 256;

/// Most bytes of rows that are applied on a runtime thread. That is a full group of escrows, and takes a few
/// milliseconds. The other runtime threads go on meanwhile.
const APPLY_IN_PLACE_MAX_BYTES: usize = 256 * 1024;

/// How long to retry the installation of a snapshot if the disk fails. No entries are applied meanwhile.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Pause between two attempts to install a snapshot.
const INSTALL_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The replicated state, as openraft uses it.
#[derive(Clone)]
pub struct StateMachine {
    storage: Storage,
}

impl StateMachine {
    /// Wraps the state store of `storage`.
    pub(super) fn new(storage: &Storage) -> Self {
        Self { storage: storage.clone() }
    }

    fn snapshot_builder(&self) -> SnapshotBuilder {
        SnapshotBuilder {
            state_store: self.storage.state_store.clone(),
            quarantine: self.storage.quarantine.clone(),
            takes_newest: self.storage.has_unreported_snapshot.swap(false, Ordering::Relaxed),
        }
    }

    async fn install(&self, snapshot: SnapshotFile) -> Result<(), StoreError> {
        // Now, and not when the log is purged: the old state is needed to understand its entries.
        self.storage.keep_before_snapshot(snapshot.position().unwrap_or_default()).await?;
        self.storage.state_store.install(snapshot).await.map(drop)
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembershipOf<TypeConfig>)> {
        let applied = self.storage.state_store.applied();
        Ok((applied.position.map(log_id), stored_membership(&applied)?))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        // Applies all entries that are ready, without waiting for more.
        let mut batches = entries.ready_chunks(APPLY_BATCH_MAX);
        while let Some(batch) = batches.next().await {
            let batch = batch.into_iter().collect::<io::Result<Vec<_>>>()?;
            let bytes = batch.iter().map(|(entry, _)| bytes_of_rows(entry)).sum::<usize>();
            let is_short = bytes <= APPLY_IN_PLACE_MAX_BYTES && self.storage.state_store.applies_at_once();
            let state_store = self.storage.state_store.clone();
            let apply = move || {
                batch.into_iter().try_for_each(|(entry, caller)| apply_one(&state_store, &entry, caller))
            };
            if is_short { self.storage.blocking.run(apply).await?? } else { run_blocking(apply).await?? }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<SnapshotBuilder> {
        Some(self.snapshot_builder())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.snapshot_builder()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<TypeConfig>,
        snapshot: SnapshotFile,
    ) -> io::Result<()> {
        if snapshot_meta(&snapshot)? != *meta {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!(
                    "the copy of the database that was received is not the one that the leader announced: \
                     {meta}"
                ),
            ));
        }
        // openraft treats any error of this function as fatal, but a full disk is no reason to
        // stop voting. The old state stays until there is space for the snapshot. If that takes too
        // long, the node stops after all.
        let deadline = Instant::now() + INSTALL_TIMEOUT;
        loop {
            match self.install(snapshot.clone()).await {
                Err(error @ StoreError::Io { .. }) if Instant::now() < deadline => {
                    tracing::error!(%error, "a snapshot cannot be installed; trying again");
                    sleep(INSTALL_RETRY_INTERVAL).await;
                }
                installed => return Ok(installed?),
            }
        }
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<TypeConfig, SnapshotFile>>> {
        self.storage.state_store.snapshots().newest().map(snapshot_of).transpose()
    }
}

fn bytes_of_rows(entry: &EntryOf<TypeConfig>) -> usize {
    match &entry.payload {
        EntryPayload::Normal(decision) => decision.record().len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

/// Applies one entry and answers its caller, if it was proposed here. Any error is fatal
/// to this replica: openraft stops.
fn apply_one(
    state_store: &StateStore,
    entry: &EntryOf<TypeConfig>,
    caller: Option<ApplyResponder<TypeConfig>>,
) -> io::Result<()> {
    state_store.apply(position(&entry.log_id), payload_of(entry)).inspect_err(|error| {
        tracing::error!(%error, index = entry.log_id.index, "this replica stops applying");
    })?;
    if let Some(caller) = caller {
        caller.send(());
    }
    Ok(())
}

/// Writes snapshots while new entries are applied.
pub struct SnapshotBuilder {
    state_store: StateStore,
    quarantine: QuarantineNote,
    /// The newest snapshot was written without openraft, so no other is needed.
    takes_newest: bool,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotFile;

    /// Takes a snapshot. openraft treats any error as fatal, but a slow reader or a full disk does
    /// not damage the state, so neither is reported as an error. A slow reader is waited for. If
    /// the disk fails, the previous snapshot is returned: openraft ignores one that is not newer,
    /// and the next trigger asks again.
    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, SnapshotFile>> {
        loop {
            // A quarantined node must not take snapshots of its wrong state: openraft would then purge the
            // log that is needed to restore the right one. Waiting here only delays the purge, because
            // openraft builds snapshots in a separate task, one at a time. A snapshot that a repair
            // received from peers is returned instead; otherwise the log of a node that is quarantined
            // again and again would never be purged.
            tokio::select! {
                biased;
                () = self.quarantine.lifted() => {}
                received = self.state_store.snapshots().replacement() => return snapshot_of(received),
            }
            if let Some(newest) = self.state_store.snapshots().newest().filter(|_| self.takes_newest) {
                return snapshot_of(newest);
            }
            match (self.state_store.snapshot().await, self.state_store.snapshots().newest()) {
                // The node was quarantined while the snapshot was written.
                (Ok(_), _) if self.quarantine.current().is_some() => {}
                (Ok(file), _) => return snapshot_of(file),
                (Err(StoreError::Busy), _) => {
                    tracing::warn!("a snapshot waits for a reader that still uses an old state");
                }
                (Err(error @ StoreError::Io { .. }), Some(newest)) => {
                    tracing::error!(%error, "cannot write a snapshot; the previous one stays the newest");
                    return snapshot_of(newest);
                }
                (Err(error), _) => return Err(error.into()),
            }
        }
    }
}

/// Adds openraft's metadata to a snapshot file.
///
/// # Errors
/// Its membership cannot be decoded.
pub fn snapshot_of(file: SnapshotFile) -> io::Result<SnapshotOf<TypeConfig, SnapshotFile>> {
    Ok(Snapshot { meta: snapshot_meta(&file)?, snapshot: file })
}

/// openraft's metadata of a snapshot file.
///
/// # Errors
/// Its membership cannot be decoded.
pub fn snapshot_meta(file: &SnapshotFile) -> io::Result<SnapshotMetaOf<TypeConfig>> {
    Ok(SnapshotMeta {
        last_log_id: file.position().map(log_id),
        last_membership: stored_membership(file.applied())?,
    })
}

fn stored_membership(applied: &applied::Applied) -> io::Result<StoredMembershipOf<TypeConfig>> {
    match &applied.membership {
        None => Ok(StoredMembership::default()),
        Some((position, bytes)) => {
            Ok(StoredMembership::new(Some(log_id(*position)), decode_membership(bytes)?))
        }
    }
}
