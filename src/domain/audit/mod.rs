//! The audit chain: every record carries the hash of the one before it. Whoever holds the newest hash can
//! find a record that was altered, removed, moved or slipped in.
//!
//! | file | contents |
//! |---|---|
//! | [`event`] | the records |
//! | [`hash`] | the hash of a record, which must never change |
//! | [`facts`] | what each event says of machines, keys, users and outcome, for filters and exports |
//! | [`kind`] | the kinds of events that auditors ask for |
//! | [`context`] | the approver of a reveal, and the policy before a change |
//! | [`evidence`] | the counts and lists of a report for a period |
//! | [`line`](mod@line) | a record as a line of an export |
//! | [`check`] | checks an export line by line |
//! | [`expiry`] | where the trail begins once old records have expired |
//! | [`query`] | reads the trail in pages |
//! | `whereabouts` | the machines that the key of a reveal has belonged to |
//! | `earlier_releases` | the leavers of level 12, whom only the trail knows |
//! | [`journal`] | the decisions of a node without a quorum |
//! | [`key_requests`] | recent requests for keys, and what became of them |
//! | [`notify`] | how far each receiver of notifications has come in the trail |

pub mod check;
pub mod context;
pub mod earlier_releases;
pub mod event;
pub mod evidence;
pub mod expiry;
pub mod facts;
pub mod hash;
pub mod journal;
pub mod key_requests;
pub mod kind;
pub mod latest;
pub mod line;
pub mod lookup;
pub mod notify;
pub mod query;
pub(crate) mod whereabouts;

use std::fmt;

pub use self::event::{AuditEvent, AuditRecord};
pub use self::hash::record_hash;
use serde::{Deserialize, Serialize};

pub use crate::released::audit::follow;
use crate::state::rows::{ONLY_ROW, row};
use crate::state::{Rows, StateError};
use crate::values::ids::Timestamp;

/// The newest record of a chain, or of a part of it. All zeros before the first record.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainHead {
    /// Its sequence; 0 if there is none yet.
    pub sequence: u64,
    /// Its hash.
    pub hash: [u8; 32],
}

impl fmt::Debug for ChainHead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ChainHead({}, {})", self.sequence, data_encoding::HEXLOWER.encode(&self.hash))
    }
}

/// The record at which a chain does not hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the audit chain is broken at record {0}")]
pub struct BrokenChain(pub u64);

impl latest::AuditRecord {
    /// The head of the chain if this record comes after `head`.
    pub(crate) fn follow(&self, head: ChainHead) -> Result<ChainHead, BrokenChain> {
        let follows = self.sequence == head.sequence + 1 && self.previous == head.hash;
        if follows { Ok(self.head()) } else { Err(BrokenChain(head.sequence + 1)) }
    }
}

/// Follows the next page of stored records after `from`. At the end of the chain the head stays the same. If
/// `from` has expired, this returns the last expired record, provided that the trail has a record of that.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn follow_stored<S: Rows>(
    rows: &S,
    from: ChainHead,
) -> Result<Result<ChainHead, BrokenChain>, StateError> {
    let expiry = lookup::audit_expiry(rows)?;
    if from.sequence < expiry.last.sequence {
        return Ok(if expiry.has_evidence(rows)? { Ok(expiry.last) } else { Err(BrokenChain(1)) });
    }
    let page = latest::AuditRecord::after(rows, from.sequence, lookup::AUDIT_PAGE_MAX)?;
    let is_cut = page.is_empty() && lookup::heads(rows)?.audit != from;
    Ok(if is_cut {
        Err(BrokenChain(from.sequence))
    } else {
        page.iter().try_fold(from, |head, record| record.follow(head))
    })
}

/// The values that move with every entry: one row.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heads {
    /// The stamp of the last applied command. No later command is applied with an earlier one.
    pub last_stamp: Timestamp,
    /// The newest audit record.
    pub audit: ChainHead,
    /// How many requests were ever remembered. The next one takes the slot of this number modulo
    /// `REQUESTS_MAX`.
    pub requests: u64,
}

row!(Heads, Heads, |_| ONLY_ROW.to_vec());

#[cfg(test)]
mod tests;
