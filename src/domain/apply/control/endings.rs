//! What ends a consent: its use, a rejection, its time, the revocation or release of one of its two people, a CA's
//! revocation list, and a restore.

use super::consent::store;
use crate::access::approval::{APPROVALS_MAX, Approval};
use crate::access::control::request::REQUESTS_MAX;
use crate::access::control::{Deed, Listed, Request};
use crate::apply::ApplyContext;
use crate::cluster::recipients::OfflineRecipients;
use crate::compliance::Exemption;
use crate::legacy;
use crate::mutation::Mutation;
use crate::state::growth::AddedRow as _;
use crate::state::rows::ONLY_ROW;
use crate::state::{Row as _, State, StateError};
use crate::values::ids::{Identity, MachineId, Role, Timestamp};

/// Most machines of ended requests that one command deletes. A later one goes on.
const DELETED_PER_ENTRY_MAX: usize = 4_096;
/// Exemptions that are read at once.
const PAGE_ROWS: usize = 1_024;

/// Ends what `person` has asked for or granted. Returns whether there was anything.
pub(crate) fn end_consents_of<S: State>(
    context: &mut ApplyContext<'_, S>,
    person: &str,
) -> Result<bool, StateError> {
    let is_gone = |by: &Identity| by.role != Role::Node && by.person() == person;
    Ok(is_enforced(context)?
        && (end_consents(context, &is_gone)? | end_exemption_requests(context, &is_gone)?))
}

fn is_enforced<S: State>(context: &ApplyContext<'_, S>) -> Result<bool, StateError> {
    Ok(!legacy::SIX_SECOND_PERSONS.holds(context.state)? && !Mutation::KeepConsents.is_active())
}

/// Ends the requests of those whom `is_gone` selects, and takes back their grants. Returns whether there were any.
pub(crate) fn end_consents<S: State>(
    context: &mut ApplyContext<'_, S>,
    is_gone: &dyn Fn(&Identity) -> bool,
) -> Result<bool, StateError> {
    end(context, is_gone, is_gone)
}

/// Takes back all grants. Their requests wait for a second person again.
pub(crate) fn take_back_grants<S: State>(context: &mut ApplyContext<'_, S>) -> Result<(), StateError> {
    end(context, &|_| false, &|_| true).map(drop)
}

fn end<S: State>(
    context: &mut ApplyContext<'_, S>,
    loses_requests: &dyn Fn(&Identity) -> bool,
    loses_grants: &dyn Fn(&Identity) -> bool,
) -> Result<bool, StateError> {
    if !is_enforced(context)? {
        return Ok(false);
    }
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

/// An exemption guards no key, so a restore keeps its request.
fn end_exemption_requests<S: State>(
    context: &mut ApplyContext<'_, S>,
    is_gone: &dyn Fn(&Identity) -> bool,
) -> Result<bool, StateError> {
    let (mut after, mut has_ended) = (None, false);
    while let page = context.state.rows::<Exemption>(&[], after.as_deref(), PAGE_ROWS)?
        && let Some(last) = page.last()
    {
        after = Some(last.key());
        for known in
            page.into_iter().filter(|known| known.request.as_ref().is_some_and(|own| is_gone(&own.by)))
        {
            crate::apply::compliance::exemption::store(context, &Exemption { request: None, ..known });
            has_ended = true;
        }
    }
    Ok(has_ended)
}

/// Ends the selected requests.
pub(crate) fn end_requests<S: State>(
    context: &mut ApplyContext<'_, S>,
    is_ended: impl Fn(&Request) -> bool,
) -> Result<(), StateError> {
    for request in Request::queue(context.state, context.at)?.into_iter().filter(is_ended) {
        if let Deed::AddRecipient { recipient } = &request.deed {
            drop_waiting_recipients(context, |own| own == recipient)?;
        }
        store(context, Request { expires_at: Timestamp(0), ..request });
    }
    delete_ended(context).map(drop)
}

/// Takes `machine` off the requests for `deed`. A request ends with its last machine.
pub(crate) fn strike<S: State>(
    context: &mut ApplyContext<'_, S>,
    deed: &Deed,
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

/// Deletes the requests that have ended, as far as one command may. Returns how many are left, open or not.
pub(super) fn delete_ended<S: State>(context: &mut ApplyContext<'_, S>) -> Result<usize, StateError> {
    let (mut left, mut budget) = (0, DELETED_PER_ENTRY_MAX);
    for request in Request::list(context.state, &[], None, REQUESTS_MAX)? {
        if !request.is_open(context.state, context.at)? {
            for entry in request.listed(context.state, None, budget)? {
                Listed::delete(context.state, &request.key_of(&entry.machine));
                budget -= 1;
            }
            if request.listed(context.state, None, 1)?.is_empty() {
                Request::delete(context.state, &request.row_key());
                continue;
            }
        }
        left += 1;
    }
    Ok(left)
}

/// Takes the selected recipients off the released list, if they only wait there.
pub(crate) fn drop_waiting_recipients<S: State>(
    context: &mut ApplyContext<'_, S>,
    is_dropped: impl Fn(&str) -> bool,
) -> Result<(), StateError> {
    let Some(OfflineRecipients(mut all)) = context.state.row(ONLY_ROW)? else { return Ok(()) };
    let count = all.len();
    all.retain(|one| one.waits_until().is_none() || !is_dropped(&one.recipient));
    if all.len() < count {
        context.state.put(&OfflineRecipients(all));
    }
    Ok(())
}
