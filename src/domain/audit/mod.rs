//! The audit chain: every record carries the hash of the one before it. Whoever holds the newest hash can
//! find a record that was altered, removed, moved or slipped in.
//!
//! | file | contents |
//! |---|---|
//! | `record`, [`event`] | the records, and what they are about |
//! | [`facts`] | what each event says of machines, keys, users and outcome, for filters and exports |
//! | [`kind`] | the kinds of events that auditors ask for |
//! | [`context`] | the approver of a reveal, and the policy before a change |
//! | [`evidence`] | the counts and lists of a report for a period |
//! | [`line`](mod@line) | a record as a line of an export, and its hash |
//! | [`expiry`] | where the trail begins once old records have expired |
//! | [`query`] | reads the trail in pages |
//! | `whereabouts` | the machines that the key of a reveal has belonged to |
//! | [`journal`] | the decisions of a node without a quorum |
//! | [`key_requests`] | recent requests for keys, and what became of them |
//! | [`notify`] | how far each receiver of notifications has come in the trail |

pub mod context;
pub mod event;
pub mod evidence;
pub mod expiry;
pub mod facts;
pub mod journal;
pub mod key_requests;
pub mod kind;
pub mod line;
pub mod lookup;
pub mod notify;
pub mod query;
mod record;
pub(crate) mod whereabouts;

use serde::{Deserialize, Serialize};
use strongroom_trail::line::Link;
use strongroom_trail::{BrokenChain, ChainHead, StoredTrail};
use strongroom_values::ids::Timestamp;

pub use self::event::AuditEvent;
pub use self::record::AuditRecord;
use crate::state::rows::{ONLY_ROW, row};
use crate::state::{Rows, StateError};

/// Follows `records` from the head `from` and returns the head they lead to. A long chain can be followed in
/// parts. A change or loss of the last record shows only if the head was stored elsewhere.
///
/// # Errors
/// [`BrokenChain`] at the first record that does not follow the one before it.
pub fn follow(records: &[AuditRecord], from: ChainHead) -> Result<ChainHead, BrokenChain> {
    records.iter().try_fold(from, |head, record| head.follow(&record.link()))
}

/// The records in the rows of a replica.
struct StoredRecords<'a>(&'a dyn Rows);

impl StoredTrail for StoredRecords<'_> {
    type Error = StateError;

    fn links_after(&self, sequence: u64) -> Result<Vec<Link>, StateError> {
        let page = AuditRecord::after(self.0, sequence, lookup::AUDIT_PAGE_MAX)?;
        Ok(page.iter().map(AuditRecord::link).collect())
    }

    fn head(&self) -> Result<ChainHead, StateError> {
        Ok(lookup::heads(self.0)?.audit)
    }
}

/// As [`strongroom_trail::follow_stored`], for the rows of a replica. If `from` has expired, this returns the last
/// expired record, provided that the trail has a record of that.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn follow_stored(rows: &dyn Rows, from: ChainHead) -> Result<Result<ChainHead, BrokenChain>, StateError> {
    let expiry = lookup::audit_expiry(rows)?;
    if from.sequence < expiry.last.sequence {
        return Ok(if expiry.has_evidence(rows)? { Ok(expiry.last) } else { Err(BrokenChain(1)) });
    }
    strongroom_trail::follow_stored(&StoredRecords(rows), from)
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
