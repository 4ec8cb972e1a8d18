//! The operations of auditors, officers and operators.

use std::time::Duration;

use axum::response::Response;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use strongroom_domain::callers::Operation;
use strongroom_protocol::proto::ListExemptionsResponse;
use strongroom_values::ids::Invalid;
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::{IntoParams, PartialSchema as _, ToSchema};

use super::{ApiCall, ApiResult, json_bytes, json_response};
use crate::service::ServiceError;
use crate::service::chain::ChainState;
use crate::service::checklist::Checklist;
use crate::web::oversight::audit::{self, TrailAnswer};
use crate::web::oversight::cluster::{self, ClusterAnswer};
use crate::web::oversight::fleet::{self, FleetAnswer, FleetFilter};
use crate::web::oversight::machine::{self, MachineAnswer};
use crate::web::oversight::rules::{self, EffectAnswer, PolicyAnswer, PolicyKind};
use crate::web::oversight::words::Reader;
use crate::web::oversight::{Overseer, evidence};
use crate::web::with_header;

/// Longest wait for the first count of the fleet.
const COUNT_PATIENCE: Duration = Duration::from_secs(120);

impl ApiCall {
    pub(super) fn overseer(&self) -> Overseer<'_> {
        Overseer { http: &self.http, account: &self.account, reader: Reader::Program }
    }

    /// Makes the answer once this node has caught up as far as it can. A header says whether a quorum confirms that.
    pub(super) async fn caught_up(
        &self,
        answer: impl Future<Output = Result<Response, ServiceError>>,
    ) -> ApiResult {
        let consistency = if self.service().catch_up().await { "quorum" } else { "local" };
        Ok(with_header(answer.await?, "strongroom-consistency", consistency))
    }

    fn document(
        &self,
        read: impl Future<Output = Result<impl Serialize, ServiceError>>,
    ) -> impl Future<Output = ApiResult> {
        self.caught_up(Box::pin(async { Ok(json_response(&read.await?)) }))
    }
}

/// Values of parameters; a missing one is empty.
fn texts<const N: usize>(values: &[Option<String>; N]) -> [&str; N] {
    values.each_ref().map(|value| value.as_deref().unwrap_or_default())
}

/// Looks up the `values` of the parameters `names`; a missing one is empty.
fn by_name<'a, const N: usize>(
    names: [&'a str; N],
    values: &'a [Option<String>; N],
) -> impl Fn(&str) -> &'a str + Copy {
    move |name| names.iter().position(|known| *known == name).map_or("", |place| texts(values)[place])
}

/// The names of `filters`, and then `more`.
fn and<'a, const N: usize>(filters: &[&'a str], more: &[&'a str]) -> [&'a str; N] {
    [filters, more].concat().try_into().expect("as many as the caller takes")
}

fn described<const N: usize>(names: [&str; N], descriptions: [&str; N]) -> Vec<Parameter> {
    let optional = || ParameterBuilder::new().parameter_in(ParameterIn::Query).schema(Some(String::schema()));
    names
        .into_iter()
        .zip(descriptions)
        .map(|(name, text)| optional().name(name).description(Some(text)).build())
        .collect()
}

struct FleetFilters;

impl IntoParams for FleetFilters {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let descriptions = [
            "A day in the past, which stands for its end in UTC, or a time.",
            "A part of the name, or a pattern with * and ?.",
            "Statuses as in reports, separated by commas.",
            "Findings as in reports, separated by commas.",
            r"A user of the computer: DOMAIN\NAME, NAME@DOMAIN, or NAME in any domain.",
            "Reasons against compliance as in reports, separated by commas.",
            "A group of computers in the policy.",
            "A part of the model. Not together with a past `at`.",
            "The whole sentence of an agent about an error; exempt computers do not pass. Not together with a past `at`.",
            "A search text: a key ID, or a part of a name, a serial number, a user or a model. It also finds retired computers, \
             which an export leaves out. With * or ?, it is a pattern for the name.",
            "lost, retired or rotation-due: the computers that are in this condition now.",
        ];
        described(fleet::FILTERS, descriptions)
    }
}

struct TrailFilters;

impl IntoParams for TrailFilters {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let descriptions = [
            "The first day in UTC, or a time.",
            "The last day, or the first time that is left out.",
            "A name, ROLE/NAME, or a whole identity.",
            "Any name of the computer.",
            r"A user of the computer: DOMAIN\NAME, NAME@DOMAIN, or a name in any domain.",
            "At least the first 8 digits of a key id.",
            "allowed or denied.",
            "quorum or degraded.",
            "Kinds of events, separated by commas: keys-shown, keys-denied, approvals, exemptions, policy, access, \
             sign-ins, enrolment, machines, backups, cluster.",
            "whole (default), or part: actor, machine and user may be parts of names.",
        ];
        described(audit::FILTERS, descriptions)
    }
}

/// The figures of the fleet, and a page of its machines
#[utoipa::path(get, path = "/api/v1/fleet",
    params(
        FleetFilters,
        ("sort" = Option<String>, Query, description = "urgency (default), name, oldest-report or newest-report."),
        ("after" = Option<String>, Query, description = "`next` of the page before, with the same sort."),
    ),
    responses((status = OK, description = "The fleet.", body = FleetAnswer)))]
pub(super) async fn list_fleet(call: ApiCall) -> ApiResult {
    let names = and::<13>(&fleet::FILTERS, &["sort", "after"]);
    let values = call.parameters(names)?;
    let value = by_name(names, &values);
    call.overseer().announce_long_answer(Operation::ReadCompliance);
    let answer =
        fleet::list(call.overseer(), FleetFilter::read(value), value("sort"), value("after"), COUNT_PATIENCE);
    call.document(async { answer.await?.ok_or_else(fleet::still_counting) }).await
}

/// The machines as CSV
#[utoipa::path(get, path = "/api/v1/fleet/export", params(FleetFilters),
    responses((status = OK, description = "A fresh `report enterprise --details`.", content_type = "text/csv", body = String)))]
pub(super) async fn export_fleet(call: ApiCall) -> ApiResult {
    let values = call.parameters(fleet::FILTERS)?;
    call.caught_up(fleet::export(call.overseer(), FleetFilter::read(by_name(fleet::FILTERS, &values)))).await
}

/// One machine with its volumes, keys and history
#[utoipa::path(get, path = "/api/v1/machines/{id}",
    params(
        ("id" = String, Path, description = "Any name of the computer.", example = "PC-0001"),
        ("at" = Option<String>, Query, description = "A day in the past, which stands for its end in UTC, or a time."),
    ),
    responses((status = OK, description = "The computer.", body = MachineAnswer)))]
pub(super) async fn describe_machine(call: ApiCall) -> ApiResult {
    let at = call.parameters(["at"])?;
    call.document(machine::describe(call.overseer(), &call.http.id, texts(&at)[0])).await
}

/// Records of the audit trail, the newest first
#[utoipa::path(get, path = "/api/v1/audit",
    params(TrailFilters, ("to" = Option<String>, Query, description = "The number of the newest record to look at.")),
    responses((status = OK, description = "A page of records.", body = TrailAnswer)))]
pub(super) async fn list_audit(call: ApiCall) -> ApiResult {
    let names = and::<11>(&audit::FILTERS, &["to"]);
    let values = call.parameters(names)?;
    let value = by_name(names, &values);
    call.document(audit::list(call.overseer(), audit::TrailFilter::read(value), value("to"))).await
}

/// The audit trail as a file
#[utoipa::path(get, path = "/api/v1/audit/export",
    params(
        TrailFilters,
        ("format" = Option<String>, Query, description = "jsonl (default): all records, signed. csv: takes filters."),
    ),
    responses((status = OK, description = "The records, the oldest first.", content(("application/x-ndjson"), ("text/csv")))))]
pub(super) async fn export_audit(call: ApiCall) -> ApiResult {
    let names = and::<11>(&audit::FILTERS, &["format"]);
    let values = call.parameters(names)?;
    let value = by_name(names, &values);
    call.caught_up(audit::export(call.overseer(), audit::TrailFilter::read(value), value("format"))).await
}

/// Whether the audit chain holds, and is the same on all members
#[utoipa::path(get, path = "/api/v1/audit/chain", responses((status = OK, description = "Its state.", body = ChainState)))]
pub(super) async fn audit_chain(call: ApiCall) -> ApiResult {
    call.document(audit::chain(call.overseer())).await
}

/// The signed report for a period
///
/// Save the body byte for byte: `strongroom audit verify` checks it.
#[utoipa::path(get, path = "/api/v1/audit/evidence",
    params(
        ("since" = Option<String>, Query, description = "The first day in UTC, or a time. By default 90 days before the end."),
        ("until" = Option<String>, Query, description = "The last day, or the first time that is left out. By default now."),
    ),
    responses((status = OK, description = "`type`, the `report`, and `signed`.", body = Object)))]
pub(super) async fn audit_evidence(call: ApiCall) -> ApiResult {
    let values = call.parameters(["since", "until"])?;
    let [since, until] = texts(&values);
    Ok(json_bytes(evidence::document(call.overseer(), since, until).await?.into()))
}

/// The nodes, the last backup, and each warning with the commands that mend it
#[utoipa::path(get, path = "/api/v1/cluster", responses((status = OK, description = "The cluster.", body = ClusterAnswer)))]
pub(super) async fn describe_cluster(call: ApiCall) -> ApiResult {
    call.document(cluster::describe(call.overseer())).await
}

/// The steps from an empty cluster to a recovered key, and which of them are done
#[utoipa::path(get, path = "/api/v1/cluster/checklist",
    responses((status = OK, description = "The checklist.", body = Checklist)))]
pub(super) async fn show_checklist(call: ApiCall) -> ApiResult {
    call.document(cluster::checklist(call.overseer())).await
}

/// A policy
#[utoipa::path(get, path = "/api/v1/policies/{id}", params(("id" = String, Path, pattern = "^(reveals|compliance)$")),
    responses((status = OK, description = "The policy in force.", body = PolicyAnswer)))]
pub(super) async fn show_policy(call: ApiCall) -> ApiResult {
    call.document(PolicyKind::named(&call.http.id)?.show(call.overseer())).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct PolicyBody {
    /// The whole policy. A setting that is left out has its default.
    #[schema(value_type = Object)]
    policy: Map<String, Value>,
    /// The version in force, so that nobody overwrites a change of somebody else.
    replaces: u64,
}

#[derive(Serialize, ToSchema)]
struct VersionAnswer {
    version: u64,
}

/// Replace a policy, on record
#[utoipa::path(post, path = "/api/v1/policies/{id}", params(("id" = String, Path, pattern = "^(reveals|compliance)$")),
    request_body = PolicyBody, responses((status = OK, description = "The new version.", body = VersionAnswer)))]
pub(super) async fn set_policy(call: ApiCall) -> ApiResult {
    let (kind, PolicyBody { policy, replaces }) = (PolicyKind::named(&call.http.id)?, call.http.json()?);
    let version = kind.set(call.overseer(), call.request_id(), json!(policy).to_string(), replaces).await?;
    Ok(json_response(&VersionAnswer { version }))
}

#[derive(Serialize, ToSchema)]
struct PreviewAnswer {
    effects: Vec<EffectAnswer>,
}

/// What a policy would do to the fleet
///
/// The body is the policy itself. Nothing is changed.
#[utoipa::path(post, path = "/api/v1/policies/{id}/preview", params(("id" = String, Path, pattern = "^(reveals|compliance)$")),
    request_body = Object, responses((status = OK, description = "The effects.", body = PreviewAnswer)))]
pub(super) async fn preview_policy(call: ApiCall) -> ApiResult {
    let (kind, policy) = (PolicyKind::named(&call.http.id)?, Value::Object(call.http.json()?));
    call.document(async {
        Ok(PreviewAnswer { effects: kind.preview(call.overseer(), &policy.to_string()).await? })
    })
    .await
}

/// Exemptions from the policy of compliance
#[utoipa::path(get, path = "/api/v1/exemptions",
    params(
        ("machine" = Option<String>, Query, description = "Only those of this computer."),
        ("after" = Option<String>, Query, description = "`next` of the page before."),
    ),
    responses((status = OK, description = "About 100 of them.", body = ListExemptionsResponse)))]
pub(super) async fn list_exemptions(call: ApiCall) -> ApiResult {
    let values = call.parameters(["machine", "after"])?;
    let [machine, after] = texts(&values);
    call.document(rules::exemptions(call.overseer(), machine, after, false)).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ExemptionBody {
    machine: String,
    reason: String,
    /// The last day in UTC, or a time. Without it, the exemption has no end.
    until: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct ExemptionAnswer {
    /// The id of the request.
    exemption: String,
}

/// Request an exemption, on record
#[utoipa::path(post, path = "/api/v1/exemptions", request_body = ExemptionBody,
    responses((status = OK, description = "It waits for an officer.", body = ExemptionAnswer)))]
pub(super) async fn request_exemption(call: ApiCall) -> ApiResult {
    let ExemptionBody { machine, reason, until } = call.http.json()?;
    let fields = [&machine, &reason, until.as_deref().unwrap_or_default()];
    let exemption = rules::request_exemption(call.overseer(), call.request_id(), fields).await?;
    Ok(json_response(&ExemptionAnswer { exemption }))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct RulingBody {
    machine: String,
    #[schema(pattern = "^(grant|reject|revoke)$")]
    decision: String,
    /// The last day of a grant in UTC, or a time. Without it, the grant ends as requested.
    until: Option<String>,
    /// Grants it without an end, whatever was requested.
    #[serde(default)]
    for_good: bool,
}

/// Grant, reject or end an exemption, on record
#[utoipa::path(post, path = "/api/v1/exemptions/{id}", params(("id" = String, Path, description = "The id of the request.")),
    request_body = RulingBody, responses((status = OK, description = "It is decided.", body = ExemptionAnswer)))]
pub(super) async fn decide_exemption(call: ApiCall) -> ApiResult {
    let (RulingBody { machine, decision, until, for_good }, exemption) =
        (call.http.json()?, call.http.id.clone());
    let until = match until.as_deref().filter(|until| !until.is_empty()) {
        Some(_) if for_good => {
            return Err(Invalid::new(
                "until",
                "An exemption cannot both expire and be permanent. Send either until or for_good.",
            )
            .into());
        }
        until => until.or(for_good.then_some("")),
    };
    call.service().catch_up().await;
    rules::decide_exemption(call.overseer(), call.request_id(), [&machine, &exemption, &decision], until)
        .await?;
    Ok(json_response(&ExemptionAnswer { exemption }))
}
