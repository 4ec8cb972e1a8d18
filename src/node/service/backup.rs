//! Backups, drills and freezes, and what the status says about backups.

use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, stream};
use strongroom_domain::backups::commands::BackupAction;
use strongroom_domain::backups::{BackupRecord, DrillOutcome, backup_records};
use strongroom_domain::callers::Operation;
use strongroom_domain::dispatch::Action;
use strongroom_protocol::proto::{
    BackupChunk, BackupStatus, Consistency, CreateBackupRequest, DrillRequest, DrillResponse, FreezeRequest,
    FreezeResponse, ThawRequest, ThawResponse,
};
use strongroom_util::error::chain;
use tokio::time::{Instant, timeout_at};

use super::authz::{Caller, stopping};
use super::serving::{ResponseStream, Serving, spawn};
use super::{Service, ServiceError, now};
use crate::backup::{Backup, BackupError};
use crate::raft::NodeError;

/// Most backups that a node sends at once. Each may keep an old snapshot on its disk.
pub(super) const BACKUPS_SENT_MAX: usize = 2;
/// Most freezes whose backups are not finished. A further one makes none.
pub(super) const FREEZES_MAX: usize = 2;
const CHUNK_BYTES: usize = 256 * 1024;
/// Chunks that are read before the client asks for them.
const CHUNKS_AHEAD: usize = 2;
const FREEZE_WAIT_MAX: Duration = Duration::from_secs(3_600);

impl Service {
    /// Streams a new backup.
    pub async fn create_backup(
        &self,
        caller: &Caller,
        _request: CreateBackupRequest,
    ) -> Result<ResponseStream<BackupChunk>, ServiceError> {
        self.authorize(caller, Operation::BackUp)?;
        let (serving, chunks) = Serving::begin(self, caller, self.streams.backups.take()?, CHUNKS_AHEAD);
        let (service, caller) = (self.clone(), caller.clone());
        spawn(async move {
            if let Err(why) = service.send_backup(&caller, &serving).await {
                serving.end(why);
            }
        });
        Ok(chunks)
    }

    /// Tests whether the newest backup of this node can be restored.
    pub async fn drill(
        &self,
        caller: &Caller,
        _request: DrillRequest,
    ) -> Result<ResponseStream<DrillResponse>, ServiceError> {
        self.authorize(caller, Operation::BackUp)?;
        let cluster_index = self.fresh(Consistency::Quorum.into()).await?.applied;
        let (backups, node) = (self.backups.clone(), self.node.options().id);
        let caller = caller.clone();
        let answer = self.finish_anyway(async move {
            let (path, DrillOutcome { backup_index, keys_opened, fault }) =
                backups.drill(&|action| caller.bulk_command(action)).await?;
            let (file, fault) = (path.display().to_string(), fault.unwrap_or_default());
            Ok(DrillResponse { node, file, backup_index, cluster_index, keys_opened, fault })
        });
        Ok(Box::pin(stream::once(answer)))
    }

    /// Prepares this node for a snapshot of its disk. Only the node's own identity may ask.
    pub async fn freeze(
        &self,
        caller: &Caller,
        request: FreezeRequest,
    ) -> Result<ResponseStream<FreezeResponse>, ServiceError> {
        self.authorize_self(caller)?;
        let deadline = Instant::now() + Duration::from_millis(request.wait_ms).min(FREEZE_WAIT_MAX);
        Ok(Box::pin(stream::once(self.clone().freeze_by(deadline))))
    }

    /// Ends a [freeze](Self::freeze).
    pub async fn thaw(&self, caller: &Caller, _request: ThawRequest) -> Result<ThawResponse, ServiceError> {
        self.authorize_self(caller)?;
        self.backups.thaw();
        tracing::info!("thawed");
        Ok(ThawResponse {})
    }

    /// The newest verified backup of any member, and a warning for each member whose last drill failed.
    ///
    /// # Errors
    /// [`NodeError::State`] if the replica cannot be read.
    pub fn backup_status(&self) -> Result<(Option<BackupStatus>, Vec<String>), NodeError> {
        let (mut newest, mut drilled_at_ms, mut warnings) = (None, None, Vec::new());
        for BackupRecord { node, verified, drill } in backup_records(&self.node.view()?)? {
            newest = newest.max(verified.map(|backup| (backup.index, backup.at.0, node)));
            match drill.map(|(at, outcome)| (at, outcome.fault)) {
                Some((_, Some(fault))) => warnings
                    .push(format!("the last restore test (backup drill) on node {node} failed: {fault}")),
                Some((at, None)) => drilled_at_ms = drilled_at_ms.max(Some(at.0)),
                None => {}
            }
        }
        let status = |(index, at_ms, node)| BackupStatus {
            node,
            index,
            at_ms,
            age_ms: now().0.saturating_sub(at_ms),
            drilled_at_ms,
        };
        Ok((newest.map(status), warnings))
    }

    /// A backup shows no secret, and is needed most without a quorum. Then only the log tells of it.
    async fn send_backup(&self, caller: &Caller, serving: &Serving<BackupChunk>) -> Result<(), ServiceError> {
        let backup = Backup::take(&self.node, &self.tls).await?;
        let audited = backup.manifest.quorum || self.node.leader_in_contact().is_some();
        if audited {
            self.backups.commit(&caller.bulk_command(Action::Backup(BackupAction::Export))).await?;
        }
        tracing::info!(by = %caller.identity, audited, "a backup is sent");
        serving.send(BackupChunk { data: backup.heading(), last: false }).await?;
        for offset in (0..backup.snapshot.bytes()).step_by(CHUNK_BYTES) {
            serving.check()?;
            let data = backup.snapshot.chunk(offset, CHUNK_BYTES).await;
            let data = data.map_err(|error| {
                ServiceError::internal(format!("the node could not read its data for the backup: {error}"))
                    .with_hint("check the node's disk, or take the backup from another node")
            })?;
            serving
                .send(BackupChunk { last: offset + data.len() as u64 == backup.snapshot.bytes(), data })
                .await?;
        }
        Ok(())
    }

    /// Only a backup that fails is a fault, which some backup software takes as a veto. A node that cannot make
    /// one, or not in time, must not prevent the image: that is as good as its disk after a power loss.
    async fn freeze_by(self, deadline: Instant) -> Result<FreezeResponse, ServiceError> {
        let mut frozen = FreezeResponse::default();
        match self.check_serves().and_then(|()| self.streams.freezes.take()) {
            Ok(slot) => {
                let backups = self.backups.clone();
                let written = self.finish_anyway(async move {
                    let _slot = slot;
                    Ok(backups.write().await)
                });
                match timeout_at(deadline, written).await.ok().transpose()? {
                    Some(Ok(path)) => frozen.file = path.display().to_string(),
                    Some(Err(flawed @ BackupError::Flawed { .. })) => frozen.remarks.push(flawed.to_string()),
                    Some(Err(failed)) => frozen.fault = chain(&failed),

                    None => frozen
                        .remarks
                        .push("the backup is not finished yet, and continues in the background".to_owned()),
                }
            }
            Err(why) => frozen.remarks.push(format!("no backup was made: {}", why.message())),
        }
        // Last, so that the whole minute is left for the image.
        self.backups.freeze().await;
        if self.node.vitals().role == "leader" {
            frozen.remarks.push(
                "no other node could become the leader, so writes wait while this host is paused for \
                 the snapshot"
                    .to_owned(),
            );
        }
        tracing::info!("frozen");
        Ok(frozen)
    }

    /// Starts `work`, which goes on if the client leaves, and ends when the node stops.
    fn finish_anyway<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, ServiceError>> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, ServiceError>> {
        let task = spawn(self.draining.clone().run_until_cancelled_owned(work.boxed()));
        async {
            task.await
                .map_err(|panic| ServiceError::bug(format!("the backup task failed: {panic}")))?
                .unwrap_or_else(|| Err(stopping()))
        }
        .boxed()
    }
}
