//! Two-person control: the requests that are no reveals, the switch, and lifting a block.

use serde::{Deserialize, Serialize};
use strongroom_protocol::proto::{ListRequestsResponse, ShowRequestResponse, TwoPersonControl};
use utoipa::ToSchema;

use super::{ApiCall, ApiResult, json_response};
use crate::web::oversight::control;

/// List the other commands that wait for a second person, or are granted and not done yet
///
/// POST /api/v1/approvals/{id} grants or rejects one.
#[utoipa::path(get, path = "/api/v1/control/requests",
    responses((status = OK, description = "The requests, and the state of the switch.", body = ListRequestsResponse)))]
pub(super) async fn list_guarded(call: ApiCall) -> ApiResult {
    call.service().catch_up().await;
    Ok(json_response(&control::requests(call.overseer()).await?))
}

/// One of those requests, with up to 1,000 of its machines
#[utoipa::path(get, path = "/api/v1/control/requests/{id}",
    params(
        ("id" = String, Path, description = "Its id, or an earlier one.", format = "uuid"),
        ("after" = Option<String>, Query, description = "The field next of the page before."),
    ),
    responses((status = OK, description = "The request.", body = ShowRequestResponse)))]
pub(super) async fn show_guarded(call: ApiCall) -> ApiResult {
    let [after] = call.parameters(["after"])?;
    call.service().catch_up().await;
    Ok(json_response(&control::request(call.overseer(), &call.http.id, &after.unwrap_or_default()).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct SwitchBody {
    on: bool,
}

/// Switch two-person control on or off, on record. Switching it off needs a second person
#[utoipa::path(post, path = "/api/v1/control", request_body = SwitchBody,
    responses((status = OK, description = "The new state.", body = TwoPersonControl)))]
pub(super) async fn switch_control(call: ApiCall) -> ApiResult {
    let SwitchBody { on } = call.http.json()?;
    Ok(json_response(&control::switch(call.overseer(), call.request_id(), on).await?))
}

#[derive(Serialize, ToSchema)]
struct UnblockAnswer {
    /// The person who may ask again.
    name: String,
}

/// Let a person ask for keys again who was refused too often, on record
#[utoipa::path(post, path = "/api/v1/access/{id}/unblock",
    params(("id" = String, Path, description = "The name.", example = "user1")),
    responses((status = OK, description = "The block is lifted.", body = UnblockAnswer)))]
pub(super) async fn lift_block(call: ApiCall) -> ApiResult {
    control::lift_block(call.overseer(), call.request_id(), &call.http.id).await?;
    Ok(json_response(&UnblockAnswer { name: call.http.id.clone() }))
}
