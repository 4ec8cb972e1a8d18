//! The keys of many machines, after one approval.

use serde::{Deserialize, Serialize};
use strongroom_domain::callers::Operation;
use strongroom_domain::policy::ticket;
use strongroom_protocol::proto::{
    AskManyRequest, AskManyResponse, Freshness, LeftOutKey, RevealManyRequest, RevealWave, RevealedKey,
};
use strongroom_values::ids::{Role, Timestamp};
use strongroom_values::secret::Secret;
use utoipa::ToSchema;

use super::{ApiCall, ApiResult, json_bytes, json_response};
use crate::service::ServiceError;
use crate::service::authz::Caller;

/// Bytes for one key of an answer without its secret, for one that is left out, and for the rest of the answer.
const ENTRY_BYTES: usize = 2_048;

/// Give either machines, or one or more of the filters pattern, group and unit.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct AskManyBody {
    /// Why the keys are needed. It goes on record.
    #[schema(min_length = 1, max_length = 1000, example = "failed update")]
    reason: String,
    /// The number of the ticket. It goes on record at the end of the reason.
    #[schema(max_length = 40, example = "INC0012345")]
    ticket: Option<String>,
    /// Names of machines.
    machines: Option<Vec<String>>,
    /// A filter on names: * stands for any characters, ? for one.
    #[schema(example = "PC-*")]
    pattern: Option<String>,
    /// A filter: a group of the policy.
    group: Option<String>,
    /// A filter: an organisational unit and those below it.
    unit: Option<String>,
    /// For names that do not fit into one body: any text, the same in each of them.
    list: Option<String>,
}

/// Ask a second person for the current keys of many machines
///
/// The same body again gives the same request. POST /api/v1/approvals/{id} grants it.
#[utoipa::path(post, path = "/api/v1/reveals", request_body = AskManyBody,
    responses((status = OK, description = "The request; granted_by is null while it waits.", body = AskManyResponse)))]
pub(super) async fn ask_many(call: ApiCall) -> ApiResult {
    let body: AskManyBody = call.http.json()?;
    let message = AskManyRequest {
        request_id: call.request_id(),
        reason: ticket::join(&body.reason, &body.ticket.unwrap_or_default())?,
        machines: body.machines.unwrap_or_default(),
        pattern: body.pattern.unwrap_or_default(),
        group: body.group.unwrap_or_default(),
        unit: body.unit.unwrap_or_default(),
        list: body.list.unwrap_or_default(),
        ..AskManyRequest::default()
    };
    Ok(json_response(&call.service().ask_many(&desk(&call), message).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct RevealManyBody {
    /// The field next of the page before.
    after: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct RevealManyAnswer<'a> {
    /// Up to 250. A page without keys need not be the last.
    keys: Vec<RevealedObject<'a>>,
    left_out: Vec<LeftOutKey>,
    /// Null on the last page.
    next: Option<&'a str>,
    /// How many machines this page covers.
    page_machines: u64,
    /// How many machines the request lists.
    machines: u64,
    #[schema(format = DateTime)]
    revealed_at: String,
    freshness: Option<Freshness>,
}

#[derive(Serialize, ToSchema)]
struct RevealedObject<'a> {
    key_id: &'a str,
    secret: &'a str,
    machine: &'a str,
    volume: &'a str,
    kind: &'a str,
}

impl<'a> RevealedObject<'a> {
    fn of(key: &'a RevealedKey) -> Result<Self, ServiceError> {
        let RevealedKey { secret, key_id, machine, volume, kind } = key;
        let secret = str::from_utf8(secret).map_err(|_| {
            ServiceError::internal(
                "a stored key is not text, so the JSON API cannot return it. Use `strongroom reveal`",
            )
        })?;
        Ok(Self { key_id, secret, machine, volume, kind })
    }
}

/// Reveal the next keys of a granted request
///
/// Each key is recorded, and its rotation becomes due. Give each page an Idempotency-Key of its own.
#[utoipa::path(post, path = "/api/v1/reveals/{id}",
    params(("id" = String, Path, description = "The id of the request.", format = "uuid")),
    request_body = RevealManyBody,
    responses((status = OK, description = "A page of keys.", body = RevealManyAnswer<'_>)))]
pub(super) async fn reveal_many(call: ApiCall) -> ApiResult {
    let RevealManyBody { after } = call.http.json()?;
    let (request_id, id) = (call.request_id(), call.http.id.clone());
    let message =
        RevealManyRequest { request_id, id, after: after.unwrap_or_default(), for_boot_media: false };
    let page = call.service().reveal_many(&desk(&call), message).await?;
    let answer = RevealManyAnswer {
        keys: page.keys.iter().map(RevealedObject::of).collect::<Result<_, _>>()?,
        left_out: page.left_out.clone(),
        next: Some(page.next.as_str()).filter(|next| !next.is_empty()),
        page_machines: page.page_machines,
        machines: page.machines,
        revealed_at: Timestamp(page.revealed_at_ms).to_string(),
        freshness: page.freshness.clone(),
    };
    // At full size from the start: a buffer that grows leaves copies of the secrets that nobody wipes.
    let secrets: usize = page.keys.iter().map(|key| key.secret.len() * r"\u0000".len()).sum();
    let mut body = Vec::with_capacity(secrets + (page.keys.len() + page.left_out.len() + 1) * ENTRY_BYTES);
    serde_json::to_writer(&mut body, &answer).expect("text and names, into memory");
    Ok(json_bytes(Secret::new(body).into_bytes()))
}

#[derive(Serialize, ToSchema)]
struct WaveAnswer {
    /// Null unless keys were shown in bulk within a day, or a limit of reveals is reached.
    wave: Option<RevealWave>,
}

/// The keys that were shown in bulk, the limits that are reached, and the rotations that are left
#[utoipa::path(get, path = "/api/v1/reveals", responses((status = OK, description = "The figures.", body = WaveAnswer)))]
pub(super) async fn show_wave(call: ApiCall) -> ApiResult {
    let caller = call.caller(Operation::ShowPolicy);
    call.service().authorize_within(&caller, Operation::ShowPolicy)?;
    call.service().catch_up().await;
    Ok(json_response(&WaveAnswer { wave: call.service().wave(&caller).await }))
}

/// A profile may have both roles of the desk, and only the advanced one gets many keys.
fn desk(call: &ApiCall) -> Caller {
    let advanced = call.account.in_role(&[Role::HelpdeskAdvanced]);
    call.http.caller(advanced.unwrap_or_else(|| call.account.acting(Operation::Recover)))
}
