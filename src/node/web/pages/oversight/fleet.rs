//! The page of all computers.

use std::time::Duration;

use askama::Template;

use super::pictures::FleetPictures;
use super::{answer, or_problem};
use crate::service::ServiceError;
use crate::web::oversight::fleet::{self, FILTERS, FleetAnswer};
use crate::web::oversight::words;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;
use crate::web::pages::{PageResult, SEE_USERS};
use crate::web::with_header;

/// Longest wait for the first census of a day. After that the page says so, and reloads.
const PATIENCE: Duration = Duration::from_secs(2);
const ORDERS: [(&str, &str); 4] = [
    ("", "Most urgent first"),
    ("name", "By name"),
    ("oldest-report", "Oldest report first"),
    ("newest-report", "Newest report first"),
];

#[derive(Template)]
#[template(path = "oversight/fleet.html", config = "web/askama.toml")]
struct FleetPage<'a> {
    v: &'a PageRequest,
    /// `None` while the node counts.
    counted: Option<(FleetPictures, FleetAnswer)>,
    problem: Option<&'a ServiceError>,
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    let (by, filters) = (v.overseer()?, FILTERS.map(|name| v.field(name)));
    let (fleet, problem) =
        match or_problem(fleet::list(by, filters, v.field("sort"), v.field("after"), PATIENCE).await)? {
            Ok(fleet) => (fleet, None),
            Err(problem) => (fleet::list(by, [""; 6], "", "", PATIENCE).await?, Some(problem)),
        };
    let counted = fleet.map(|fleet| (FleetPictures::of(&fleet.course), fleet));
    let page = FleetPage { v, counted, problem: problem.as_ref() };
    let response = answer(&page, page.problem)?;
    Ok(if page.counted.is_some() { response } else { with_header(response, "refresh", "3") })
}

pub(in crate::web::pages) async fn export(v: &PageRequest) -> PageResult {
    fleet::export(v.overseer()?, FILTERS.map(|name| v.field(name))).await
}

impl FleetPage<'_> {
    /// The list with one filter alone.
    fn only(&self, name: &str, value: &str) -> String {
        self.v.link("/computers", &["at"], (name, value)) + "#list"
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

    fn csv(&self) -> String {
        self.v.link("/computers/export", &FILTERS, ("", ""))
    }
}
