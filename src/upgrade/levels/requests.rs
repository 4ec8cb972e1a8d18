//! Moves the requests that were pending at feature level 12 into the queue. That level stored a purge request
//! only in the computer's row, and kept it after the requesting officer was revoked. The audit trail shows both the
//! requests and the revocations.

use strongroom_domain::approvals::request::{REQUESTS_MAX, UserChange};
use strongroom_domain::approvals::{Listed, Request, RequestedAction};
use strongroom_domain::audit::lookup::AUDIT_PAGE_MAX;
use strongroom_domain::backups::BackupEvent;
use strongroom_domain::callers::invitee::is_meant;
use strongroom_domain::cluster::ClusterEvent;
use strongroom_domain::cluster::recipients::OfflineRecipients;
use strongroom_domain::computers::ComputerEvent;
use strongroom_domain::people::PersonEvent;
use strongroom_domain::people::invitations::InvitationRecord;
use strongroom_domain::state::keyed::KeyedRow as _;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_domain::state::{Rows, RowsExt as _, State, StateError, StateExt as _};
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_domain::{audit, computers, policy};
use strongroom_values::ids::{Identity, MachineId, RequestId, Timestamp};
use strongroom_values::tally::{DAY_MS, REQUEST_DAYS};

/// The maximum number of audit records that the upgrade reads. An officer must repeat any older request.
const READ_RECORDS_MAX: u64 = 50_000;

struct EarlierRequest {
    deed: RequestedAction,
    machine: Option<MachineId>,
    by: Identity,
    at: Timestamp,
}

/// Queues the purges and recipients that still wait for a second officer.
pub(super) fn queue(state: &mut dyn State, at: Timestamp) -> Result<(), StateError> {
    let (mut requests, head) = (Vec::<Request>::new(), audit::heads(state)?.audit);
    for asked in read_trail(state, head.sequence)? {
        let is_same = |request: &Request| request.deed == asked.deed && request.asked_by == asked.by;
        let existing = requests.iter().position(is_same);
        if !still_waits(state, &asked, at)? || (existing.is_none() && requests.len() == REQUESTS_MAX) {
            continue;
        }
        let index = existing.unwrap_or_else(|| {
            let number = (requests.len() as u64).to_be_bytes();
            let id = RequestId::derived(&[b"request", &head.hash, &number]);
            requests.push(Request::new(id, asked.deed, (asked.by, false), asked.at));
            requests.len() - 1
        });
        let request = &mut requests[index];
        request.expires_at = Timestamp(asked.at.0.saturating_add(REQUEST_DAYS * DAY_MS));
        if let Some(machine) = asked.machine
            && request.entry_of(state, &machine)?.is_none()
        {
            let key = request.key_of(&machine);
            Listed { machine, users: UserChange::default() }.put(state, &key);
            request.machines += 1;
        }
    }
    let is_queued = |recipient: &str| {
        requests
            .iter()
            .any(|request| request.deed == RequestedAction::AddRecipient { recipient: recipient.to_owned() })
    };
    if let Some(OfflineRecipients(mut recipients)) = state.row(ONLY_ROW)? {
        recipients.retain(|entry| entry.waits_until().is_none() || is_queued(&entry.recipient));
        state.put(&OfflineRecipients(recipients));
    }
    for request in requests {
        let key = request.row_key();
        request.put(state, &key);
    }
    Ok(())
}

/// The requests in the newest audit records, except those cancelled by a later revocation, name release or restore.
fn read_trail(state: &dyn Rows, newest: u64) -> Result<Vec<EarlierRequest>, StateError> {
    let (mut after, mut pending) = (newest.saturating_sub(READ_RECORDS_MAX), Vec::new());
    while let page = AuditRecord::after(state, after, AUDIT_PAGE_MAX)?
        && let Some(last) = page.last()
    {
        after = last.sequence;
        for AuditRecord { by, at, event, .. } in page {
            match event {
                AuditEvent::Computers(ComputerEvent::PurgeRequested { machine }) => {
                    pending.push(EarlierRequest {
                        deed: RequestedAction::Purge,
                        machine: Some(machine),
                        by,
                        at,
                    });
                }
                AuditEvent::Cluster(ClusterEvent::RecipientRequested { recipient }) => {
                    pending.push(EarlierRequest {
                        deed: RequestedAction::AddRecipient { recipient },
                        machine: None,
                        by,
                        at,
                    });
                }
                AuditEvent::People(PersonEvent::AccessRevoked { name, .. }) => {
                    pending.retain(|asked| !is_meant(&asked.by.name, &name))
                }
                AuditEvent::People(PersonEvent::PersonReleased { name, .. }) => {
                    pending.retain(|asked| asked.by.person() != name.name().to_lowercase());
                }
                AuditEvent::Backups(BackupEvent::ClusterRestored { .. })
                | AuditEvent::Backups(BackupEvent::ClusterRecovered { .. }) => pending.clear(),
                _ => {}
            }
        }
    }
    Ok(pending)
}

fn still_waits(state: &dyn Rows, asked: &EarlierRequest, at: Timestamp) -> Result<bool, StateError> {
    if let RequestedAction::AddRecipient { recipient } = &asked.deed {
        let recipients = state.row(ONLY_ROW)?.map_or_else(Vec::new, |OfflineRecipients(stored)| stored);
        return Ok(recipients.iter().any(|entry| {
            entry.recipient == *recipient
                && entry.since == asked.at
                && entry.waits_until().is_some_and(|until| at < until)
        }));
    }
    let access = asked.machine.as_ref().map(|id| computers::access(state, id)).transpose()?.flatten();
    Ok(access.is_some_and(|access| {
        access.life.purge_asked_by(at).is_some()
            && access.life.purge_request == Some((asked.by.clone(), asked.at))
    }))
}

/// Earlier releases have looked at each read whether the policy or the invitation of a request was still the same. Today a
/// request ends with them.
pub(super) fn end_void(state: &mut dyn State) -> Result<(), StateError> {
    let now = audit::heads(state)?.last_stamp;
    for request in Request::queue(state, now)? {
        let end = match &request.deed {
            RequestedAction::SetPolicy { replaces, .. } => {
                (policy::policy_version(state)? == *replaces).then_some(request.expires_at)
            }
            RequestedAction::Admit { invitation, .. } => {
                InvitationRecord::open_until(state, *invitation, now)?
            }
            _ => continue,
        };
        let key = request.row_key();
        Request { expires_at: end.unwrap_or_default().min(request.expires_at), ..request }.put(state, &key);
    }
    Ok(())
}
