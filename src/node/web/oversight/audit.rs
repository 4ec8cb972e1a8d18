//! The audit trail: a page of records, the export, and the state of the chain.

use std::time::{Duration, Instant};

use axum::response::Response;
use futures_util::{StreamExt as _, TryStreamExt as _};
use serde::Serialize;
use serde_json::Value;
use strongroom_domain::audit::Event as _;
use strongroom_domain::audit::facts::{AnsweredBy, AuditOutcome};
use strongroom_domain::callers::Operation;
use strongroom_domain::callers::denial::DenialCause;
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::trail::context::PolicyVersion;
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_protocol::proto::audit_part::Part;
use strongroom_protocol::proto::{AuditFilter, AuditLine, CheckpointsRequest, ReadAuditRequest};
use strongroom_values::ids::{Invalid, MachineId};
use strongroom_values::tally::DAY_MS;
use utoipa::ToSchema;

use super::download::{csv_heading, csv_rows, download};
use super::{Overseer, UtcTime, given, moment, words};
use crate::service::ServiceError;
use crate::service::chain::ChainState;

/// The parameters that select records.
pub const FILTERS: [&str; 10] =
    ["since", "until", "actor", "machine", "user", "key", "outcome", "source", "event", "match"];
/// Records on a page.
const PAGE_RECORDS: u64 = 50;
/// Longest search for one page. The next page goes on from there.
const SEARCH_FOR: Duration = Duration::from_secs(2);
const CSV_COLUMNS: [&str; 15] = [
    "seq", "time", "event", "what", "actor", "machine", "user", "key_id", "reason", "outcome", "source",
    "denial", "approver", "address", "kind",
];

/// The values of [`FILTERS`]. An empty one selects everything.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct TrailFilter<'a> {
    pub since: &'a str,
    pub until: &'a str,
    pub actor: &'a str,
    pub machine: &'a str,
    pub user: &'a str,
    pub key: &'a str,
    pub outcome: &'a str,
    pub source: &'a str,
    pub event: &'a str,
    pub matching: &'a str,
}

impl<'a> TrailFilter<'a> {
    /// Asks `value` for each parameter.
    pub fn read(value: impl Fn(&str) -> &'a str) -> Self {
        Self {
            since: value("since"),
            until: value("until"),
            actor: value("actor"),
            machine: value("machine"),
            user: value("user"),
            key: value("key"),
            outcome: value("outcome"),
            source: value("source"),
            event: value("event"),
            matching: value("match"),
        }
    }
}

#[derive(Default, Serialize, ToSchema)]
pub struct TrailAnswer {
    /// Up to 50, the newest first.
    pub records: Vec<RecordAnswer>,
    /// The parameter `to` of the next page. A long search may end a page early, even without a record.
    pub next: Option<u64>,
    /// The records up to this one have expired; 0 if the trail is complete.
    pub expired_to: u64,
}

#[derive(Serialize, ToSchema)]
pub struct RecordAnswer {
    pub seq: u64,
    /// When it happened. Without a quorum, that is before it was recorded.
    pub at: UtcTime,
    /// What happened, in words.
    pub what: &'static str,
    /// Its value for the parameter `event`.
    pub kind: &'static str,
    pub actor: String,
    /// The network address of the actor.
    pub address: String,
    pub machine: Option<String>,
    pub user: Option<String>,
    pub key_id: Option<String>,
    pub reason: Option<String>,
    pub denied: bool,
    /// Why it was denied, if the record says so.
    pub denial: Option<String>,
    /// Who approved this reveal; `unknown` if the record of the approval was not found.
    pub approver: Option<String>,
    /// One node decided it without a quorum.
    pub degraded: bool,
    /// The record, as a line of an export has it.
    #[schema(value_type = Object)]
    pub record: Value,
    #[serde(skip)]
    pub cause: Option<DenialCause>,
    #[serde(skip)]
    event: AuditEvent,
}

impl RecordAnswer {
    pub fn of(stored: &AuditLine) -> Result<Self, ServiceError> {
        let unreadable = || {
            ServiceError::internal(format!(
                "audit record {} cannot be read, so the node's copy may be damaged. Try another node, and \
                 run `strongroom audit verify` to find out whether the audit trail is intact",
                stored.seq
            ))
        };
        let (parsed, _) = AuditRecord::from_line(&stored.line).map_err(|_| unreadable())?;
        let record: Value = serde_json::from_str(&stored.line).map_err(|_| unreadable())?;
        let (facts, details) = (parsed.event.facts(), &record["details"]);
        let reason = [details, &details["reveal"], &details["ask"]]
            .into_iter()
            .find_map(|part| part["reason"].as_str());
        let denial = match &parsed.event {
            AuditEvent::Reveals(RevealEvent::RevealReconciled { reveal, .. }) => {
                reveal.denied.as_ref().map(ToString::to_string)
            }
            AuditEvent::Reveals(RevealEvent::ApprovalDecisionReconciled { decision, .. }) => {
                decision.denied.as_ref().map(ToString::to_string)
            }
            _ => details["denied"].as_str().map(str::to_owned),
        };
        let denied = facts.outcome == AuditOutcome::Denied;
        Ok(Self {
            seq: parsed.sequence,
            at: UtcTime(facts.decided_at.unwrap_or(parsed.at)),
            what: words::event(&parsed.event, denied),
            kind: parsed.event.kind().as_str(),
            actor: facts.actor.unwrap_or(&parsed.by).to_string(),
            address: facts.came_in.unwrap_or(&parsed.source).network_address().to_owned(),
            machine: facts.machine.map(ToString::to_string),
            user: facts.user.map(ToString::to_string),
            key_id: facts.key_id.map(|id| id.to_string()),
            reason: reason.map(str::to_owned),
            denied,
            denial,
            approver: Some(stored.approver.clone()).filter(|approver| !approver.is_empty()),
            degraded: facts.source == AnsweredBy::Degraded,
            record,
            cause: DenialCause::from_code(&stored.denial),
            event: parsed.event,
        })
    }

    /// The version of a policy that this record sets, with every setting.
    pub fn policy(&self) -> Option<(PolicyVersion, Value)> {
        let (version, policy) = PolicyVersion::set_by(&self.event)?;
        Some((version, serde_json::from_str(&version.written_out(policy)).ok()?))
    }

    /// In the order of [`CSV_COLUMNS`].
    fn cells(self) -> Vec<String> {
        let [event, outcome, source] = ["event", "outcome", "source"]
            .map(|name| self.record[name].as_str().unwrap_or_default().to_owned());
        let [machine, user, key_id, reason] =
            [self.machine, self.user, self.key_id, self.reason].map(Option::unwrap_or_default);
        vec![
            self.seq.to_string(),
            self.at.0.to_string(),
            event,
            self.what.to_owned(),
            self.actor,
            machine,
            user,
            key_id,
            reason,
            outcome,
            source,
            self.denial.unwrap_or_default(),
            self.approver.unwrap_or_default(),
            self.address,
            self.kind.to_owned(),
        ]
    }
}

/// The newest records up to number `to`, which may be empty.
pub async fn list(by: Overseer<'_>, filter: TrailFilter<'_>, to: &str) -> Result<TrailAnswer, ServiceError> {
    let to = given(to, |to| to.parse().map_err(|_| Invalid::new("to", "the number of an audit record")))?
        .unwrap_or(0);
    let message = ReadAuditRequest { to, newest_first: true, limit: PAGE_RECORDS, ..read_filter(filter)? };
    let mut parts = by.service().read_audit(&by.caller(Operation::ReadAudit), message).await?;
    let (began, mut answer) = (Instant::now(), TrailAnswer::default());
    while let Some(part) = parts.try_next().await? {
        if let Some(Part::Begin(begin)) = &part.part {
            answer.expired_to = begin.expired_to;
        }
        let Some(Part::Page(page)) = part.part else { continue };
        for stored in &page.records {
            answer.records.push(RecordAnswer::of(stored)?);
        }
        answer.next = Some(page.reached).filter(|reached| *reached > 0);
        if began.elapsed() > SEARCH_FOR {
            break;
        }
    }
    Ok(answer)
}

/// The selected records as CSV, or the whole trail with its signature, which `audit verify` checks.
pub async fn export(
    by: Overseer<'_>,
    filter: TrailFilter<'_>,
    format: &str,
) -> Result<Response, ServiceError> {
    let is_csv = match format {
        "csv" => true,
        "" | "jsonl" if filter == TrailFilter::default() => false,
        _ => {
            return Err(Invalid::new(
                "format",
                "The format must be csv or jsonl. Only csv can be filtered, because the signed jsonl \
                     export must be complete.",
            )
            .into());
        }
    };
    let parts = by.service().read_audit(&by.caller(Operation::ReadAudit), read_filter(filter)?).await?;
    let mut head = 0;
    let pieces = parts.map(move |part| {
        let part = part?.part;
        if let Some(Part::Begin(begin)) = &part {
            head = begin.head;
        }
        let is_last = matches!(&part, Some(Part::Page(page)) if page.reached == head);
        Ok((piece_of(part, is_csv)?, is_last))
    });
    download(by, if is_csv { "audit.csv" } else { "audit.jsonl" }, pieces.boxed()).await
}

fn piece_of(part: Option<Part>, is_csv: bool) -> Result<Vec<u8>, ServiceError> {
    match part {
        Some(Part::Begin(_)) if is_csv => Ok(csv_heading(CSV_COLUMNS.map(str::to_owned).into())),
        Some(Part::Page(page)) if is_csv => {
            let records: Result<Vec<_>, _> = page.records.iter().map(RecordAnswer::of).collect();
            Ok(csv_rows(records?.into_iter().map(RecordAnswer::cells)))
        }
        Some(Part::Begin(begin)) => Ok((begin.checkpoint + "\n").into()),
        Some(Part::Page(page)) => {
            Ok(page.records.into_iter().map(|stored| stored.line + "\n").collect::<String>().into())
        }
        None => Ok(Vec::new()),
    }
}

/// The policy that `record` replaced; `None` if it changed none, or the record of that version has expired.
pub async fn policy_before(by: Overseer<'_>, record: &RecordAnswer) -> Result<Option<Value>, ServiceError> {
    let Some((version, _)) = PolicyVersion::set_by(&record.event) else { return Ok(None) };
    by.announce_long_answer(Operation::ReadAudit);
    let before = by.service().replaced_policy(&by.caller(Operation::ReadAudit), version, record.seq).await?;
    Ok(before.and_then(|before| serde_json::from_str(&before).ok()))
}

pub async fn chain(by: Overseer<'_>) -> Result<ChainState, ServiceError> {
    by.service().chain_state(&by.caller(Operation::ReadAudit), CheckpointsRequest {}).await
}

fn read_filter(filter: TrailFilter<'_>) -> Result<ReadAuditRequest, Invalid> {
    let TrailFilter { since, until, actor, machine, user, key, outcome, source, event, matching } = filter;
    let partial = match matching {
        "" | "whole" => false,
        "part" => true,
        _ => return Err(Invalid::new("match", "\"whole\" or \"part\"")),
    };
    let filter = AuditFilter {
        since_ms: moment("since", since, 0)?.map(|at| at.0),
        until_ms: moment("until", until, DAY_MS)?.map(|at| at.0),
        actor: actor.replace('\\', "/"),
        machine: match given(machine, MachineId::called) {
            Err(_) if partial => machine.to_owned(),
            called => called?.map(String::from).unwrap_or_default(),
        },
        user: user.to_owned(),
        key_id_prefix: key.to_owned(),
        outcome: outcome.to_owned(),
        source: source.to_owned(),
        events: event.split(',').filter(|kind| !kind.is_empty()).map(str::to_owned).collect(),
        partial,
    };
    Ok(ReadAuditRequest { filter: Some(filter), ..ReadAuditRequest::default() })
}
