//! Corrections of keys, the machines that have left, and erasing a person.

use serde::Deserialize;
use strongroom_domain::callers::Operation;
use strongroom_protocol::proto::{
    ChangeKeyRequest, CorrectionStep, ForgetPersonRequest, ListDeparturesRequest, ListDeparturesResponse,
    MachineFacts,
};
use utoipa::ToSchema;

use super::{ApiCall, ApiResult, json_response};

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct KeyChangeBody {
    #[schema(pattern = "^(move|withdraw|restore)$")]
    change: String,
    /// The machine that a move gives the key to.
    machine: Option<String>,
    /// Why the key is withdrawn.
    reason: Option<String>,
    /// Change nothing, and answer as if.
    #[serde(default)]
    dry_run: bool,
}

/// Move, withdraw or restore a key, on record
#[utoipa::path(post, path = "/api/v1/keys/{id}/change",
    params(("id" = String, Path, description = "The key id, or at least its first 8 digits.", example = "655fc934")),
    request_body = KeyChangeBody,
    responses((status = OK, description = "The computer of the key after the change.", body = MachineFacts)))]
pub(super) async fn change_key(call: ApiCall) -> ApiResult {
    let KeyChangeBody { change, machine, reason, dry_run } = call.http.json()?;
    let (request_id, key_id) = (call.request_id(), call.http.id.clone());
    let (machine, reason) = (machine.unwrap_or_default(), reason.unwrap_or_default());
    let message = ChangeKeyRequest { request_id, key_id, change, machine, reason, dry_run };
    Ok(json_response(&call.service().change_key(&call.caller(Operation::Correct), message).await?))
}

/// List the machines that are retired or lost
#[utoipa::path(get, path = "/api/v1/departures",
    params(("after" = Option<String>, Query, description = "The field next of the page before.")),
    responses((status = OK, description = "A page, which may be empty. Go on until next is null.", body = ListDeparturesResponse)))]
pub(super) async fn list_departures(call: ApiCall) -> ApiResult {
    let [after] = call.parameters(["after"])?;
    let caller = call.caller(Operation::ReadAssignments);
    let request = ListDeparturesRequest { after: after.unwrap_or_default() };
    Ok(json_response(&call.service().list_departures(&caller, request).await?))
}

/// One step of a correction that may concern every machine.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct StepBody {
    /// The field next of the step before.
    pub after: Option<String>,
    /// Change nothing, and answer as if.
    #[serde(default)]
    pub dry_run: bool,
}

/// Erase a person from assignments and reports, on record
#[utoipa::path(post, path = "/api/v1/people/{id}/forget",
    params(("id" = String, Path, description = "Any name of the person.", example = "user9@corp.example")),
    request_body = StepBody,
    responses((status = OK, description = "One step. Go on until next is null.", body = CorrectionStep)))]
pub(super) async fn forget_person(call: ApiCall) -> ApiResult {
    let StepBody { after, dry_run } = call.http.json()?;
    let message =
        ForgetPersonRequest { name: call.http.id.clone(), after: after.unwrap_or_default(), dry_run };
    Ok(json_response(&call.service().forget_person(&call.caller(Operation::Correct), message).await?))
}
