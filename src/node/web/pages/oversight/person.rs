//! The page of one person.

use askama::Template;
use strongroom_domain::callers::Operation;
use strongroom_protocol::proto::PersonFacts;

use super::assignments::AssignmentRow;
use super::{answer, confirm, or_problem};
use crate::service::{ErrorKind, ServiceError};
use crate::web::oversight::access;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;
use crate::web::pages::{PageResult, redirect};

#[derive(Template)]
#[template(path = "oversight/person.html", config = "web/askama.toml")]
struct PersonPage<'a> {
    v: &'a PageRequest,
    /// `None` if nobody has the name.
    person: Option<PersonFacts>,
    is_released: bool,
    may_change: bool,
    problem: Option<ServiceError>,
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    let (by, name) = (v.overseer()?, v.echo("name"));
    let may_change = by.may(Operation::ChangeAssignments);
    let mut page = PersonPage { v, person: None, is_released: false, may_change, problem: None };
    if v.is_post() {
        if let Some(question) = confirm::ask(v, v.field("machines")) {
            return question;
        }
        let (request, keeps) = (v.request_id(&[name, v.field("machines")]), v.field("machines") == "keep");
        page.problem = or_problem(access::release_person(by, request, name, keeps).await)?.err();
        page.is_released = page.problem.is_none();
    } else {
        match or_problem(access::person(by, name).await)? {
            Ok(person) => page.person = Some(person),
            // It is no whole name of one person, so the search lists whom it may mean.
            Err(problem) if problem.kind() == ErrorKind::InvalidArgument => {
                return Ok(redirect(&v.search_link(name)));
            }
            Err(problem) => page.problem = Some(problem),
        }
    }
    answer(&page, page.problem.as_ref())
}
