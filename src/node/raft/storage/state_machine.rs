//! Implements openraft's state machine on [`store::state_store`](strongroom_store::state_store).

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use openraft::alias::{EntryOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::entry::EntryPayload;
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{OptionalSend, Snapshot, SnapshotMeta, StoredMembership};
use strongroom_store::format::Payload;
use strongroom_store::quarantine::QuarantineNote;
use strongroom_store::snapshot::SnapshotFile;
use strongroom_store::state_store::StateStore;
use strongroom_store::{StoreError, applied};
use tokio::time::{Instant, sleep};

use super::Storage;
use super::blocking::run_blocking;
use super::log_store::{decode_membership, encode_membership, log_id, position};
use crate::raft::types::{LogId, Replies, TypeConfig};

/// Most entries applied in one batch. Their callers are answered after it.
pub const APPLY_BATCH_MAX: usize = 256;

/// Most machines that a batch may concern if it is applied on a runtime thread. That is a full group of escrows,
/// and takes a few milliseconds. The other runtime threads go on meanwhile.
const APPLY_IN_PLACE_MACHINES_MAX: usize = 192;
/// The size of a usual command about one machine.
const ONE_MACHINE_BYTES: usize = 320;
/// The size of a contact, the smallest item of a command about many machines.
const CONTACT_BYTES: usize = 48;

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
        // Now, and not when the log is purged: the keyring of the old state opens the keys in it.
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
            let machines = batch.iter().map(|(entry, _)| machines_in(entry)).sum::<usize>();
            let is_short =
                machines <= APPLY_IN_PLACE_MACHINES_MAX && self.storage.state_store.applies_at_once();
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

/// Estimates how many machines an entry concerns, without decoding it. Each costs reads of the database, however few
/// bytes name it.
fn machines_in(entry: &EntryOf<TypeConfig>) -> usize {
    let machines = |bytes: usize| 1 + bytes.saturating_sub(ONE_MACHINE_BYTES) / CONTACT_BYTES;
    match &entry.payload {
        EntryPayload::Normal(commands) => commands.0.iter().map(|command| machines(command.len())).sum(),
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
    let applied = apply_entry(state_store, entry).inspect_err(|error| {
        tracing::error!(%error, index = entry.log_id.index, "this replica stops applying");
    })?;
    if let Some(caller) = caller {
        caller.send(applied);
    }
    Ok(())
}

/// Applies one log entry of any kind. Blocks.
///
/// # Errors
/// As [`StateStore::apply`].
pub fn apply_entry(state_store: &StateStore, entry: &EntryOf<TypeConfig>) -> io::Result<Replies> {
    let at = position(&entry.log_id);
    let replies = match &entry.payload {
        EntryPayload::Blank => state_store.apply_and_answer(at, Payload::Blank),
        EntryPayload::Normal(commands) => state_store.apply_and_answer(at, commands.payload()),
        EntryPayload::Membership(membership) => {
            state_store.apply_and_answer(at, Payload::Membership(&encode_membership(membership)))
        }
    };
    Ok(Replies(replies?))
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

#[cfg(test)]
mod tests {
    use strongroom_domain::apply::COMPLIANCE_BATCH_MAX;
    use strongroom_domain::command::{Action, Contact};
    use strongroom_domain::testing;
    use strongroom_store::format;
    use strongroom_values::ids::Role;

    use super::*;
    use crate::raft::types::EncodedCommands;

    #[test]
    fn a_group_of_escrows_is_applied_in_place_and_fewer_bytes_of_contacts_are_not() {
        let machines = |count, action| {
            let command = format::encode(&testing::logged(&testing::command(1, Role::Importer, action)));
            let payload = EntryPayload::Normal(EncodedCommands(vec![command.into(); count]));
            machines_in(&openraft::Entry { log_id: log_id(Default::default()), payload })
        };
        assert_eq!(machines(128, Action::Escrow(testing::escrow(1))), 128);
        let contact = Contact { machine: testing::machine(), at: testing::day(20_000), digest: [7; 32] };
        let contacts = Action::NoteContact(vec![contact; COMPLIANCE_BATCH_MAX]);
        assert!(machines(1, contacts) > APPLY_IN_PLACE_MACHINES_MAX);
    }
}
