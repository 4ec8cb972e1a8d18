//! The two policies, and exemptions.

use axum::response::Response;
use futures_util::stream::{StreamExt as _, try_unfold};
use serde::Serialize;
use serde_json::Value;
use strongroom_domain::callers::Operation;
use strongroom_domain::compliance::CompliancePolicy;
use strongroom_domain::policy::document::Policy;
use strongroom_domain::reports::kept::ModeCounts;
use strongroom_protocol::proto::{
    DecideExemptionRequest, Exemption, ListExemptionsRequest, ListExemptionsResponse,
    RequestExemptionRequest, SetCompliancePolicyRequest, SetPolicyRequest,
};
use strongroom_values::ids::MachineId;
use strongroom_values::tally::DAY_MS;
use utoipa::ToSchema;

use super::download::{csv_heading, csv_rows, download};
use super::{Overseer, UtcTime, given, moment};
use crate::service::report::preview::PolicyEffect;
use crate::service::{ServiceError, now};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PolicyKind {
    Reveals,
    Compliance,
}

#[derive(Serialize, ToSchema)]
pub struct PolicyAnswer {
    /// 0 for the policy that every cluster begins with.
    pub version: u64,
    #[schema(value_type = Object)]
    pub policy: Value,
    pub set_at: Option<UtcTime>,
    pub set_by: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct EffectAnswer {
    /// What changes for these machines, in words.
    pub effect: String,
    pub machines: u64,
    /// Up to five of them.
    #[schema(value_type = Vec<String>)]
    pub examples: Vec<MachineId>,
}

impl PolicyKind {
    pub const ALL: [Self; 2] = [Self::Reveals, Self::Compliance];

    pub fn named(name: &str) -> Result<Self, ServiceError> {
        Self::ALL.into_iter().find(|kind| kind.name() == name).ok_or_else(|| {
            ServiceError::not_found("there is no policy with this name. Use \"reveals\" or \"compliance\"")
        })
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Reveals => "reveals",
            Self::Compliance => "compliance",
        }
    }

    pub async fn show(self, by: Overseer<'_>) -> Result<PolicyAnswer, ServiceError> {
        let (version, policy, set_at_ms, set_by) = match self {
            Self::Reveals => {
                let shown =
                    by.service().show_policy(&by.caller(Operation::ShowPolicy), Default::default()).await?;
                (shown.version, shown.policy, shown.set_at_ms, shown.set_by)
            }
            Self::Compliance => {
                let caller = by.caller(Operation::ReadCompliance);
                let request = Default::default();
                let shown = by.service().show_compliance_policy(&caller, request).await?;
                (shown.version, shown.policy, shown.set_at_ms, shown.set_by)
            }
        };
        let policy =
            serde_json::from_str(&policy).map_err(|error| ServiceError::internal(error.to_string()))?;
        Ok(PolicyAnswer {
            version,
            policy,
            set_at: set_at_ms.map(UtcTime::of_ms),
            set_by: set_at_ms.map(|_| set_by),
        })
    }

    /// What `policy` would do to the fleet. Changes nothing.
    pub async fn preview(self, by: Overseer<'_>, policy: &str) -> Result<Vec<EffectAnswer>, ServiceError> {
        by.announce_long_answer(Operation::SetPolicy);
        let effects = match self {
            Self::Reveals => {
                by.service()
                    .preview_reveals(&by.caller(Operation::SetPolicy), Policy::from_json(policy)?)
                    .await?
            }
            Self::Compliance => {
                let caller = by.caller(Operation::SetCompliancePolicy);
                let request = CompliancePolicy::from_json(policy)?;
                by.service().preview_compliance(&caller, request).await?
            }
        };
        let reader = by.reader;
        let in_words = |effect| match effect {
            PolicyEffect::StartsEncrypting => reader.phrase("starts-encrypting", &[]),
            PolicyEffect::Overrules(group) => reader.phrase("overrules", &[("group", &group)]),
            PolicyEffect::WaitsForUnit => reader.phrase("waits-for-unit", &[]),
            PolicyEffect::Status(before, after) => {
                let (before, after) = (reader.inner_word("status", before), reader.word("status", after));
                reader.phrase("other-status", &[("before", &before), ("after", &after)])
            }
            PolicyEffect::Finding(kind, is_new) => reader.phrase(
                if is_new { "finding" } else { "no-finding" },
                &[("finding", &reader.inner_word("finding", kind))],
            ),
            PolicyEffect::Approval(true) => reader.phrase("approval", &[]),
            PolicyEffect::Approval(false) => reader.phrase("no-approval", &[]),
            PolicyEffect::Enforcement(true) => reader.phrase("enforcement", &[]),
            PolicyEffect::Enforcement(false) => reader.phrase("no-enforcement", &[]),
            PolicyEffect::MayChange(Some(what)) => reader.phrase(&format!("may-change-{what}"), &[]),
            PolicyEffect::MayChange(None) => reader.phrase("may-change-unset", &[]),
            PolicyEffect::Group(Some(group)) => reader.phrase("group", &[("group", &group)]),
            PolicyEffect::Group(None) => reader.phrase("no-group", &[]),
            PolicyEffect::Pin(true) => reader.phrase("pin", &[]),
            PolicyEffect::Pin(false) => reader.phrase("no-pin", &[]),
            PolicyEffect::InNewGroup(group) => reader.phrase("new-group", &[("group", &group)]),
            PolicyEffect::Unmatched(pattern) => reader.phrase("unmatched", &[("pattern", &pattern)]),
        };
        let answer =
            |(effect, (machines, examples))| EffectAnswer { effect: in_words(effect), machines, examples };
        Ok(effects.0.into_iter().map(answer).collect())
    }

    /// Replaces version `replaces`, and returns the new version.
    pub async fn set(
        self,
        by: Overseer<'_>,
        request_id: String,
        policy: String,
        replaces: u64,
    ) -> Result<u64, ServiceError> {
        Ok(match self {
            Self::Reveals => {
                let caller = by.caller(Operation::SetPolicy);
                let request = SetPolicyRequest { request_id, policy, replaces };
                by.service().set_policy(&caller, request).await?.version
            }
            Self::Compliance => {
                let message = SetCompliancePolicyRequest { request_id, policy, replaces };
                by.service()
                    .set_compliance_policy(&by.caller(Operation::SetCompliancePolicy), message)
                    .await?
                    .version
            }
        })
    }
}

pub(crate) async fn count_modes(by: Overseer<'_>) -> Result<Option<ModeCounts>, ServiceError> {
    by.service().count_modes(&by.caller(Operation::ReadCompliance)).await
}

/// Saves the compliance policy as a form has edited its version `replaces`.
pub async fn save_edited_compliance(
    by: Overseer<'_>,
    request_id: String,
    policy: String,
    replaces: u64,
) -> Result<u64, ServiceError> {
    let (caller, request) = (
        by.caller(Operation::SetCompliancePolicy),
        SetCompliancePolicyRequest { request_id, policy, replaces },
    );
    Ok(by.service().save_edited_compliance_policy(&caller, request).await?.version)
}

/// The exemptions of one machine, or of about a hundred after the machine `after`.
pub async fn exemptions(
    by: Overseer<'_>,
    machine: &str,
    after: &str,
    waiting: bool,
) -> Result<ListExemptionsResponse, ServiceError> {
    let machine = given(machine, MachineId::called)?.map(String::from).unwrap_or_default();
    let message = ListExemptionsRequest {
        machine,
        after: after.to_owned(),
        waiting,
        revoked: true,
        ..Default::default()
    };
    by.service().list_exemptions(&by.caller(Operation::ReadCompliance), message).await
}

/// All exemptions and requests as CSV.
pub async fn export_exemptions(by: Overseer<'_>) -> Result<Response, ServiceError> {
    let columns = ["machine", "state", "reason", "asked_by", "asked_at", "decided_by", "decided_at", "until"];
    let cells = |one: Exemption| {
        let time = |at: Option<u64>| at.map(|at| UtcTime::of_ms(at).0.to_string()).unwrap_or_default();
        let (asked_at, decided_at) = (time(Some(one.asked_at_ms)), time(one.decided_at_ms));
        vec![
            one.machine,
            one.state,
            one.reason,
            one.asked_by,
            asked_at,
            one.decided_by,
            decided_at,
            time(one.until_ms),
        ]
    };
    let first = (by.service().clone(), by.caller(Operation::ReadCompliance), String::new());
    let pieces = try_unfold(first, move |(service, caller, after)| async move {
        let heading =
            if after.is_empty() { csv_heading(columns.map(str::to_owned).into()) } else { Vec::new() };
        let request = ListExemptionsRequest { after, revoked: true, ..Default::default() };
        let ListExemptionsResponse { exemptions, next, .. } =
            service.list_exemptions(&caller, request).await?;
        let piece = [heading, csv_rows(exemptions.into_iter().map(cells))].concat();
        Ok::<_, ServiceError>(Some(((piece, next.is_empty()), (service, caller, next))))
    });
    download(by, &format!("exemptions-{}.csv", UtcTime(now()).day()), pieces.boxed()).await
}

/// Returns the id of the request. A day as `until` stands for its end, and an empty text for no end.
pub async fn request_exemption(
    by: Overseer<'_>,
    request_id: String,
    [machine, reason, until]: [&str; 3],
) -> Result<String, ServiceError> {
    let (machine, until_ms) = (MachineId::called(machine)?.into(), end(until)?);
    let message = RequestExemptionRequest { request_id, machine, reason: reason.to_owned(), until_ms };
    Ok(by.service().request_exemption(&by.caller(Operation::RequestExemption), message).await?.exemption)
}

/// A grant ends as requested if `until` is `None`, or the last day of the request. An empty text stands for no end.
pub async fn decide_exemption(
    by: Overseer<'_>,
    request_id: String,
    [machine, exemption, decision]: [&str; 3],
    until: Option<&str>,
) -> Result<(), ServiceError> {
    let mut until_ms = end(until.unwrap_or_default())?;
    if decision == "grant" && by.may(Operation::DecideExemption) {
        let known = exemptions(by, machine, "", false).await?.exemptions;
        let request = known.iter().find(|known| known.exemption.eq_ignore_ascii_case(exemption));
        let requested = request
            .ok_or_else(|| {
                ServiceError::not_found(
                    "this computer has no exemption request with this ID. List the requests with `strongroom \
                 compliance exempt list`",
                )
            })?
            .until_ms;
        if until.is_none_or(|day| requested.is_some_and(|at| UtcTime::of_ms(at).last_day() == day)) {
            until_ms = requested;
        }
    }
    let machine = MachineId::called(machine)?.into();
    let message = DecideExemptionRequest {
        request_id,
        machine,
        exemption: exemption.to_owned(),
        decision: decision.to_owned(),
        until_ms,
    };
    by.service().decide_exemption(&by.caller(Operation::DecideExemption), message).await.map(drop)
}

fn end(until: &str) -> Result<Option<u64>, ServiceError> {
    Ok(moment("until", until, DAY_MS)?.map(|at| at.0))
}
