//! Repairs the state of a quarantined node, by replacing it with that of another voter.
//!
//! The repair runs in a task of its own, because the comparisons of [`divergence`](super::divergence)
//! must not wait for a long download.

use std::future::{Future, pending};
use std::time::Duration;

use strongroom_store::StoreError;
use strongroom_store::digest::Digest;
use strongroom_store::snapshot::SnapshotFile;
use strongroom_util::task::{pass_on_join_error, passing_on_panics, spawn, spawn_blocking};
use strongroom_values::ids::NodeId;
use tokio::task::JoinError;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::divergence::Divergence;
use crate::raft::consensus::fatal;
use crate::raft::error::NodeError;
use strongroom_replication::network::PeerError;
use strongroom_replication::network::fetch::fetch;
use strongroom_replication::storage::state_machine::StateMachine;

/// The pause after the first repair. It doubles with each further one, up to [`REPAIR_PAUSE_MAX`].
const REPAIR_PAUSE_MIN: Duration = Duration::from_secs(2);
/// See [`REPAIR_PAUSE_MIN`].
const REPAIR_PAUSE_MAX: Duration = Duration::from_secs(600);
/// Longest wait until this node has applied the entries that a fetched snapshot covers.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs one repair at a time, with growing pauses between them. Dropping this cancels the running one.
pub(in crate::raft) struct RepairTask {
    /// When the next repair may start.
    due: Instant,
    running: Option<AbortOnDropHandle<Result<Digest, NodeError>>>,
    /// The pause after the next repair.
    next_pause: Duration,
}

impl RepairTask {
    /// The first repair may start at once.
    pub fn new() -> Self {
        Self { due: Instant::now(), running: None, next_pause: REPAIR_PAUSE_MIN }
    }

    /// Whether a repair may start: none is running, and the pause after the last one is over.
    pub fn is_due(&self) -> bool {
        self.running.is_none() && Instant::now() >= self.due
    }

    /// Whether a repair is running.
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Time until the next repair may start.
    pub fn time_until_due(&self) -> Duration {
        self.due.saturating_duration_since(Instant::now())
    }

    /// Ends the pause.
    pub fn end_pause(&mut self) {
        self.due = Instant::now();
    }

    /// Makes the pauses short again, after a repair that solved the problem.
    pub fn reset_pauses(&mut self) {
        self.next_pause = REPAIR_PAUSE_MIN;
    }

    /// Starts `repair` in a task of its own, unless one is running.
    pub fn start(&mut self, repair: impl Future<Output = Result<Digest, NodeError>> + Send + 'static) {
        if self.running.is_none() {
            self.running = Some(AbortOnDropHandle::new(spawn(passing_on_panics(repair))));
        }
    }

    /// Waits for the running repair, and returns its result. Its panic is one of the duty that waits. Never resolves
    /// if none is running. Cancel safe.
    pub async fn finished(&mut self) -> Result<Digest, NodeError> {
        let Some(task) = &mut self.running else { return pending().await };
        let result = task.await;
        self.running = None;
        self.due = Instant::now() + self.next_pause;
        self.next_pause = (self.next_pause * 2).min(REPAIR_PAUSE_MAX);
        result.map_err(stopped)?
    }
}

impl Divergence {
    /// Replaces this node's state with that of the first node in `sources` that sends one.
    /// Returns the digest of the new state.
    ///
    /// # Errors
    /// The error of the last source.
    pub(in crate::raft) async fn repair(&self, sources: &[NodeId]) -> Result<Digest, NodeError> {
        let storage = &self.consensus.storage();
        let log = storage.log.state().map_err(StoreError::Log)?;
        let newest = storage.state_store.snapshots().newest().and_then(|file| file.position());
        // The log must reach back to the snapshot, to apply what follows it. The snapshot must not be
        // older than this node's own newest one either, which would otherwise take its place again
        // after a power cut at the wrong moment. One of the same index is good enough: an idle cluster
        // may write no newer one for hours.
        let min_index = log.purged.max(newest).map_or(0, |position| position.index).max(1);
        let mut outcome =
            Err(PeerError::Transfer("no other node is available to send a copy".to_owned()).into());
        for id in sources {
            let Some(peer) = self.consensus.member_connection(*id) else { continue };
            tracing::info!(node = id, "fetching the state of another node");
            outcome = match fetch(peer, storage.state_store.snapshots(), min_index).await {
                Ok(file) => self.replace_state(file).await,
                Err(error) => Err(error.into()),
            };
            match &outcome {
                Ok(_) => break,
                Err(error) => tracing::warn!(node = id, %error, "cannot take over the state of another node"),
            }
        }
        outcome
    }

    async fn replace_state(&self, file: SnapshotFile) -> Result<Digest, NodeError> {
        let index = file.position().map_or(0, |position| position.index);
        let wait = self.consensus.raft().wait(Some(CATCH_UP_TIMEOUT));
        if wait.applied_index_at_least(Some(index), "repairing").await.is_err() {
            return Err(NodeError::Behind { applied: self.consensus.applied(), wanted: index });
        }
        let (state_store, log) =
            (self.consensus.storage().state_store.clone(), self.consensus.storage().log.clone());
        // This runs in the task in which openraft applies entries and installs snapshots, so that
        // neither happens meanwhile.
        let replaced = self.consensus.raft().with_state_machine(move |_: &mut StateMachine| {
            Box::pin(spawn_blocking(move || state_store.replace(file, &log)))
        });
        Ok(replaced.await.map_err(fatal)?.map_err(stopped)??)
    }
}

fn stopped(error: JoinError) -> StoreError {
    StoreError::Stopped(pass_on_join_error(error).to_string())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use strongroom_store::digest::DigestValue;
    use tokio::sync::oneshot;

    use super::*;

    const DIGEST: Digest = Digest { index: 7, value: DigestValue([0; 4]) };
    /// A generous deadline for what should happen at once.
    const SOON: Duration = Duration::from_secs(30);

    #[tokio::test]
    async fn repairs_run_one_at_a_time_with_growing_pauses() {
        let mut repair = RepairTask::new();
        assert!(repair.is_due() && !repair.is_running());
        let (started, (end, ending)) = (Arc::new(AtomicUsize::new(0)), oneshot::channel::<()>());
        let count = started.clone();
        repair.start(async move {
            count.fetch_add(1, Ordering::SeqCst);
            drop(ending.await);
            Ok(DIGEST)
        });
        let count = started.clone();
        repair.start(async move {
            count.fetch_add(1, Ordering::SeqCst);
            Ok(DIGEST)
        });
        assert!(repair.is_running() && !repair.is_due());
        // Waiting for the repair can be interrupted.
        tokio::select! {
            biased;
            _ = repair.finished() => panic!("the repair is still running"),
            () = tokio::task::yield_now() => {}
        }
        end.send(()).unwrap();
        assert_eq!(repair.finished().await.unwrap(), DIGEST);
        assert_eq!(started.load(Ordering::SeqCst), 1, "the second one did not start");
        assert!(!repair.is_running() && !repair.is_due(), "the next one has to wait");
        assert!(repair.time_until_due() <= REPAIR_PAUSE_MIN);
        repair.end_pause();
        repair.start(async { Ok(DIGEST) });
        assert_eq!(repair.finished().await.unwrap(), DIGEST);
        assert!(repair.time_until_due() > REPAIR_PAUSE_MIN);
        repair.reset_pauses();
        repair.start(async { Ok(DIGEST) });
        assert_eq!(repair.finished().await.unwrap(), DIGEST);
        assert!(repair.time_until_due() <= REPAIR_PAUSE_MIN);
    }

    #[tokio::test]
    async fn a_panic_in_a_repair_is_one_of_its_duty() {
        let mut repair = RepairTask::new();
        repair.start(async { panic!("in the repair") });
        let duties = strongroom_duties::Duties::default();
        duties.run("comparison", async { drop(repair.finished().await) }).await;
        assert_eq!(tokio::time::timeout(SOON, duties.panicked()).await.unwrap(), "comparison");
    }

    #[tokio::test]
    async fn dropping_the_task_cancels_the_repair() {
        let (alive, ended) = oneshot::channel::<()>();
        let mut repair = RepairTask::new();
        repair.start(async move {
            let _alive = alive;
            pending().await
        });
        tokio::task::yield_now().await;
        drop(repair);
        tokio::time::timeout(SOON, ended)
            .await
            .expect("the repair ends")
            .expect_err("the repair was dropped");
    }
}
