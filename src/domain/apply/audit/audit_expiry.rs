//! Deletes audit records that are older than the policy's retention period. [`expiry`] has the rules.
//!
//! The command names no records, so no caller can choose what is deleted. A repeated command takes the next step, or
//! changes nothing.

use data_encoding::HEXLOWER;
use strongroom_values::ids::{Role, Timestamp};
use strongroom_values::tally::DAY_MS;

use crate::apply::{ApplyContext, ApplyError};
use crate::audit::expiry::{self, AuditExpiry, DELETED_PER_ENTRY_MAX, EXPIRY_EVERY_MS, GRACE_DAYS};
use crate::audit::{AuditEvent, AuditRecord};
use crate::command::Reply;
use crate::reports::lookup;
use crate::state::rows::number_key;
use crate::state::{StateError, StateExt as _};

pub(crate) fn apply(context: &mut ApplyContext<'_>) -> Result<Reply, ApplyError> {
    let role = context.by().role;
    if role != Role::Node {
        return Err(crate::apply::role_refusal(role, "delete audit records").into());
    }
    // Not `context.at`, which never goes back: one timestamp from a clock that ran ahead would leave it in the future.
    let now = context.command.at;
    let mut expiry = lookup::audit_expiry(context.state)?;
    if let Some((record, audit_days)) = expiry::last_due(context.state, now)? {
        let (last, last_at) = (record.head(), record.at);
        let last_hash = HEXLOWER.encode(&last.hash);
        let evidence = context.audit(AuditEvent::AuditExpired {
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
    Ok(Reply::AuditExpired)
}

/// Pauses the expiry of further records for [`GRACE_DAYS`].
pub(crate) fn pause(context: &mut ApplyContext<'_>) -> Result<(), StateError> {
    let paused_until = Timestamp(context.at.0.saturating_add(GRACE_DAYS * DAY_MS));
    let expiry = lookup::audit_expiry(context.state)?;
    context.state.put(&AuditExpiry { paused_until, ..expiry });
    Ok(())
}
