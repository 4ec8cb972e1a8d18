//! The [audit] trail as a whole, with the events of all topics.
//!
//! | file | contents |
//! |---|---|
//! | `any_event` | reads the event of any topic |
//! | `query`, `whereabouts` | read the trail in pages, and follow a key that has moved |
//! | `index` | finds the parts of the trail that may name a computer or a person |
//! | `context` | the approver of a reveal, and the policy before a change |
//! | `evidence` | the counts and lists of a report for a period |
//! | `key_requests` | recent requests for keys, and what became of them |
//! | `expiry` | deletes old records |

mod any_event;
pub mod context;
mod events;
pub mod evidence;
pub mod expiry;
pub mod index;
pub mod key_requests;
pub mod query;
pub(crate) mod whereabouts;

use strongroom_rows::StateError;
use strongroom_trail::line::Link;
use strongroom_trail::{BrokenChain, ChainHead, StoredTrail};
use strongroom_values::ids::Invalid;

pub use self::any_event::{AuditEvent, is_event};
pub use self::events::TrailEvent;
use crate::audit::{self, AUDIT_PAGE_MAX, Record, audit_expiry, line};
use crate::callers::denial::DenialCause;
use crate::reveals::RevealEvent;
use crate::state::rows::number_key;
use crate::state::{Rows, RowsExt as _};

/// The records in the rows of a replica.
struct StoredRecords<'a>(&'a dyn Rows);

impl StoredTrail for StoredRecords<'_> {
    type Error = StateError;

    fn links_after(&self, sequence: u64) -> Result<Vec<Link>, StateError> {
        let page = AuditRecord::after(self.0, sequence, audit::AUDIT_PAGE_MAX)?;
        Ok(page.iter().map(AuditRecord::link).collect())
    }

    fn head(&self) -> Result<ChainHead, StateError> {
        Ok(audit::heads(self.0)?.audit)
    }
}

/// Follows `records` from the head `from` and returns the head they lead to. A long chain can be followed in
/// parts. A change or loss of the last record shows only if the head was stored elsewhere.
///
/// # Errors
/// [`BrokenChain`] at the first record that does not follow the one before it.
pub fn follow(records: &[AuditRecord], from: ChainHead) -> Result<ChainHead, BrokenChain> {
    records.iter().try_fold(from, |head, record| head.follow(&record.link()))
}

/// As [`strongroom_trail::follow_stored`], for the rows of a replica. If `from` has expired, this returns the last
/// expired record, provided that the trail has a record of that.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn follow_stored(rows: &dyn Rows, from: ChainHead) -> Result<Result<ChainHead, BrokenChain>, StateError> {
    let expiry = audit::audit_expiry(rows)?;
    if from.sequence < expiry.last.sequence {
        return Ok(if expiry.has_evidence(rows)? { Ok(expiry.last) } else { Err(BrokenChain(1)) });
    }
    strongroom_trail::follow_stored(&StoredRecords(rows), from)
}

/// The head that the audit chain had at record `sequence`. `None` beyond the end of the trail, and before the last
/// expired record.
pub fn audit_head_at(rows: &dyn Rows, sequence: u64) -> Result<Option<ChainHead>, StateError> {
    let last = audit_expiry(rows)?.last;
    if sequence <= last.sequence {
        return Ok((sequence == last.sequence).then_some(last));
    }
    Ok(rows.row::<AuditRecord>(&number_key(sequence))?.as_ref().map(AuditRecord::head))
}

/// An audit record of any topic.
pub type AuditRecord = Record<AuditEvent>;

impl AuditRecord {
    /// Reads a record and the stated hash from a line. It is genuine if it is the [line](Record::line) of that record.
    ///
    /// # Errors
    /// [`Invalid`] if the line holds none that this release knows.
    pub fn from_line(line: &str) -> Result<(Self, [u8; 32]), Invalid> {
        line::read(line)
    }

    /// The records after `sequence` (0 for all), in order; at most `limit` and [`AUDIT_PAGE_MAX`] of them.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn after(rows: &dyn Rows, sequence: u64, limit: usize) -> Result<Vec<Self>, StateError> {
        rows.rows(&[], Some(&number_key(sequence)), limit.min(AUDIT_PAGE_MAX))
    }

    /// The cause, if this is a denied reveal. A journal has only the text of its denials.
    pub fn denial_cause(&self) -> Option<DenialCause> {
        if let Some(denial) = self.denial {
            return denial.cause();
        }
        match &self.event {
            AuditEvent::Reveals(RevealEvent::Reveal { denied, .. }) => DenialCause::of(denied.as_ref()?),
            AuditEvent::Reveals(RevealEvent::RevealReconciled { reveal, .. }) => {
                DenialCause::of(&reveal.denied.as_ref()?.to_string())
            }
            _ => None,
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
