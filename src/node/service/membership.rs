//! Membership changes: accepted by any node, made by the leader.

use std::time::Duration;

use futures_util::StreamExt;
use strongroom_protocol::proto::{MemberProgress, MembershipChange, peer};
use strongroom_store::format::record;
use strongroom_values::ids::NodeId;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

use super::authz::Caller;
use super::serving::{ResponseStream, spawn};
use super::{Service, ServiceError, error, now, wire};
use crate::raft::NodeError;
use crate::raft::membership::{Change, ChangeContext, PROGRESS_MAX, Refused};

/// Longest a membership change looks for a leader that accepts it.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The hint if no leader accepted a membership change in that time.
const NOTHING_BEGUN: &str = "nothing was changed. Start the nodes that `strongroom status` shows as \
     offline, then run the same command again";
/// Pause between two attempts.
const LEADER_POLL: Duration = Duration::from_millis(50);

impl Service {
    /// Starts a membership change for a client. If it succeeds, `afterwards` runs too.
    pub(super) fn request_membership_change(
        &self,
        message: MembershipChange,
        caller: Caller,
        afterwards: impl Future<Output = Result<(), ServiceError>> + Send + 'static,
    ) -> Result<ResponseStream<MemberProgress>, ServiceError> {
        let change = wire::membership_change(&message)?;
        // Refused at once, while the client still tries other nodes: a node that waits to be added knows no
        // leader, and a node that left knows a leader that does not answer it.
        if self.node.leader().is_none() {
            return Err(NodeError::NotLeader(None).into());
        }
        self.node.check_stays()?;
        let service = self.clone();
        Ok(with_progress(move |progress| async move {
            service.change_at_the_leader(message, change, caller, progress).await?;
            afterwards.await
        }))
    }

    /// Has the leader change the membership. Followers forward the change and never redirect the client. If
    /// the leader moved before the change began, it is tried again for a while; once it began, the operator
    /// must repeat it.
    async fn change_at_the_leader(
        &self,
        message: MembershipChange,
        change: Change,
        caller: Caller,
        progress: mpsc::Sender<MemberProgress>,
    ) -> Result<(), ServiceError> {
        let deadline = Instant::now() + LEADER_TIMEOUT;
        loop {
            let outcome = match self.node.leader() {
                None => Err(NodeError::NotLeader(None).into()),
                Some(leader) if leader == self.node.options().id => {
                    self.change_here(&change, caller.clone(), progress.clone()).await
                }
                // The leader finishes without this node, so a stop of this node does not wait for the change.
                Some(leader) => {
                    let there = self.change_there(leader, &message, &caller, &progress);
                    let there = self.draining.run_until_cancelled(there).await;
                    let why = "the node that forwarded the change to the leader is stopping";
                    there.unwrap_or_else(|| Err(NodeError::from(Refused::interrupted(why)).into()))
                }
            };
            let Err(error) = outcome else { return Ok(()) };
            if !error.is_not_begun() {
                return Err(error);
            }
            if Instant::now() >= deadline || self.is_draining() {
                return Err(error.with_hint(NOTHING_BEGUN));
            }
            tokio::time::sleep(LEADER_POLL).await;
        }
    }

    /// Changes the membership with this node as the leader.
    async fn change_here(
        &self,
        change: &Change,
        caller: Caller,
        progress: mpsc::Sender<MemberProgress>,
    ) -> Result<(), ServiceError> {
        let Caller { identity: by, source, .. } = caller;
        let order = ChangeContext { by, source, at: now(), progress };
        self.node.membership.change(change, &order).await.map_err(|error| {
            // Not an error: another node is the leader and makes the change.
            if !matches!(error, NodeError::NotLeader(_)) {
                tracing::warn!(%error, by = %order.by, ?change, "the membership is not changed");
            }
            error.into()
        })
    }

    /// Forwards a membership change to the leader.
    async fn change_there(
        &self,
        leader: NodeId,
        change: &MembershipChange,
        caller: &Caller,
        progress: &mpsc::Sender<MemberProgress>,
    ) -> Result<(), ServiceError> {
        let Some(mut client) = self.node.member_client(leader) else {
            return Err(NodeError::NotLeader(Some(leader)).into());
        };
        let request = peer::ForwardedChange {
            change: Some(change.clone()),
            by: caller.identity.to_string(),
            source: record::encode(&caller.source).into(),
        };
        let asked = client.change_membership(request).await;
        let mut steps = match asked {
            Ok(steps) => steps.into_inner(),
            // The leader is gone or was stopped. The next leader is asked, and continues a change that was
            // begun.
            Err(status) if error::is_broken(&status) => return Err(NodeError::NotLeader(Some(leader)).into()),
            Err(status) => return Err(status.into()),
        };
        while let Some(step) = steps.message().await.map_err(error::interrupted)? {
            // The leader notices that the client is gone: it stops waiting and finishes the step it has
            // begun.
            if progress.send(step).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    /// Changes the membership with this node as the leader, for a peer.
    pub(crate) fn change_membership_here(
        &self,
        change: Change,
        caller: Caller,
    ) -> ResponseStream<MemberProgress> {
        let service = self.clone();
        with_progress(move |progress| async move { service.change_here(&change, caller, progress).await })
    }
}

/// Runs a membership change in a task of its own, and streams its progress and then its error, if any. The
/// change runs to its end even if the client goes away: a half-made change helps nobody.
fn with_progress<W>(change: impl FnOnce(mpsc::Sender<MemberProgress>) -> W) -> ResponseStream<MemberProgress>
where
    W: Future<Output = Result<(), ServiceError>> + Send + 'static,
{
    let (sender, progress) = mpsc::channel(PROGRESS_MAX);
    let (failed, failure) = mpsc::channel(1);
    let change = change(sender);
    let work = async move {
        if let Err(error) = change.await {
            let _ = failed.send(Err(error)).await;
        }
    };
    spawn(work);
    ReceiverStream::new(progress).map(Ok).chain(ReceiverStream::new(failure)).boxed()
}
