//! Recent requests for keys, and what became of them.
//!
//! They are read from the end of the audit trail and from this node's journal, so nothing is stored for them.
//! Requests that still wait for a second person have rows of their own, and are listed however old they are.

use std::collections::BTreeMap;

use strongroom_values::ids::{Identity, KeyId, MachineId, RequestId, Timestamp, UserName};
use strongroom_values::named;
use strongroom_values::order::Order as _;
use strongroom_values::tally::DAY_MS;

use super::AuditEvent;
use super::query::{Filter, Window};
use crate::approvals::reveal::Approval;
use crate::reveals::RevealEvent;
use crate::reveals::journal::approvals::open_approvals;
use crate::reveals::journal::{self, DegradedDecision, DegradedReveal, JournalEntry, JournalEvent};
use crate::state::{Rows, StateError};
use crate::trail::AuditRecord;
use crate::{approvals, audit, policy};

/// Most audit records that are read. Older requests are only in the audit trail.
pub const RECORDS_MAX: u64 = 2_048;
/// Age of the oldest record that is read, in milliseconds.
pub const RECENT_MS: u64 = 7 * DAY_MS;

/// One request for a key, from the question to its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRequest {
    /// The key.
    pub key_id: KeyId,
    /// Its machine, if the key exists.
    pub machine: Option<MachineId>,
    /// The person who asked.
    pub by: Identity,
    /// The user that was named.
    pub user: Option<UserName>,
    /// The reason given.
    pub reason: String,
    /// When it was made.
    pub at: Timestamp,
    /// What became of it.
    pub state: RequestState,
    /// Its way through the approval of a second person, if it needed one.
    pub approval: Option<ApprovalSteps>,
}

/// What became of a request for a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestState {
    /// A second person has to decide.
    Waiting,
    /// A second person has approved it. The key was not shown yet.
    Approved,
    /// A second person has rejected it.
    Rejected,
    /// Its time ran out, a newer request replaced it, or the outage in which it was made has ended.
    Expired,
    /// The key was shown.
    Shown,
    /// A rule denied it.
    Denied,
}

named!(RequestState:
    Waiting = "waiting",
    Approved = "approved",
    Rejected = "rejected",
    Expired = "expired",
    Shown = "shown",
    Denied = "denied",
);

impl RequestState {
    /// Whether somebody still has to act.
    pub fn is_open(self) -> bool {
        matches!(self, Self::Waiting | Self::Approved)
    }
}

/// The part of a request that concerns the second person.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApprovalSteps {
    /// The id by which the second person names the request.
    pub id: RequestId,
    /// It can neither be approved nor used from then on.
    pub expires_at: Timestamp,
    /// The second person, once there is a decision.
    pub decided_by: Option<Identity>,
    /// The time of the decision, if its record is among those that were read.
    pub decided_at: Option<Timestamp>,
    /// It was made without a quorum, so only one node knows it.
    pub degraded: bool,
}

/// The recent requests of everybody, the newest first. `journal` is that of this node.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn recent(
    rows: &dyn Rows,
    journal: &[JournalEntry],
    now: Timestamp,
) -> Result<Vec<KeyRequest>, StateError> {
    let mut list = RequestList::default();
    let policy = policy::policy(rows)?;
    for (open, degraded) in
        [(approvals::open_reveals(rows, now)?, false), (open_approvals(rows, journal, now)?, true)]
    {
        for approval in open {
            let state = if policy.grants(&approval) { RequestState::Approved } else { RequestState::Waiting };
            list.ask(approval, state, degraded);
        }
    }
    let last = audit::heads(rows)?.audit.sequence;
    let filter = Filter { since: Some(Timestamp(now.0.saturating_sub(RECENT_MS))), ..Filter::default() };
    let mut window = Window { after: last.saturating_sub(RECORDS_MAX), to: last }.within(rows, &filter)?;
    while !window.is_empty() {
        window.next_records(rows, &filter, false)?.into_iter().for_each(|record| list.read_record(record));
    }
    for entry in journal {
        if journal::reconciled(rows, entry)?.is_none() {
            list.read_journal(entry.what.clone());
        }
    }
    list.requests.order_by_key(|request| request.at);
    list.requests.reverse();
    Ok(list.requests)
}

/// Joins the records that belong to one request.
#[derive(Default)]
struct RequestList {
    requests: Vec<KeyRequest>,
    /// The place of each request for approval in `requests`.
    places: BTreeMap<RequestId, usize>,
    /// The approval that the reveal in the next record uses.
    used: Option<RequestId>,
}

impl RequestList {
    fn read_record(&mut self, record: AuditRecord) {
        let AuditRecord { at, by, event, .. } = record;
        let used = self.used.take();
        match event {
            AuditEvent::Reveals(RevealEvent::Reveal { key_id, machine, user, reason, denied }) => {
                let state = if denied.is_some() { RequestState::Denied } else { RequestState::Shown };
                self.end(KeyRequest { key_id, machine, by, user, reason, at, state, approval: None }, used);
            }
            AuditEvent::Reveals(RevealEvent::ApprovalAsked {
                approval: id,
                key_id,
                machine,
                user,
                reason,
                expires_at,
            }) => {
                let asked = Approval {
                    id,
                    key_id,
                    machine,
                    asked_by: by,
                    user,
                    reason,
                    asked_at: at,
                    expires_at,
                    granted_by: None,
                    asked_again: 0,
                    overruled: None,
                };
                self.ask(asked, RequestState::Expired, false);
            }
            AuditEvent::Reveals(RevealEvent::ApprovalDecided { approval, granted, .. }) => {
                self.decide(approval, by, at, granted)
            }
            AuditEvent::Reveals(RevealEvent::ApprovalUsed { approval, .. }) => self.used = Some(approval),
            AuditEvent::Reveals(RevealEvent::RevealReconciled { reveal, .. }) => {
                self.read_journal(JournalEvent::Reveal(*reveal))
            }
            AuditEvent::Reveals(RevealEvent::ApprovalAskReconciled { ask, .. }) => {
                self.read_journal(JournalEvent::ApprovalAsked(*ask))
            }
            AuditEvent::Reveals(RevealEvent::ApprovalDecisionReconciled { decision, .. }) => {
                self.read_journal(JournalEvent::ApprovalDecided(*decision));
            }
            _ => {}
        }
    }

    fn read_journal(&mut self, event: JournalEvent) {
        match event {
            JournalEvent::Reveal(DegradedReveal {
                at,
                by,
                key_id,
                machine,
                user,
                reason,
                denied,
                approval,
                ..
            }) => {
                let state = if denied.is_some() { RequestState::Denied } else { RequestState::Shown };
                self.end(
                    KeyRequest { key_id, machine, by, user, reason, at, state, approval: None },
                    approval,
                );
            }
            // Its keys are listed one by one.
            JournalEvent::ApprovalAsked(ask) if ask.is_of_many() => {}
            JournalEvent::ApprovalAsked(ask) => self.ask(ask.to_approval(), RequestState::Expired, true),
            JournalEvent::ApprovalDecided(DegradedDecision {
                approval,
                by,
                at,
                granted,
                denied: None,
                ..
            }) => {
                self.decide(approval, by, at, granted);
            }
            JournalEvent::ApprovalDecided(_) => {}
        }
    }

    /// Adds a request for approval, unless it is listed. The open ones are added first, so any other has
    /// expired unless a later record says otherwise.
    fn ask(&mut self, asked: Approval, state: RequestState, degraded: bool) {
        let Approval {
            id,
            key_id,
            machine,
            asked_by: by,
            user,
            reason,
            asked_at: at,
            expires_at,
            granted_by,
            ..
        } = asked;
        self.places.entry(id).or_insert_with(|| {
            let approval =
                Some(ApprovalSteps { id, expires_at, decided_by: granted_by, decided_at: None, degraded });
            self.requests.push(KeyRequest {
                key_id,
                machine: Some(machine),
                by,
                user,
                reason,
                at,
                state,
                approval,
            });
            self.requests.len() - 1
        });
    }

    fn decide(&mut self, id: RequestId, by: Identity, at: Timestamp, granted: bool) {
        let Some(KeyRequest { state, approval: Some(steps), .. }) = self.asked(id) else { return };
        (steps.decided_by, steps.decided_at) = (Some(by), Some(at));
        if !granted {
            *state = RequestState::Rejected;
        }
    }

    /// Adds a reveal, or ends the request whose approval it `used`.
    fn end(&mut self, reveal: KeyRequest, used: Option<RequestId>) {
        match used.and_then(|id| self.asked(id)) {
            Some(asked) => asked.state = reveal.state,
            None => self.requests.push(reveal),
        }
    }

    fn asked(&mut self, id: RequestId) -> Option<&mut KeyRequest> {
        self.requests.get_mut(*self.places.get(&id)?)
    }
}
