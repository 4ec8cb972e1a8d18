//! The users and devices of a computer, and the names of a person.

use strongroom_domain::callers::Operation;
use strongroom_protocol::proto::{
    ChangeKeyRequest, ChangeMachineRequest, ListUnassignedRequest, ListUnassignedResponse, MachineFacts,
    PersonFacts, ReleasePersonRequest, ResumeTiesRequest, ShowMachineRequest, ShowPersonRequest,
};
use strongroom_values::ids::UserName;

use super::Overseer;
use crate::service::ServiceError;
use crate::service::access::proposals::{ConfirmedProposals, ReviewedProposal};

pub async fn machine(by: Overseer<'_>, machine: &str) -> Result<MachineFacts, ServiceError> {
    let caller = by.caller(Operation::ReadAssignments);
    let request = ShowMachineRequest { machine: machine.to_owned() };
    by.service().show_machine(&caller, request).await
}

pub async fn change_machine(
    by: Overseer<'_>,
    request_id: String,
    fields: [&str; 5],
) -> Result<(), ServiceError> {
    let [machine, change, target, reason, key_id] = fields.map(str::to_owned);
    if let Some(change) = change.strip_suffix("-key").map(str::to_owned) {
        let message =
            ChangeKeyRequest { request_id, key_id: target, change, machine, reason, dry_run: false };
        return by.service().change_key(&by.caller(Operation::Correct), message).await.map(drop);
    }
    // The form is on the page of one record.
    let message = ChangeMachineRequest {
        request_id,
        machine,
        change,
        target,
        reason,
        key_id,
        exact: true,
        ..Default::default()
    };
    by.service().change_machine(&by.caller(Operation::ChangeAssignments), message).await.map(drop)
}

pub async fn person(by: Overseer<'_>, name: &str) -> Result<PersonFacts, ServiceError> {
    let caller = by.caller(Operation::ReadAssignments);
    let request = ShowPersonRequest { name: name.to_owned() };
    by.service().show_person(&caller, request).await
}

/// The people that a search for `typed` shows to this caller. `users` are those whom it has found on computers. Somebody who
/// has no computer any more is found by a whole name.
pub async fn people(by: Overseer<'_>, typed: &str, users: Vec<String>) -> Vec<String> {
    if typed.is_empty() || !by.may(Operation::ReadAssignments) {
        return Vec::new();
    }
    if users.is_empty() {
        return person(by, typed).await.into_iter().map(|person| person.name).collect();
    }
    users
}

pub async fn unassigned(by: Overseer<'_>, after: String) -> Result<ListUnassignedResponse, ServiceError> {
    by.service()
        .list_unassigned(&by.caller(Operation::ReadAssignments), ListUnassignedRequest { after })
        .await
}

pub async fn confirm_proposals(
    by: Overseer<'_>,
    request_id: &str,
    proposals: &[ReviewedProposal],
) -> Result<ConfirmedProposals, ServiceError> {
    by.service().confirm_proposals(&by.caller(Operation::ChangeAssignments), request_id, proposals).await
}

pub async fn resume_ties(by: Overseer<'_>, request_id: String) -> Result<(), ServiceError> {
    let caller = by.caller(Operation::ChangeAssignments);
    by.service().resume_ties(&caller, ResumeTiesRequest { request_id }).await.map(drop)
}

pub async fn known_people(by: Overseer<'_>, typed: &str) -> Result<Vec<UserName>, ServiceError> {
    by.service().known_people(&by.caller(Operation::ChangeAssignments), typed).await
}

pub async fn release_person(
    by: Overseer<'_>,
    request_id: String,
    name: &str,
    keep_machines: bool,
) -> Result<(), ServiceError> {
    let message = ReleasePersonRequest { request_id, name: name.to_owned(), keep_machines };
    by.service().release_person(&by.caller(Operation::ChangeAssignments), message).await.map(drop)
}
