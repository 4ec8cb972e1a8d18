//! Fetches a snapshot from another node, for a node whose own state is lost, wrong or of another history.
//!
//! The snapshot is streamed into a file, and is used only if its length and hash match the header. The transfer fails if
//! the sender stalls or is too slow.

use std::time::Duration;

use strongroom_protocol::proto::peer::{FetchSnapshotRequest, SnapshotChunk, snapshot_chunk};
use strongroom_store::format;
use strongroom_store::snapshot::{SnapshotFile, Snapshots};
use tokio::time::timeout;

use super::peers::PeerClient;
use super::{OfferHeader, PeerError};
use crate::ReplicaError;

/// Longest wait for the header of a snapshot: the peer may have to write a snapshot of its whole state first.
const HEADER_TIMEOUT: Duration = Duration::from_secs(600);
/// Longest wait for the next chunk. After that another peer is asked.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// The lowest average speed of a transfer, in bytes a second: that of a branch office's line.
const TRANSFER_BYTES_PER_SECOND_MIN: u64 = 16 * 1024;
/// Time that every transfer gets in addition, however small the snapshot is.
const TRANSFER_GRACE: Duration = Duration::from_secs(60);

/// Longest that the transfer of a snapshot of `bytes` may take.
pub fn transfer_limit(bytes: u64) -> Duration {
    TRANSFER_GRACE + Duration::from_secs(bytes / TRANSFER_BYTES_PER_SECOND_MIN)
}

/// Asks `peer` for a snapshot that covers `min_index`, and stores it in `snapshots` as a temporary file,
/// which is removed when it is dropped. The rows are checked later, when the snapshot is loaded.
///
/// # Errors
/// [`PeerError::Transfer`] if the peer refuses, stalls or ends the transfer early. [`ReplicaError::Store`] if
/// the length or the hash does not match the header, or the disk is full.
pub async fn fetch(
    peer: PeerClient,
    snapshots: &Snapshots,
    min_index: u64,
) -> Result<SnapshotFile, ReplicaError> {
    fetch_as(peer, snapshots, FetchSnapshotRequest { min_index, ..FetchSnapshotRequest::default() }).await
}

/// As [`fetch`], for the snapshot that `request` names.
///
/// # Errors
/// As [`fetch`].
pub async fn fetch_as(
    mut peer: PeerClient,
    snapshots: &Snapshots,
    request: FetchSnapshotRequest,
) -> Result<SnapshotFile, ReplicaError> {
    let failed = |why: String| ReplicaError::from(PeerError::Transfer(why));
    let stalled =
        |limit: Duration| failed(format!("the other node sent nothing for {} seconds", limit.as_secs()));
    let asked = timeout(HEADER_TIMEOUT, peer.fetch_snapshot(request)).await;
    let asked = asked.map_err(|_| stalled(HEADER_TIMEOUT))?;
    let mut chunks =
        asked.map_err(|status| failed(strongroom_protocol::proto::status_text(&status)))?.into_inner();
    let first = timeout(HEADER_TIMEOUT, chunks.message()).await.map_err(|_| stalled(HEADER_TIMEOUT))?;
    let first = first.map_err(|status| failed(strongroom_protocol::proto::status_text(&status)))?;
    let Some(SnapshotChunk { part: Some(snapshot_chunk::Part::Header(header)) }) = first else {
        return Err(failed("the transfer does not begin with a header".to_owned()));
    };
    let header: OfferHeader = format::decode(&header)?;
    let limit = transfer_limit(header.bytes);
    let received = async {
        let mut receiver = snapshots.receive(header.bytes, header.sha256).await?;
        loop {
            let chunk = timeout(CHUNK_TIMEOUT, chunks.message()).await.map_err(|_| stalled(CHUNK_TIMEOUT))?;
            match chunk.map_err(|status| failed(strongroom_protocol::proto::status_text(&status)))? {
                Some(SnapshotChunk { part: Some(snapshot_chunk::Part::Data(data)) }) => {
                    receiver.write(&data).await?;
                }
                Some(_) => return Err(failed("the transfer has a second header".to_owned())),
                None => return Ok(receiver.finish().await?),
            }
        }
    };
    let too_slow = |_| failed(format!("the transfer was not complete after {} seconds", limit.as_secs()));
    timeout(limit, received).await.map_err(too_slow)?
}
