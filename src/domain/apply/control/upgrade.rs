//! Puts the requests of level 12 into the queue, once. That level kept a purge only in the row of its machine, and let it
//! outlast the revocation of its officer. The audit trail finds both.

use super::consent::store;
use super::endings;
use crate::access::control::request::{REQUESTS_MAX, UserChange};
use crate::access::control::{Deed, Listed, Request};
use crate::access::invitations::is_meant;
use crate::apply::ApplyContext;
use crate::audit::AuditEvent;
use crate::audit::lookup::AUDIT_PAGE_MAX;
use crate::cluster::recipients::OfflineRecipients;
use crate::latest::AuditRecord;
use crate::reports::lookup;
use crate::state::growth::AddedRow as _;
use crate::state::{State, StateError};
use crate::values::ids::{Identity, MachineId, RequestId, Timestamp};
use crate::values::tally::{DAY_MS, REQUEST_DAYS};

/// Most audit records that the upgrade reads. An officer must repeat a request from before those.
const READ_RECORDS_MAX: u64 = 50_000;

struct Asked {
    deed: Deed,
    machine: Option<MachineId>,
    by: Identity,
    at: Timestamp,
}

/// Queues the purges and recipients that still wait for a second officer.
pub(in crate::apply) fn queue_earlier_requests<S: State>(
    context: &mut ApplyContext<'_, S>,
) -> Result<(), StateError> {
    let mut requests: Vec<Request> = Vec::new();
    for asked in read_trail(context)? {
        let is_same = |own: &Request| own.deed == asked.deed && own.asked_by == asked.by;
        let known = requests.iter().position(is_same);
        if !still_waits(context, &asked)? || (known.is_none() && requests.len() == REQUESTS_MAX) {
            continue;
        }
        let place = known.unwrap_or_else(|| {
            let number = (requests.len() as u64).to_be_bytes();
            let id = RequestId::derived(&[b"request", &context.heads.audit.hash, &number]);
            requests.push(Request::new(id, asked.deed, (asked.by, false), asked.at));
            requests.len() - 1
        });
        let request = &mut requests[place];
        request.expires_at = Timestamp(asked.at.0.saturating_add(REQUEST_DAYS * DAY_MS));
        if let Some(machine) = asked.machine
            && request.entry_of(context.state, &machine)?.is_none()
        {
            let key = request.key_of(&machine);
            Listed { machine, users: UserChange::default() }.put(context.state, &key);
            request.machines += 1;
        }
    }
    let is_queued = |recipient: &str| {
        requests.iter().any(|own| own.deed == Deed::AddRecipient { recipient: recipient.to_owned() })
    };
    endings::drop_waiting_recipients(context, |recipient| !is_queued(recipient))?;
    requests.into_iter().for_each(|request| drop(store(context, request)));
    Ok(())
}

/// The requests in the newest records that no later record ends.
fn read_trail<S: State>(context: &ApplyContext<'_, S>) -> Result<Vec<Asked>, StateError> {
    let (mut after, mut all) = (context.heads.audit.sequence.saturating_sub(READ_RECORDS_MAX), Vec::new());
    while let page = AuditRecord::after(context.state, after, AUDIT_PAGE_MAX)?
        && let Some(last) = page.last()
    {
        after = last.sequence;
        for AuditRecord { by, at, event, .. } in page {
            match event.into_released() {
                Some(AuditEvent::PurgeRequested { machine }) => {
                    all.push(Asked { deed: Deed::Purge, machine: Some(machine), by, at });
                }
                Some(AuditEvent::RecipientRequested { recipient }) => {
                    all.push(Asked { deed: Deed::AddRecipient { recipient }, machine: None, by, at });
                }
                Some(AuditEvent::AccessRevoked { name, .. }) => {
                    all.retain(|own| !is_meant(&own.by.name, &name))
                }
                Some(AuditEvent::PersonReleased { name, .. }) => {
                    all.retain(|own| own.by.person() != name.name().to_lowercase());
                }
                Some(AuditEvent::ClusterRestored { .. } | AuditEvent::ClusterRecovered { .. }) => all.clear(),
                _ => {}
            }
        }
    }
    Ok(all)
}

fn still_waits<S: State>(context: &ApplyContext<'_, S>, asked: &Asked) -> Result<bool, StateError> {
    if let Deed::AddRecipient { recipient } = &asked.deed {
        let OfflineRecipients(all) = OfflineRecipients::read(context.state, context.at)?;
        return Ok(all
            .iter()
            .any(|one| one.recipient == *recipient && one.since == asked.at && one.waits_until().is_some()));
    }
    let access = asked.machine.as_ref().map(|id| lookup::access(context.state, id)).transpose()?.flatten();
    Ok(access.is_some_and(|own| {
        own.life.purge_asked_by(context.at).is_some()
            && own.life.purge_request == Some((asked.by.clone(), asked.at))
    }))
}
