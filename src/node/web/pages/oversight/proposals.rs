//! The page on which an officer reviews the users whom imports propose, and confirms the selected ones.

use askama::Template;
use strongroom_domain::callers::Operation;
use strongroom_protocol::proto::{AssignmentFacts, Proposal, UnassignedMachine};

use super::answer;
use crate::service::ServiceError;
use crate::service::access::proposals::{ConfirmedProposals, ReviewedProposal};
use crate::web::oversight::access;
use crate::web::pages::PageResult;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;

const PATH: &str = "/computers/proposals";
/// A page ends with the part of the list that brings it to this many proposals.
const PROPOSALS_MIN: usize = 500;
/// Separates the parts of a checkbox's value. No key ID and no computer's ID has it.
const SEPARATOR: char = '|';

#[derive(Template)]
#[template(path = "oversight/proposals.html", config = "web/askama.toml")]
struct ProposalsPage<'a> {
    v: &'a PageRequest,
    machines: Vec<UnassignedMachine>,
    /// Where the next page begins; empty on the last.
    next: String,
}

#[derive(Template)]
#[template(path = "oversight/proposals_result.html", config = "web/askama.toml")]
struct ResultPage<'a> {
    v: &'a PageRequest,
    outcome: ConfirmedProposals,
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    answer(&ProposalsPage::read(v).await?, None)
}

/// The result leads on to the next page and not back to this one, where selecting all would include what the officer has left out.
pub(in crate::web::pages) async fn confirm(v: &PageRequest) -> PageResult {
    let ticked = v.fields.iter().filter(|(name, _)| name == "proposal");
    let proposals = Vec::from_iter(ticked.map(|(_, value)| reviewed(value)));
    if proposals.is_empty() {
        return page(v).await;
    }
    let by = v.overseer()?;
    by.announce_long_answer(Operation::ChangeAssignments);
    let outcome = access::confirm_proposals(by, &v.request_id(&["confirm"]), &proposals).await?;
    answer(&ResultPage { v, outcome }, None)
}

/// The reverse of [`ProposalsPage::value`].
fn reviewed(value: &str) -> ReviewedProposal {
    let mut parts = value.splitn(3, SEPARATOR).map(str::to_owned);
    let [key_id, machine, user] = std::array::from_fn(|_| parts.next().unwrap_or_default());
    ReviewedProposal { machine, key_id, user }
}

impl<'a> ProposalsPage<'a> {
    async fn read(v: &'a PageRequest) -> Result<Self, ServiceError> {
        let by = v.overseer()?;
        by.announce_long_answer(Operation::ReadAssignments);
        let (mut machines, mut next, mut count) = (Vec::new(), v.field("after").to_owned(), 0);
        loop {
            let part = access::unassigned(by, next).await?;
            count += part.machines.iter().map(|machine| machine.proposals.len()).sum::<usize>();
            machines.extend(part.machines.into_iter().filter(|machine| !machine.proposals.is_empty()));
            next = part.next;
            if next.is_empty() || count >= PROPOSALS_MIN {
                machines.sort_by(|one: &UnassignedMachine, other| one.machine.cmp(&other.machine));
                return Ok(Self { v, machines, next });
            }
        }
    }

    fn value(&self, machine: &UnassignedMachine, proposal: &Proposal) -> String {
        format!("{}{SEPARATOR}{}{SEPARATOR}{}", machine.key_id, machine.machine, proposal.user)
    }

    fn is_ticked(&self, proposal: &Proposal) -> bool {
        self.v.field("tick") == "all" && proposal.doubt.is_empty()
    }

    fn undoubted(&self) -> usize {
        self.machines.iter().filter(|machine| !machine.user.is_empty()).count()
    }

    fn doubt(&self, proposal: &Proposal) -> Option<Text> {
        Some(self.v.t(match proposal.doubt.as_str() {
            "" => return None,
            "other-user" => "proposals.other_user",
            "many-computers" => "proposals.many_computers",
            _ => "proposals.several_users",
        }))
    }

    fn source(&self, proposal: &Proposal) -> Text {
        let v = self.v;
        v.dated("proposals.source", v.time_of(proposal.proposed_at_ms))
            .nested("name", &v.actor_name(&proposal.imported_by))
    }

    fn sign_in(&self, proposal: &Proposal) -> Option<Text> {
        proposal.signed_in_at_ms.map(|at| self.v.dated("proposals.signed_in", self.v.time_of(at)))
    }

    /// What is known about somebody who is not proposed.
    fn history(&self, other: &AssignmentFacts) -> Text {
        let v = self.v;
        match other.ended_at_ms {
            Some(at) => v
                .dated("machine.ended", v.time_of(at))
                .nested("cause", &v.word("end_cause", &other.end_cause)),
            None if other.source == "device" => {
                v.dated("proposals.signed_in", v.time_of(other.last_seen_at_ms))
            }
            None => v.word("assigned_by", &other.source),
        }
    }

    fn tick_link(&self, which: &str) -> String {
        self.v.link(PATH, &["after"], ("tick", which))
    }
}

impl PageRequest {
    /// The page of the proposals that begins at the place `after`.
    fn proposals_after(&self, after: &str) -> String {
        self.link(PATH, &[], ("after", after))
    }
}
