//! The computers in use whose current key goes to nobody. Their users will be refused until an officer assigns them.

use strongroom_domain::callers::Operation;
use strongroom_domain::callers::reason::{Problem, Reason};
use strongroom_domain::computers::{Computer, keys_of};
use strongroom_domain::state::{Rows, StateError};
use strongroom_protocol::proto::{ListUnassignedRequest, ListUnassignedResponse, UnassignedMachine};
use strongroom_values::ids::Timestamp;

use super::facts::PAGE_MACHINES;
use super::problems::key_that_needs_a_user;
use super::proposals;
use super::reasons::Assignee;
use crate::service::authz::Caller;
use crate::service::paging;
use crate::service::{Service, ServiceError, now};

impl Service {
    /// Returns one page of those computers.
    pub async fn list_unassigned(
        &self,
        caller: &Caller,
        ListUnassignedRequest { after }: ListUnassignedRequest,
    ) -> Result<ListUnassignedResponse, ServiceError> {
        self.authorize(caller, Operation::ReadAssignments)?;
        let first = paging::place(&after)?;
        if first.is_none() {
            self.catch_up().await;
        }
        let read = self.read_state(move |view| {
            let (machines, next) =
                paging::page(view, first, PAGE_MACHINES, |rows, machine| unassigned(rows, machine, now()))?;
            Ok(ListUnassignedResponse { machines, next })
        });
        Ok(read.await?)
    }
}

fn unassigned(
    rows: &dyn Rows,
    machine: &Computer,
    at: Timestamp,
) -> Result<Option<UnassignedMachine>, StateError> {
    let computer = &machine.access;
    let keys = if machine.id.is_stand_in() { Vec::new() } else { keys_of(rows, &machine.id)? };
    let Some(current) = key_that_needs_a_user(computer, &keys) else { return Ok(None) };
    if !computer.holders(rows, &current.key, at)?.is_empty() {
        return Ok(None);
    }
    let (mut last_user, mut cause) = (String::new(), Reason::NoUser);
    if let Some(person) = Assignee::all(computer).first() {
        last_user = person.name.to_string();
        cause = person.answers(rows, (computer, at), &[current])?[0].1;
    }
    let proposals = proposals::open(rows, computer, &current.key, at)?;
    let undoubted = proposals.iter().find(|proposal| proposal.doubt.is_empty());
    Ok(Some(UnassignedMachine {
        user: undoubted.map(|proposal| proposal.user.clone()).unwrap_or_default(),
        other_users: proposals::other_users(computer, &proposals),
        proposals,
        machine: machine.id.to_string(),
        name: machine.inventory.as_ref().map(|own| own.name.clone()).unwrap_or_default(),
        serial: computer.serial.clone().map(String::from).unwrap_or_default(),
        key_id: current.key.id.to_string(),
        last_user,
        reason: cause.code().to_owned(),
        cause: cause.cause().to_owned(),
        problem: cause.problem().unwrap_or(Problem::NoConfirmedUser).code().to_owned(),
    }))
}
