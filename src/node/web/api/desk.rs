//! The operations of people: find a key, reveal it, and decide as the second person.

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use strongroom_domain::callers::Operation;
use strongroom_domain::callers::denial::Denial;
use strongroom_domain::policy::{self, ticket};
use strongroom_domain::reveals::tallies;
use strongroom_protocol::proto::json::{JournalReport, RevealDetails};
use strongroom_protocol::proto::{
    Consistency, DecideApprovalRequest, FindRequest, FindResponse, Freshness, RecoverRequest, SearchRequest,
    SearchResponse, UserClaim,
};
use strongroom_protocol::signed::receipt::disclosure::DisclosureReceipt;
use strongroom_values::ids::{Invalid, MachineId};
use strongroom_values::secret::Secret;
use strongroom_values::tally::DAY_MS;
use utoipa::ToSchema;
use zeroize::Zeroizing;

use super::{ApiCall, ApiResult, json_bytes, json_response, number};
use crate::approval_cause::ApprovalCause;
use crate::service::desk::ListedRequest;
use crate::service::{ServiceError, now, wire};

/// Bytes for a reveal without its secret and package: the users of the machine, and the receipt.
const DETAILS_BYTES: usize = 32 * 1024;

#[derive(Serialize, ToSchema)]
struct CallerAnswer {
    /// One for each role of the caller.
    identities: Vec<String>,
    /// The groups that the caller's desk is limited to; empty if it has all machines.
    groups: Vec<String>,
    /// How many keys the caller was shown within the last 24 hours.
    shown_today: u64,
    /// The reasons that the policy lists.
    reasons: Vec<String>,
    /// Fewest characters of any other reason; null if the policy accepts no other.
    own_reason_min_chars: Option<usize>,
}

/// Who the caller is, and which reasons it may give
#[utoipa::path(get, path = "/api/v1/me", responses((status = OK, description = "The caller.", body = CallerAnswer)))]
pub(super) async fn me(call: ApiCall) -> ApiResult {
    let caller = call.caller(Operation::Find);
    let members = call.service().authorize_within(&caller, Operation::Find)?;
    call.service().catch_up().await;
    let view = call.service().node.view()?;
    let reasons = policy::policy(&view)?.reasons;
    Ok(json_response(&CallerAnswer {
        identities: call.account.identities().map(ToString::to_string).collect(),
        groups: members.scope().groups().map(str::to_owned).collect(),
        shown_today: tallies::reveal_tally(&view, Some(caller.identity.person()))?
            .slots
            .within(DAY_MS, now()),
        own_reason_min_chars: reasons.free_text.then_some(reasons.min_chars),
        reasons: reasons.listed,
    }))
}

/// Find keys
///
/// Give at least one of prefix, machine and user. An end user may give none, and finds only keys of own machines.
#[utoipa::path(get, path = "/api/v1/keys",
    params(
        ("prefix" = Option<String>, Query, description = "At least the first 8 digits of the key id."),
        ("machine" = Option<String>, Query, description = "Any name of the computer.", example = "PC-0001"),
        ("user" = Option<String>, Query, description = "A user of the computer: DOMAIN\\NAME or NAME@DOMAIN."),
        ("limit" = Option<u32>, Query, description = "Most keys; 100 by default.", maximum = 1000),
        ("consistency" = Option<String>, Query, pattern = "^(local|quorum)$",
            description = "By default the node catches up if a quorum answers, and answers in any case."),
    ),
    responses((status = OK, description = "The keys, without their secrets.", body = FindResponse)))]
pub(super) async fn find(call: ApiCall) -> ApiResult {
    let [prefix, machine, user, limit, consistency] =
        call.parameters(["prefix", "machine", "user", "limit", "consistency"])?;
    let machine = machine.filter(|name| !name.is_empty()).map(|name| MachineId::called(&name)).transpose()?;
    let message = FindRequest {
        key_id_prefix: prefix.unwrap_or_default(),
        machine: machine.map(String::from).unwrap_or_default(),
        user: user.unwrap_or_default(),
        limit: number("limit", limit)?,
        consistency: prepare_read(&call, consistency.as_deref()).await?.into(),
        min_index: 0,
    };
    Ok(json_response(&call.service().find(&call.caller(Operation::Find), message).await?))
}

/// Search for machines and their keys
///
/// Case, accents and separators do not count. For the role helpdesk, only the whole account name of a user matches. An
/// end user finds only keys of own machines.
#[utoipa::path(get, path = "/api/v1/search",
    params(
        ("text" = String, Query, min_length = 1, max_length = 256, example = "LT-0001",
            description = "A key id, or a part of a computer's name, its serial number or its user."),
        ("limit" = Option<u32>, Query, description = "Most computers; 20 by default.", maximum = 1000),
        ("consistency" = Option<String>, Query, pattern = "^(local|quorum)$",
            description = "By default the node catches up if a quorum answers, and answers in any case."),
    ),
    responses((status = OK, description = "The computers and their keys, without secrets.", body = SearchResponse)))]
pub(super) async fn search(call: ApiCall) -> ApiResult {
    let [text, limit, consistency] = call.parameters(["text", "limit", "consistency"])?;
    let message = SearchRequest {
        text: text.unwrap_or_default(),
        limit: number("limit", limit)?,
        consistency: prepare_read(&call, consistency.as_deref()).await?.into(),
        min_index: 0,
    };
    Ok(json_response(&call.service().search(&call.caller(Operation::Find), message).await?))
}

/// Reads the parameter `consistency`. Without it, the node catches up if a quorum answers.
async fn prepare_read(call: &ApiCall, consistency: Option<&str>) -> Result<Consistency, Invalid> {
    match consistency {
        None => {
            call.service().catch_up().await;
            Ok(Consistency::Local)
        }
        Some("local") => Ok(Consistency::Local),
        Some("quorum") => Ok(Consistency::Quorum),
        Some(_) => Err(Invalid::new("consistency", "local or quorum")),
    }
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct RevealBody {
    /// Why the key is needed. It goes on record.
    #[schema(min_length = 1, max_length = 1000, example = "forgotten PIN")]
    reason: String,
    /// The number of the ticket. It goes on record at the end of the reason.
    #[schema(max_length = 40, example = "INC0012345")]
    ticket: Option<String>,
    /// The locked-out user. The role helpdesk must name one.
    user: Option<String>,
    /// Whether the BitLocker key package is wanted too.
    #[serde(default)]
    package: bool,
}

#[derive(Serialize, ToSchema)]
struct RevealAnswer<'a> {
    secret: &'a str,
    /// The key package in base64, if it was wanted and is stored.
    package: Option<&'a str>,
    #[serde(flatten)]
    details: RevealDetails<'a>,
    /// The node's signed statement of this reveal. `strongroom receipt verify` checks it.
    #[schema(value_type = Object)]
    receipt: Option<DisclosureReceipt>,
}

/// Reveal a key
///
/// It is recorded, and so is a denial.
#[utoipa::path(post, path = "/api/v1/keys/{id}/reveal",
    params(("id" = String, Path, description = "The whole key id.", format = "uuid")),
    request_body = RevealBody,
    responses((status = OK, description = "The key.", body = RevealAnswer<'_>)))]
pub(super) async fn reveal(call: ApiCall) -> ApiResult {
    ask_for_key(&call, false).await
}

/// Ask a second person to overrule the denial of a reveal
///
/// It takes the body of that reveal. The usual answer is 403 with error.approval. After the grant, send the reveal again.
#[utoipa::path(post, path = "/api/v1/keys/{id}/escalate",
    params(("id" = String, Path, description = "The whole key id.", format = "uuid")),
    request_body = RevealBody,
    responses((status = OK, description = "The key, if nothing denies it any more.", body = RevealAnswer<'_>)))]
pub(super) async fn escalate(call: ApiCall) -> ApiResult {
    ask_for_key(&call, true).await
}

async fn ask_for_key(call: &ApiCall, escalates: bool) -> ApiResult {
    let RevealBody { reason, ticket: number, user, package } = call.http.json()?;
    let reason = ticket::join(&reason, &number.unwrap_or_default())?;
    let (request_id, key_id, user) = (call.request_id(), call.http.id.clone(), user.unwrap_or_default());
    let caller = call.caller(Operation::Recover);
    let request = RecoverRequest { request_id, key_id, reason, user, package };
    let revealed = if escalates {
        call.service().escalate(&caller, request).await?
    } else {
        call.service().recover(&caller, request).await.map_err(|error| match error.denial() {
            Some(Denial::Limit { .. } | Denial::NotYourMachine) => error.with_hint(&format!(
                "to ask an approver for an exception, send the same body to POST /api/v1/keys/{}/escalate",
                call.http.id
            )),
            _ => error,
        })?
    };
    let secret = str::from_utf8(&revealed.secret).map_err(|_| {
        ServiceError::internal(
            "the stored key is not text, so the JSON API cannot return it. Use `strongroom reveal`",
        )
    })?;
    let package = Zeroizing::new(BASE64.encode(&revealed.package));
    let answer = RevealAnswer {
        secret,
        package: Some(package.as_str()).filter(|package| !package.is_empty()),
        details: RevealDetails::of(&revealed),
        receipt: revealed.receipt.clone().and_then(|receipt| receipt.try_into().ok()),
    };
    // At full size from the start: a buffer that grows leaves copies of the secret that nobody wipes.
    let mut body = Vec::with_capacity(secret.len() * r"\u0000".len() + package.len() + DETAILS_BYTES);
    serde_json::to_writer(&mut body, &answer).expect("text and names, into memory");
    Ok(json_bytes(Secret::new(body).into_bytes()))
}

/// Requests for keys, the newest first: all open ones, and up to 50 recent others.
#[derive(Serialize, ToSchema)]
struct RequestsAnswer {
    requests: Vec<RequestObject>,
    freshness: Freshness,
}

#[derive(Serialize, ToSchema)]
struct RequestObject {
    key_id: String,
    machine: Option<String>,
    volume: Option<String>,
    /// The key unlocks a machine that is currently reported lost or stolen.
    lost: bool,
    asked_by: String,
    /// How many keys that person was shown within the last 24 hours.
    shown_today: u64,
    user: Option<String>,
    reason: String,
    #[schema(format = DateTime)]
    asked_at: String,
    /// waiting, approved, rejected, expired, shown or denied.
    state: &'static str,
    approval: Option<ApprovalObject>,
}

/// The part of a request that concerns the second person.
#[derive(Serialize, ToSchema)]
struct ApprovalObject {
    id: String,
    #[schema(format = DateTime)]
    expires_at: String,
    decided_by: Option<String>,
    #[schema(format = DateTime)]
    decided_at: Option<String>,
    /// It was made without a quorum, and can be approved and used only at the same node.
    degraded: bool,
    /// Why it needs approval: lost, was-lost, policy, user, limit, no-quorum or obsolete. Empty once it has ended.
    causes: Vec<&'static str>,
    /// The same as a sentence.
    why: Option<String>,
    /// Who has been named for the machine: first the request's user, then the most recent others. This field and the next two
    /// are filled only for an approver, while somebody else's request waits.
    claims: Vec<UserClaim>,
    /// The drive has a newer key, so this one may be that of a previous owner or of another machine with the name.
    older_key: bool,
    /// The user whom a grant with confirm_user ties to the key.
    confirmable_user: Option<String>,
}

impl From<ListedRequest> for RequestObject {
    fn from(
        ListedRequest { request, volume, shown_today, is_lost, causes, briefing, .. }: ListedRequest,
    ) -> Self {
        Self {
            key_id: request.key_id.to_string(),
            machine: request.machine.map(String::from),
            volume: volume.map(String::from),
            lost: is_lost,
            asked_by: request.by.into(),
            shown_today,
            user: request.user.map(String::from),
            reason: request.reason,
            asked_at: request.at.to_string(),
            state: request.state.as_str(),
            approval: request.approval.map(|steps| ApprovalObject {
                id: steps.id.to_string(),
                expires_at: steps.expires_at.to_string(),
                decided_by: steps.decided_by.map(String::from),
                decided_at: steps.decided_at.map(|at| at.to_string()),
                degraded: steps.degraded,
                causes: causes.iter().map(|cause| cause.code()).collect(),
                why: ApprovalCause::sentence(&causes),
                claims: briefing.claims.iter().map(wire::claim).collect(),
                older_key: briefing.is_outdated,
                confirmable_user: briefing.confirmable.map(String::from),
            }),
        }
    }
}

/// List the caller's own requests for keys
#[utoipa::path(get, path = "/api/v1/requests", responses((status = OK, description = "The requests.", body = RequestsAnswer)))]
pub(super) async fn requests(call: ApiCall) -> ApiResult {
    list(&call, call.account.requests(&call.http)).await
}

/// List the requests that need or needed a second person
#[utoipa::path(get, path = "/api/v1/approvals", responses((status = OK, description = "The requests.", body = RequestsAnswer)))]
pub(super) async fn approvals(call: ApiCall) -> ApiResult {
    list(&call, call.service().approval_requests(&call.caller(Operation::Approve))).await
}

async fn list(
    call: &ApiCall,
    read: impl Future<Output = Result<Vec<ListedRequest>, ServiceError>>,
) -> ApiResult {
    let consistency = if call.service().catch_up().await { "quorum" } else { "local" };
    let freshness = wire::freshness(&call.service().node, consistency);
    Ok(json_response(&RequestsAnswer {
        requests: read.await?.into_iter().map(Into::into).collect(),
        freshness,
    }))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct DecisionBody {
    granted: bool,
    /// With a grant of one key: the machine is that of the request's user, who gets the key without an approval from now on.
    #[serde(default)]
    confirm_user: bool,
}

#[derive(Serialize, ToSchema)]
struct DecisionAnswer<'a> {
    granted: bool,
    journal: Option<JournalReport<'a>>,
    freshness: Option<Freshness>,
}

/// Grant or reject the request of another person: a reveal, or any other command
#[utoipa::path(post, path = "/api/v1/approvals/{id}",
    params(("id" = String, Path, description = "The id of the approval.", format = "uuid")),
    request_body = DecisionBody,
    responses((status = OK, description = "The decision is on record.", body = DecisionAnswer<'_>)))]
pub(super) async fn decide(call: ApiCall) -> ApiResult {
    let DecisionBody { granted, confirm_user } = call.http.json()?;
    let message = DecideApprovalRequest {
        request_id: call.request_id(),
        approval: call.http.id.clone(),
        granted,
        confirm_user,
    };
    let caller = call.http.caller(call.account.decider(&call.http, &call.http.id).await?);
    let decided = call.service().decide_approval(&caller, message).await?;
    let journal = JournalReport::of(&decided.journal, decided.journal_sequence);
    Ok(json_response(&DecisionAnswer { granted, journal, freshness: decided.freshness }))
}
