//! The receivers of notifications.

use futures_util::TryStreamExt as _;
use strongroom_domain::callers::Operation;
use strongroom_protocol::proto::{
    ForgetReceiverRequest, ForgottenReceiver, ReceiverTests, TestReceiversRequest,
};

use super::{ApiCall, ApiResult, json_response};

/// Send a test message from this node to each of its receivers
#[utoipa::path(post, path = "/api/v1/receivers/test",
    responses((status = OK, description = "The result for each receiver.", body = ReceiverTests)))]
pub(super) async fn test_receivers(call: ApiCall) -> ApiResult {
    let caller = call.caller(Operation::ManageReceivers);
    let mut answers = call.service().test_receivers(&caller, TestReceiversRequest {}).await?;
    Ok(json_response(&answers.try_next().await?.unwrap_or_default()))
}

/// Delete the position of a receiver, and what waits for it, on record
#[utoipa::path(post, path = "/api/v1/receivers/{id}/forget",
    params(("id" = String, Path, description = "The name of the receiver.", example = "siem")),
    responses((status = OK, description = "It is forgotten.", body = ForgottenReceiver)))]
pub(super) async fn forget_receiver(call: ApiCall) -> ApiResult {
    let message = ForgetReceiverRequest { request_id: call.request_id(), name: call.http.id.clone() };
    Ok(json_response(
        &call.service().forget_receiver(&call.caller(Operation::ManageReceivers), message).await?,
    ))
}
