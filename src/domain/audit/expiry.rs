//! The expiry of old audit records: where the trail begins.
//!
//! One log entry moves the beginning of the trail and appends an [`AuditExpired`](crate::trail::TrailEvent::AuditExpired), which names the
//! last expired record by number and hash. That record is the evidence that the earlier ones were not removed by
//! somebody else. It always comes after the beginning that it names, so every trail contains its own evidence.
//!
//! The expired rows are then deleted in steps. Readers ignore those that are left, so they all see the same
//! beginning, however far the deletion has come.

use serde::{Deserialize, Serialize};
use strongroom_trail::ChainHead;
use strongroom_values::ids::Timestamp;
use strongroom_values::tally::DAY_MS;

use super::lookup;
use crate::state::rows::{ONLY_ROW, row};
use crate::state::{State, StateError, StateExt as _};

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
}

row!(AuditExpiry, AuditExpiry, |_| ONLY_ROW.to_vec());

/// Pauses the expiry of further records for [`GRACE_DAYS`].
pub(crate) fn pause(state: &mut dyn State, now: Timestamp) -> Result<(), StateError> {
    let paused_until = Timestamp(now.0.saturating_add(GRACE_DAYS * DAY_MS));
    let expiry = lookup::audit_expiry(state)?;
    state.put(&AuditExpiry { paused_until, ..expiry });
    Ok(())
}
