//! Requests for exemptions that one person has made with the same reason and end. An officer decides them at once.

use askama::Template;
use futures_util::FutureExt as _;
use strongroom_domain::callers::Operation;
use strongroom_protocol::proto::Exemption;

use super::answer;
use super::guarded::closed;
use super::lists::{self, ReviewedList};
use crate::service::ServiceError;
use crate::web::oversight::fleet::LIST_MACHINES_MAX;
use crate::web::oversight::rules;
use crate::web::pages::PageResult;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;

/// Fewest requests that are shown as a list. Fewer have a card each.
const LIST_REQUESTS_MIN: usize = 5;
/// Most pages of waiting requests that are read for one list.
const PAGES_MAX: usize = 200;

#[derive(Template)]
#[template(path = "oversight/exemption_list.html", config = "web/askama.toml")]
struct ExemptionListPage<'a> {
    v: &'a PageRequest,
    first: Exemption,
    list: ReviewedList,
    /// On each line the id of a request, a space, and its computer. A request that is made again has another id, so an
    /// officer grants only what this page has shown.
    requests: String,
    is_cut: bool,
    may_decide: bool,
}

fn belong_together(one: &Exemption, other: &Exemption) -> bool {
    (&one.asked_by, &one.reason, one.until_ms) == (&other.asked_by, &other.reason, other.until_ms)
}

/// Takes the lists out of `waiting`. Returns the first request of each, and their number.
pub(super) fn take_from(waiting: &mut Vec<Exemption>) -> Vec<(Exemption, usize)> {
    let (mut lists, mut place) = (Vec::new(), 0);
    while let Some(first) = waiting.get(place).cloned() {
        let count = waiting.iter().filter(|other| belong_together(&first, other)).count();
        if count < LIST_REQUESTS_MIN {
            place += 1;
        } else {
            waiting.retain(|other| !belong_together(&first, other));
            lists.push((first, count));
        }
    }
    lists
}

/// Shows the list that has the request for the computer in the field `list`.
pub(super) async fn page(v: &PageRequest) -> PageResult {
    let by = v.overseer()?;
    by.announce_long_answer(Operation::ReadCompliance);
    let Some(first) = rules::exemptions(by, v.field("list"), "", true).await?.exemptions.pop() else {
        return closed(v);
    };
    let (mut waiting, mut after) = (Vec::new(), String::new());
    for _ in 0..PAGES_MAX {
        let page = rules::exemptions(by, "", &after, true).await?;
        waiting.extend(page.exemptions.into_iter().filter(|other| belong_together(&first, other)));
        after = page.next;
        if after.is_empty() || waiting.len() > LIST_MACHINES_MAX {
            break;
        }
    }
    let is_cut = !after.is_empty() || waiting.len() > LIST_MACHINES_MAX;
    waiting.truncate(LIST_MACHINES_MAX);
    let names: Vec<String> = waiting.iter().map(|request| request.machine.clone()).collect();
    let list = ReviewedList::of(v, &names).await?;
    let lines: Vec<_> =
        waiting.iter().map(|request| format!("{} {}", request.exemption, request.machine)).collect();
    let may_decide = by.may(Operation::DecideExemption);
    answer(&ExemptionListPage { v, first, list, requests: lines.join("\n"), is_cut, may_decide }, None)
}

pub(super) async fn decide(v: &PageRequest) -> PageResult {
    v.overseer()?.announce_long_answer(Operation::DecideExemption);
    let title = match v.field("decision") {
        "grant" => "lists.granted",
        "reject" => "lists.rejected",
        _ => return Err(ServiceError::invalid_argument("the form has no decision")),
    };
    let lines = lists::lines_of(v, "requests")?;
    let mut refused = lists::for_each(&lines, |line| decide_one(v, line).boxed()).await?;
    for (line, _) in &mut refused {
        *line = parts(line).1;
    }
    lists::result(v, (v.t(title), None), lines.len(), refused)
}

async fn decide_one(v: &PageRequest, line: &str) -> Result<(), ServiceError> {
    let (exemption, machine) = parts(line);
    let fields = [machine, exemption, v.field("decision")];
    rules::decide_exemption(v.overseer()?, v.request_id(&fields), fields, None).await
}

fn parts(line: &str) -> (&str, &str) {
    line.split_once(' ').unwrap_or(("", line))
}
