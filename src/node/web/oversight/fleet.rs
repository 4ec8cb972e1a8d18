//! All computers: the figures, a page of the list, and the list as CSV.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::response::Response;
use data_encoding::BASE64URL_NOPAD;
use futures_util::{StreamExt as _, TryStreamExt as _};
use serde::Serialize;
use strongroom_domain::callers::Operation;
use strongroom_domain::reports::census::{BY_URGENCY, LineOrder, MachineLine, UNPROTECTED};
use strongroom_domain::reports::kept::{DetailFilter, Figures};
use strongroom_domain::reports::query::ANY_DOMAIN;
use strongroom_domain::reports::{Condition, ReportKind};
use strongroom_domain::search::list::ListMatches;
use strongroom_domain::search::term::Term;
use strongroom_protocol::proto::report_chunk::Part;
use strongroom_protocol::proto::{ReportFilter, ReportRequest};
use strongroom_values::ids::{Invalid, MachineId, UserName};
use strongroom_values::order::Order as _;
use strongroom_values::secrets::check_is_none;
use strongroom_values::words::{FindingKind, ReasonKind, Status};
use utoipa::ToSchema;

use super::download::{csv_heading, csv_rows, download};
use super::words::Reader;
use super::{Overseer, UtcTime, access, given, past};
use crate::service::report::census::{FleetPart, FleetQuery};
use crate::service::report::machine_filter;
use crate::service::{ServiceError, now};

/// The parameters that select computers.
pub const FILTERS: [&str; 11] =
    ["at", "name", "status", "finding", "user", "reason", "group", "model", "error", "q", "condition"];
/// Computers on a page.
const PAGE_LINES: usize = 50;
/// Most computers that one action applies to. Their names must fit into one form.
pub const LIST_MACHINES_MAX: usize = 1_000;
/// Longest wait for the first count of the fleet, before an action.
const LIST_PATIENCE: Duration = Duration::from_secs(30);
/// Most sentences of agents in an answer.
const ERRORS_MAX: usize = 10;
/// Most models in an answer.
const MODELS_MAX: usize = 100;

/// The values of [`FILTERS`]. An empty one selects everything.
#[derive(Clone, Copy, Default)]
pub struct FleetFilter<'a> {
    at: &'a str,
    name: &'a str,
    status: &'a str,
    finding: &'a str,
    user: &'a str,
    reason: &'a str,
    group: &'a str,
    model: &'a str,
    error: &'a str,
    search: &'a str,
    condition: &'a str,
}

impl<'a> FleetFilter<'a> {
    /// Asks `value` for each parameter.
    pub fn read(value: impl Fn(&str) -> &'a str) -> Self {
        let [at, name, status, finding, user, reason, group, model, error, search, condition] =
            FILTERS.map(value);
        let is_pattern = name.is_empty() && search.contains(['*', '?']);
        let (name, search) = if is_pattern { (search, "") } else { (name, search.trim()) };
        Self { at, name, status, finding, user, reason, group, model, error, search, condition }
    }

    /// Runs the search. It selects by the text and the condition.
    async fn matches(self, by: Overseer<'_>, patience: Duration) -> Result<Searched, ServiceError> {
        let term =
            given(self.search, str::parse::<Term>).map_err(|error| Invalid::new("q", error.expected))?;
        let condition = given(self.condition, str::parse::<Condition>)?;
        if term.is_none() && condition.is_none() {
            return Ok(Searched::Nothing);
        }
        let caller = by.caller(Operation::ReadCompliance);
        let matches = by.service().search_fleet(&caller, (term, condition), patience).await?;
        Ok(matches.map_or(Searched::StillCounting, Searched::Found))
    }

    fn details(self) -> Result<DetailFilter, Invalid> {
        check_is_none("model", self.model)?;
        check_is_none("error", self.error)?;
        let details = DetailFilter::new(self.model, self.error);
        if !details.is_empty() && past(self.at)?.is_some() {
            return Err(Invalid::new(
                "at",
                "A search by model or agent error shows only the present state. Remove the date.",
            ));
        }
        Ok(details)
    }

    /// Asks for the first `limit` computers in `order`.
    fn query(self, order: LineOrder, limit: usize, patience: Duration) -> Result<FleetQuery, Invalid> {
        let (message, details) = (read_filter(self)?, self.details()?);
        let filter = machine_filter(&message)?;
        let (past, group) = (past(self.at)?, message.group);
        Ok(FleetQuery { past, filter, details, group, order, after: Vec::new(), limit, patience })
    }
}

enum Searched {
    /// The filter has neither a search text nor a condition.
    Nothing,
    StillCounting,
    Found(ListMatches),
}

impl Searched {
    /// The row keys of the matches, for an export or an action, which must not silently leave any out.
    fn all_machines(self) -> Result<Option<BTreeSet<Vec<u8>>>, ServiceError> {
        match self {
            Self::Nothing => Ok(None),
            Self::StillCounting => Err(still_counting()),
            Self::Found(ListMatches { truncated: true, .. }) => Err(Invalid::new(
                "q",
                "Too many users match to select all of their computers. Enter more of the name.",
            )
            .into()),
            Self::Found(matches) => Ok(Some(matches.machines)),
        }
    }
}

pub fn still_counting() -> ServiceError {
    ServiceError::unavailable("this node is still calculating the compliance totals. Try again in a moment")
}

#[derive(Serialize, ToSchema)]
pub struct FleetAnswer {
    /// The time that the answer describes.
    pub at: UtcTime,
    /// The last entry of the log that was counted.
    pub index: u64,
    /// Why the figures are out of date, in words.
    pub outdated: Option<String>,
    /// The number of the caller's machines. Of the filters, only `group` applies to the figures.
    pub total: u64,
    /// The number of machines that are lost, retired, or due for a rotation. All are 0 for the past.
    pub conditions: BTreeMap<String, u64>,
    /// The most urgent first.
    pub findings: Vec<FindingCount>,
    /// The machines that do not comply because a volume is not encrypted, or its protection is off.
    #[schema(value_type = BTreeMap<String, u64>)]
    pub unprotected: BTreeMap<ReasonKind, u64>,
    /// The ten most common sentences of agents about an error. Exempt machines do not count. Empty for the past.
    pub errors: Vec<TextCount>,
    /// The hundred most common models. Empty for the past.
    pub models: Vec<TextCount>,
    /// `errors` and `models` count only the first machines of a fleet of more than 50,000.
    pub partly_counted: bool,
    /// One for the end of the same day in each of the twelve weeks before, and then one for this time.
    pub course: Vec<StatusCounts>,
    /// The groups of the policy that have machines and that the caller reaches.
    pub groups: Vec<GroupFigures>,
    /// Up to 50 machines.
    pub machines: Vec<MachineSummary>,
    /// The parameter `after` of the next page.
    pub next: Option<String>,
    /// The parameter `after` of the page before, which is empty for the first page.
    pub previous: Option<String>,
    /// The number of machines that pass the filters. With a name or a user, it may be null in a fleet of more than 50,000.
    pub matches: Option<u64>,
    /// The people that `q` matches. Empty for the role helpdesk.
    pub people: Vec<String>,
    /// `q` matches the users or key IDs of more machines than the list can show.
    pub search_truncated: bool,
}

impl FleetAnswer {
    pub fn count_in(&self, condition: Condition) -> u64 {
        self.conditions.get(condition.as_str()).copied().unwrap_or(0)
    }
}

#[derive(Serialize, ToSchema)]
pub struct FindingCount {
    #[schema(value_type = String)]
    pub finding: FindingKind,
    pub machines: u64,
    /// The days after which the policy counts it.
    pub after_days: Option<u32>,
}

#[derive(Serialize, ToSchema)]
pub struct TextCount {
    pub text: String,
    pub machines: u64,
}

impl TextCount {
    fn most_common(counts: BTreeMap<String, u64>, limit: usize) -> Vec<Self> {
        let mut all: Vec<_> = counts.into_iter().map(|(text, machines)| Self { text, machines }).collect();
        all.order_by_key(|count| Reverse(count.machines));
        all.truncate(limit);
        all
    }
}

#[derive(Serialize, ToSchema)]
pub struct GroupFigures {
    pub group: String,
    pub total: u64,
    /// The number of machines by status. A status that none has is missing.
    #[schema(value_type = BTreeMap<String, u64>)]
    pub machines: BTreeMap<Status, u64>,
    /// The same by finding.
    #[schema(value_type = BTreeMap<String, u64>)]
    pub findings: BTreeMap<FindingKind, u64>,
}

impl GroupFigures {
    fn of((group, figures): (String, Figures)) -> Self {
        Self { group, total: figures.total(), machines: figures.statuses, findings: figures.findings }
    }
}

#[derive(Serialize, ToSchema)]
pub struct StatusCounts {
    pub at: UtcTime,
    /// The number of machines by status. A status that none has is missing.
    #[schema(value_type = BTreeMap<String, u64>)]
    pub machines: BTreeMap<Status, u64>,
}

#[derive(Serialize, ToSchema)]
pub struct MachineSummary {
    #[schema(value_type = String)]
    pub machine: MachineId,
    /// The name that its users know; may be empty.
    pub name: String,
    /// May be empty.
    pub model: String,
    /// What its agent says of the error in its newest report.
    pub error: Option<String>,
    #[schema(value_type = String)]
    pub status: Status,
    /// The end of its exemption or grace period.
    pub status_until: Option<UtcTime>,
    /// The reasons against compliance, in words.
    pub reasons: Vec<String>,
    /// The name of each of those reasons, as the filter `reason` takes it.
    #[schema(value_type = Vec<String>)]
    pub reason_kinds: Vec<ReasonKind>,
    #[schema(value_type = Vec<String>)]
    pub findings: Vec<FindingKind>,
    /// The one seen last comes first. Empty for the role helpdesk.
    pub users: Vec<String>,
    pub reported_at: Option<UtcTime>,
    /// The device reported this past state only afterwards. Whoever had it by then may have sent that.
    pub told_later: bool,
    /// It was reported lost or stolen at that time.
    pub is_lost: bool,
    /// It was retired at that time, so the totals exclude it.
    pub is_retired: bool,
    /// The device that sent its last report is revoked, so its status is unknown.
    pub is_revoked: bool,
}

impl MachineSummary {
    pub(super) fn of(line: &MachineLine, reader: Reader) -> Self {
        Self {
            machine: line.machine.clone(),
            name: line.name.clone(),
            model: line.model.clone(),
            error: line.error.clone(),
            status: line.verdict.status,
            status_until: line.verdict.until.map(UtcTime),
            reasons: line.verdict.reasons.iter().map(|reason| reader.reason(reason)).collect(),
            reason_kinds: line.verdict.reasons.iter().map(|reason| reason.kind).collect(),
            findings: line.kinds.clone(),
            users: line.users.iter().rev().map(ToString::to_string).collect(),
            reported_at: line.reported_at.map(UtcTime),
            told_later: line.told_later,
            is_lost: line.is_lost,
            is_retired: line.is_retired,
            is_revoked: line.is_revoked,
        }
    }
}

/// `None` if the node has not counted the fleet within `patience`. It goes on counting.
pub async fn list(
    by: Overseer<'_>,
    filters: FleetFilter<'_>,
    sort: &str,
    after: &str,
    patience: Duration,
) -> Result<Option<FleetAnswer>, ServiceError> {
    let order = given(sort, str::parse)?.unwrap_or(LineOrder::Urgency);
    let after = BASE64URL_NOPAD
        .decode(after.as_bytes())
        .map_err(|_| Invalid::new("after", "the value of `next` from the previous page"))?;
    let query = FleetQuery { after, ..filters.query(order, PAGE_LINES, patience)? };
    let (among, users, search_truncated) = match filters.matches(by, patience).await? {
        Searched::Nothing => (None, Vec::new(), false),
        Searched::StillCounting => return Ok(None),
        Searched::Found(ListMatches { machines, users, truncated }) => (Some(machines), users, truncated),
    };
    let caller = by.caller(Operation::ReadCompliance);
    let Some((part, conditions)) = by.service().fleet_among(&caller, query, among).await? else {
        return Ok(None);
    };
    let outdated = part.why_outdated().map(str::to_owned);
    let FleetPart { census, at, figures, course, groups, details, page, lines } = part;
    let count = |finding: FindingKind| FindingCount {
        finding,
        machines: figures.findings.get(&finding).copied().unwrap_or(0),
        after_days: match finding {
            FindingKind::RotationOverdue => Some(census.policy().rotation_days),
            FindingKind::MachineSilent => Some(census.policy().stale_days),
            _ => None,
        },
    };
    let course = course.into_iter().chain([(at, figures.statuses.clone())]);
    Ok(Some(FleetAnswer {
        at: UtcTime(at),
        index: census.position.index,
        outdated,
        total: figures.total(),
        conditions: conditions.into_iter().map(|(condition, count)| (condition.to_string(), count)).collect(),
        findings: BY_URGENCY.into_iter().map(count).collect(),
        unprotected: UNPROTECTED
            .map(|kind| (kind, figures.unprotected.get(&kind).copied().unwrap_or(0)))
            .into(),
        errors: TextCount::most_common(details.errors, ERRORS_MAX),
        models: TextCount::most_common(details.models, MODELS_MAX),
        partly_counted: details.is_partial,
        course: course.map(|(at, machines)| StatusCounts { at: UtcTime(at), machines }).collect(),
        groups: groups.into_iter().map(GroupFigures::of).collect(),
        machines: lines.iter().map(|line| MachineSummary::of(line, by.reader)).collect(),
        next: page.next.map(|key| BASE64URL_NOPAD.encode(&key)),
        previous: page.previous.map(|key| BASE64URL_NOPAD.encode(&key)),
        matches: page.matches,
        people: access::people(by, filters.search, users).await,
        search_truncated,
    }))
}

/// The ids of the first [`LIST_MACHINES_MAX`] computers that pass the filters, and whether more do.
pub async fn matching(
    by: Overseer<'_>,
    filters: FleetFilter<'_>,
) -> Result<(Vec<String>, bool), ServiceError> {
    let query = filters.query(LineOrder::Name, LIST_MACHINES_MAX, LIST_PATIENCE)?;
    let among = filters.matches(by, LIST_PATIENCE).await?.all_machines()?;
    let part = by.service().fleet_among(&by.caller(Operation::ReadCompliance), query, among).await?;
    let (part, _) = part.ok_or_else(still_counting)?;
    Ok((part.lines.iter().map(|line| line.machine.to_string()).collect(), part.page.next.is_some()))
}

/// A fresh `report enterprise --details` of the selected computers.
pub async fn export(by: Overseer<'_>, filters: FleetFilter<'_>) -> Result<Response, ServiceError> {
    let name = format!("computers-{}.csv", UtcTime(past(filters.at)?.unwrap_or_else(now)).day());
    export_report(by, (ReportKind::EnterpriseDetails, &name), filters).await
}

/// A fresh report of the selected computers, as a file with a name.
pub async fn export_report(
    by: Overseer<'_>,
    (kind, name): (ReportKind, &str),
    filters: FleetFilter<'_>,
) -> Result<Response, ServiceError> {
    let details = filters.details()?;
    let among = filters.matches(by, LIST_PATIENCE).await?.all_machines()?;
    // A report has no filter on details and no search, so its rows are filtered here.
    let is_unfiltered = details.is_empty() && among.is_none();
    let admits = move |row: &Vec<String>| {
        let is_found =
            |machines: &BTreeSet<_>| row.first().is_some_and(|id| machines.contains(id.as_bytes()));
        details.admits_row(row) && among.as_ref().is_none_or(is_found)
    };
    let message = ReportRequest {
        report: kind.to_string(),
        filter: Some(read_filter(filters)?),
        as_of_ms: past(filters.at)?.map(|at| at.0),
        csv: is_unfiltered,
        ..ReportRequest::default()
    };
    let chunks = by.service().report(&by.caller(Operation::ReadCompliance), message).await?;
    let pieces = chunks.map_ok(move |chunk| match chunk.part {
        Some(Part::Header(header)) => {
            (csv_heading(header.columns.into_iter().map(|column| column.name).collect()), false)
        }
        Some(Part::Rows(batch)) if is_unfiltered => (batch.csv, false),
        Some(Part::Rows(batch)) => {
            (csv_rows(batch.rows.into_iter().map(|row| row.cells).filter(&admits)), false)
        }
        Some(Part::Totals(_)) => (Vec::new(), true),
        None => (Vec::new(), false),
    });
    download(by, name, pieces.boxed()).await
}

/// A name without wildcards is looked for anywhere in the names of computers.
fn read_filter(
    FleetFilter { name, status, finding, user, reason, group, .. }: FleetFilter<'_>,
) -> Result<ReportFilter, Invalid> {
    check_is_none("name", name)?;
    let list = |text: &str| text.split(',').filter(|word| !word.is_empty()).map(str::to_owned).collect();
    Ok(ReportFilter {
        group: group.to_owned(),
        statuses: list(status),
        findings: list(finding),
        reasons: list(reason),
        machine: if name.is_empty() || name.contains(['*', '?']) {
            name.to_owned()
        } else {
            format!("*{name}*")
        },
        user: given(user, |user| UserName::typed(user, Some(ANY_DOMAIN)))?
            .map(String::from)
            .unwrap_or_default(),
        ..ReportFilter::default()
    })
}
