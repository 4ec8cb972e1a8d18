//! Reports from this node's replica.
//!
//! The enterprise report and the findings of the present come from the node's census, if that has every change.
//!
//! For other reports, one pass over the database copies all that is needed, as of one index
//! ([`Node::take_machines`](crate::raft::Node)). After that only temporary files are read, as fast as the
//! client reads the report. One machine is in memory at a time. Rows that are sorted by another column are
//! sorted on disk.
//!
//! The recovery audit instead reads the audit trail page by page, up to its end when the report began.
//! Records never change, so the pages belong to one state.

pub mod census;
pub(crate) mod fleet_search;
pub mod migration;
pub mod preview;
mod query;
mod send;
pub(super) mod upkeep;

use std::sync::Arc;

use strongroom_domain::callers::{Operation, must_name_user};
use strongroom_domain::compliance::ReportRules;
use strongroom_domain::computers::names::find_by_name;
use strongroom_domain::computers::scope::Members;
use strongroom_domain::reports::{Bundle, Cell, Column, MachineQuery, ReportBuilder, ReportKind};
use strongroom_domain::state::StateError;
use strongroom_domain::trail::query::{Filter, Window};
use strongroom_domain::{audit, computers, policy};
use strongroom_protocol::proto::{
    Freshness, ReportChunk, ReportColumn, ReportHeader, ReportRequest, ReportRow,
};
use strongroom_store::spool::Spool;
use strongroom_store::view::View;
use strongroom_values::ids::{Invalid, LogPosition, MachineId, Role, Timestamp};

use self::census::KeptCensus;
use self::query::ReportQuery;
pub use self::query::machine_filter;
use self::send::ReportSender;
use self::upkeep::Effort;
use super::authz::Caller;
use super::error::unknown_machine;
use super::serving::{ResponseStream, Serving, spawn};
use super::{Service, ServiceError, now, wire};
use crate::disk::machines::MachineSink;

/// Batches of rows that are prepared before the client asks for them.
const BATCHES_AHEAD: usize = 2;
/// Most reports at once: each takes a pass over the database, disk space and a thread.
pub const REPORTS_MAX: usize = 4;
/// Most lists of machines that are read from a census at once.
pub(super) const LISTS_MAX: usize = 8;

/// The data of a report, and the state it belongs to.
struct ReportSource {
    data: SourceData,
    rules: ReportRules,
    position: LogPosition,
}

enum SourceData {
    Machine(Box<Bundle>),
    Machines(Box<MachineSink>),
    Census(Arc<KeptCensus>),
    /// With the time of the last expired record, if the period of the report begins before it.
    AuditTrail(Window, Option<Timestamp>),
}

impl ReportSource {
    /// Data that was read from `view`, for a report of the time `past` or of the present.
    fn of_view(data: SourceData, view: &View, past: Option<Timestamp>) -> Result<Self, StateError> {
        Ok(Self {
            data,
            rules: ReportRules::read_for(view, past)?,
            position: view.position().unwrap_or_default(),
        })
    }
}

/// A machine, and its rows in the computer report.
pub(super) struct ComputerReport {
    pub bundle: Box<Bundle>,
    pub rows: Vec<ReportRow>,
}

impl Service {
    /// Starts a report. The recovery audit is made from the audit trail, so it takes the permission to read
    /// that.
    pub async fn report(
        &self,
        caller: &Caller,
        request: ReportRequest,
    ) -> Result<ResponseStream<ReportChunk>, ServiceError> {
        let kind: ReportKind = request.report.parse()?;
        let operation = match kind {
            ReportKind::RecoveryAudit => Operation::ReadAudit,
            _ => Operation::ReadCompliance,
        };
        let members = self.authorize_within(caller, operation)?;
        let policy = policy::policy(&self.node.view()?)?;
        let group = request.filter.as_ref().map_or("", |filter| &filter.group);
        let mut query = ReportQuery::read(kind, names_users(caller.identity.role), members, &request)?;
        match query.machines.past().filter(|_| !group.is_empty()) {
            Some(past) => {
                query.machines.filter.former_group = Some(self.former_group(&query.members, group, past)?)
            }
            None => query.members = query.members.narrowed(group, &policy)?,
        }
        query.machines.filter.domains = policy.domains;
        let (serving, answers) = Serving::begin(self, caller, self.streams.reports.take()?, BATCHES_AHEAD);
        self.node.wait_applied(request.min_index).await?;
        let freshness = self.fresh(request.consistency).await?;
        tracing::info!(by = %caller.identity, report = %kind, "a report is made");
        let sender = ReportSender::new(self.clone(), serving, query.order, request.csv);
        spawn(sender.run(query, freshness));
        Ok(answers)
    }

    /// Checks that the caller, who reaches `members`, may select `group`, and that its members at the time `past` are known.
    fn former_group(&self, members: &Members, group: &str, past: Timestamp) -> Result<String, ServiceError> {
        let rules = ReportRules::read_for(&self.node.view()?, Some(past))?;
        if members.scope().covers(group)
            && let Some(group) = rules.at(Some(past)).and_then(|then| then.group_called(group))
        {
            return Ok(group.to_owned());
        }
        let why = "No group of this name is known for that time. Check the name, choose a later time, or leave the group out.";
        Err(Invalid::new("group", why).into())
    }

    async fn report_source(&self, query: &ReportQuery, spool: &Spool) -> Result<ReportSource, ServiceError> {
        match (query.machines.kind, &query.machine) {
            (ReportKind::RecoveryAudit, _) => {
                let filter = Filter { since: query.recovery.since, ..Filter::default() };
                let read = move |view: &View| {
                    let head = audit::heads(view)?.audit.sequence;
                    // Only the beginning of the trail can be found by time. A record carries the time at
                    // which it was written, which may be long after the reveal it tells of.
                    let window = Window { after: 0, to: head }.within(view, &filter)?;
                    let expired_until = audit::audit_expiry(view)?.reaches_into(filter.since);
                    Ok(ReportSource::of_view(SourceData::AuditTrail(window, expired_until), view, None)?)
                };
                Ok(self.read_state(read).await?)
            }
            (_, Some(machine)) => {
                self.one_machine(query.members.clone(), machine.clone(), query.machines.past()).await
            }
            (kind, None) => {
                if query.is_of_now
                    && KeptCensus::has_report(kind)
                    && let Some(census) = self.exact_census(&query.members).await?
                {
                    let (rules, position) = (census.rules().clone(), census.position);
                    return Ok(ReportSource { data: SourceData::Census(census), rules, position });
                }
                let (sink, position) =
                    self.node.maintenance.reports.take_machines(spool.clone(), query.machines.past()).await?;
                Ok(ReportSource {
                    rules: sink.rules()?,
                    data: SourceData::Machines(Box::new(sink)),
                    position,
                })
            }
        }
    }

    /// The census, if it says exactly what a pass over the machines of `members` would.
    async fn exact_census(&self, members: &Members) -> Result<Option<Arc<KeptCensus>>, ServiceError> {
        if members.has_partial_groups() {
            return Ok(None);
        }
        let census = self.census(Effort::Report).await?;
        let lacks_groups = census.has_too_many_combinations() && members.is_limited();
        Ok((census.is_current && !lacks_groups).then_some(census))
    }

    async fn one_machine(
        &self,
        members: Members,
        id: MachineId,
        past: Option<Timestamp>,
    ) -> Result<ReportSource, ServiceError> {
        let unknown = unknown_machine(&id);
        let read = move |view: &View| {
            // The caller may know the machine by the name that it gives itself.
            let Some(id) = find_by_name(&members.over(view), &id)?.into_iter().next() else {
                return Ok(None);
            };
            let Some(machine) = computers::machine(view, &id)? else { return Ok(None) };
            let bundle = Box::new(Bundle::read(view, machine)?);
            Ok(Some(ReportSource::of_view(SourceData::Machine(bundle), view, past)?))
        };
        self.read_state(read).await?.ok_or(unknown)
    }

    /// One machine, as in the computer report.
    pub(super) async fn computer(
        &self,
        members: Members,
        id: MachineId,
        as_of: Option<Timestamp>,
        names_users: bool,
    ) -> Result<ComputerReport, ServiceError> {
        let ReportSource { data: SourceData::Machine(mut bundle), rules, .. } =
            self.one_machine(members, id, as_of).await?
        else {
            return Err(ServiceError::bug("the node read the wrong kind of data for this computer"));
        };
        let query = MachineQuery {
            kind: ReportKind::Computer,
            at: as_of.unwrap_or_else(now),
            as_of: as_of.is_some(),
            filter: Default::default(),
            stale_days: None,
            names_users,
        };
        if let Some(record) = bundle.machine.report.as_mut().filter(|_| !names_users) {
            record.report.users.clear();
        }
        let rows = ReportBuilder::new(query, rules).add(&bundle);
        let rows = rows.into_iter().map(|row| ReportRow { cells: cells(row) }).collect();
        Ok(ComputerReport { bundle, rows })
    }
}

fn header(query: &MachineQuery, source: &ReportSource, freshness: Freshness) -> ReportHeader {
    ReportHeader {
        report: query.kind.to_string(),
        // Of the entry the report was made at. The node may have applied more since.
        freshness: Some(Freshness {
            applied: source.position.index,
            term: source.position.term,
            ..freshness
        }),
        at_ms: match &source.data {
            SourceData::Census(census) => census.at.0,
            _ => query.at.0,
        },
        as_of: query.as_of,
        policy_version: source.rules.at(query.past()).map_or(0, |then| then.version),
        columns: columns(query.kind),
        expired_until_ms: match source.data {
            SourceData::AuditTrail(_, expired_until) => expired_until.map(|at| at.0),
            _ => None,
        },
    }
}

/// Whether `role` may learn who uses a machine. A role that must name a user to see a key may not.
pub(super) fn names_users(role: Role) -> bool {
    !must_name_user(role)
}

/// The columns of a report.
pub(super) fn columns(kind: ReportKind) -> Vec<ReportColumn> {
    let column = |column: &Column| ReportColumn {
        name: column.name.to_owned(),
        kind: column.kind.as_str().to_owned(),
        of_machine: column.of_machine,
    };
    kind.columns().iter().map(column).collect()
}

/// The rows of one machine, with the columns about the machine itself left blank in all but the first. So the
/// rows are no larger than the stored machine, and fit in one message.
pub(super) fn without_repeats(mut rows: Vec<ReportRow>) -> Vec<ReportRow> {
    for row in rows.iter_mut().skip(1) {
        let cells = ReportKind::Computer.columns().iter().zip(&mut row.cells);
        cells.filter(|(column, _)| column.of_machine).for_each(|(_, cell)| cell.clear());
    }
    rows
}

fn cells(row: Vec<Cell>) -> Vec<String> {
    row.into_iter().map(Cell::into_text).collect()
}
