//! The page of the computers whose current key goes to nobody. After a restore, an officer resumes the suspended ties here.

use askama::Template;
use strongroom_domain::callers::Operation;
use strongroom_domain::callers::reason::Reason;
use strongroom_protocol::proto::UnassignedMachine;

use super::{answer, confirm};
use crate::key_cause::Step;
use crate::web::oversight::access;
use crate::web::pages::PageResult;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;

/// A page ends once it has this many computers.
const ROWS_MIN: usize = 100;

#[derive(Template)]
#[template(path = "oversight/unassigned.html", config = "web/askama.toml")]
struct UnassignedPage<'a> {
    v: &'a PageRequest,
    machines: Vec<UnassignedMachine>,
    /// Where the next page begins; empty on the last.
    next: String,
    may_assign: bool,
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    let by = v.overseer()?;
    by.announce_long_answer(Operation::ReadAssignments);
    let may_assign = by.may(Operation::ChangeAssignments);
    let mut page = UnassignedPage { v, machines: Vec::new(), next: v.field("after").to_owned(), may_assign };
    loop {
        let part = access::unassigned(by, page.next).await?;
        page.machines.extend(part.machines);
        page.next = part.next;
        if page.next.is_empty() || page.machines.len() >= ROWS_MIN {
            page.machines.sort_by(|one, other| one.machine.cmp(&other.machine));
            return answer(&page, None);
        }
    }
}

pub(in crate::web::pages) async fn resume_ties(v: &PageRequest) -> PageResult {
    if let Some(question) = confirm::ask(v, "resume") {
        return question;
    }
    access::resume_ties(v.overseer()?, v.request_id(&["resume"])).await?;
    Ok(confirm::done(v, "resume", "/computers/unassigned", ""))
}

impl UnassignedPage<'_> {
    /// The next step for a computer whose problem an assignment does not resolve.
    fn other_step(&self, machine: &UnassignedMachine) -> Option<Text> {
        let cause = Reason::from_code(&machine.cause)?;
        self.v
            .next_step(cause)
            .filter(|_| cause.problem().is_some() && Step::after(cause) != Step::after(Reason::NoUser))
    }

    fn next_link(&self) -> String {
        self.v.link("/computers/unassigned", &[], ("after", &self.next))
    }
}
