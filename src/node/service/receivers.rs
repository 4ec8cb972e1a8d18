//! The operations on the receivers of notifications: send them a test message, and forget one.

use futures_util::stream;
use strongroom_domain::callers::Operation;
use strongroom_domain::dispatch::Action;
use strongroom_domain::notify::NotifyAction;
use strongroom_protocol::proto::{
    ForgetReceiverRequest, ForgottenReceiver, ReceiverTests, TestReceiversRequest,
};

use super::authz::Caller;
use super::remedy::{Fault, Remedy};
use super::{ResponseStream, Service, ServiceError, now, wire};
use crate::notify::Backlog;

/// Most tests that run at one node at a time.
pub(super) const RECEIVER_TESTS_MAX: usize = 2;

impl Service {
    /// Sends a test message to each receiver of this node. The one answer is a stream, because a dead receiver takes
    /// longer than a client waits for a unary call.
    pub async fn test_receivers(
        &self,
        caller: &Caller,
        _request: TestReceiversRequest,
    ) -> Result<ResponseStream<ReceiverTests>, ServiceError> {
        self.authorize(caller, Operation::ManageReceivers)?;
        let (slot, notifier, node) =
            (self.streams.receiver_tests.take()?, self.notifier.clone(), self.node_id());
        tracing::info!(by = %caller.identity, "the receivers are tested");
        Ok(Box::pin(stream::once(async move {
            let _slot = slot;
            Ok(ReceiverTests { node, receivers: notifier.test().await })
        })))
    }

    /// Deletes the position of a receiver, and with it what waits for the receiver.
    pub async fn forget_receiver(
        &self,
        caller: &Caller,
        request: ForgetReceiverRequest,
    ) -> Result<ForgottenReceiver, ServiceError> {
        self.authorize(caller, Operation::ManageReceivers)?;
        let action = Action::Notify(NotifyAction::Forget(request.name.clone()));
        let committed = self.commit(&caller.command(wire::request_id(&request.request_id)?, action)).await?;
        self.node.wait_applied(committed.position.index).await?;
        Ok(ForgottenReceiver { name: request.name })
    }

    /// The warnings about receivers that lag or have missed messages.
    pub(super) fn receiver_concerns(&self) -> Result<Vec<Fault>, ServiceError> {
        let at = now();
        let backlogs = Backlog::read_all(&self.node.view()?, at)?;
        Ok(backlogs
            .iter()
            .flat_map(|backlog| backlog.warnings(at))
            .map(|text| Remedy::Receiver.of(text))
            .collect())
    }
}
