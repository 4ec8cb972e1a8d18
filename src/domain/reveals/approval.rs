//! The life cycle of a reveal that requires approval: it is requested, decided, and then used once or left to expire.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{RequestId, Timestamp};
use strongroom_values::refusal::Refusal;

use super::journal::DegradedReveal;
use super::{ApprovalAsked, Reveal, RevealEvent};
use crate::approvals::reveal::{APPROVALS_MAX, Approval, check_room_for};
use crate::callers::denial::Denial;
use crate::context::Context;
use crate::keys::KeyRecord;
use crate::policy::document::Policy;
use crate::state::rows::row;
use crate::state::{RowsExt as _, StateError, StateExt as _};
use crate::{approvals, denials};

/// An approval that was used. Kept even after its audit record has expired: a node that was cut off may have used the
/// same approval and report that at any time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsedApproval {
    /// The approval.
    pub approval: RequestId,
    /// The audit record of its first use.
    pub audit_sequence: u64,
}

/// Stores a request for approval, unless too many are pending. The request replaces the same person's earlier request
/// for the same key with another reason or user. It counts towards the limit of denials, because it reveals no key.
/// `overruled` is the denial that the approver is asked to override, if any.
pub(crate) fn ask(
    context: &mut Context<'_>,
    policy: &Policy,
    key: &KeyRecord,
    (reveal, reason): (&Reveal, &str),
    overruled: Option<Denial>,
) -> Result<Result<ApprovalAsked, Refusal>, StateError> {
    forget_expired(context)?;
    let mut others = approvals::open_reveals(context.state, context.at)?;
    others.retain(|other| other.key_id != key.id || other.asked_by.person() != context.by().person());
    if others.len() >= APPROVALS_MAX {
        let why = format!(
            "{APPROVALS_MAX} key requests are waiting for approval, which is the limit. Ask an approver \
                 to approve or deny some of them, and try again"
        );
        return Ok(Err(Refusal::Conflict(why)));
    }
    if let Err(refusal) =
        check_room_for(context.by(), &others, (others.iter().map(|other| &other.asked_by), APPROVALS_MAX))
    {
        return Ok(Err(refusal));
    }
    let approval = Approval {
        id: context.request,
        key_id: key.id,
        machine: key.machine.clone(),
        asked_by: context.by().clone(),
        user: reveal.user.clone(),
        reason: reason.to_owned(),
        asked_at: context.at,
        expires_at: Timestamp(context.at.0 + u64::from(policy.approval.expires_minutes) * 60_000),
        granted_by: None,
        asked_again: 0,
        overruled,
    };
    context.state.put(&approval);
    let Approval { id: approval, key_id, machine, user, reason, expires_at, .. } = approval;
    context.audit(RevealEvent::ApprovalAsked { approval, key_id, machine, user, reason, expires_at });
    denials::count(context)?;
    Ok(Ok(ApprovalAsked { approval, expires_at }))
}

/// Answers a repeated request for approval. Only the first repetition, the tenth, the hundredth and so on are audited.
/// The answer is not remembered, so a waiting caller may ask as often as they like.
pub(crate) fn ask_again(context: &mut Context<'_>, waiting: Approval) -> ApprovalAsked {
    let times = waiting.asked_again + 1;
    if denials::is_power_of_ten(times) {
        context.audit(RevealEvent::ApprovalAskedAgain {
            approval: waiting.id,
            key_id: waiting.key_id,
            machine: waiting.machine.clone(),
            user: waiting.user.clone(),
            times,
        });
    }
    let asked = ApprovalAsked { approval: waiting.id, expires_at: waiting.expires_at };
    context.state.put(&Approval { asked_again: times, ..waiting });
    asked
}

/// Audits the use of an approval, and deletes it. The caller audits the reveal next.
pub(crate) fn use_up(context: &mut Context<'_>, approval: &Approval) {
    if let Some(granted_by) = &approval.granted_by {
        let audit_sequence = context.audit(RevealEvent::ApprovalUsed {
            approval: approval.id,
            key_id: approval.key_id,
            machine: approval.machine.clone(),
            user: approval.user.clone(),
            asked_by: approval.asked_by.clone(),
            granted_by: granted_by.clone(),
        });
        context.state.put(&UsedApproval { approval: approval.id, audit_sequence });
    }
    delete(context, approval);
}

/// Records that a node without a quorum has used an approval. `audit_sequence` is the audit record of that reveal. Two
/// nodes that cannot reach each other cannot prevent a second use, so a second use is audited for investigation.
pub(crate) fn note_degraded_use(
    context: &mut Context<'_>,
    reveal: &DegradedReveal,
    audit_sequence: u64,
) -> Result<(), StateError> {
    let Some(approval) = reveal.approval else { return Ok(()) };
    match context.state.row::<UsedApproval>(&approval.row_key())? {
        None => context.state.put(&UsedApproval { approval, audit_sequence }),
        // The recorded use is the one by this same command.
        Some(used) if used.audit_sequence > context.heads_before.audit.sequence => {}
        Some(used) => {
            context.audit(RevealEvent::ApprovalUsedAgain {
                approval,
                key_id: reveal.key_id,
                machine: reveal.machine.clone(),
                user: reveal.user.clone(),
                used_by: reveal.by.clone(),
                first_use: used.audit_sequence,
            });
        }
    }
    Ok(())
}

fn forget_expired(context: &mut Context<'_>) -> Result<(), StateError> {
    let approvals: Vec<Approval> = context.state.rows(&[], None, APPROVALS_MAX)?;
    let now = context.at;
    for approval in approvals.iter().filter(|approval| approval.expires_at <= now) {
        delete(context, approval);
    }
    Ok(())
}

pub(super) fn delete(context: &mut Context<'_>, approval: &Approval) {
    let key = Approval::row_key(approval.key_id, &approval.asked_by.person());
    context.state.delete::<Approval>(&key);
}

impl Policy {
    /// Whether `approval` was granted by somebody whom this policy allows to grant it. The policy may have changed
    /// since.
    pub fn grants(&self, approval: &Approval) -> bool {
        let person = approval.asked_by.person();
        approval.granted_by.as_ref().is_some_and(|by| self.may_approve(by, &person).is_ok())
    }
}

row!(UsedApproval, UsedApproval, |used| used.approval.row_key());
