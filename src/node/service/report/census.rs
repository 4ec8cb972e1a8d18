//! The figures of the fleet and pages of its list, from the node's [census](strongroom_domain::reports::kept). What that
//! does not keep takes a pass: over all machines for a past time within a day or with other groups or users, and over their reports for that order in the past.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use strongroom_domain::callers::Operation;
use strongroom_domain::compliance::ReportRules;
use strongroom_domain::computers::scope::Members;
use strongroom_domain::keys::StoredKey;
use strongroom_domain::keys::sources::SecretRecord;
use strongroom_domain::reports::census::{LineOrder, MachineLine, MachinePortrait, TREND_WEEKS};
use strongroom_domain::reports::kept::{DetailCounts, DetailFilter, Figures, ListPage};
use strongroom_domain::reports::{Bundle, Condition, MachineFilter, MachineQuery};
use strongroom_domain::state::StateError;
use strongroom_domain::{computers, policy};
use strongroom_store::StoreError;
use strongroom_store::view::View;
use strongroom_values::ids::{MachineId, Timestamp};
use strongroom_values::words::Status;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

pub use super::upkeep::Censuses;
use super::upkeep::Effort;
use super::{ReportSource, SourceData, names_users};
use crate::raft::{NodeError, on_own_thread};
use crate::service::authz::{Caller, stopping};
use crate::service::serving::spawn;
use crate::service::{Service, ServiceError, now};
pub use strongroom_domain::reports::kept::KeptCensus;

/// In a fleet of more machines, the count of a past time is not repeated for each change.
const SMALL_FLEET_MAX: usize = 16_384;
/// How often a visitor looks whether the first count is done.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Asks for the figures of the fleet, and one page of its list.
pub struct FleetQuery {
    /// A time in the past, or `None` for the present.
    pub past: Option<Timestamp>,
    /// The machines in the list.
    pub filter: MachineFilter,
    /// Their model, and the error of their agent. It must be empty for the past.
    pub details: DetailFilter,
    /// The only group in the figures and the list; empty for all machines of the caller.
    pub group: String,
    /// Their order.
    pub order: LineOrder,
    /// The sort key of the last line on the page before; empty for the first page.
    pub after: Vec<u8>,
    /// Most lines.
    pub limit: usize,
    /// Longest wait for a count of the fleet.
    pub patience: Duration,
}

/// The answer to a [`FleetQuery`].
pub struct FleetPart {
    /// The census that it is from.
    pub census: Arc<KeptCensus>,
    /// The time that it describes.
    pub at: Timestamp,
    /// The figures of the caller's machines, or of the group in the query.
    pub figures: Figures,
    /// Their statuses in the weeks before, the oldest first.
    pub course: Vec<(Timestamp, BTreeMap<Status, u64>)>,
    /// The figures of each group that the caller reaches.
    pub groups: BTreeMap<String, Figures>,
    /// The models and errors of the machines in the figures; none for the past.
    pub details: DetailCounts,
    /// The page of the list.
    pub page: ListPage,
    /// The lines of its machines.
    pub lines: Vec<MachineLine>,
}

impl FleetPart {
    /// Why a visitor must not take this for the state of things, if there is a reason.
    pub fn why_outdated(&self) -> Option<&'static str> {
        why_outdated(&self.census)
    }
}

pub(crate) fn why_outdated(census: &KeptCensus) -> Option<&'static str> {
    if !census.is_current {
        return Some("the totals are being recalculated. Look again in a minute");
    }
    census.has_too_many_combinations().then_some(
        "the policy groups overlap in too many combinations to count them all. Use fewer overlapping groups",
    )
}

impl Service {
    /// The figures and a page of the list; `None` while the fleet is being counted.
    ///
    /// # Errors
    /// As [`Service::authorize`]; `RESOURCE_EXHAUSTED` if the node has no disk or no slot for it.
    pub async fn fleet(
        &self,
        caller: &Caller,
        request: FleetQuery,
    ) -> Result<Option<FleetPart>, ServiceError> {
        Ok(self.fleet_among(caller, request, None).await?.map(|(part, _)| part))
    }

    /// As [`Service::fleet`], with the number of machines in each condition. `among` limits the list to the machines with these
    /// row keys, and includes the retired ones.
    pub(crate) async fn fleet_among(
        &self,
        caller: &Caller,
        request: FleetQuery,
        among: Option<BTreeSet<Vec<u8>>>,
    ) -> Result<Option<(FleetPart, BTreeMap<Condition, u64>)>, ServiceError> {
        let members = self.authorize_within(caller, Operation::ReadCompliance)?;
        let (role, node) = (caller.identity.role, self.node.clone());
        let policy = policy::policy(&node.view()?)?;
        let FleetQuery { past, mut filter, details, group, order, after, limit, patience } = request;
        let scope = members.scope().clone().narrowed(&group, &policy)?;
        filter.domains = policy.domains;
        let Some(kept) = self.whole_census(patience).await? else { return Ok(None) };
        let is_by_report = matches!(order, LineOrder::OldestReport | LineOrder::NewestReport);
        // During a recount, the census lacks the numbers by which the times of reports are found.
        let needs_pass = past.is_some_and(|past| {
            (is_by_report && kept.is_recounted)
                || !kept.has_past(past)
                || !kept.has_groups_of(past)
                || filter.user.is_some()
        });
        let (census, day) = match past {
            Some(past) if is_by_report || needs_pass => {
                let Ok(counted) = timeout(patience, self.count_once(past, &kept, needs_pass)).await else {
                    return Ok(None);
                };
                let census = counted?;
                let day = (census.at != past).then_some(past);
                (census, day)
            }
            _ => (kept.clone(), past),
        };
        let slot = self.streams.lists.take()?;
        let list = move || {
            let _slot = slot;
            let selection = census.select(day, &scope, &filter).with_details(details.clone());
            let selection = match &among {
                Some(machines) => selection.among(machines),
                None => selection,
            };
            let mut page = selection.page(order, &after, limit);
            let mut lines = read_lines(&node.view()?, &members, &page.machines, past)?;
            // A census that lacks changes may list others.
            let has_details = |line: &MachineLine| {
                let error = line.error.as_deref().unwrap_or_default();
                past.is_some() || details.admits([line.verdict.status.as_str(), &line.model, error])
            };
            lines.retain(|line| among.is_some() || !line.is_retired);
            lines.retain(|line| line.matches(&filter) && has_details(line));
            let has_others = members.is_limited()
                && (members.has_partial_groups()
                    || past.is_some_and(|past| !kept.has_groups_of(past))
                    || !(kept.is_current && census.position >= kept.position));
            if has_others {
                // A sort key has the id of its machine, which may be outside the caller's groups.
                page.previous.iter_mut().for_each(Vec::clear);
                page.next = page.next.and(lines.last()).map(|last| last.sort_key(order));
                // With a filter, the count would describe one of those machines.
                page.matches.take_if(|_| past.is_some());
            }
            for line in lines.iter_mut().filter(|_| !names_users(role)) {
                line.users.clear();
                line.user_names.clear();
            }
            let (at, figures, course) = (selection.at(), selection.figures(), selection.trend());
            let groups = selection.by_group(members.scope());
            let details = match past {
                None if has_others => DetailCounts { is_partial: true, ..DetailCounts::default() },
                None => census.select(None, &scope, &MachineFilter::default()).count_details(),
                Some(_) => DetailCounts::default(),
            };
            let conditions = Condition::ALL.map(|condition| (condition, selection.count_in(condition)));
            let part =
                FleetPart { census: census.clone(), at, figures, course, groups, details, page, lines };
            Ok(Some((part, conditions.into())))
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
        let ReportSource { data: SourceData::Machine(mut bundle), rules, .. } =
            self.one_machine(members, machine, past).await?
        else {
            return Err(ServiceError::bug("the node read the wrong kind of data for this computer"));
        };
        let portrait = MachinePortrait::of(&bundle, &MachineQuery::of_all(past, now()), &rules);
        let mut portrait = portrait.ok_or_else(|| {
            ServiceError::not_found("the computer was not known at that time")
                .with_hint("choose a later time")
        })?;
        if !names_users(role) {
            portrait.line.users.clear();
            portrait.line.user_names.clear();
            bundle.machine.access.assignments.clear();
            bundle.machine.report.iter_mut().for_each(|record| record.report.users.clear());
        }
        Ok((portrait, bundle))
    }

    /// When a key first counted as disclosed: by a reveal, the removal of a user, or an import. Its own history also has
    /// the times at which a new key was asked for.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn shown_at(&self, known: &StoredKey) -> Result<Option<Timestamp>, ServiceError> {
        // The keys of a report have no fingerprints.
        let view = self.node.view()?;
        let secret =
            computers::key(&view, known.key.id)?.map(|key| SecretRecord::read(&view, key.fingerprint));
        let secret = secret.transpose()?.filter(|secret| !secret.keys.is_empty());
        Ok(secret.map_or(known.history.disclosed_at, |secret| secret.seen_at))
    }

    /// The node's census, as current as `effort` makes it.
    pub(in crate::service) async fn census(&self, effort: Effort) -> Result<Arc<KeptCensus>, NodeError> {
        let service = self.clone();
        on_own_thread(move || Ok(service.caught_up(effort))).await
    }

    /// The node's census, unless it still lacks machines after `patience`.
    pub(super) async fn whole_census(
        &self,
        patience: Duration,
    ) -> Result<Option<Arc<KeptCensus>>, NodeError> {
        self.census_that(patience, |census| census.is_whole).await
    }

    /// The node's census, unless it is still not fit after `patience`.
    pub(in crate::service) async fn census_that(
        &self,
        patience: Duration,
        is_fit: impl Fn(&KeptCensus) -> bool,
    ) -> Result<Option<Arc<KeptCensus>>, NodeError> {
        let began = Instant::now();
        loop {
            let census = self.census(Effort::Visit).await?;
            if is_fit(&census) || began.elapsed() >= patience || self.draining.is_cancelled() {
                return Ok(is_fit(&census).then_some(census));
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// The count of the time `past` if it `needs_pass`, or else the census with the reports of then. It goes on if the caller
    /// leaves, and serves the next pages too. A small fleet is counted again if it has changed.
    async fn count_once(
        &self,
        past: Timestamp,
        kept: &Arc<KeptCensus>,
        needs_pass: bool,
    ) -> Result<Arc<KeptCensus>, ServiceError> {
        let mut last = self.censuses.past.clone().lock_owned().await;
        if let Some((_, at, census)) = last.as_ref()
            && (*at, census.rules()) == (past, kept.rules())
            && (!needs_pass || census.at == past)
            && (census.is_current || !kept.is_current)
            && (census.position >= kept.position || kept.machines() > SMALL_FLEET_MAX)
        {
            return Ok(census.clone());
        }
        let (service, kept) = (self.clone(), kept.clone());
        let count = spawn(async move {
            *last = None;
            let count = async {
                if needs_pass {
                    service.count(Some(past)).await
                } else {
                    service.read_reports(past, kept).await
                }
            };
            let census =
                service.draining.run_until_cancelled(count).await.unwrap_or_else(|| Err(stopping()))?;
            *last = Some((Instant::now(), past, census.clone()));
            Ok(census)
        });
        count.await.map_err(|panic| ServiceError::bug(format!("counting the computers failed: {panic}")))?
    }

    async fn read_reports(
        &self,
        past: Timestamp,
        kept: Arc<KeptCensus>,
    ) -> Result<Arc<KeptCensus>, ServiceError> {
        let (slot, node, draining) = (self.streams.reports.take()?, self.node.clone(), self.draining.clone());
        let read = move || {
            let _slot = slot;
            let view = || -> Result<View, NodeError> {
                check_is_wanted(&draining)?;
                node.view()
            };
            kept.with_reports_of(past, view).map(Arc::new)
        };
        Ok(on_own_thread(read).await?)
    }

    /// Counts the fleet in one pass, as it was at the time `past`, or else as it is. That takes the slot of a report.
    pub(in crate::service) async fn count(
        &self,
        past: Option<Timestamp>,
    ) -> Result<Arc<KeptCensus>, ServiceError> {
        let (slot, reports) = (self.streams.reports.take()?, &self.node.maintenance.reports);
        let query = MachineQuery::of_all(past, now());
        let (sink, position) = reports.take_course(reports.spool(), query.weeks_before(TREND_WEEKS)).await?;
        let unwanted = self.draining.child_token();
        let _until_the_caller_leaves = unwanted.clone().drop_guard();
        let count = move || {
            let (rules, _slot) = (sink.rules()?, slot);
            let bundles = sink.bundles()?.map(|bundle| check_is_wanted(&unwanted).and(bundle));
            let mut census = KeptCensus::count(bundles, &query, rules)?;
            census.position = position;
            Ok(Arc::new(census))
        };
        Ok(on_own_thread(count).await?)
    }
}

/// The lines of those `machines` that still exist, and are still among the `members`. Some may be retired.
pub(in crate::service) fn read_lines(
    view: &View,
    members: &Members,
    machines: &[MachineId],
    past: Option<Timestamp>,
) -> Result<Vec<MachineLine>, StateError> {
    let (query, rules) = (MachineQuery::of_all(past, now()), ReportRules::read_for(view, past)?);
    let mut lines = Vec::new();
    for id in machines {
        let bundle = computers::machine(view, id)?.map(|machine| Bundle::read(view, machine)).transpose()?;
        let Some(bundle) = bundle.filter(|bundle| members.has_bundle(bundle)) else { continue };
        lines.extend(MachineLine::judge_any(&bundle, &query, &rules));
    }
    Ok(lines)
}

/// Ends a pass on a thread of its own, which does not notice that its future is dropped.
pub(super) fn check_is_wanted(unwanted: &CancellationToken) -> Result<(), StoreError> {
    if unwanted.is_cancelled() { Err(StoreError::Closed) } else { Ok(()) }
}
