//! Changes of the membership: a stream of progress, which may take as long as there is state to send.

use std::time::{Duration, Instant};

use strongroom_protocol::metadata::TraceId;
use strongroom_protocol::proto;
use strongroom_protocol::proto::cluster_service_client::ClusterServiceClient;
use tonic::Streaming;

use super::attempts::made_here;
use super::{Budget, Client, ClientError};

/// Longest silence during a membership change: the leader reports progress far more often.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

impl Client {
    /// Adds, promotes, demotes, removes or replaces a member, or transfers the leadership.
    ///
    /// # Errors
    /// Any [`ClientError`] of the beginning; later ones come from [`MembershipChange::next`].
    pub async fn change_membership(
        &self,
        change: &proto::MembershipChange,
    ) -> Result<MembershipChange, ClientError> {
        let (trace, began) = (TraceId::draw(), Instant::now());
        let open = |channel, budget: Budget| {
            let request = budget.unbounded(change.clone());
            async move { ClusterServiceClient::new(channel).change_membership(request).await }
        };
        let progress = self.pool.call(trace.clone(), open).await?;
        Ok(MembershipChange { progress, trace, began })
    }

    /// Adds the node whose peer service is at `peer_address`, as a voter or as a learner.
    pub async fn add_member(
        &self,
        peer_address: &str,
        learner: bool,
    ) -> Result<MembershipChange, ClientError> {
        let add = proto::AddMember { peer_address: peer_address.to_owned(), learner };
        let change = Some(proto::membership_change::Change::Add(add));
        self.change_membership(&proto::MembershipChange { change, ..Default::default() }).await
    }

    /// Tells one node that another member now has its peer service at `peer_address`. Returns the id of that member.
    pub async fn locate_member(&self, peer_address: &str) -> Result<u64, ClientError> {
        let send = |channel, budget: Budget| {
            let request =
                budget.bounded(proto::LocateMemberRequest { peer_address: peer_address.to_owned() });
            let mut node = proto::cluster_service_client::ClusterServiceClient::new(channel);
            async move { node.locate_member(request).await }
        };
        Ok(self.pool.call(TraceId::draw(), send).await?.node)
    }
}

/// A membership change in progress.
pub struct MembershipChange {
    pub(super) progress: Streaming<proto::MemberProgress>,
    pub(super) trace: TraceId,
    pub(super) began: Instant,
}

impl MembershipChange {
    /// The next step, or `None` when the change is complete.
    ///
    /// # Errors
    /// Any [`ClientError`]. The change is not undone: repeating the request continues it.
    pub async fn next(&mut self) -> Result<Option<proto::MemberProgress>, ClientError> {
        let (waited, what) = match tokio::time::timeout(PROGRESS_TIMEOUT, self.progress.message()).await {
            Ok(Ok(message)) => return Ok(message),
            // The change may go on without the connection.
            Ok(Err(status)) if made_here(&status) => (
                Duration::ZERO,
                "the connection was lost, but the membership change may continue. Check `strongroom \
                     member list`",
            ),
            Ok(Err(status)) => {
                let error = ClientError::from_last_status(status, "the cluster");
                return Err(error.after(self.began.elapsed()).with_request_id(&self.trace));
            }
            Err(_) => (
                PROGRESS_TIMEOUT,
                "the membership change reported no progress, but it may continue. Check `strongroom \
                 member list`",
            ),
        };
        Err(ClientError::broken_off(waited, what, &self.trace))
    }
}
