//! Approvals without a quorum, as told by a node's journal.
//!
//! The request, the decision of the second person and the use of it are entries of one journal, in this
//! order. They count only at the node that owns the journal. That node decides one request after the other,
//! so an approval is used once, however many nodes are cut off. Peers that hold copies of the entries put
//! them on record, and do nothing else with them.
//!
//! A request ends when it goes on record. The quorum does not know the approval, and the caller has to ask
//! anew. So no approval can be used on both sides of a partition.

use strongroom_values::ids::{RequestId, Timestamp};

use super::many::is_marked;
use super::{DegradedAsk, DegradedDecision, JournalEntry, JournalEvent, lookup};
use crate::approvals::reveal::Approval;
use crate::state::{Rows, StateError};

impl DegradedAsk {
    /// The form that the request has under a quorum.
    pub fn to_approval(&self) -> Approval {
        let Self { approval, key_id, machine, by, user, reason, at, expires_at, .. } = self.clone();
        Approval {
            id: approval,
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
        }
    }
}

/// The requests that are open at `now`, by the journal `own` of this node: not rejected, used, replaced by
/// another request, expired or on record.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn open_approvals(
    rows: &dyn Rows,
    own: &[JournalEntry],
    now: Timestamp,
) -> Result<Vec<Approval>, StateError> {
    let mut open = open_requests(rows, own, now)?;
    open.retain(|asked| !is_marked(asked.id, asked.key_id));
    Ok(open)
}

/// As [`open_approvals`], with the requests for many keys, which no reveal uses up.
pub(super) fn open_requests(
    rows: &dyn Rows,
    own: &[JournalEntry],
    now: Timestamp,
) -> Result<Vec<Approval>, StateError> {
    let mut open: Vec<Approval> = Vec::new();
    for entry in own {
        match &entry.what {
            JournalEvent::ApprovalAsked(ask) => {
                let person = ask.by.person();
                open.retain(|old| old.key_id != ask.key_id || old.asked_by.person() != person);
                if ask.expires_at > now && lookup::reconciled(rows, entry)?.is_none() {
                    open.push(ask.to_approval());
                }
            }
            JournalEvent::ApprovalDecided(DegradedDecision { denied: Some(_), .. }) => {}
            JournalEvent::ApprovalDecided(DegradedDecision { approval, granted: false, .. }) => {
                open.retain(|asked| asked.id != *approval);
            }
            JournalEvent::ApprovalDecided(DegradedDecision { approval, by, .. }) => {
                let asked = open.iter_mut().filter(|asked| asked.id == *approval);
                asked.for_each(|asked| asked.granted_by = Some(by.clone()));
            }
            // On record or not: the journal keeps a reveal at least as long as the request that it used.
            JournalEvent::Reveal(reveal) => {
                open.retain(|asked| Some(asked.id) != reveal.approval || is_marked(asked.id, asked.key_id));
            }
        }
    }
    Ok(open)
}

/// The request for `approval` in this journal, open or not.
pub fn asked_for(own: &[JournalEntry], approval: RequestId) -> Option<&DegradedAsk> {
    own.iter().find_map(|entry| match &entry.what {
        JournalEvent::ApprovalAsked(ask) => Some(ask).filter(|ask| ask.approval == approval),
        JournalEvent::ApprovalDecided(_) | JournalEvent::Reveal(_) => None,
    })
}
