//! Backups: receiving one, drills, and the calls of a hook.

use std::time::Duration;

use bytes::Bytes;
use strongroom_protocol::metadata::TraceId;
use strongroom_protocol::proto::backup_service_client::BackupServiceClient;
use strongroom_protocol::proto::{
    BackupChunk, CreateBackupRequest, DrillRequest, DrillResponse, FreezeRequest, FreezeResponse, ThawRequest,
};
use tonic::Streaming;

use super::stream::next;
use super::{Budget, Client, ClientError};

/// Longest a node may take to write a snapshot, or for a drill.
const WORK_TIMEOUT: Duration = Duration::from_secs(3_600);
/// Longest wait for each further chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// A backup, streamed.
pub struct BackupDownload {
    /// The beginning of the file, with the manifest.
    pub heading: Bytes,
    stream: Streaming<BackupChunk>,
    trace: TraceId,
    is_complete: bool,
}

impl Client {
    /// Begins to receive a fresh backup from the first node that can make one. If that node goes away, start
    /// again.
    pub async fn backup(&self) -> Result<BackupDownload, ClientError> {
        let open = |channel, budget: Budget| async move {
            BackupServiceClient::new(channel).create(budget.unbounded(CreateBackupRequest {})).await
        };
        let (first, stream, trace) = self.begin_stream(WORK_TIMEOUT, open).await?;
        Ok(BackupDownload { heading: first.data, stream, trace, is_complete: false })
    }

    /// Has a node restore its newest backup for practice. A drill that fails is an answer.
    ///
    /// # Errors
    /// [`ClientError::NotFound`] if the node that answers has no backup.
    pub async fn drill(&self) -> Result<DrillResponse, ClientError> {
        let open = |channel, budget: Budget| async move {
            BackupServiceClient::new(channel).drill(budget.unbounded(DrillRequest {})).await
        };
        Ok(self.begin_stream(WORK_TIMEOUT, open).await?.0)
    }

    /// Prepares the node whose certificate this client has for an image of its machine. The node waits for its
    /// backup for `wait_ms` at most.
    pub async fn freeze(&self, wait_ms: u64) -> Result<FreezeResponse, ClientError> {
        let open = |channel, budget: Budget| async move {
            BackupServiceClient::new(channel).freeze(budget.unbounded(FreezeRequest { wait_ms })).await
        };
        Ok(self.begin_stream(WORK_TIMEOUT, open).await?.0)
    }

    /// Ends a freeze, if there is one.
    pub async fn thaw(&self) -> Result<(), ClientError> {
        self.call(|_| ThawRequest {}).await.map(drop)
    }
}

impl BackupDownload {
    /// The next bytes behind the heading, or `None` at the end.
    ///
    /// # Errors
    /// Any [`ClientError`]: the bytes so far are not a backup.
    pub async fn next(&mut self) -> Result<Option<Bytes>, ClientError> {
        if self.is_complete {
            return Ok(None);
        }
        let chunk = next(&mut self.stream, &self.trace, CHUNK_TIMEOUT, "the backup").await?;
        self.is_complete = chunk.last;
        Ok(Some(chunk.data))
    }
}
