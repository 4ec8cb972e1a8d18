//! The censuses that a node keeps, so that a page about a million machines needs no pass over them.
//!
//! The figures are in memory, and the lines in a temporary file, the most urgent first. A small fleet is counted
//! again whenever the state has changed. A large one is counted in the background, while the last census is shown.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use strongroom_domain::compliance::CompliancePolicy;
use strongroom_domain::ids::{MachineId, Timestamp};
use strongroom_domain::lookup;
use strongroom_domain::policy::Operation;
use strongroom_domain::reports::census::{COURSE_WEEKS, Census, LineOrder, MachineLine, MachinePortrait};
use strongroom_domain::reports::groups::{Combination, GroupCensus};
use strongroom_domain::reports::{Bundle, MachineFilter, MachineQuery};
use strongroom_domain::rotation::MachineKeyState;
use strongroom_domain::scope::Scope;
use strongroom_domain::sources::SecretRecord;
use strongroom_store::spool::SpoolFile;
use strongroom_store::spool::machines::MachineSink;
use strongroom_store::spool::sort::Sorter;
use strongroom_store::{StoreError, format};
use strongroom_util::mutex::lock;
use tokio::time::{sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::{ReportSource, SourceData, names_users};
use crate::raft::{NodeError, on_own_thread};
use crate::service::authz::Caller;
use crate::service::authz::stopping;
use crate::service::serving::spawn;
use crate::service::{Service, ServiceError, now};

/// Most censuses of past days that are kept beside that of today. The oldest one is dropped first.
const PAST_DAYS_MAX: usize = 3;
/// A census that took no longer than this is taken again after every change.
const QUICK: Duration = Duration::from_millis(100);
/// Longest wait for a new census. A visitor does not wait if the last one took longer.
const QUICK_PATIENCE: Duration = Duration::from_secs(1);
/// A slower census is good for this many times as long as it took, which bounds its share of the node's time.
const REST_FACTOR: u32 = 20;
/// The same for all times in the past together: a census of another one waits that long.
const PAST_REST_FACTOR: u32 = 2;
/// How long a census of an unchanged state is good: reports grow stale by time alone.
const UNCHANGED_FOR: Duration = Duration::from_secs(60);
/// Visitors are warned of a census of this age. A live fleet changes all the time, and is counted hourly.
const OUTDATED_AFTER: Duration = Duration::from_secs(2 * 3_600);
/// Largest fleet whose list is read to its end only to count the matches: about 50 ms.
const COUNTED_MACHINES_MAX: u64 = 50_000;

/// The censuses of a node. Clones share them.
#[derive(Clone, Default)]
pub struct Censuses {
    /// By the time in the past, or `None` for the present.
    kept: Arc<Mutex<BTreeMap<Option<Timestamp>, Arc<KeptCensus>>>>,
    /// Held during a count. It keeps the error of the last one for a visitor who has not waited for it.
    counting: Arc<tokio::sync::Mutex<Option<(Instant, ServiceError)>>>,
}

/// A finished census.
pub struct KeptCensus {
    /// The figures of all machines.
    pub figures: Census,
    /// Those of the groups.
    pub groups: GroupCensus,
    /// The time that they describe.
    pub at: Timestamp,
    /// The last entry in the state that was counted.
    pub index: u64,
    lines: SpoolFile,
    began: Instant,
    took: Duration,
    /// Why the last attempt at a newer one failed.
    fault: Mutex<Option<String>>,
}

/// Asks for the figures of the fleet, and one page of its list.
pub struct FleetQuery {
    /// A time in the past, or `None` for the present.
    pub past: Option<Timestamp>,
    /// The machines in the list.
    pub filter: MachineFilter,
    /// The only group in the figures and the list; empty for all machines of the caller.
    pub group: String,
    /// Their order.
    pub order: LineOrder,
    /// The sort key of the last line on the page before; empty for the first page.
    pub after: Vec<u8>,
    /// Most lines.
    pub limit: usize,
    /// Longest wait if the node keeps no census of that time.
    pub patience: Duration,
}

/// The answer to a [`FleetQuery`].
pub struct FleetPart {
    /// The whole census.
    pub census: Arc<KeptCensus>,
    /// The figures of the caller's machines, or of the group in the query.
    pub figures: Census,
    /// The figures of each group that the caller reaches.
    pub groups: Vec<(String, Census)>,
    /// The page of the list.
    pub list: FleetLines,
}

/// A page of the list of machines.
pub struct FleetLines {
    /// The first lines after [`FleetQuery::after`].
    pub lines: Vec<MachineLine>,
    /// The sort keys of the last lines up to there, at most [`FleetQuery::limit`].
    pub before: BTreeSet<Vec<u8>>,
    /// The number of machines that pass the filter, unless counting them would delay the answer.
    pub matches: Option<u64>,
}

impl Service {
    /// A census with some of its lines; `None` while the first one of that time is being taken.
    ///
    /// # Errors
    /// As [`Service::authorize`]; `RESOURCE_EXHAUSTED` if the node has no disk or no slot for it.
    pub async fn fleet(
        &self,
        caller: &Caller,
        request: FleetQuery,
    ) -> Result<Option<FleetPart>, ServiceError> {
        let members = self.authorize_within(caller, Operation::ReadCompliance)?;
        let (role, policy, node) = (caller.identity.role, self.policy()?, self.node.clone());
        let mut query = request;
        let scope = members.scope().clone().narrowed(&query.group, &policy)?;
        let Some(census) = self.census(query.past, query.patience).await? else { return Ok(None) };
        query.filter.domains = policy.domains;
        let (slot, unwanted) = (self.streams.lists.take()?, self.draining.child_token());
        let _until_the_caller_leaves = unwanted.clone().drop_guard();
        let list = move || {
            let (mut list, _slot) = (census.select(&query, &scope, &unwanted)?, slot);
            let view = node.view()?;
            for line in std::mem::take(&mut list.lines) {
                // A machine may have left the caller's groups since the census.
                list.lines.extend(members.has(&view, &line.machine)?.then_some(line));
            }
            list.lines.iter_mut().filter(|_| !names_users(role)).for_each(|line| line.users.clear());
            let (figures, groups) = (census.groups.figures(&scope), census.groups.by_group(members.scope()));
            Ok(Some(FleetPart { census, figures, groups, list }))
        };
        Ok(on_own_thread(list).await?)
    }

    /// One machine as it is now, or at a time in the past, with its stored rows.
    ///
    /// # Errors
    /// As [`Service::authorize`]; `NOT_FOUND` if it was unknown then.
    pub async fn portrait(
        &self,
        caller: &Caller,
        request: (MachineId, Option<Timestamp>),
    ) -> Result<(MachinePortrait, Box<Bundle>), ServiceError> {
        let members = self.authorize_within(caller, Operation::ReadCompliance)?;
        let role = caller.identity.role;
        let (machine, past) = request;
        let ReportSource { data: SourceData::Machine(mut bundle), policy, .. } =
            self.one_machine(members, machine).await?
        else {
            return Err(ServiceError::internal("one machine was read as something else"));
        };
        if !names_users(role) {
            bundle.machine.users.clear();
            bundle.compliance.iter_mut().for_each(|record| record.report.users.clear());
        }
        let portrait = MachinePortrait::of(&bundle, &MachineQuery::of_all(past, now()), &policy);
        Ok((
            portrait.ok_or_else(|| ServiceError::not_found("the machine was not known at that time"))?,
            bundle,
        ))
    }

    /// When a person first saw the secret of a key. Its own history also has the times at which a new key was asked for.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn shown_at(&self, known: &MachineKeyState) -> Result<Option<Timestamp>, ServiceError> {
        // The keys of a report have no fingerprints.
        let view = self.node.view()?;
        let secret = lookup::key(&view, known.key.id)?.map(|key| SecretRecord::read(&view, key.fingerprint));
        let secret = secret.transpose()?.filter(|secret| !secret.keys.is_empty());
        Ok(secret.map_or(known.history.disclosed_at, |secret| secret.seen_at))
    }

    /// Why a visitor must not take this census for the state of things, if there is a reason.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn why_outdated(&self, census: &KeptCensus) -> Result<Option<String>, ServiceError> {
        let is_old = !census.is_current(self.node.applied()) && census.began.elapsed() > OUTDATED_AFTER;
        let has_old_rules = census.figures.policy != lookup::compliance_policy(&self.node.view()?)?
            || !census.groups.is_by(&self.policy()?);
        Ok(match &*lock(&census.fault) {
            Some(fault) => Some(format!("the node cannot count again: {fault}")),
            None if has_old_rules => Some("the policy has changed: look again in a minute".to_owned()),
            None if census.groups.is_cut => {
                Some("the groups overlap in too many ways to count them all".to_owned())
            }
            None => is_old.then(|| "newer ones are being counted: look again in a minute".to_owned()),
        })
    }

    /// The census of that time. If it is out of date, a new one begins.
    pub(in crate::service) async fn census(
        &self,
        past: Option<Timestamp>,
        patience: Duration,
    ) -> Result<Option<Arc<KeptCensus>>, ServiceError> {
        let kept = || lock(&self.censuses.kept).get(&past).cloned();
        let (applied, policy) = (self.node.applied(), lookup::compliance_policy(&self.node.view()?)?);
        let reveals = self.policy()?;
        let is_current = |census: &KeptCensus| {
            census.figures.policy == policy && census.groups.is_by(&reveals) && census.is_current(applied)
        };
        let patience = match kept() {
            Some(census) if is_current(&census) => return Ok(Some(census)),
            Some(census) if census.took <= QUICK_PATIENCE => QUICK_PATIENCE,
            Some(_) => Duration::ZERO,
            None => patience,
        };
        let count = async {
            if let Some(rested) =
                self.censuses.rested_from_the_past().filter(|at| past.is_some() && *at > Instant::now())
            {
                sleep_until(rested.into()).await;
            }
            let mut failure = self.censuses.counting.clone().lock_owned().await;
            if kept().is_some_and(|census| is_current(&census)) {
                return Ok(());
            }
            if let Some((_, why)) = failure.as_ref().filter(|(until, _)| Instant::now() < *until) {
                return Err(why.clone());
            }
            let (service, began, last) = (self.clone(), Instant::now(), kept());
            let task = spawn(async move {
                let counted = service
                    .draining
                    .run_until_cancelled(service.count(past))
                    .await
                    .unwrap_or_else(|| Err(stopping()));
                if let (Err(why), Some(last)) = (&counted, last) {
                    tracing::warn!(why = why.message(), "the fleet cannot be counted again");
                    *lock(&last.fault) = Some(why.message().to_owned());
                }
                let until = Instant::now() + began.elapsed() * 2;
                *failure = counted.clone().err().map(|why| (until, why));
                counted
            });
            task.await.map_err(|panic| ServiceError::internal(panic.to_string()))?
        };
        match (timeout(patience, count).await, kept()) {
            (Ok(Err(why)), None) => Err(why),
            (_, census) => Ok(census),
        }
    }

    async fn count(&self, past: Option<Timestamp>) -> Result<(), ServiceError> {
        let (began, query, spool) =
            (Instant::now(), MachineQuery::of_all(past, now()), self.node.maintenance.reports.spool());
        let (sink, position) = self
            .node
            .maintenance
            .reports
            .take_course(spool.clone(), query.weeks_before(COURSE_WEEKS))
            .await?;
        let draining = self.draining.clone();
        let census = on_own_thread(move || {
            let mut groups = GroupCensus::new(Census::new(&query, policy_in(&sink)?), &sink.reveals()?);
            let mut sorter = Sorter::new(spool.clone());
            for bundle in sink.bundles()? {
                check_is_wanted(&draining)?;
                if let Some(counted) = groups.add(&bundle?) {
                    sorter.push(&counted.1.sort_key(LineOrder::Urgency), &format::encode(&counted))?;
                }
            }
            let mut lines = spool.file()?;
            sorter
                .finish()?
                .try_for_each(|record| record.and_then(|(key, line)| lines.write(&key, &line)))?;
            Ok(KeptCensus {
                figures: groups.figures(&Scope::ALL),
                groups,
                at: query.at,
                index: position.index,
                lines: lines.finish()?,
                began,
                took: began.elapsed(),
                fault: Mutex::default(),
            })
        })
        .await?;
        let mut kept = lock(&self.censuses.kept);
        kept.insert(past, census.into());
        let days: Vec<_> =
            kept.iter().filter(|(day, _)| day.is_some()).map(|(day, census)| (census.began, *day)).collect();
        if let Some((_, oldest)) = days.iter().min().filter(|_| days.len() > PAST_DAYS_MAX) {
            kept.remove(oldest);
        }
        Ok(())
    }
}

impl Censuses {
    fn rested_from_the_past(&self) -> Option<Instant> {
        let kept = lock(&self.kept);
        let past = kept.iter().filter(|(day, _)| day.is_some());
        past.map(|(_, census)| census.began + census.took * PAST_REST_FACTOR).max()
    }
}

impl KeptCensus {
    fn is_current(&self, applied: u64) -> bool {
        let age = self.began.elapsed();
        (self.took > QUICK && age < self.took * REST_FACTOR) || (self.index >= applied && age < UNCHANGED_FOR)
    }

    /// The first lines after `query.after`. Any order but that of the file takes a pass over all of it. Blocks.
    fn select(
        &self,
        query: &FleetQuery,
        scope: &Scope,
        unwanted: &CancellationToken,
    ) -> Result<FleetLines, NodeError> {
        let (is_in_order, mut first) = (query.order == LineOrder::Urgency, BTreeMap::new());
        let (mut before, mut matches, is_in_scope) = (BTreeSet::new(), Some(0), self.groups.selecting(scope));
        let total: u64 = self.figures.course.last().map_or(0, |(_, counts)| counts.values().sum());
        for record in self.lines.reader() {
            check_is_wanted(unwanted)?;
            let (groups, line): (Combination, MachineLine) = format::decode(&record?.1)?;
            if !is_in_scope(&groups) || !line.matches(&query.filter) {
                continue;
            }
            matches = matches.map(|count| count + 1);
            let key = line.sort_key(query.order);
            if key > query.after {
                first.insert(key, line);
            } else if before.insert(key) && before.len() > query.limit {
                before.pop_first();
            }
            if first.len() > query.limit {
                first.pop_last();
            } else if is_in_order && first.len() == query.limit && total > COUNTED_MACHINES_MAX {
                matches = None;
                break;
            }
        }
        Ok(FleetLines { lines: first.into_values().collect(), before, matches })
    }
}

pub(super) fn policy_in(sink: &MachineSink) -> Result<CompliancePolicy, NodeError> {
    let stored = sink.policy().map(|record| CompliancePolicy::stored(&record.policy)).transpose()?;
    Ok(stored.unwrap_or_default().with_members(&sink.reveals()?))
}

/// Ends a pass on a thread of its own, which does not notice that its future is dropped.
pub(super) fn check_is_wanted(unwanted: &CancellationToken) -> Result<(), StoreError> {
    if unwanted.is_cancelled() { Err(StoreError::Closed) } else { Ok(()) }
}
