//! The page of all computers.

use std::time::Duration;

use askama::Template;
use strongroom_domain::compliance::{FindingKind, ReasonKind, Status};
use strongroom_domain::order::Order as _;
use strongroom_domain::reports::census::LineOrder;
use strongroom_protocol::proto::latest::RevealWave;

use super::lists::ListTask;
use super::pictures::{FleetPart, FleetPictures};
use super::{answer, or_problem};
use crate::service::ServiceError;
use crate::web::oversight::fleet::{self, FILTERS, FleetAnswer, FleetFilter, GroupFigures, MachineSummary};
use crate::web::oversight::words;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;
use crate::web::pages::{PageResult, SEE_USERS, STAFF};
use crate::web::with_header;

/// Longest wait for the first count of the fleet. After that the page says so, and reloads.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Template)]
#[template(path = "oversight/fleet.html", config = "web/askama.toml")]
struct FleetPage<'a> {
    v: &'a PageRequest,
    /// `None` while the node counts.
    counted: Option<(FleetPictures, FleetAnswer)>,
    /// What the help desk is going through. It is about all computers and today, so other views lack it.
    wave: Option<RevealWave>,
    /// What the visitor can do to the computers of the list.
    tasks: Vec<ListTask>,
    problem: Option<&'a ServiceError>,
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    let (by, filters) = (v.overseer()?, FleetFilter::read(|name| v.field(name)));
    let (fleet, problem) =
        match or_problem(fleet::list(by, filters, v.field("sort"), v.field("after"), PATIENCE).await)? {
            Ok(fleet) => (fleet, None),
            Err(problem) => (fleet::list(by, Default::default(), "", "", PATIENCE).await?, Some(problem)),
        };
    let counted = fleet.map(|fleet| (FleetPictures::of(&fleet.course), fleet));
    let wave = match (v.field("at"), v.field("group")) {
        ("", "") => v.service().wave(&v.http.caller(v.identity(STAFF)?)).await,
        _ => None,
    };
    let tasks = if v.field("at").is_empty() { ListTask::all_of(by) } else { Vec::new() };
    let page = FleetPage { v, counted, wave, tasks, problem: problem.as_ref() };
    let response = answer(&page, page.problem)?;
    Ok(if page.counted.is_some() { response } else { with_header(response, "refresh", "3") })
}

pub(in crate::web::pages) async fn export(v: &PageRequest) -> PageResult {
    fleet::export(v.overseer()?, FleetFilter::read(|name| v.field(name))).await
}

/// An entry of "Needs attention".
struct Concern {
    machines: u64,
    class: &'static str,
    link: String,
    title: Text,
    why: Text,
}

impl FleetPage<'_> {
    /// What can lose data comes first, then what leaves it open, and then the rest. The statuses come last, so that no
    /// computer which is not known to be well is missing.
    fn concerns(&self, fleet: &FleetAnswer) -> Vec<Concern> {
        let v = self.v;
        let findings = fleet.findings.iter().map(|found| Concern {
            machines: found.machines,
            class: v.finding_class(found.finding),
            link: self.only("finding", found.finding.as_str()),
            title: match (v.word("finding", found.finding), found.after_days) {
                (finding, None) => finding,
                (finding, Some(1)) => v.t("fleet.for_a_day").nested("finding", &finding),
                (finding, Some(days)) => v.t("fleet.for_days").nested("finding", &finding).with("days", days),
            },
            why: v.word("finding_why", found.finding),
        });
        let unprotected = fleet.unprotected.iter().map(|(reason, machines)| Concern {
            machines: *machines,
            class: "bad",
            link: v.link("/computers", &["at", "group"], ("reason", reason.as_str()))
                + "&status=non-compliant#list",
            title: v.word("reason", reason),
            why: v.word("reason_why", reason),
        });
        let errors = fleet.errors.iter().map(|error| Concern {
            machines: error.machines,
            class: "bad",
            link: self.only("error", &error.text),
            title: Text::quote(&error.text),
            why: v.t(if fleet.partly_counted { "problems.agent_says_partly" } else { "problems.agent_says" }),
        });
        let statuses = [
            (Status::NonCompliant, "warn", "problems.why_non_compliant"),
            (Status::Unknown, "none", "problems.why_unknown"),
            (Status::NotEnforced, "none", "problems.why_not_enforced"),
        ];
        let statuses = statuses.map(|(status, class, why)| Concern {
            machines: fleet.course.last().and_then(|now| now.machines.get(&status)).copied().unwrap_or(0),
            class,
            link: self.only("status", status.as_str()),
            title: v.word("status", status),
            why: v.t(why),
        });
        let mut all: Vec<_> = findings.chain(errors).chain(unprotected).chain(statuses).collect();
        all.retain(|concern| concern.machines > 0);
        all.order_by_key(|concern| concern.class != "bad");
        all
    }

    /// What stands in the place of an empty "Needs attention", if that is known to be true.
    fn all_well(&self, fleet: &FleetAnswer) -> Option<Text> {
        let is_known = self.wave.is_none() && fleet.outdated.is_none() && !fleet.partly_counted;
        is_known.then(|| self.v.t(if fleet.total == 0 { "problems.no_computers" } else { "fleet.all_well" }))
    }

    /// The sentence of a computer's agent, its findings, and the reasons that no finding says already.
    fn problems(&self, line: &MachineSummary) -> Vec<Text> {
        let is_said = |kind: &ReasonKind| match kind {
            ReasonKind::RecoveryKeyMissing => line.findings.contains(&FindingKind::RecoveryKeyMissing.into()),
            ReasonKind::Stale => line.findings.contains(&FindingKind::MachineSilent.into()),
            _ => false,
        };
        let reasons = line.reasons.iter().zip(&line.reason_kinds).filter(|(_, kind)| !is_said(kind));
        let findings = line.findings.iter().map(|kind| self.v.word("finding", kind));
        line.error
            .iter()
            .map(Text::quote)
            .chain(findings)
            .chain(reasons.map(|(reason, _)| Text::quote(reason)))
            .collect()
    }

    /// The filters of the list in words, which a phone shows in place of their fields.
    fn chosen(&self) -> Vec<Text> {
        let v = self.v;
        let values = |name: &'static str| match (name, v.echo(name)) {
            ("at" | "group", _) | (_, "") => Vec::new(),
            ("status" | "finding" | "reason", list) => {
                list.split(',').map(|value| v.word(name, value)).collect()
            }
            (_, text) => vec![Text::quote(text)],
        };
        FILTERS.into_iter().flat_map(values).collect()
    }

    fn share(&self, part: &FleetPart, pictures: &FleetPictures) -> String {
        self.v.share(part.count, pictures.parts.iter().map(|part| part.count).sum())
    }

    /// The group that the page shows; empty for all. After an error, the page falls back to all.
    fn group(&self) -> &str {
        if self.problem.is_some() { "" } else { self.v.echo("group") }
    }

    fn of_group(&self, group: &str) -> String {
        self.v.link("/computers", &["at"], ("group", group))
    }

    /// The heading and the content of each cell in the row of a group.
    fn group_cells(&self, figures: &GroupFigures) -> [(Text, String); 4] {
        let (v, missing) = (self.v, FindingKind::RecoveryKeyMissing.into());
        let with = |status| (v.word("status", status), v.count(figures.machines.get(&status).unwrap_or(&0)));
        [
            (v.t("common.nav_computers"), v.count(figures.total)),
            with(Status::Compliant),
            with(Status::NonCompliant),
            (v.t("fleet.no_key"), v.count(figures.findings.get(&missing).unwrap_or(&0))),
        ]
    }

    /// The list with one filter alone.
    fn only(&self, name: &str, value: &str) -> String {
        self.v.link("/computers", &["at", "group"], (name, value)) + "#list"
    }

    fn page_after(&self, after: &str) -> String {
        self.v.link("/computers", &[&FILTERS[..], &["sort"]].concat(), ("after", after)) + "#list"
    }

    fn shows_users(&self, fleet: &FleetAnswer) -> bool {
        fleet.machines.iter().any(|line| !line.users.is_empty())
    }

    fn may_find_people(&self) -> bool {
        self.v.identity(SEE_USERS).is_ok()
    }

    fn all_matches(&self, fleet: &FleetAnswer) -> Text {
        match fleet.matches {
            Some(count) => self.v.t("lists.all").with("count", self.v.count(count)),
            None => self.v.t("lists.all_uncounted"),
        }
    }

    fn csv(&self) -> String {
        self.v.link("/computers/export", &FILTERS, ("", ""))
    }
}
