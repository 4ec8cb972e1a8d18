//! The page of exemptions, and their requests on the page of approvals.

use std::cmp::Reverse;

use askama::Template;
use strongroom_domain::callers::Operation;
use strongroom_domain::reports::waiting::WAITING_REPORTED_MAX;
use strongroom_protocol::proto::{Exemption, ListExemptionsResponse};
use strongroom_values::order::Order as _;

use super::{answer, confirm, exemption_lists, or_problem};
use crate::service::ServiceError;
use crate::web::oversight::fleet::MachineSummary;
use crate::web::oversight::{machine, rules};
use crate::web::pages::frame::unrendered;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;
use crate::web::pages::{OFFICERS, PageResult};

/// Most requests on the page of approvals, which reloads often.
const BESIDE_APPROVALS_MAX: usize = 10;

#[derive(Template)]
#[template(path = "oversight/exemptions.html", config = "web/askama.toml")]
struct ExemptionsPage<'a> {
    v: &'a PageRequest,
    waiting: ExemptionRequests<'a>,
    /// Where the next page of requests begins; empty if there is none.
    more_waiting: String,
    decided: ListExemptionsResponse,
    problem: Option<ServiceError>,
}

#[derive(Template)]
#[template(path = "oversight/exemption_requests.html", config = "web/askama.toml")]
struct ExemptionRequests<'a> {
    v: &'a PageRequest,
    /// Each request with the state of its computer, which an exemption would cover up.
    requests: Vec<(Exemption, MachineSummary)>,
    /// The first request of each list, and how many it has.
    lists: Vec<(Exemption, usize)>,
    /// More requests wait than were read, so a list may be longer.
    is_cut: bool,
    /// Some of those that were read have no card.
    has_more: bool,
    may_decide: bool,
    /// That page reloads by itself, so it has no field for another last day.
    is_beside_approvals: bool,
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    if v.field("list").is_empty() { show(v, None).await } else { exemption_lists::page(v).await }
}

pub(in crate::web::pages) async fn export(v: &PageRequest) -> PageResult {
    rules::export_exemptions(v.overseer()?).await
}

pub(in crate::web::pages) async fn decide(v: &PageRequest) -> PageResult {
    if !v.field("requests").is_empty() {
        return exemption_lists::decide(v).await;
    }
    if let Some(question) = confirm::ask(v, v.field("decision")) {
        return question;
    }
    let until = if v.field("decision") == "grant" { v.field("until") } else { "" };
    let fields = ["name", "exemption", "decision"].map(|name| v.field(name));
    let id = v.request_id(&[&fields[..], &[until]].concat());
    match or_problem(rules::decide_exemption(v.overseer()?, id, fields, Some(until)).await)? {
        Ok(()) => {
            let back = match (v.field("from"), v.field("still")) {
                ("approvals", "") => "/approvals",
                ("approvals", _) => "/approvals?still=1",
                _ => "/exemptions",
            };
            Ok(confirm::done(v, v.field("decision"), back, ""))
        }
        Err(problem) => show(v, Some(problem)).await,
    }
}

/// The oldest requests as HTML, and whether there are more. The visitor's own come last. `None` if no request waits.
pub(in crate::web::pages) async fn beside_approvals(
    v: &PageRequest,
) -> Result<Option<(String, bool)>, ServiceError> {
    let Ok(officer) = v.identity(OFFICERS) else { return Ok(None) };
    let mut requests = v.service().exemptions_to_decide(&v.http.caller(officer)).await?;
    requests.order_by_key(|request| (v.is_visitor(&request.asked_by), request.asked_at_ms));
    if requests.is_empty() {
        return Ok(None);
    }
    let is_cut = requests.len() >= WAITING_REPORTED_MAX;
    let list = ExemptionRequests::of(v, (requests, is_cut), true).await?;
    Ok(Some((list.render().map_err(unrendered)?, list.has_more || is_cut)))
}

async fn show(v: &PageRequest, problem: Option<ServiceError>) -> PageResult {
    let by = v.overseer()?;
    let ListExemptionsResponse { exemptions: requests, next: more_waiting, .. } =
        rules::exemptions(by, "", v.field("waiting"), true).await?;
    let waiting = ExemptionRequests::of(
        v,
        (requests, !more_waiting.is_empty() || !v.field("waiting").is_empty()),
        false,
    )
    .await?;
    let mut decided = rules::exemptions(by, "", v.field("after"), false).await?;
    decided.exemptions.retain(|exemption| exemption.state != "requested");
    decided.exemptions.order_by_key(|exemption| Reverse(exemption.decided_at_ms));
    let page = ExemptionsPage { v, waiting, more_waiting, decided, problem };
    answer(&page, page.problem.as_ref())
}

impl<'a> ExemptionRequests<'a> {
    async fn of(
        v: &'a PageRequest,
        (mut waiting, is_cut): (Vec<Exemption>, bool),
        is_beside_approvals: bool,
    ) -> Result<Self, ServiceError> {
        let (by, mut requests) = (v.overseer()?, Vec::new());
        let lists = exemption_lists::take_from(&mut waiting);
        let has_more = is_beside_approvals && waiting.len() > BESIDE_APPROVALS_MAX;
        if has_more {
            waiting.truncate(BESIDE_APPROVALS_MAX);
        }
        for request in waiting {
            // The computer may have been purged or renamed since the list was read.
            if let Ok(machine) = or_problem(machine::summary(by, &request.machine).await)? {
                requests.push((request, machine));
            }
        }
        Ok(Self {
            v,
            requests,
            lists,
            is_cut,
            has_more,
            may_decide: by.may(Operation::DecideExemption),
            is_beside_approvals,
        })
    }

    fn list_title(&self, count: &usize) -> Text {
        self.v.t(if self.is_cut { "lists.at_least" } else { "lists.count" }).with("count", count)
    }

    fn list_link(&self, first: &Exemption) -> String {
        self.v.link("/exemptions", &[], ("list", &first.machine))
    }

    /// As the field of the form has it; empty for no end.
    fn last_day(&self, request: &Exemption) -> String {
        request.until_ms.map(|until| self.v.time_of(until).last_day()).unwrap_or_default()
    }
}

impl ExemptionsPage<'_> {
    fn next_page(&self, list: &str, after: &str) -> String {
        self.v.link("/exemptions", &[], (list, after))
    }
}

impl PageRequest {
    /// The state of an exemption, with its end.
    pub(super) fn exemption_state(&self, exemption: &Exemption) -> Text {
        let state = self.word("exemption_state", &exemption.state);
        if exemption.state == "rejected" {
            return state;
        }
        self.t("exemptions.state")
            .nested("state", &state)
            .nested("end", &self.exemption_end(exemption.until_ms))
    }
}
