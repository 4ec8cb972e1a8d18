//! Enrolment keys.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{ApiCall, ApiResult, json_response};
use crate::web::oversight::enrolment::{self, EnrolmentKeyOrder, EnrolmentKeysAnswer, NewEnrolmentKey};

/// The enrolment keys, without their secrets
#[utoipa::path(get, path = "/api/v1/enrolments/keys",
    params(("after" = Option<String>, Query, description = "`next` of the page before.")),
    responses((status = OK, description = "A page of them.", body = EnrolmentKeysAnswer)))]
pub(super) async fn list_enrolment_keys(call: ApiCall) -> ApiResult {
    let [after] = call.parameters(["after"])?;
    Ok(json_response(&enrolment::keys(call.overseer(), &after.unwrap_or_default()).await?))
}

/// Make an enrolment key, on record. Each request makes a new key, whatever its Idempotency-Key
#[utoipa::path(post, path = "/api/v1/enrolments/keys", request_body = EnrolmentKeyOrder,
    responses((status = OK, description = "The key, with its secret.", body = NewEnrolmentKey)))]
pub(super) async fn create_enrolment_key(call: ApiCall) -> ApiResult {
    Ok(json_response(&enrolment::create(call.overseer(), call.http.json()?).await?))
}

#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct EnrolmentKeyRevocation {
    /// Also revokes the devices that the key has enrolled.
    #[serde(default)]
    with_devices: bool,
}

/// Revoke an enrolment key, on record
#[utoipa::path(post, path = "/api/v1/enrolments/keys/{id}/revoke",
    params(("id" = String, Path, description = "The id of the key.")),
    request_body = EnrolmentKeyRevocation,
    responses((status = OK, description = "It is revoked.", body = EnrolmentKeyRevocation)))]
pub(super) async fn revoke_enrolment_key(call: ApiCall) -> ApiResult {
    let revocation: EnrolmentKeyRevocation = call.http.json()?;
    enrolment::revoke(call.overseer(), &call.http.id, revocation.with_devices).await?;
    Ok(json_response(&revocation))
}
