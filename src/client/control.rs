//! Two-person control: its switch, its queue, and the next step after a refusal.

use strongroom_domain::values::ids::{KeyId, UserName};
use strongroom_protocol::proto::latest::{
    Consistency, LiftBlockRequest, ListApprovalsRequest, ListApprovalsResponse, ListRequestsRequest,
    ListRequestsResponse, RequireApprovalRequest, RevealWarning, ShowRequestRequest, ShowRequestResponse,
    TwoPersonControl,
};

use super::call::{Escalated, WithAdditions};
use super::{Client, ClientError, RecoveredKey, recover_request, recovered};

impl Client {
    /// The state of the control, and everything but reveals that waits for the caller's role.
    #[doc(hidden)]
    pub async fn requests(&self, consistency: Consistency) -> Result<ListRequestsResponse, ClientError> {
        self.call(|_| ListRequestsRequest { consistency: consistency.into() }).await
    }

    /// One of those requests, with a page of its machines. `after` is empty for the first page.
    #[doc(hidden)]
    pub async fn request(&self, id: &str, after: &str) -> Result<ShowRequestResponse, ClientError> {
        self.call(|_| ShowRequestRequest { id: id.to_owned(), after: after.to_owned() }).await
    }

    /// As [`Client::approvals`], with the reasons why each request needs approval.
    #[doc(hidden)]
    pub async fn approvals_with_causes(
        &self,
        consistency: Consistency,
    ) -> Result<ListApprovalsResponse, ClientError> {
        self.call(|_| WithAdditions(ListApprovalsRequest { consistency: consistency.into() })).await
    }

    /// Switches the control on or off.
    #[doc(hidden)]
    pub async fn require_approval(&self, on: bool) -> Result<TwoPersonControl, ClientError> {
        self.call(|request_id| RequireApprovalRequest { request_id, on }).await
    }

    /// Lets a person ask for keys again who was refused too often.
    #[doc(hidden)]
    pub async fn lift_block(&self, name: &str) -> Result<(), ClientError> {
        self.call(|request_id| LiftBlockRequest { request_id, name: name.to_owned() }).await.map(drop)
    }

    /// As [`Client::recover_with_warning`], but a refusal that a second person can overrule becomes a request for approval.
    #[doc(hidden)]
    pub async fn escalate(
        &self,
        key_id: KeyId,
        reason: &str,
        user: Option<&UserName>,
        package: bool,
    ) -> Result<(RecoveredKey, RevealWarning), ClientError> {
        self.call(|id| Escalated(recover_request(id, key_id, reason, user, package))).await.map(recovered)
    }
}
