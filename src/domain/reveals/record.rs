//! Reveals a recovery key. One log entry authorises the reveal, audits it, and makes a rotation due, or does none of
//! these.
//!
//! The rules are in [`disclosure`](super::decide). Requests that are denied, require approval or name an unknown key are audited too,
//! up to a limit ([`denials`](crate::denials)). Only a malformed request, or one whose reason the policy does not accept, leaves no
//! audit record.

use strongroom_values::ids::{Identity, MachineId, Timestamp};

use super::decide::{self, Disclosure, Granted, RepeatLimit, RevealGrounds, RevealRequest, approval_matches};
use super::{Reveal, Revealed, approval, tallies};
use crate::approvals::reveal::Approval;
use crate::audit::AuditRecord;
use crate::callers::denial::Denial;
use crate::callers::{Operation, allows};
use crate::compliance::upload::agents;
use crate::context::requests::{self, RequestRow};
use crate::context::{ApplyError, Context};
use crate::dispatch::{Action, Reply};
use crate::filing::copies;
use crate::policy::reason::check_reason;
use crate::state::rows::number_key;
use crate::state::{RowsExt as _, StateError, StateExt as _};
use crate::trail::AuditEvent;
use crate::{denials, keys, policy};

/// Decides a reveal. With `is_escalated`, the caller asks an approver to override a denial.
pub(crate) fn apply(
    context: &mut Context<'_>,
    reveal: &Reveal,
    is_escalated: bool,
) -> Result<Reply, ApplyError> {
    let reason = check_reason(&reveal.reason)?;
    let policy = policy::in_force(context.state)?;
    let request = RevealRequest {
        by: context.by(),
        key_id: reveal.key_id,
        user: reveal.user.as_ref(),
        reason,
        at: context.at,
        is_escalated,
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
        policy.reasons.admit(reason)?;
    }
    denials::check_not_blocked(context)?;
    let grounds = RevealGrounds {
        policy: &policy,
        members: context.command.source.members(context.state)?,
        person: tallies::reveal_tally(context.state, Some(context.by().person()))?,
        cluster: tallies::reveal_tally(context.state, None)?,
        always_approve: false,
    };
    let (decision, mut denial) = decide::judge(context.state, &grounds, &request)?;
    let (refusal, machine, is_no_fault) = match decision {
        Disclosure::Granted(granted) => return grant(context, (reveal, &request), *granted),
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
        context.audit_denial(event_of(reveal, reason, machine, Some(refusal.to_string())), denial);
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
fn remembered_reply(context: &Context<'_>, request: &RevealRequest<'_>) -> Result<Option<Reply>, ApplyError> {
    let (shown, limit) = match requests::answered(context)? {
        Some(Reply::Repeatable(shown, limit)) => (shown, limit),
        // A grant without a limit is never repeated.
        Some(Reply::Revealed(_)) => return Ok(None),
        other => return Ok(other),
    };
    let row: RequestRow = context.state.required(&context.command.request.row_key())?;
    let is_allowed = limit.allows(context.state, request, shown.position.index, row.is_for_other_user)?;
    Ok(is_allowed.then_some(Reply::Revealed(shown)))
}

/// Counts and audits a reveal, uses up its approval, and makes a rotation due.
fn grant(
    context: &mut Context<'_>,
    (reveal, request): (&Reveal, &RevealRequest<'_>),
    granted: Granted,
) -> Result<Reply, ApplyError> {
    let Granted { key, approval, .. } = granted;
    count(context, context.by(), context.at)?;
    let limit = RepeatLimit {
        shown_at: context.at,
        approved_until: approval.as_ref().map(|approval| approval.expires_at),
        policy_version: policy::policy_version(context.state)?,
    };
    let overruled = approval.as_ref().and_then(|approval| approval.overruled);
    // A request whose approver has made a tie needs its approval no longer, and ends with this reveal all the same.
    let stored = context.state.row::<Approval>(&Approval::row_key(key.id, &context.by().person()))?;
    if let Some(approval) =
        stored.filter(|stored| stored.granted_by.is_some() && approval_matches(stored, request))
    {
        approval::use_up(context, &approval);
    }
    let audit_sequence = context.audit(event_of(reveal, request.reason, Some(key.machine.clone()), None));
    let key_id = key.id;
    copies::disclose(context, &key, context.at)?;
    agents::note_reveal(context, &key, context.at)?;
    let shown = Revealed { key_id, audit_sequence, at: context.at, position: context.position };
    let is_for_other_user = overruled.is_some_and(|denial| !matches!(denial, Denial::Limit { .. }));
    let row = requests::row_of(context.command, Reply::Repeatable(shown.clone(), limit));
    requests::put(context, &RequestRow { is_for_other_user, ..row })?;
    Ok(Reply::Revealed(shown))
}

/// See [`unchecked::record_as_shown`](crate::dispatch::unchecked::record_as_shown).
pub(crate) fn record_as_shown(context: &mut Context<'_>, reveal: &Reveal) -> Result<bool, StateError> {
    let (Ok(reason), Some(key)) = (check_reason(&reveal.reason), keys::key(context.state, reveal.key_id)?)
    else {
        return Ok(false);
    };
    let is_answered = match requests::remembered(context, context.command)? {
        None | Some(Reply::Repeatable(..)) => false,
        // The note is either that of this function, or that of a denial without a quorum.
        Some(Reply::Reconciled { audit_sequence: Some(sequence) }) => context
            .state
            .row::<AuditRecord>(&number_key(sequence))?
            .is_some_and(|record| matches!(record.event, AuditEvent::Reveal { .. })),
        Some(_) => true,
    };
    if is_answered || !allows(context.by().role, Operation::Recover) {
        return Ok(false);
    }
    // The keys of a bulk recovery count against no limit, and say nothing about their agents.
    let is_single = !matches!(context.command.action, Action::RevealMany(_));
    if is_single {
        count(context, context.by(), context.at)?;
        let approval: Option<Approval> =
            context.state.row(&Approval::row_key(key.id, &context.by().person()))?;
        if let Some(approval) = approval.filter(|approval| approval.granted_by.is_some()) {
            approval::use_up(context, &approval);
        }
    }
    let audit_sequence = Some(context.audit(event_of(reveal, reason, Some(key.machine.clone()), None)));
    copies::disclose(context, &key, context.at)?;
    if is_single {
        agents::note_reveal(context, &key, context.at)?;
    }
    requests::remember_as(context, context.command, Reply::Reconciled { audit_sequence })?;
    Ok(true)
}

/// Counts a reveal towards the limit of the person `by` and the limit of the whole cluster.
pub(crate) fn count(context: &mut Context<'_>, by: &Identity, shown_at: Timestamp) -> Result<(), StateError> {
    for person in [Some(by.person()), None] {
        let mut tally = tallies::reveal_tally(context.state, person)?;
        tally.slots.count_late(shown_at, context.at);
        context.state.put(&tally);
    }
    Ok(())
}

/// The audit event of a reveal or its denial.
fn event_of(reveal: &Reveal, reason: &str, machine: Option<MachineId>, denied: Option<String>) -> AuditEvent {
    AuditEvent::Reveal {
        key_id: reveal.key_id,
        machine,
        user: reveal.user.clone(),
        reason: reason.to_owned(),
        denied,
    }
}
