//! The expiry of old audit records: where the trail begins, and what is due to be deleted.
//!
//! One log entry moves the beginning of the trail and appends an [`AuditEvent::AuditExpired`], which names the
//! last expired record by number and hash. That record is the evidence that the earlier ones were not removed by
//! somebody else. It always comes after the beginning that it names, so every trail contains its own evidence.
//!
//! The expired rows are then deleted in steps. Readers ignore those that are left, so they all see the same
//! beginning, however far the deletion has come.

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use strongroom_trail::ChainHead;
use strongroom_values::ids::Timestamp;
use strongroom_values::tally::DAY_MS;

use super::query::{Window, last_before};
use super::{AuditEvent, lookup};
use crate::audit::AuditRecord;
use crate::policy;
use crate::state::rows::{ONLY_ROW, number_key, row};
use crate::state::{Rows, RowsExt as _, StateError};

/// Days in which nothing expires after the period was shortened, so that a mistake can be taken back.
pub const GRACE_DAYS: u64 = 7;
/// Shortest time between two expiries, because each leaves a record.
pub const EXPIRY_EVERY_MS: u64 = DAY_MS;
/// Most rows that one log entry deletes.
pub const DELETED_PER_ENTRY_MAX: u64 = 256;

/// How far the audit trail has expired: one row, once a policy has set a period.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditExpiry {
    /// The last expired record; the trail begins after it. Zeros if the trail is complete.
    pub last: ChainHead,
    /// The time of that record.
    pub last_at: Timestamp,
    /// The audit record that names it.
    pub evidence: u64,
    /// The rows up to this one are deleted.
    pub deleted_to: u64,
    /// Nothing more expires before this time.
    pub paused_until: Timestamp,
}

impl AuditExpiry {
    /// Whether expired rows are still stored.
    pub fn has_rows_left(&self) -> bool {
        self.deleted_to < self.last.sequence
    }

    /// The time of the last expired record, if records from `since` on have expired.
    pub fn reaches_into(&self, since: Option<Timestamp>) -> Option<Timestamp> {
        (self.last.sequence > 0 && since.is_none_or(|since| since <= self.last_at)).then_some(self.last_at)
    }

    /// Whether the stored trail has the record that names this beginning.
    pub(super) fn has_evidence(&self, rows: &dyn Rows) -> Result<bool, StateError> {
        let record: Option<AuditRecord> = rows.row(&number_key(self.evidence))?;
        Ok(self.evidence > self.last.sequence
            && record.is_some_and(|record| last_expired(&record.event) == Some(self.last)))
    }
}

/// The last record that expires at `now`, and the period in days. `None` if no record does.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn last_due(rows: &dyn Rows, now: Timestamp) -> Result<Option<(AuditRecord, u32)>, StateError> {
    let expiry = lookup::audit_expiry(rows)?;
    if now < expiry.paused_until {
        return Ok(None);
    }
    let Some(days) = policy::lookup::policy(rows)?.retention.audit_days() else { return Ok(None) };
    let limit = Timestamp(now.0.saturating_sub(u64::from(days) * DAY_MS));
    // The newest record stays, so that the last checkpoints of the nodes can still be compared.
    let window =
        Window { after: expiry.last.sequence, to: lookup::heads(rows)?.audit.sequence.saturating_sub(1) };
    match last_before(rows, window, limit)? {
        Some(last) if last > window.after => Ok(Some((rows.required(&number_key(last))?, days))),
        _ => Ok(None),
    }
}

fn last_expired(event: &AuditEvent) -> Option<ChainHead> {
    let AuditEvent::AuditExpired { last_seq, last_hash, .. } = event else { return None };
    let hash = HEXLOWER.decode(last_hash.as_bytes()).ok()?.try_into().ok()?;
    Some(ChainHead { sequence: *last_seq, hash })
}

row!(AuditExpiry, AuditExpiry, |_| ONLY_ROW.to_vec());
