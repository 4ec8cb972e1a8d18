//! Reveals a recovery key. One log entry authorises the reveal, audits it, and makes a rotation due, or does none of
//! these.
//!
//! The rules are in [`decide`]. Requests that are denied, require approval or name an unknown key are audited too,
//! up to a limit ([`denials`]). Only a malformed request, or one whose reason the policy does not accept, leaves no
//! audit record.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, MachineId, RequestId, Timestamp};

use super::decide::{self, Disclosure, Granted, RepeatLimit, RevealGrounds, RevealRequest, approval_matches};
use super::many::RevealMany;
use super::{ApprovalAsked, Reveal, Revealed, approval, tallies};
use crate::approvals::reveal::Approval;
use crate::audit::Record;
use crate::callers::denial::Denial;
use crate::callers::{Operation, allows};
use crate::compliance::upload::agents;
use crate::context::requests::{Remembered, Retry};
use crate::context::{ApplyError, Context};
use crate::filing::copies;
use crate::policy::reason::check_reason;
use crate::reveals::RevealEvent;
use crate::state::rows::number_key;
use crate::state::{RowsExt as _, StateError, StateExt as _};
use crate::{computers, denials, policy};

/// The answer to a reveal that is not denied.
pub(crate) enum RevealAnswer {
    /// The key may be shown: its reveal is on record.
    Shown(Revealed),
    /// A second person must approve the reveal. Nothing is shown.
    Waits(ApprovalAsked),
}

/// What is remembered of a request for a key that was not denied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EarlierReveal {
    /// The key was shown.
    Shown {
        /// The reveal.
        shown: Revealed,
        /// For how long a retry gets the key again.
        limit: RepeatLimit,
        /// A second person has allowed the reveal for a user who does not get the key.
        is_for_other_user: bool,
    },
    /// The request has gone to a second person.
    Asked(ApprovalAsked),
    /// What became of the request elsewhere is audited, in the record with this sequence. If the request is committed
    /// later, it is decided again, but no second denial is audited.
    Audited(Option<u64>),
}

impl Reveal {
    /// The `request` of `by` for this reveal. A journal does not say whether it was escalated, so that is left out.
    pub(super) fn retry(&self, request: RequestId, by: &Identity) -> Retry {
        Retry::new(request, by, |digest| {
            digest.number(3).uuid(self.key_id.0).optional_text(self.user.as_ref()).text(&self.reason)
        })
    }
}

impl EarlierReveal {
    /// Remembers this for a request that is not the one being applied, unless that already has an answer of its own.
    pub(super) fn remember_for(&self, context: &mut Context<'_>, retry: &Retry) -> Result<(), StateError> {
        if retry.is_unused(context.state)?
            || matches!(retry.outcome(context.state)?, Some(Ok(Self::Audited(_))))
        {
            retry.remember(context, Remembered::of(self))?;
        }
        Ok(())
    }
}

/// Decides a reveal. With `is_escalated`, the caller asks an approver to override a denial.
pub(crate) fn apply(
    context: &mut Context<'_>,
    reveal: &Reveal,
    is_escalated: bool,
) -> Result<RevealAnswer, ApplyError> {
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
    let retry = reveal.retry(context.request, context.by());
    let is_denial_audited = match retry.answered(context.state)? {
        Some(EarlierReveal::Shown { shown, limit, is_for_other_user })
            if limit.allows(context.state, &request, shown.position.index, is_for_other_user)? =>
        {
            return Ok(RevealAnswer::Shown(shown));
        }
        Some(EarlierReveal::Asked(asked)) => return Ok(RevealAnswer::Waits(asked)),
        Some(EarlierReveal::Audited(_)) => true,
        Some(EarlierReveal::Shown { .. }) | None => false,
    };
    // The attempt of a caller who may not reveal keys is audited, whatever its reason.
    if allows(context.by().role, Operation::Recover) {
        policy.reasons.admit(reason)?;
    }
    denials::check_not_blocked(context)?;
    let grounds = RevealGrounds {
        policy: &policy,
        members: context.source.members(context.state)?,
        person: tallies::reveal_tally(context.state, Some(context.by().person()))?,
        cluster: tallies::reveal_tally(context.state, None)?,
        always_approve: false,
    };
    let (decision, mut denial) = decide::judge(context.state, &grounds, &request)?;
    let (refusal, machine, is_no_fault) = match decision {
        Disclosure::Granted(granted) => {
            return Ok(RevealAnswer::Shown(grant(context, (reveal, &request, &retry), *granted)?));
        }
        Disclosure::NeedsApproval { waiting: Some(waiting), .. } => {
            return Ok(RevealAnswer::Waits(approval::ask_again(context, *waiting)));
        }
        Disclosure::NeedsApproval { key, waiting: None } => {
            match approval::ask(context, &policy, &key, (reveal, reason), denial.take())? {
                Ok(asked) => {
                    retry.remember(context, Remembered::of(&EarlierReveal::Asked(asked.clone())))?;
                    return Ok(RevealAnswer::Waits(asked));
                }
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
    retry
        .remember(context, denial.map_or_else(|| Remembered::Refused(refusal.clone()), Remembered::Denied))?;
    Err(denial.map_or(refusal.into(), ApplyError::Denied))
}

/// Counts and audits a reveal, uses up its approval, and makes a rotation due.
fn grant(
    context: &mut Context<'_>,
    (reveal, request, retry): (&Reveal, &RevealRequest<'_>, &Retry),
    granted: Granted,
) -> Result<Revealed, StateError> {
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
    retry.remember(
        context,
        Remembered::of(&EarlierReveal::Shown { shown: shown.clone(), limit, is_for_other_user }),
    )?;
    Ok(shown)
}

/// Records a reveal that was decided elsewhere, alone or as a part of `page`. Returns `false` and changes nothing if the key
/// cannot have been shown, or if that is on record already.
pub(crate) fn record_as_shown(
    context: &mut Context<'_>,
    reveal: &Reveal,
    page: Option<&RevealMany>,
) -> Result<bool, StateError> {
    let (Ok(reason), Some(key)) =
        (check_reason(&reveal.reason), computers::key(context.state, reveal.key_id)?)
    else {
        return Ok(false);
    };
    let (request, by) = (context.request, context.by());
    let retry = page.map_or_else(|| reveal.retry(request, by), |page| page.retry(request, by));
    let is_answered = match retry.outcome(context.state)? {
        None | Some(Ok(EarlierReveal::Shown { .. })) => false,
        // The note is either that of this function, or that of a denial without a quorum.
        Some(Ok(EarlierReveal::Audited(Some(sequence)))) => context
            .state
            .row::<Record<RevealEvent>>(&number_key(sequence))?
            .is_some_and(|record| matches!(record.event, RevealEvent::Reveal { .. })),
        Some(_) => true,
    };
    if is_answered || !allows(context.by().role, Operation::Recover) {
        return Ok(false);
    }
    // The keys of a bulk recovery count against no limit, and say nothing about their agents.
    let is_single = page.is_none();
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
    EarlierReveal::Audited(audit_sequence).remember_for(context, &retry)?;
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
fn event_of(
    reveal: &Reveal,
    reason: &str,
    machine: Option<MachineId>,
    denied: Option<String>,
) -> RevealEvent {
    RevealEvent::Reveal {
        key_id: reveal.key_id,
        machine,
        user: reveal.user.clone(),
        reason: reason.to_owned(),
        denied,
    }
}
