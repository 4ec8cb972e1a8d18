//! How reveals are granted and repeated at feature levels 1 to 11.

use super::{audit_reveal, require_rotation};
use crate::access::disclosure::{RepeatLimit, RevealRequest};
use crate::apply::{ApplyContext, ApplyError, requests};
use crate::command::{Reply, Reveal, Revealed};
use crate::keys::KeyRecord;
use crate::legacy;
use crate::reports::lookup;
use crate::state::StateError;

/// Grants a reveal at level 1 or 2. These levels have no limits and no approvals, and store the time of a reveal only
/// with the computer.
pub(super) fn grant(
    context: &mut ApplyContext<'_>,
    reveal: &Reveal,
    reason: &str,
    key: KeyRecord,
) -> Result<Reply, ApplyError> {
    let audit_sequence = audit_reveal(context, reveal, reason, Some(key.machine.clone()), None);
    let shown = Revealed { key_id: key.id, audit_sequence, at: context.at, position: context.position };
    require_rotation(context, key, context.at)?;
    requests::remember(context, Reply::Revealed(shown))
}

/// Answers the retry of a reveal that was remembered without a [`RepeatLimit`]. `None` if the reveal must be decided
/// again. After an upgrade, the limit is derived as if the reveal had been granted at the current level.
pub(super) fn repeat(
    context: &ApplyContext<'_>,
    request: &RevealRequest<'_>,
    shown: Revealed,
) -> Result<Option<Reply>, StateError> {
    if legacy::UNLIMITED_REPEATS.holds(context.state)? {
        return Ok(Some(Reply::Revealed(shown)));
    }
    let policy = lookup::policy_record(context.state)?.filter(|policy| policy.set_at <= shown.at);
    let policy_version = policy.map_or(0, |policy| policy.version);
    let limit = RepeatLimit { shown_at: shown.at, approved_until: None, policy_version };
    Ok(limit.allows(context.state, request, shown.position.index)?.then_some(Reply::Revealed(shown)))
}
