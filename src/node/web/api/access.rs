//! The users and devices of machines, and the names of people.

use serde::Deserialize;
use strongroom_domain::callers::Operation;
use strongroom_protocol::proto::{
    ChangeMachineRequest, ListLapsedRequest, ListLapsedResponse, ListUnassignedRequest,
    ListUnassignedResponse, MachineFacts, PersonFacts, ReleasePersonRequest, ResumeTiesRequest,
    ResumeTiesResponse, ShowMachineRequest, ShowPersonRequest,
};
use utoipa::ToSchema;

use super::{ApiCall, ApiResult, json_response};
use crate::service::access::proposals::{ConfirmedProposals, ReviewedProposal};

/// The names, devices, assignments and keys of a machine
#[utoipa::path(get, path = "/api/v1/machines/{id}/access",
    params(("id" = String, Path, description = "Any name of the computer, or its serial number.", example = "PC-0001")),
    responses((status = OK, description = "The computer.", body = MachineFacts)))]
pub(super) async fn show_machine(call: ApiCall) -> ApiResult {
    let caller = call.caller(Operation::ReadAssignments);
    let request = ShowMachineRequest { machine: call.http.id.clone() };
    Ok(json_response(&call.service().show_machine(&caller, request).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ChangeBody {
    #[schema(
        pattern = "^(add-user|remove-user|accept-device|reject-device|release|rename|merge|retire|lost|reactivate|rotate|purge)$"
    )]
    change: String,
    /// The user; at least the first 8 characters of the id of the device; the new name; the machine to merge into; or the
    /// day of a loss.
    target: Option<String>,
    /// Why the machine is retired or lost.
    reason: Option<String>,
    /// Change nothing, and answer as if.
    #[serde(default)]
    dry_run: bool,
    /// Change the record with this ID, even if another computer has the same name. Otherwise such a name is refused.
    #[serde(default)]
    exact: bool,
    /// For `add-user`: the key that the user gets, by at least the first 8 digits of its ID. Without it they get the newest key of
    /// each drive, and the change is refused if that may be another computer's.
    #[serde(default)]
    key_id: String,
    /// For `purge`: also delete keys of one drive that may be those of two computers with this name. Each officer must say so.
    #[serde(default)]
    all_keys: bool,
}

/// Change a machine, on record: its users, its devices, its name, or whether it is in use
#[utoipa::path(post, path = "/api/v1/machines/{id}/access",
    params(("id" = String, Path, description = "Any name of the computer, or its serial number.", example = "PC-0001")),
    request_body = ChangeBody,
    responses((status = OK, description = "The computer after the change.", body = MachineFacts)))]
pub(super) async fn change_machine(call: ApiCall) -> ApiResult {
    let ChangeBody { change, target, reason, dry_run, exact, key_id, all_keys } = call.http.json()?;
    let (request_id, machine) = (call.request_id(), call.http.id.clone());
    let (target, reason) = (target.unwrap_or_default(), reason.unwrap_or_default());
    let message = ChangeMachineRequest {
        request_id,
        machine,
        change,
        target,
        reason,
        dry_run,
        exact,
        key_id,
        all_keys,
    };
    Ok(json_response(
        &call.service().change_machine(&call.caller(Operation::ChangeAssignments), message).await?,
    ))
}

/// List the users who have lapsed, or who do not get every current key of their machine
#[utoipa::path(get, path = "/api/v1/assignments/lapsed",
    params(("after" = Option<String>, Query, description = "The field next of the page before.")),
    responses((status = OK, description = "A page, which may be empty. Go on until next is null.", body = ListLapsedResponse)))]
pub(super) async fn list_lapsed(call: ApiCall) -> ApiResult {
    let [after] = call.parameters(["after"])?;
    let caller = call.caller(Operation::ReadAssignments);
    let request = ListLapsedRequest { after: after.unwrap_or_default() };
    Ok(json_response(&call.service().list_lapsed(&caller, request).await?))
}

/// List the computers in use whose current key goes to nobody
#[utoipa::path(get, path = "/api/v1/assignments/missing",
    params(("after" = Option<String>, Query, description = "The field next of the page before.")),
    responses((status = OK, description = "A page, which may be empty. Go on until next is null.", body = ListUnassignedResponse)))]
pub(super) async fn list_unassigned(call: ApiCall) -> ApiResult {
    let [after] = call.parameters(["after"])?;
    let caller = call.caller(Operation::ReadAssignments);
    let request = ListUnassignedRequest { after: after.unwrap_or_default() };
    Ok(json_response(&call.service().list_unassigned(&caller, request).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ProposalsBody {
    /// From the answers of /api/v1/assignments/missing.
    #[schema(min_items = 1, max_items = 1000)]
    proposals: Vec<ReviewedProposal>,
}

/// Confirm the users whom imports propose, on record
///
/// Each user gets the newest keys of their computer. A proposal that is refused does not hold up the others. Repeating is safe.
#[utoipa::path(post, path = "/api/v1/assignments/confirm", request_body = ProposalsBody,
    responses((status = OK, description = "How many were confirmed, and why the others were not.", body = ConfirmedProposals)))]
pub(super) async fn confirm_proposals(call: ApiCall) -> ApiResult {
    let ProposalsBody { proposals } = call.http.json()?;
    call.overseer().announce_long_answer(Operation::ChangeAssignments);
    let caller = call.caller(Operation::ChangeAssignments);
    Ok(json_response(&call.service().confirm_proposals(&caller, &call.request_id(), &proposals).await?))
}

/// Resume all ties that a restore has suspended, on record
///
/// Users whose access ended after the backup was made get their keys again. First repeat the removals, losses and retirements since then.
#[utoipa::path(post, path = "/api/v1/assignments/resume",
    responses((status = OK, description = "No tie is suspended any more.", body = ResumeTiesResponse)))]
pub(super) async fn resume_ties(call: ApiCall) -> ApiResult {
    let message = ResumeTiesRequest { request_id: call.request_id() };
    Ok(json_response(&call.service().resume_ties(&call.caller(Operation::ChangeAssignments), message).await?))
}

/// The names, the account and the machines of a person
#[utoipa::path(get, path = "/api/v1/people/{id}",
    params(("id" = String, Path, description = "Any name of the person.", example = "user1@corp.example")),
    responses((status = OK, description = "The person.", body = PersonFacts)))]
pub(super) async fn show_person(call: ApiCall) -> ApiResult {
    let caller = call.caller(Operation::ReadAssignments);
    let request = ShowPersonRequest { name: call.http.id.clone() };
    Ok(json_response(&call.service().show_person(&caller, request).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ReleaseBody {
    /// The same person comes back with a new account, and keeps the machines.
    #[serde(default)]
    keep_machines: bool,
}

/// Free a name for another account, on record
#[utoipa::path(post, path = "/api/v1/people/{id}/release",
    params(("id" = String, Path, description = "The name.", example = "user1@corp.example")),
    request_body = ReleaseBody,
    responses((status = OK, description = "What is left under the name.", body = PersonFacts)))]
pub(super) async fn release_person(call: ApiCall) -> ApiResult {
    let ReleaseBody { keep_machines } = call.http.json()?;
    let message =
        ReleasePersonRequest { request_id: call.request_id(), name: call.http.id.clone(), keep_machines };
    Ok(json_response(
        &call.service().release_person(&call.caller(Operation::ChangeAssignments), message).await?,
    ))
}
