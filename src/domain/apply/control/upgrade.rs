//! Moves the requests that were pending at feature level 12 into the queue, once. That level stored a purge request
//! only in the computer's row, and kept it after the requesting officer was revoked. The audit trail shows both the
//! requests and the revocations.

use strongroom_values::ids::{Identity, MachineId, RequestId, Timestamp};
use strongroom_values::tally::{DAY_MS, REQUEST_DAYS};

use super::consent::store;
use super::endings;
use crate::access::approvals::request::{Listed, REQUESTS_MAX, Request, RequestedAction, UserChange};
use crate::access::credentials::invitations::is_meant;
use crate::apply::ApplyContext;
use crate::audit::lookup::AUDIT_PAGE_MAX;
use crate::audit::{AuditEvent, AuditRecord};
use crate::cluster::recipients::OfflineRecipients;
use crate::reports::lookup;
use crate::state::StateError;
use crate::state::growth::AddedRow as _;

/// The maximum number of audit records that the upgrade reads. An officer must repeat any older request.
const READ_RECORDS_MAX: u64 = 50_000;

struct EarlierRequest {
    deed: RequestedAction,
    machine: Option<MachineId>,
    by: Identity,
    at: Timestamp,
}

/// Queues the purges and recipients that still wait for a second officer.
pub(in crate::apply) fn queue_earlier_requests(context: &mut ApplyContext<'_>) -> Result<(), StateError> {
    let mut requests: Vec<Request> = Vec::new();
    for asked in read_trail(context)? {
        let is_same = |request: &Request| request.deed == asked.deed && request.asked_by == asked.by;
        let existing = requests.iter().position(is_same);
        if !still_waits(context, &asked)? || (existing.is_none() && requests.len() == REQUESTS_MAX) {
            continue;
        }
        let index = existing.unwrap_or_else(|| {
            let number = (requests.len() as u64).to_be_bytes();
            let id = RequestId::derived(&[b"request", &context.heads.audit.hash, &number]);
            requests.push(Request::new(id, asked.deed, (asked.by, false), asked.at));
            requests.len() - 1
        });
        let request = &mut requests[index];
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
        requests
            .iter()
            .any(|request| request.deed == RequestedAction::AddRecipient { recipient: recipient.to_owned() })
    };
    endings::drop_waiting_recipients(context, |recipient| !is_queued(recipient))?;
    requests.into_iter().for_each(|request| drop(store(context, request)));
    Ok(())
}

/// The requests in the newest audit records, except those cancelled by a later revocation, name release or restore.
fn read_trail(context: &ApplyContext<'_>) -> Result<Vec<EarlierRequest>, StateError> {
    let (mut after, mut pending) =
        (context.heads.audit.sequence.saturating_sub(READ_RECORDS_MAX), Vec::new());
    while let page = AuditRecord::after(context.state, after, AUDIT_PAGE_MAX)?
        && let Some(last) = page.last()
    {
        after = last.sequence;
        for AuditRecord { by, at, event, .. } in page {
            match event.into_released() {
                Some(AuditEvent::PurgeRequested { machine }) => {
                    pending.push(EarlierRequest {
                        deed: RequestedAction::Purge,
                        machine: Some(machine),
                        by,
                        at,
                    });
                }
                Some(AuditEvent::RecipientRequested { recipient }) => {
                    pending.push(EarlierRequest {
                        deed: RequestedAction::AddRecipient { recipient },
                        machine: None,
                        by,
                        at,
                    });
                }
                Some(AuditEvent::AccessRevoked { name, .. }) => {
                    pending.retain(|asked| !is_meant(&asked.by.name, &name))
                }
                Some(AuditEvent::PersonReleased { name, .. }) => {
                    pending.retain(|asked| asked.by.person() != name.name().to_lowercase());
                }
                Some(AuditEvent::ClusterRestored { .. } | AuditEvent::ClusterRecovered { .. }) => {
                    pending.clear()
                }
                _ => {}
            }
        }
    }
    Ok(pending)
}

fn still_waits(context: &ApplyContext<'_>, asked: &EarlierRequest) -> Result<bool, StateError> {
    if let RequestedAction::AddRecipient { recipient } = &asked.deed {
        let OfflineRecipients(recipients) = OfflineRecipients::read(context.state, context.at)?;
        return Ok(recipients.iter().any(|entry| {
            entry.recipient == *recipient && entry.since == asked.at && entry.waits_until().is_some()
        }));
    }
    let access = asked.machine.as_ref().map(|id| lookup::access(context.state, id)).transpose()?.flatten();
    Ok(access.is_some_and(|access| {
        access.life.purge_asked_by(context.at).is_some()
            && access.life.purge_request == Some((asked.by.clone(), asked.at))
    }))
}
