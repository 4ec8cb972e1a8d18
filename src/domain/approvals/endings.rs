//! Invalidates requests and approvals. That happens when one is used, is rejected or expires, when the requester or
//! approver is revoked or their name is released, when a CA publishes a revocation list, and after a restore.

use std::collections::BTreeSet;

use strongroom_values::ids::{Identity, MachineId, Role, Timestamp};

use super::consent::store;
use super::request::REQUESTS_MAX;
use super::reveal::{APPROVALS_MAX, Approval};
use super::{Listed, Request, RequestedAction};
use crate::context::Context;
use crate::state::keyed::KeyedRow as _;
use crate::state::{Row as _, RowsExt as _, StateError, StateExt as _};

/// The maximum number of listed computers that one command deletes from ended requests. A later command continues.
const DELETED_PER_ENTRY_MAX: usize = 4_096;

/// The people who have lost their access during this command. Topics that have requests of their own end them too.
#[derive(Default)]
pub(crate) struct Leavers(pub BTreeSet<String>);

/// Cancels the requests of `person` and takes back their grants. Returns whether there were any.
pub(crate) fn end_consents_of(context: &mut Context<'_>, person: &str) -> Result<bool, StateError> {
    context.notes_mut::<Leavers>().0.insert(person.to_owned());
    end_consents(context, &|by| by.role != Role::Node && by.person() == person)
}

/// Cancels the requests of everyone whom `has_lost_access` selects, and takes back their grants. Returns whether there
/// were any.
pub(crate) fn end_consents(
    context: &mut Context<'_>,
    has_lost_access: &dyn Fn(&Identity) -> bool,
) -> Result<bool, StateError> {
    end_requests_and_grants(context, has_lost_access, has_lost_access)
}

/// Takes back all grants, so that their requests await approval again.
pub(crate) fn take_back_grants(context: &mut Context<'_>) -> Result<(), StateError> {
    end_requests_and_grants(context, &|_| false, &|_| true).map(drop)
}

fn end_requests_and_grants(
    context: &mut Context<'_>,
    loses_requests: &dyn Fn(&Identity) -> bool,
    loses_grants: &dyn Fn(&Identity) -> bool,
) -> Result<bool, StateError> {
    let mut has_ended = false;
    for request in Request::queue(context.state, context.at)? {
        if loses_requests(&request.asked_by) {
            end_requests(context, |other| other.id == request.id)?;
        } else if request.granted_by.as_ref().is_some_and(loses_grants) {
            store(context, Request { granted_by: None, ..request });
        } else {
            continue;
        }
        has_ended = true;
    }
    for approval in context.state.rows::<Approval>(&[], None, APPROVALS_MAX)? {
        if loses_requests(&approval.asked_by) {
            context.state.delete::<Approval>(&approval.key());
        } else if approval.granted_by.as_ref().is_some_and(loses_grants) {
            context.state.put(&Approval { granted_by: None, ..approval });
        } else {
            continue;
        }
        has_ended = true;
    }
    Ok(has_ended)
}

/// Ends the selected requests.
pub(crate) fn end_requests(
    context: &mut Context<'_>,
    is_ended: impl Fn(&Request) -> bool,
) -> Result<(), StateError> {
    for request in Request::queue(context.state, context.at)?.into_iter().filter(is_ended) {
        store(context, Request { expires_at: Timestamp(0), ..request });
    }
    delete_ended(context).map(drop)
}

/// Removes `machine` from the requests for `deed`. A request is deleted with its last computer.
pub(crate) fn strike(
    context: &mut Context<'_>,
    deed: &RequestedAction,
    machine: &MachineId,
) -> Result<(), StateError> {
    for mut request in Request::open_for(context.state, deed, context.at)? {
        if request.entry_of(context.state, machine)?.is_some() {
            Listed::delete(context.state, &request.key_of(machine));
            request.machines -= 1;
            match request.machines {
                0 => Request::delete(context.state, &request.row_key()),
                _ => drop(store(context, request)),
            }
        }
    }
    Ok(())
}

/// Deletes ended requests, up to the limit for one command. Returns how many requests remain stored, open or not.
pub(super) fn delete_ended(context: &mut Context<'_>) -> Result<usize, StateError> {
    let (mut remaining, mut budget) = (0, DELETED_PER_ENTRY_MAX);
    for request in Request::list(context.state, &[], None, REQUESTS_MAX)? {
        if !request.is_open(context.at) {
            for entry in request.listed(context.state, None, budget)? {
                Listed::delete(context.state, &request.key_of(&entry.machine));
                budget -= 1;
            }
            if request.listed(context.state, None, 1)?.is_empty() {
                Request::delete(context.state, &request.row_key());
                continue;
            }
        }
        remaining += 1;
    }
    Ok(remaining)
}
