//! Sends snapshots to nodes whose own state is lost or wrong, and which fetch them.
//!
//! A snapshot is streamed from its file, and never held in memory. The transfer is cancelled if its reader stalls or is too
//! slow. The keepalive of the connection detects a reader that is gone.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use strongroom_protocol::proto::peer::{FetchSnapshotRequest, SnapshotChunk};
use strongroom_store::policy::space_for_snapshot;
use strongroom_store::snapshot::SnapshotFile;
use strongroom_store::{StoreError, format};
use strongroom_values::ids::NodeId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, timeout_at};
use tokio_stream::wrappers::ReceiverStream;

use super::divergence::Divergence;
use crate::raft::consensus::{Consensus, fatal};
use crate::raft::error::NodeError;
use strongroom_replication::digest_vote::Agreement;
use strongroom_replication::network::fetch::transfer_limit;
use strongroom_replication::network::{OfferHeader, PeerError, file_chunks};
use strongroom_replication::storage::Storage;

/// Most snapshots that are sent at the same time. Further nodes are told to ask another node, or
/// to ask again later.
const TRANSFERS_MAX: usize = 2;
/// Longest that a reader may take to accept the next chunk. After that another node may use its slot.
const SEND_STALL_MAX: Duration = Duration::from_secs(30);
/// Chunks that are read from the file before the reader accepts them.
const CHUNKS_AHEAD: usize = 1;
/// How long a reader may take.
#[derive(Debug, Clone, Copy)]
struct TransferTimeouts {
    /// For one chunk.
    chunk: Duration,
    /// For the whole snapshot.
    total: Duration,
}

/// Returns a stream of `chunks`, and the task that feeds it and holds the `permit` until the transfer ends.
///
/// The timeouts need a task of their own: a transport asks for no further chunk while its reader accepts
/// none, so the stream itself would never notice. A reader that is too slow sees the stream end early, and
/// detects that by the length in the header.
fn send_chunks(
    chunks: impl Stream<Item = SnapshotChunk> + Send + 'static,
    timeouts: TransferTimeouts,
    permit: OwnedSemaphorePermit,
) -> (impl Future<Output = ()> + Send + 'static, ReceiverStream<SnapshotChunk>) {
    let (sender, receiver) = mpsc::channel(CHUNKS_AHEAD);
    let task = async move {
        let _permit = permit;
        let mut chunks = pin!(chunks);
        let deadline = Instant::now() + timeouts.total;
        while let Some(chunk) = chunks.next().await {
            let chunk_deadline = deadline.min(Instant::now() + timeouts.chunk);
            match timeout_at(chunk_deadline, sender.send(chunk)).await {
                Ok(Ok(())) => {}
                // The reader is gone.
                Ok(Err(_)) => return,
                Err(_) => {
                    tracing::warn!("a node receives its snapshot too slowly: the transfer is cancelled");
                    return;
                }
            }
        }
    };
    (task, ReceiverStream::new(receiver))
}

/// Provides snapshots to nodes that ask for one, and for backups.
pub struct SnapshotOffers {
    consensus: Consensus,
    divergence: Divergence,
    slots: Arc<Semaphore>,
}

impl SnapshotOffers {
    pub(super) fn new(consensus: &Consensus, divergence: &Divergence) -> Self {
        let slots = Arc::new(Semaphore::new(TRANSFERS_MAX));
        Self { consensus: consensus.clone(), divergence: divergence.clone(), slots }
    }

    /// Sends `caller` the snapshot that it asks for.
    ///
    /// # Errors
    /// As [`SnapshotOffers::covering`]; [`NodeError::Overloaded`] if two transfers are under way.
    pub async fn offer(
        &self,
        caller: NodeId,
        request: FetchSnapshotRequest,
    ) -> Result<impl Stream<Item = SnapshotChunk> + Send + 'static, NodeError> {
        let permit = self.slots.clone().try_acquire_owned();
        let permit = permit.map_err(|_| NodeError::Overloaded {
            what: "simultaneous database transfers",
            limit: TRANSFERS_MAX,
        })?;
        let file = match request.proposal.is_empty() {
            true => self.covering(request.min_index).await?,
            false => {
                let held = self.consensus.waiting().proposal_of(format::decode(&request.proposal)?);
                held.ok_or_else(|| PeerError::Transfer("the upgrade has moved on".to_owned()))?
            }
        };
        tracing::info!(node = caller, bytes = file.bytes(), "sending a snapshot to a node that asked for it");
        let header = OfferHeader { bytes: file.bytes(), sha256: file.sha256() };
        let chunks = file_chunks(format::encode(&header), file);
        let timeouts = TransferTimeouts { chunk: SEND_STALL_MAX, total: transfer_limit(header.bytes) };
        let (task, chunks) = send_chunks(chunks, timeouts, permit);
        self.consensus.spawn(task);
        Ok(chunks)
    }

    /// A snapshot that covers `min_index`: the newest one, or a new one if that is too old.
    ///
    /// # Errors
    /// [`NodeError::Quarantined`] if this node's state is wrong, and [`PeerError::Transfer`] if it may be.
    /// [`NodeError::Behind`] if this node has not applied `min_index` yet. [`NodeError::Store`] if no snapshot
    /// can be written.
    pub async fn covering(&self, min_index: u64) -> Result<SnapshotFile, NodeError> {
        self.check_state()?;
        if self.consensus.applied() < min_index {
            return Err(NodeError::Behind { applied: self.consensus.applied(), wanted: min_index });
        }
        let Storage { state_store, has_unreported_snapshot, .. } = self.consensus.storage();
        let covers =
            |file: &SnapshotFile| file.position().is_some_and(|position| position.index >= min_index);
        if let Some(newest) = state_store.snapshots().newest().filter(covers) {
            return Ok(newest);
        }
        let (needed, free) =
            (space_for_snapshot(&state_store.applied()), state_store.snapshots().free_bytes()?);
        if free < needed {
            return Err(StoreError::DiskFull { needed, free }.into());
        }
        let file = state_store.snapshot().await?;
        // The state may have been found wrong while the snapshot was written.
        self.check_state()?;
        // openraft purges the log only up to a snapshot that it knows, and with frequent backups no other one
        // would ever be due.
        has_unreported_snapshot.store(true, Ordering::Relaxed);
        self.consensus.raft().trigger().snapshot().await.map_err(fatal)?;
        Ok(file)
    }

    fn check_state(&self) -> Result<(), NodeError> {
        self.consensus.waiting().check_is_over()?;
        if let Some(quarantine) = self.consensus.quarantine() {
            return Err(NodeError::Quarantined(quarantine));
        }
        if self.divergence.agreement() == Agreement::Differs {
            let why = "the data of the sending node differs from that of other nodes, and may be wrong";
            return Err(PeerError::Transfer(why.to_owned()).into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::stream;
    use tokio::sync::Semaphore;
    use tokio::task::JoinHandle;
    use tokio::time::timeout;

    use super::*;

    const CHUNKS: usize = 10;
    /// Longer than any test runs.
    const LONG: Duration = Duration::from_secs(3_600);
    const SHORT: Duration = Duration::from_millis(50);
    /// A generous deadline for what should happen at once.
    const SOON: Duration = Duration::from_secs(30);

    /// Starts the transfer of a snapshot whose chunks are ready at once. Returns the semaphore with its only
    /// slot, the task and the stream.
    fn transfer(
        timeouts: TransferTimeouts,
    ) -> (Arc<Semaphore>, JoinHandle<()>, ReceiverStream<SnapshotChunk>) {
        let slots = Arc::new(Semaphore::new(1));
        let permit = slots.clone().try_acquire_owned().unwrap();
        let chunks = stream::iter(std::iter::repeat_n(SnapshotChunk::default(), CHUNKS));
        let (task, chunks) = send_chunks(chunks, timeouts, permit);
        (slots, tokio::spawn(task), chunks)
    }

    async fn ends(task: JoinHandle<()>) {
        timeout(SOON, task).await.expect("the task does not wait for its reader for ever").unwrap();
    }

    #[tokio::test]
    async fn the_transfer_to_a_reader_that_stalls_is_cancelled() {
        let (slots, task, mut chunks) = transfer(TransferTimeouts { chunk: SHORT, total: LONG });
        assert!(chunks.next().await.is_some());
        assert_eq!(slots.available_permits(), 0);
        ends(task).await;
        assert_eq!(slots.available_permits(), 1, "the slot is free again");
        assert_eq!(chunks.count().await, CHUNKS_AHEAD, "the stream ends early");
    }

    #[tokio::test]
    async fn a_transfer_that_takes_too_long_in_total_is_cancelled() {
        let (slots, task, chunks) = transfer(TransferTimeouts { chunk: LONG, total: Duration::ZERO });
        ends(task).await;
        assert_eq!(slots.available_permits(), 1, "the slot is free again");
        assert!(chunks.count().await < CHUNKS, "the stream ends early");
        assert!(transfer_limit(u64::MAX) > transfer_limit(1 << 30));
        assert!(
            transfer_limit(0) >= SEND_STALL_MAX,
            "the smallest snapshot gets at least the time of one chunk"
        );
    }

    #[tokio::test]
    async fn a_transfer_frees_its_slot_when_the_reader_is_gone_and_when_it_has_everything() {
        let (slots, task, mut chunks) = transfer(TransferTimeouts { chunk: LONG, total: LONG });
        assert!(chunks.next().await.is_some());
        drop(chunks);
        ends(task).await;
        assert_eq!(slots.available_permits(), 1);

        let (slots, task, chunks) = transfer(TransferTimeouts { chunk: LONG, total: LONG });
        assert_eq!(chunks.count().await, CHUNKS);
        ends(task).await;
        assert_eq!(slots.available_permits(), 1);
    }
}
