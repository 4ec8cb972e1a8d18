//! The people who have a profile, and the invitations.

use serde::{Deserialize, Serialize};
use strongroom_protocol::proto::{AccessList, Invitation};
use utoipa::ToSchema;

use super::{ApiCall, ApiResult, json_response};
use crate::web::oversight::invitations::{self, HOURS_DEFAULT};

/// The profiles, and the invitations that are open
#[utoipa::path(get, path = "/api/v1/access",
    responses((status = OK, description = "All of them.", body = AccessList)))]
pub(super) async fn list_access(call: ApiCall) -> ApiResult {
    Ok(json_response(&invitations::list(call.overseer()).await?))
}

/// End the profiles of a person, and the invitations for or by that person, on record
#[utoipa::path(post, path = "/api/v1/access/{id}/revoke",
    params(("id" = String, Path, description = "The name.", example = "user1")),
    responses((status = OK, description = "Who is left.", body = AccessList)))]
pub(super) async fn revoke_access(call: ApiCall) -> ApiResult {
    invitations::revoke(call.overseer(), &call.http.id).await?;
    list_access(call).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct InviteBody {
    name: String,
    roles: Vec<String>,
    /// The groups of the policy that a help desk is limited to.
    #[serde(default)]
    groups: Vec<String>,
    /// Until the token expires: 1 to 720, by default 24.
    hours: Option<u32>,
}

#[derive(Serialize, ToSchema)]
struct NewInvitation {
    invitation: Invitation,
    /// For `strongroom login`. The cluster keeps no copy.
    token: String,
}

/// Invite a person, on record. Each request makes a new invitation, whatever its Idempotency-Key
#[utoipa::path(post, path = "/api/v1/invitations", request_body = InviteBody,
    responses((status = OK, description = "The invitation, with its token.", body = NewInvitation)))]
pub(super) async fn invite(call: ApiCall) -> ApiResult {
    let InviteBody { name, roles, groups, hours } = call.http.json()?;
    let (invitation, token) =
        invitations::invite(call.overseer(), &name, roles, groups, hours.unwrap_or(HOURS_DEFAULT)).await?;
    Ok(json_response(&NewInvitation { invitation, token }))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct InvitationDecision {
    #[schema(pattern = "^(approve|withdraw)$")]
    decision: String,
}

/// Approve an invitation as the second person, or withdraw it, on record
#[utoipa::path(post, path = "/api/v1/invitations/{id}",
    params(("id" = String, Path, description = "The id of the invitation.")),
    request_body = InvitationDecision,
    responses((status = OK, description = "The invitation.", body = Invitation)))]
pub(super) async fn decide_invitation(call: ApiCall) -> ApiResult {
    let InvitationDecision { decision } = call.http.json()?;
    Ok(json_response(&invitations::decide(call.overseer(), &call.http.id, &decision).await?))
}
