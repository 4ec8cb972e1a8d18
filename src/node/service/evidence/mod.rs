//! The evidence for an auditor: one signed report for a period.
//!
//! Like every reading of the trail it is not audited, and works without a quorum. The report says whether it had one.

mod lists;

use std::collections::BTreeMap;

use futures_util::stream;
use serde::{Deserialize, Serialize};
use strongroom_domain::backups::backup_records;
use strongroom_domain::callers::Operation;
use strongroom_domain::callers::scope::Scope;
use strongroom_domain::computers::exemption::Exemption;
use strongroom_domain::computers::past::MachinePast;
use strongroom_domain::computers::scope::Members;
use strongroom_domain::reports::MachineFilter;
use strongroom_domain::reports::census::LineOrder;
use strongroom_domain::state::RowsExt as _;
use strongroom_domain::trail::context::PolicyVersion;
use strongroom_domain::trail::evidence::{
    BoundedList, HeldExemption, LIST_ENTRIES_MAX, Period, PeriodRecords, TextTime,
};
use strongroom_domain::trail::query::{Filter, Window};
use strongroom_domain::{approvals, audit, cluster};
use strongroom_protocol::proto::{CheckpointsRequest, EvidenceRequest, EvidenceResponse};
use strongroom_protocol::signed::evidence::EvidenceFile;
use strongroom_store::view::View;
use strongroom_values::ids::Timestamp;
use strongroom_values::words::{FindingKind, Status};

pub use self::lists::{FailingMachine, RoleHolder};
use super::audit::overtaken;
use super::authz::{Caller, stopping};
use super::chain::ChainState;
use super::report::census::read_lines;
use super::report::upkeep::Effort;
use super::{ResponseStream, Service, ServiceError, now};
use crate::raft::{NodeError, on_own_thread};

/// Exemptions that are read at a time.
const PAGE_ROWS: usize = 1_000;
/// Machines that are read through one view.
const PAGE_MACHINES: usize = 250;

/// The report in an [`EvidenceFile`].
#[derive(Debug, Serialize, Deserialize)]
pub struct EvidenceReport {
    /// The period.
    pub period: Period,
    /// The identity of the auditor who asked for it.
    pub made_for: String,
    /// Whether a quorum confirmed that the node had every record.
    pub quorum: bool,
    /// Whether two-person control is on, as of now. Its switches in the period are among the changes of access.
    pub two_person_control: bool,
    /// If records of the period have expired: the time of the last one.
    pub expired_until: Option<TextTime>,
    /// The whole chain, checked for this report, and the journals of the period that are missing.
    pub chain: ChainState,
    /// The fleet at the end of the period.
    pub fleet: FleetFigures,
    /// The machines that did not comply at the end of the period, by name.
    #[serde(default)]
    pub failing: BoundedList<FailingMachine>,
    /// The people with a profile from an invitation, as of now.
    #[serde(default)]
    pub role_holders: BoundedList<RoleHolder>,
    /// The exemptions that held at the end of the period.
    pub exempt: BoundedList<HeldExemption>,
    /// What happened in the period.
    pub records: PeriodRecords,
    /// The time of the newest verified backup of each node, as of now. The trail does not have scheduled backups.
    pub last_backups: BTreeMap<u64, TextTime>,
}

/// The numbers of machines. A status or a finding that none has is missing.
#[derive(Debug, Serialize, Deserialize)]
pub struct FleetFigures {
    /// All that were known and not retired.
    pub total: u64,
    /// By status.
    pub statuses: BTreeMap<Status, u64>,
    /// By finding.
    pub findings: BTreeMap<FindingKind, u64>,
    /// The policy of compliance that judged them, as it was at the end of the period; `null` if it is not known.
    pub policy: serde_json::Value,
}

impl Service {
    /// Makes and signs the report. The stream has one message.
    pub async fn evidence(
        &self,
        caller: &Caller,
        request: EvidenceRequest,
    ) -> Result<ResponseStream<EvidenceResponse>, ServiceError> {
        self.authorize(caller, Operation::ReadAudit)?;
        let asked_at = now();
        let period = Period::new(request.since_ms.map(Timestamp), request.until_ms.map(Timestamp), asked_at)?;
        let (service, caller, slot) = (self.clone(), caller.clone(), self.streams.audit_readers.take()?);
        let (since, until) = (period.since.0, period.until.0);
        tracing::info!(by = %caller.identity, %since, %until, "evidence is made");
        Ok(Box::pin(stream::once(async move {
            let _slot = slot;
            let work = Box::pin(service.sign_evidence(&caller, period, asked_at));
            service.draining.run_until_cancelled(work).await.unwrap_or_else(|| Err(stopping()))
        })))
    }

    async fn sign_evidence(
        &self,
        caller: &Caller,
        period: Period,
        asked_at: Timestamp,
    ) -> Result<EvidenceResponse, ServiceError> {
        let quorum = self.catch_up().await;
        let (fleet, failing) = self.fleet_at((period.until.0 < asked_at).then(|| period.end())).await?;
        let role_holders = self.role_holders(caller).await?;
        let exempt = self.exempt_at(period.end()).await?;
        let (records, expired_until) = self.records_of(period).await?;
        // After the records were read, so that the check covers all of them.
        self.follow_whole_chain().await?;
        let mut chain = self.chain_state(caller, CheckpointsRequest {}).await?;
        chain
            .missing_journals
            .retain(|journal| journal.since.0 < period.until.0 && period.since.0 <= journal.until.0);
        let backups = backup_records(&self.node.view()?)?.into_iter();
        let last_backups = backups.filter_map(|of| Some((of.node, TextTime(of.verified?.at)))).collect();
        let two_person_control = approvals::is_on(&self.node.view()?)?;
        let made_for = caller.identity.to_string();
        let report = EvidenceReport {
            period,
            made_for,
            quorum,
            two_person_control,
            expired_until,
            chain,
            fleet,
            failing,
            role_holders,
            exempt,
            records,
            last_backups,
        };
        let report = serde_json::to_string(&report)
            .map_err(|why| ServiceError::bug(format!("the node could not write the evidence file: {why}")))?;
        let cluster = cluster::cluster(&self.node.view()?)?.ok_or(NodeError::NoCluster)?.id;
        EvidenceFile::sign(&report, cluster, now(), &self.tls)
            .map(|document| EvidenceResponse { document })
            .map_err(|error| {
                let why = strongroom_util::error::chain(&error);
                ServiceError::internal(format!("the node could not sign the evidence file: {why}")).with_hint(
                    "try again with another node, and check the certificate and private key of the node \
                     that failed",
                )
            })
    }

    /// The figures and the failing machines at the time `past`, or else now.
    async fn fleet_at(
        &self,
        past: Option<Timestamp>,
    ) -> Result<(FleetFigures, BoundedList<FailingMachine>), ServiceError> {
        let kept = self.census(Effort::Report).await?;
        let is_kept = kept.is_current && past.is_none_or(|past| kept.has_past(past));
        let (census, day) = if is_kept { (kept, past) } else { (self.count(past).await?, None) };
        let node = self.node.clone();
        let sum_up = move || {
            let figures = census.select(day, &Scope::ALL, &MachineFilter::default()).figures();
            let filter = MachineFilter { statuses: vec![Status::NonCompliant], ..MachineFilter::default() };
            let page = census.select(day, &Scope::ALL, &filter).page(LineOrder::Name, &[], LIST_ENTRIES_MAX);
            let mut failing = BoundedList::default();
            for machines in page.machines.chunks(PAGE_MACHINES) {
                let lines = read_lines(&node.view()?, &Members::default(), machines, past)?;
                lines
                    .iter()
                    .filter(|line| !line.is_retired && line.matches(&filter))
                    .for_each(|line| failing.push(FailingMachine::of(line)));
            }
            // The list also counts as cut if a machine has changed since it was counted.
            failing.total = figures.statuses.get(&Status::NonCompliant).copied().unwrap_or(0);
            failing.truncated |= (failing.entries.len() as u64) < failing.total;
            let fleet = FleetFigures {
                total: figures.total(),
                statuses: figures.statuses,
                findings: figures.findings,
                policy: serde_json::to_value(census.rules().at(past).map(|then| &then.policy))
                    .unwrap_or_default(),
            };
            Ok((fleet, failing))
        };
        Ok(on_own_thread(sum_up).await?)
    }

    async fn exempt_at(&self, at: Timestamp) -> Result<BoundedList<HeldExemption>, ServiceError> {
        let (mut exempt, mut after) = (BoundedList::default(), None::<Vec<u8>>);
        loop {
            let read = move |view: &View| {
                let (page, mut held): (Vec<Exemption>, _) =
                    (view.rows(&[], after.as_deref(), PAGE_ROWS)?, Vec::new());
                for present in &page {
                    let past = MachinePast::read(view, &present.machine)?;
                    let then =
                        past.exemption(Some(present), Some(at)).and_then(|then| HeldExemption::of(then, at));
                    held.extend(
                        then.map(|then| HeldExemption { machine: present.machine.to_string(), ..then }),
                    );
                }
                Ok((held, page.last().map(|last| last.machine.row_key())))
            };
            let (held, last) = self.read_state(read).await?;
            if last.is_none() {
                return Ok(exempt);
            }
            after = last;
            held.into_iter().for_each(|held| exempt.push(held));
        }
    }

    /// The records of `period`, and the time up to which its records have expired.
    async fn records_of(&self, period: Period) -> Result<(PeriodRecords, Option<TextTime>), ServiceError> {
        let filter = Filter { since: Some(period.since.0), until: Some(period.until.0), ..Filter::default() };
        let times = filter.clone();
        let begin = move |view: &View| {
            let whole = Window { after: 0, to: audit::heads(view)?.audit.sequence };
            Ok((whole.within(view, &times)?, audit::audit_expiry(view)?.reaches_into(times.since)))
        };
        let (mut window, expired_until) = self.read_state(begin).await?;
        let mut records = PeriodRecords::default();
        while !window.is_empty() {
            let filter = filter.clone();
            let read = move |view: &View| {
                let (mut rest, is_overtaken) = (window, window.is_overtaken(view)?);
                Ok((rest.next_records(view, &filter, false)?, rest, is_overtaken))
            };
            let (page, rest, is_overtaken) = self.read_state(read).await?;
            if is_overtaken {
                return Err(overtaken());
            }
            window = rest;
            let mut explained = Vec::with_capacity(page.len());
            for record in page {
                let before = match PolicyVersion::set_by(&record.event) {
                    Some((version, _)) => self.find_policy(version.previous(), record.sequence).await?,
                    None => None,
                };
                explained.push((record, before));
            }
            let add = move |view: &View| {
                for (record, before) in &explained {
                    records.include(view, record, before.as_deref())?;
                }
                Ok(records)
            };
            records = self.read_state(add).await?;
        }
        Ok((records, expired_until.map(TextTime)))
    }
}
