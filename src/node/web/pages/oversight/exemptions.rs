//! The page of exemptions, on which an officer decides.

use askama::Template;
use strongroom_domain::policy::Operation;
use strongroom_protocol::proto::{Exemption, ListExemptionsResponse};

use super::{answer, or_problem};
use crate::service::ServiceError;
use crate::web::oversight::fleet::MachineSummary;
use crate::web::oversight::{machine, rules, words};
use crate::web::pages::PageResult;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::redirect;
use crate::web::pages::texts::Text;

#[derive(Template)]
#[template(path = "oversight/exemptions.html", config = "web/askama.toml")]
struct ExemptionsPage<'a> {
    v: &'a PageRequest,
    /// Each request with the state of its computer, which an exemption would cover up.
    waiting: Vec<(Exemption, MachineSummary)>,
    /// Where the next page of requests begins; empty if there is none.
    more_waiting: String,
    decided: ListExemptionsResponse,
    may_decide: bool,
    problem: Option<ServiceError>,
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    show(v, None).await
}

pub(in crate::web::pages) async fn decide(v: &PageRequest) -> PageResult {
    let until = if v.field("decision") == "grant" { v.field("until") } else { "" };
    let fields = ["name", "exemption", "decision"].map(|name| v.field(name));
    let id = v.request_id(&[&fields[..], &[until]].concat());
    match or_problem(rules::decide_exemption(v.overseer()?, id, fields, Some(until)).await)? {
        Ok(()) => Ok(redirect("/exemptions")),
        Err(problem) => show(v, Some(problem)).await,
    }
}

async fn show(v: &PageRequest, problem: Option<ServiceError>) -> PageResult {
    let (by, after, mut waiting) = (v.overseer()?, v.field("after"), Vec::new());
    let ListExemptionsResponse { exemptions: requests, next: more_waiting, .. } =
        rules::exemptions(by, "", v.field("waiting"), true).await?;
    for request in requests {
        let machine = machine::summary(by, &request.machine).await?;
        waiting.push((request, machine));
    }
    let mut decided = rules::exemptions(by, "", after, false).await?;
    decided.exemptions.retain(|exemption| exemption.state != "requested");
    let page = ExemptionsPage {
        v,
        waiting,
        more_waiting,
        decided,
        may_decide: by.may(Operation::DecideExemption),
        problem,
    };
    answer(&page, page.problem.as_ref())
}

impl ExemptionsPage<'_> {
    fn next_page(&self, list: &str, after: &str) -> String {
        self.v.link("/exemptions", &[], (list, after))
    }
}
