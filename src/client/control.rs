//! Two-person control: its switch, its queue, and the next step after a refusal.

use strongroom_protocol::proto::{
    Consistency, LiftBlockRequest, ListRequestsRequest, ListRequestsResponse, RequireApprovalRequest,
    ShowRequestRequest, ShowRequestResponse, TwoPersonControl,
};
use strongroom_values::ids::{KeyId, UserName};

use super::call::Escalated;
use super::{Client, ClientError, RecoveredKey, recover_request, recovered};

impl Client {
    /// The state of the control, and everything but reveals that waits for the caller's role.
    pub async fn requests(&self, consistency: Consistency) -> Result<ListRequestsResponse, ClientError> {
        self.call(|_| ListRequestsRequest { consistency: consistency.into() }).await
    }

    /// One of those requests, with a page of its machines. `after` is empty for the first page.
    pub async fn request(&self, id: &str, after: &str) -> Result<ShowRequestResponse, ClientError> {
        self.call(|_| ShowRequestRequest { id: id.to_owned(), after: after.to_owned() }).await
    }

    /// Switches the control on or off.
    pub async fn require_approval(&self, on: bool) -> Result<TwoPersonControl, ClientError> {
        self.call(|request_id| RequireApprovalRequest { request_id, on }).await
    }

    /// Lets a person ask for keys again who was refused too often.
    pub async fn lift_block(&self, name: &str) -> Result<(), ClientError> {
        self.call(|request_id| LiftBlockRequest { request_id, name: name.to_owned() }).await.map(drop)
    }

    /// As [`Client::recover_with`], but a refusal that a second person can overrule becomes a request for approval.
    pub async fn escalate(
        &self,
        key_id: KeyId,
        reason: &str,
        user: Option<&UserName>,
        package: bool,
    ) -> Result<RecoveredKey, ClientError> {
        self.call(|id| Escalated(recover_request(id, key_id, reason, user, package))).await.map(recovered)
    }
}
