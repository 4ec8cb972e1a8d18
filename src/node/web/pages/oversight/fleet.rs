//! The Computers page: the compliance totals, the problems that need attention, and the list with its search.

use std::time::Duration;

use askama::Template;
use strongroom_domain::reports::Condition;
use strongroom_domain::reports::census::LineOrder;
use strongroom_domain::search::term::is_recovery_key;
use strongroom_protocol::proto::RevealWave;
use strongroom_values::words::{FindingKind, ReasonKind, Status};

use super::fleet_problems::{Problem, Subset};
use super::lists::ListTask;
use super::pictures::{FleetPart, FleetPictures};
use super::{answer, or_problem};
use crate::service::ServiceError;
use crate::web::oversight::fleet::{self, FILTERS, FleetAnswer, FleetFilter, GroupFigures, MachineSummary};
use crate::web::oversight::words;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;
use crate::web::pages::{PageResult, SEE_USERS, STAFF, redirect};
use crate::web::with_header;

/// Longest wait for the first count of the fleet. After that the page says so, and reloads.
const PATIENCE: Duration = Duration::from_secs(2);
/// The entries of "Needs attention" that fit beside the totals. The others are folded away.
const PROBLEMS_SHOWN: usize = 5;

#[derive(Template)]
#[template(path = "oversight/fleet.html", config = "web/askama.toml")]
struct FleetPage<'a> {
    v: &'a PageRequest,
    /// `None` while the node counts.
    counted: Option<(FleetPictures, FleetAnswer)>,
    /// Bulk reveals and reached limits. They concern all computers and the present, so other views lack them.
    wave: Option<RevealWave>,
    problems: Vec<Problem>,
    /// What the filter of the list is set to.
    requested: Option<Subset>,
    /// What the visitor can do to the computers of the list.
    tasks: Vec<ListTask>,
    /// Why the request was refused.
    problem: Option<&'a ServiceError>,
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    // One option of the filter may stand for several parameters, and the form must work without scripts.
    if !v.field("show").is_empty() {
        let others = v.link("/computers", &["at", "group", "sort", "q"], ("", ""));
        return Ok(redirect(&with_query(others, &Subset::checked_query(v.echo("show")))));
    }
    let (by, filters) = (v.overseer()?, FleetFilter::read(|name| v.field(name)));
    let (fleet, problem) =
        match or_problem(fleet::list(by, filters, v.field("sort"), v.field("after"), PATIENCE).await)? {
            Ok(fleet) => (fleet, None),
            Err(problem) => (fleet::list(by, Default::default(), "", "", PATIENCE).await?, Some(problem)),
        };
    let wave = match (v.field("at"), v.field("group")) {
        ("", "") => v.service().wave(&v.http.caller(v.identity(STAFF)?)).await,
        _ => None,
    };
    let after_bulk_reveal =
        wave.as_ref().is_some_and(|wave| wave.keys_shown > 0 || wave.rotations_left.is_some());
    let is_of_retired = v.has_chosen("condition", Condition::Retired);
    let page = FleetPage {
        v,
        wave,
        problems: fleet.iter().flat_map(|fleet| Problem::all_in(v, fleet, after_bulk_reveal)).collect(),
        counted: fleet.map(|fleet| (FleetPictures::of(&fleet.course), fleet)),
        requested: Subset::requested(v),
        tasks: if v.field("at").is_empty() { ListTask::all_of(by, is_of_retired) } else { Vec::new() },
        problem: problem.as_ref(),
    };
    let response = answer(&page, page.problem)?;
    Ok(if page.counted.is_some() { response } else { with_header(response, "refresh", "3") })
}

pub(in crate::web::pages) async fn export(v: &PageRequest) -> PageResult {
    fleet::export(v.overseer()?, FleetFilter::read(|name| v.field(name))).await
}

/// The address of the list, with more parameters.
fn with_query(link: String, query: &str) -> String {
    let separator = if link.contains('?') { '&' } else { '?' };
    if query.is_empty() { link + "#list" } else { format!("{link}{separator}{query}#list") }
}

// The totals and "Needs attention".
impl FleetPage<'_> {
    /// The group that the page shows; empty for all. After an error, the page falls back to all.
    fn group(&self) -> &str {
        if self.problem.is_some() { "" } else { self.v.echo("group") }
    }

    fn of_group(&self, group: &str) -> String {
        self.v.link("/computers", &["at"], ("group", group))
    }

    fn today(&self) -> String {
        self.v.link("/computers", &["group"], ("", ""))
    }

    /// The list of these computers, within the page's group and on its day.
    fn list_of(&self, query: &str) -> String {
        with_query(self.of_group(self.group()), query)
    }

    fn with_status(&self, part: &FleetPart) -> Subset {
        Subset::new(&[("status", &part.filter)], self.v.word("status", part.status))
    }

    fn share(&self, part: &FleetPart, pictures: &FleetPictures) -> String {
        self.v.share(part.count, pictures.parts.iter().map(|part| part.count).sum())
    }

    /// The lost and the retired computers, with their numbers.
    fn out_of_use(&self, fleet: &FleetAnswer) -> [(Subset, u64); 2] {
        [Condition::Lost, Condition::Retired]
            .map(|own| (Subset::in_condition(self.v, own), fleet.count_in(own)))
    }

    /// What stands in the place of an empty "Needs attention", if that is known to be true.
    fn all_well(&self, fleet: &FleetAnswer) -> Option<Text> {
        let is_known = self.wave.is_none() && fleet.outdated.is_none() && !fleet.partly_counted;
        let text = match (fleet.total, fleet.count_in(Condition::Retired)) {
            (0, 0) => "problems.no_computers",
            (0, _) => "problems.all_retired",
            _ => "fleet.all_well",
        };
        (is_known && self.problems.is_empty()).then(|| self.v.t(text))
    }

    /// Whether the page says how to add computers, instead of showing totals that are all zero.
    fn has_no_computers(&self) -> bool {
        let has_fields = ["at", "group", "q"].iter().any(|name| !self.v.field(name).is_empty());
        let Some((_, fleet)) = &self.counted else { return false };
        let is_empty = fleet.total == 0 && fleet.count_in(Condition::Retired) == 0;
        let is_plain = !has_fields && !self.is_filtered() && self.problem.is_none();
        is_empty && is_plain && self.all_well(fleet).is_some()
    }

    /// The heading, the number and the link of each cell in the row of a group.
    fn group_cells(&self, figures: &GroupFigures) -> [(Text, String, String); 4] {
        let (v, missing) = (self.v, FindingKind::RecoveryKeyMissing);
        let cell = |heading, count: Option<&u64>, query: String| {
            (heading, v.count(count.unwrap_or(&0)), with_query(self.of_group(&figures.group), &query))
        };
        let with = |own| cell(v.word("status", own), figures.machines.get(&own), format!("status={own}"));
        [
            cell(v.t("common.nav_computers"), Some(&figures.total), String::new()),
            with(Status::Compliant),
            with(Status::NonCompliant),
            cell(v.t("fleet.no_key"), figures.findings.get(&missing), format!("finding={missing}")),
        ]
    }

    fn may_see_users(&self) -> bool {
        self.v.identity(SEE_USERS).is_ok()
    }
}

// The list.
impl FleetPage<'_> {
    /// The options of the filter, under their headings.
    fn options(&self, pictures: &FleetPictures) -> Vec<(Text, Vec<Subset>)> {
        let v = self.v;
        let conditions = Condition::ALL.map(|condition| Subset::in_condition(v, condition));
        let statuses =
            Vec::from_iter(pictures.parts.iter().map(|part| self.with_status(part)).chain(conditions));
        let problems = self.problems.iter().map(|problem| problem.subset.clone());
        let problems =
            problems.filter(|problem| statuses.iter().all(|own| own.query != problem.query)).collect();
        let mut options = vec![
            (v.t("fleet.attention"), problems),
            (v.t("control.status"), statuses),
            (v.t("fleet.reason"), Subset::by_reason(v)),
        ];
        // A link may ask for a problem that no computer has any more, or for a combination of filters.
        if !options.iter().flat_map(|(_, subsets)| subsets).any(|subset| self.is_requested(subset)) {
            options[0].1.extend(self.requested.clone());
        }
        options.retain(|(_, subsets)| !subsets.is_empty());
        options
    }

    fn is_requested(&self, subset: &Subset) -> bool {
        self.requested.as_ref().is_some_and(|requested| requested.query == subset.query)
    }

    fn is_filtered(&self) -> bool {
        self.requested.is_some() || !self.v.echo("q").is_empty()
    }

    /// Why the problem that the list shows matters.
    fn explanation(&self) -> Option<&Text> {
        self.problems.iter().find(|problem| self.is_requested(&problem.subset)).map(|problem| &problem.why)
    }

    fn has_key_as_search(&self) -> bool {
        is_recovery_key(self.v.field("q"))
    }

    /// What is wrong with a computer, the most important first. A reason is left out if a finding says the same.
    fn problems_of(&self, line: &MachineSummary) -> Vec<Text> {
        let v = self.v;
        let is_called_lost = v.is_well_but_lost(line) && !line.is_retired;
        let mut problems = Vec::from_iter((line.is_lost && !is_called_lost).then(|| v.t("history.lost")));
        if line.is_retired {
            return problems;
        }
        let is_said = |kind: &ReasonKind| match kind {
            ReasonKind::RecoveryKeyMissing => line.findings.contains(&FindingKind::RecoveryKeyMissing),
            ReasonKind::Stale => line.findings.contains(&FindingKind::MachineSilent),
            _ => false,
        };
        let reasons = line.reasons.iter().zip(&line.reason_kinds).filter(|(_, kind)| !is_said(kind));
        problems.extend(line.error.iter().map(Text::quote));
        problems.extend(line.findings.iter().map(|kind| v.word("finding", kind)));
        problems.extend(reasons.map(|(reason, _)| Text::quote(reason)));
        problems
    }

    fn order(&self) -> LineOrder {
        self.v.field("sort").parse().unwrap_or(LineOrder::Urgency)
    }

    /// The link of a column's heading, and its `aria-sort`. A second click chooses the column's second order, if it has one.
    fn sorting(&self, orders: &[LineOrder]) -> (String, &'static str) {
        let current = orders.iter().position(|order| *order == self.order());
        let next = orders[current.map_or(0, |place| (place + 1) % orders.len())];
        let direction = current.map_or("none", |place| ["ascending", "descending"][place]);
        (self.v.link("/computers", &FILTERS, ("sort", next.as_str())) + "#list", direction)
    }

    fn page_after(&self, after: &str) -> String {
        self.v.link("/computers", &[&FILTERS[..], &["sort"]].concat(), ("after", after)) + "#list"
    }

    fn shows_users(&self, fleet: &FleetAnswer) -> bool {
        fleet.machines.iter().any(|line| !line.users.is_empty())
    }

    /// The problems need the room, unless the visitor may be looking for a model.
    fn shows_models(&self) -> bool {
        ["q", "model"].iter().any(|name| !self.v.echo(name).is_empty())
    }

    fn all_matches(&self, fleet: &FleetAnswer) -> Text {
        match fleet.matches {
            Some(count) => self.v.t("lists.all").with("count", self.v.count(count)),
            None => self.v.t("lists.all_uncounted"),
        }
    }

    /// `None` for retired computers, which no report has.
    fn csv(&self) -> Option<String> {
        let is_of_retired = self.v.has_chosen("condition", Condition::Retired);
        (!is_of_retired).then(|| self.v.link("/computers/export", &FILTERS, ("", "")))
    }
}
