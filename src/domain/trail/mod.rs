pub mod context;
pub mod event;
pub mod evidence;
pub mod expiry;
pub mod key_requests;
pub mod query;
pub(crate) mod whereabouts;

use strongroom_rows::StateError;
use strongroom_trail::line::Link;
use strongroom_trail::{BrokenChain, ChainHead, StoredTrail};

pub use self::event::AuditEvent;
use crate::audit::{self, AuditRecord, audit_expiry};
use crate::state::rows::number_key;
use crate::state::{Rows, RowsExt as _};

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
        let page = AuditRecord::after(self.0, sequence, audit::AUDIT_PAGE_MAX)?;
        Ok(page.iter().map(AuditRecord::link).collect())
    }

    fn head(&self) -> Result<ChainHead, StateError> {
        Ok(audit::heads(self.0)?.audit)
    }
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

#[cfg(test)]
pub(crate) mod tests;
