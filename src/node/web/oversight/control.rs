//! Two-person control: its queue and its switch, and the block on a person who was refused too often.

use strongroom_domain::callers::Operation;
use strongroom_protocol::proto::{
    LiftBlockRequest, ListRequestsRequest, ListRequestsResponse, RequireApprovalRequest, ShowRequestRequest,
    ShowRequestResponse, TwoPersonControl,
};
use strongroom_values::ids::{Identity, Role};

use super::Overseer;
use crate::service::ServiceError;
use crate::service::authz::Caller;

/// Selects the caller's role of an officer, if there is one. The advanced help desk approves too, but only reveals.
const AS_OFFICER: Operation = Operation::SetPolicy;

pub async fn requests(by: Overseer<'_>) -> Result<ListRequestsResponse, ServiceError> {
    by.service().list_requests(&reader(by), ListRequestsRequest::default()).await
}

/// One request, with a page of its machines.
pub async fn request(by: Overseer<'_>, id: &str, after: &str) -> Result<ShowRequestResponse, ServiceError> {
    let message = ShowRequestRequest { id: id.to_owned(), after: after.to_owned() };
    by.service().show_request(&reader(by), message).await
}

/// The same for a page that shows the whole preview of a new policy itself.
pub async fn request_page(
    by: Overseer<'_>,
    id: &str,
    after: &str,
) -> Result<ShowRequestResponse, ServiceError> {
    by.service()
        .request_page(&reader(by), ShowRequestRequest { id: id.to_owned(), after: after.to_owned() })
        .await
}

/// An officer reads the whole queue, and the advanced help desk its requests for many keys.
fn reader(by: Overseer<'_>) -> Caller {
    match by.account.in_role(&[Role::HelpdeskAdvanced]) {
        Some(desk) if !by.may(AS_OFFICER) => by.http.caller(desk),
        _ => by.caller(AS_OFFICER),
    }
}

pub async fn switch(
    by: Overseer<'_>,
    request_id: String,
    on: bool,
) -> Result<TwoPersonControl, ServiceError> {
    by.service().require_approval(&by.caller(AS_OFFICER), RequireApprovalRequest { request_id, on }).await
}

pub async fn lift_block(by: Overseer<'_>, request_id: String, name: &str) -> Result<(), ServiceError> {
    let message = LiftBlockRequest { request_id, name: Identity::typed_name(name)? };
    by.service().lift_block(&by.caller(AS_OFFICER), message).await.map(drop)
}
