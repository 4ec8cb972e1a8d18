//! Deletes audit records that are older than the policy's retention period. [`expiry`](crate::audit::expiry) has the rules.
//!
//! The command names no records, so no caller can choose what is deleted. A repeated command takes the next step, or
//! changes nothing.

use data_encoding::HEXLOWER;
use strongroom_trail::ChainHead;
use strongroom_values::ids::{Role, Timestamp};
use strongroom_values::tally::DAY_MS;

use super::AuditEvent;
use super::query::{Window, last_before};
use crate::audit::expiry::{AuditExpiry, DELETED_PER_ENTRY_MAX, EXPIRY_EVERY_MS};
use crate::callers::roles;
use crate::context::{ApplyError, Context};
use crate::state::rows::number_key;
use crate::state::{Rows, RowsExt as _, StateError, StateExt as _};
use crate::trail::{AuditRecord, TrailEvent};
use crate::{audit, policy};

pub(crate) fn apply(context: &mut Context<'_>) -> Result<(), ApplyError> {
    let role = context.by().role;
    if role != Role::Node {
        return Err(roles::role_refusal(role, "delete audit records").into());
    }
    // Not `context.at`, which never goes back: one timestamp from a clock that ran ahead would leave it in the future.
    let now = context.stamp;
    let mut expiry = audit::audit_expiry(context.state)?;
    if let Some((record, audit_days)) = last_due(context.state, now)? {
        let (last, last_at) = (record.head(), record.at);
        let last_hash = HEXLOWER.encode(&last.hash);
        let evidence = context.audit(TrailEvent::AuditExpired {
            last_seq: last.sequence,
            last_hash,
            last_at,
            audit_days,
        });
        let paused_until = Timestamp(now.0.saturating_add(EXPIRY_EVERY_MS));
        expiry = AuditExpiry { last, last_at, evidence, paused_until, ..expiry };
    }
    if expiry.has_rows_left() {
        let deleted_to = expiry.last.sequence.min(expiry.deleted_to + DELETED_PER_ENTRY_MAX);
        for sequence in expiry.deleted_to + 1..=deleted_to {
            context.state.delete::<AuditRecord>(&number_key(sequence));
        }
        context.state.put(&AuditExpiry { deleted_to, ..expiry });
    }
    Ok(())
}

/// The last record that expires at `now`, and the period in days. `None` if no record does.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn last_due(rows: &dyn Rows, now: Timestamp) -> Result<Option<(AuditRecord, u32)>, StateError> {
    let expiry = audit::audit_expiry(rows)?;
    if now < expiry.paused_until {
        return Ok(None);
    }
    let Some(days) = policy::policy(rows)?.retention.audit_days() else { return Ok(None) };
    let limit = Timestamp(now.0.saturating_sub(u64::from(days) * DAY_MS));
    // The newest record stays, so that the last checkpoints of the nodes can still be compared.
    let window =
        Window { after: expiry.last.sequence, to: audit::heads(rows)?.audit.sequence.saturating_sub(1) };
    match last_before(rows, window, limit)? {
        Some(last) if last > window.after => Ok(Some((rows.required(&number_key(last))?, days))),
        _ => Ok(None),
    }
}

fn last_expired(event: &AuditEvent) -> Option<ChainHead> {
    let AuditEvent::Trail(TrailEvent::AuditExpired { last_seq, last_hash, .. }) = event else { return None };
    let hash = HEXLOWER.decode(last_hash.as_bytes()).ok()?.try_into().ok()?;
    Some(ChainHead { sequence: *last_seq, hash })
}

impl AuditExpiry {
    /// Whether the stored trail has the record that names this beginning.
    pub(super) fn has_evidence(&self, rows: &dyn Rows) -> Result<bool, StateError> {
        let record: Option<AuditRecord> = rows.row(&number_key(self.evidence))?;
        Ok(self.evidence > self.last.sequence
            && record.is_some_and(|record| last_expired(&record.event) == Some(self.last)))
    }
}
