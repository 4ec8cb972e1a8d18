//! The receivers of notifications.

use std::time::Duration;

use strongroom_protocol::proto::audit_service_client::AuditServiceClient;
use strongroom_protocol::proto::{
    ForgetReceiverRequest, ForgottenReceiver, ReceiverTests, TestReceiversRequest,
};

use super::{Budget, Client, ClientError};

/// Longest time for a test: a node waits 20 seconds for each mail of a receiver.
const TEST_TIMEOUT: Duration = Duration::from_secs(120);

impl Client {
    /// Has one node send a test message to each of its receivers. A message that fails is an answer.
    pub async fn test_receivers(&self) -> Result<ReceiverTests, ClientError> {
        let open = |channel, budget: Budget| async move {
            AuditServiceClient::new(channel).test_receivers(budget.unbounded(TestReceiversRequest {})).await
        };
        Ok(self.begin_stream(TEST_TIMEOUT, open).await?.0)
    }

    /// Deletes the position of a receiver, and with it what waits for the receiver.
    pub async fn forget_receiver(&self, name: &str) -> Result<ForgottenReceiver, ClientError> {
        self.call(|request_id| ForgetReceiverRequest { request_id, name: name.to_owned() }).await
    }
}
