//! Reveals a recovery key. One log entry authorises the reveal, audits it, and makes a rotation due, or does none of
//! these.
//!
//! The rules are in [`disclosure`]. Requests that are denied, require approval or name an unknown key are audited too,
//! up to a limit ([`denials`]). Only a malformed request, or one whose reason the policy does not accept, leaves no
//! audit record.

mod earlier;

use strongroom_values::ids::{Identity, KeyId, MachineId, Timestamp};
use strongroom_values::key_state::KeyState;

use super::{approval, denials};
use crate::access::disclosure::{self, Disclosure, Granted, RepeatLimit, RevealGrounds, RevealRequest};
use crate::apply::compliance::agents;
use crate::apply::keys::{copies, rotation};
use crate::apply::{ApplyContext, ApplyError, requests};
use crate::audit::AuditEvent;
use crate::command::{Reply, Reveal, Revealed};
use crate::keys::KeyRecord;
use crate::latest::{AuditFields, Denial, RequestFields};
use crate::legacy;
use crate::machines::MachineRecord;
use crate::policy::reason::check_reason;
use crate::policy::{Operation, allows};
use crate::reports::lookup;
use crate::state::growth::AddedRow as _;
use crate::state::rows::number_key;
use crate::state::{RowsExt as _, StateError, StateExt as _};

/// Decides a reveal. With `is_escalated`, the caller asks an approver to override a denial.
pub(crate) fn apply(
    context: &mut ApplyContext<'_>,
    reveal: &Reveal,
    is_escalated: bool,
) -> Result<Reply, ApplyError> {
    let reason = check_reason(&reveal.reason)?;
    let (level, policy) = (lookup::feature_level(context.state)?, crate::policy::in_force(context.state)?);
    let request = RevealRequest {
        by: context.by(),
        key_id: reveal.key_id,
        user: reveal.user.as_ref(),
        reason,
        at: context.at,
    };
    let answered = remembered_reply(context, &request)?;
    // A node without a quorum may have denied the same request. It is then decided again, but a second denial is not
    // audited.
    let is_denial_audited = answered.as_ref().is_some_and(requests::is_note);
    if let Some(reply) = answered.filter(|_| !is_denial_audited) {
        return Ok(reply);
    }
    // The attempt of a caller who may not reveal keys is audited, whatever its reason.
    if allows(context.by().role, Operation::Recover) {
        policy.reasons.admit_at(level, reason)?;
    }
    denials::check_not_blocked(context)?;
    let grounds = RevealGrounds {
        policy: &policy,
        members: context.command.source.members(context.state)?,
        person: lookup::reveals(context.state, Some(context.by().person()))?,
        cluster: lookup::reveals(context.state, None)?,
        always_approve: false,
        level,
    };
    let (decision, mut denial) =
        disclosure::judge_or_escalate(context.state, &grounds, &request, is_escalated)?;
    let (refusal, machine, is_no_fault) = match decision {
        Disclosure::Granted(granted) => return grant(context, reveal, reason, *granted),
        Disclosure::NeedsApproval { waiting: Some(waiting), .. } => {
            return Ok(approval::ask_again(context, *waiting));
        }
        Disclosure::NeedsApproval { key, waiting: None } => {
            match approval::ask(context, &policy, &key, (reveal, reason), denial.take())? {
                Ok(reply) => return requests::remember(context, reply),
                Err(refusal) => (refusal, Some(key.machine), false),
            }
        }
        Disclosure::Denied { refusal, machine, is_no_fault } => (refusal, machine, is_no_fault),
    };
    // A denial that the caller could not avoid has a separate limit. Beyond that limit it is not audited.
    if is_no_fault && (is_denial_audited || !denials::count_unavoidable(context)?) {
        return Err(denial.map_or(refusal.into(), ApplyError::Denied));
    }
    if !is_denial_audited {
        let sequence = audit_reveal(context, reveal, reason, machine, Some(refusal.to_string()));
        if denial.is_some() && !legacy::DENIALS_AS_TEXT.holds_at(level) {
            AuditFields { denial }.put(context.state, &number_key(sequence));
        }
        if !is_no_fault {
            denials::count(context)?;
        }
    }
    match denial {
        Some(denial) => requests::remember_denial(context, denial),
        None => requests::remember(context, Reply::Refused(refusal)),
    }
}

/// The remembered answer to this request, unless it granted a reveal that may no longer be repeated.
fn remembered_reply(
    context: &ApplyContext<'_>,
    request: &RevealRequest<'_>,
) -> Result<Option<Reply>, ApplyError> {
    let (shown, limit) = match requests::answered(context)? {
        Some(Reply::Repeatable(shown, limit)) => (shown, limit),
        Some(Reply::Revealed(shown)) => return Ok(earlier::repeat(context, request, shown)?),
        other => return Ok(other),
    };
    let fields = RequestFields::read(context.state, &context.command.request.row_key())?;
    let request = RevealRequest {
        user: request.user.filter(|_| fields.is_none_or(|fields| !fields.is_for_other_user)),
        ..*request
    };
    Ok(limit.allows(context.state, &request, shown.position.index)?.then_some(Reply::Revealed(shown)))
}

/// The reply to store for retries of a granted reveal.
pub(crate) fn to_remember(
    context: &ApplyContext<'_>,
    shown: Revealed,
    limit: RepeatLimit,
) -> Result<Reply, StateError> {
    if legacy::UNLIMITED_REPEATS.holds(context.state)? {
        return Ok(Reply::Revealed(shown));
    }
    Ok(Reply::Repeatable(shown, limit))
}

/// Counts and audits a reveal, uses up its approval, and makes a rotation due.
fn grant(
    context: &mut ApplyContext<'_>,
    reveal: &Reveal,
    reason: &str,
    granted: Granted,
) -> Result<Reply, ApplyError> {
    let Granted { key, approval, .. } = granted;
    if legacy::NO_TALLIES.holds(context.state)? {
        return earlier::grant(context, reveal, reason, key);
    }
    count(context, context.by(), context.at)?;
    let limit = RepeatLimit {
        shown_at: context.at,
        approved_until: approval.as_ref().map(|approval| approval.expires_at),
        policy_version: lookup::policy_version(context.state)?,
    };
    let mut overruled = None;
    if let Some(approval) = approval {
        overruled = approval.overrules(context.state)?;
        approval::use_up(context, &approval);
    }
    let audit_sequence = audit_reveal(context, reveal, reason, Some(key.machine.clone()), None);
    let key_id = key.id;
    copies::disclose(context, &key, context.at)?;
    agents::note_reveal(context, &key, context.at)?;
    let shown = Revealed { key_id, audit_sequence, at: context.at, position: context.position };
    let remembered = to_remember(context, shown.clone(), limit)?;
    requests::remember(context, remembered)?;
    if overruled.is_some_and(|denial| !matches!(denial, Denial::Limit { .. })) {
        let fields = RequestFields { is_for_other_user: true, ..RequestFields::default() };
        fields.put(context.state, &context.command.request.row_key());
    }
    Ok(Reply::Revealed(shown))
}

/// Counts a reveal towards the limit of the person `by` and the limit of the whole cluster.
pub(crate) fn count(
    context: &mut ApplyContext<'_>,
    by: &Identity,
    shown_at: Timestamp,
) -> Result<(), StateError> {
    for person in [Some(by.person()), None] {
        let mut tally = lookup::reveals(context.state, person)?;
        tally.slots.count_late(shown_at, context.at);
        context.state.put(&tally);
    }
    Ok(())
}

/// Audits a reveal or its denial, and returns the sequence number of the audit record.
fn audit_reveal(
    context: &mut ApplyContext<'_>,
    reveal: &Reveal,
    reason: &str,
    machine: Option<MachineId>,
    denied: Option<String>,
) -> u64 {
    context.audit(AuditEvent::Reveal {
        key_id: reveal.key_id,
        machine,
        user: reveal.user.clone(),
        reason: reason.to_owned(),
        denied,
    })
}

/// Records that a person saw the key at `shown_at`, and that its device must rotate it.
pub(crate) fn mark_seen(
    context: &mut ApplyContext<'_>,
    id: KeyId,
    shown_at: Timestamp,
) -> Result<(), StateError> {
    let key: KeyRecord = context.state.required(&id.row_key())?;
    rotation::note_disclosure(context, &key, shown_at)?;
    require_rotation(context, key, shown_at)
}

/// Marks `key` as disclosed, and its computer as due for a rotation. No rotation is due for a replaced, disputed or
/// withdrawn key: such a key opens no drive in use, so no rotation could ever retire it.
fn require_rotation(
    context: &mut ApplyContext<'_>,
    mut key: KeyRecord,
    shown_at: Timestamp,
) -> Result<(), StateError> {
    let mut machine: MachineRecord = context.state.required(&key.machine.row_key())?;
    if key.state == KeyState::Active {
        key.state = KeyState::Disclosed;
        context.state.put(&key);
    }
    let was_replaced = lookup::history(context.state, key.id)?.replaced_by.is_some();
    if machine.rotation_owed_since.is_none() && !was_replaced && !key.state.is_disputed_or_withdrawn() {
        machine.rotation_owed_since = Some(shown_at);
        context.state.put(&machine);
    }
    Ok(())
}
