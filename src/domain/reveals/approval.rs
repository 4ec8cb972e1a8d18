//! The life cycle of a reveal that requires approval: it is requested, decided, and then used once or left to expire.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, RequestId, Role, Timestamp};
use strongroom_values::refusal::Refusal;

use crate::approvals::consent::{audit_decision, store};
use crate::approvals::reveal::{APPROVALS_MAX, Approval, check_room_for, gone};
use crate::approvals::{Request, RequestedAction, endings, self};
use crate::callers::denial::Denial;
use crate::callers::source::Source;
use crate::callers::{Operation, is_second};
use crate::computers::edit::edit_id;
use crate::context::{ApplyError, Context, requests};
use crate::dispatch::Reply;
use crate::keys::KeyRecord;
use crate::people::setup::{check_credential, self};
use crate::policy::document::Policy;
use crate::state::keyed::KeyedRow as _;
use crate::state::rows::row;
use crate::state::{Rows, RowsExt as _, StateError, StateExt as _};
use crate::trail::AuditEvent;
use crate::{denials, policy};
use super::briefing::{Confirmation, cannot_confirm};
use super::journal::DegradedReveal;
use super::many::{ManyRequest, commands};
use super::{ApprovalAsked, Reveal};

/// Stores a request for approval, unless too many are pending. The request replaces the same person's earlier request
/// for the same key with another reason or user. It counts towards the limit of denials, because it reveals no key.
/// `overruled` is the denial that the approver is asked to override, if any.
pub(crate) fn ask(
    context: &mut Context<'_>,
    policy: &Policy,
    key: &KeyRecord,
    (reveal, reason): (&Reveal, &str),
    overruled: Option<Denial>,
) -> Result<Result<Reply, Refusal>, StateError> {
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
        id: context.command.request,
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
    context.audit(AuditEvent::ApprovalAsked { approval, key_id, machine, user, reason, expires_at });
    denials::count(context)?;
    Ok(Ok(Reply::ApprovalAsked(ApprovalAsked { approval, expires_at })))
}

/// Answers a repeated request for approval. Only the first repetition, the tenth, the hundredth and so on are audited.
/// The answer is not remembered, so a waiting caller may ask as often as they like.
pub(crate) fn ask_again(context: &mut Context<'_>, waiting: Approval) -> Reply {
    let times = waiting.asked_again + 1;
    if denials::is_power_of_ten(times) {
        context.audit(AuditEvent::ApprovalAskedAgain {
            approval: waiting.id,
            key_id: waiting.key_id,
            machine: waiting.machine.clone(),
            user: waiting.user.clone(),
            times,
        });
    }
    let asked = ApprovalAsked { approval: waiting.id, expires_at: waiting.expires_at };
    context.state.put(&Approval { asked_again: times, ..waiting });
    Reply::ApprovalAsked(asked)
}

/// Audits the use of an approval, and deletes it. The caller audits the reveal next.
pub(crate) fn use_up(context: &mut Context<'_>, approval: &Approval) {
    if let Some(granted_by) = &approval.granted_by {
        let audit_sequence = context.audit(AuditEvent::ApprovalUsed {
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
            context.audit(AuditEvent::ApprovalUsedAgain {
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

/// Grants or rejects another person's request for a reveal or for any other action that requires approval. Refusals are
/// audited and count as [denials]. A request that is no longer pending is refused like one that never existed.
pub(crate) fn apply(context: &mut Context<'_>, decide: &DecideApproval) -> Result<Reply, ApplyError> {
    if let Some(reply) = requests::answered(context)? {
        return Ok(reply);
    }
    denials::check_not_blocked(context)?;
    let found = approvals::reveal_request(context.state, decide.approval)?;
    let other_request = Request::queue(context.state, context.at)?
        .into_iter()
        .find(|request| request.has_had_id(decide.approval));
    let judged = match (check_approver(context)?, other_request) {
        (Err(refusal), _) => Err(refusal),
        (Ok(()), Some(_)) if decide.confirms_user => {
            return Err(cannot_confirm("the request is not for one key").into());
        }
        (Ok(()), Some(request)) => match decide_request(context, request, decide)? {
            Ok(()) => return requests::remember(context, Reply::ApprovalDecided),
            Err(refusal) => Err(refusal),
        },
        (Ok(()), None) => decidable_request(context, decide, found.as_ref())?,
    };
    let approval = match judged {
        Ok(approval) => approval.clone(),
        Err(refusal) => {
            context.audit(AuditEvent::ApprovalRefused {
                approval: decide.approval,
                key_id: found.as_ref().map(|found| found.key_id),
                machine: found.as_ref().map(|found| found.machine.clone()),
                user: found.as_ref().and_then(|found| found.user.clone()),
                asked_by: found.map(|found| found.asked_by),
                granted: decide.granted,
                denied: refusal.to_string(),
            });
            denials::count(context)?;
            return requests::remember(context, Reply::Refused(refusal));
        }
    };
    if decide.granted && policy::in_force(context.state)?.grants(&approval) {
        return Err(Refusal::Conflict(format!(
            "request {} is already approved. The person who asked can now fetch the key",
            approval.id
        ))
        .into());
    }
    let confirmation = if decide.granted && decide.confirms_user {
        Some(Confirmation::of(context.state, &approval, context.by(), context.at)??)
    } else {
        None
    };
    context.audit(AuditEvent::ApprovalDecided {
        approval: approval.id,
        key_id: approval.key_id,
        machine: approval.machine.clone(),
        user: approval.user.clone(),
        asked_by: approval.asked_by.clone(),
        granted: decide.granted,
    });
    if let Some(Confirmation { user, key, assignments }) = confirmation {
        edit_id(context, &key.machine, |computer| computer.assignments = assignments)?;
        context.audit(AuditEvent::UserAdded { machine: key.machine, user, key_id: Some(key.id) });
    }
    if decide.granted {
        context.state.put(&Approval { granted_by: Some(context.by().clone()), ..approval });
    } else {
        delete(context, &approval);
    }
    requests::remember(context, Reply::ApprovalDecided)
}

fn check_approver(context: &Context<'_>) -> Result<Result<(), Refusal>, StateError> {
    let checked = context.check_role_or_member(Operation::Approve, "approve reveals");
    checked.map_or_else(|error| error.into_refusal().map(Err), |()| Ok(Ok(())))
}

/// The pending request, if the caller may decide it.
fn decidable_request<'a>(
    context: &Context<'_>,
    decide: &DecideApproval,
    found: Option<&'a Approval>,
) -> Result<Result<&'a Approval, Refusal>, StateError> {
    let Some(approval) = found.filter(|found| found.expires_at > context.at) else {
        return Ok(Err(gone(decide.approval)));
    };
    if !context.command.source.members(context.state)?.may_decide(context.state, approval.key_id)? {
        return Ok(Err(gone(decide.approval)));
    }
    let policy_check =
        policy::in_force(context.state)?.may_approve(context.by(), &approval.asked_by.person());
    let credential_check = if decide.granted {
        setup::check_credential(context.state, &context.command.source)?
    } else {
        Ok(())
    };
    Ok(policy_check.and(credential_check).map(|()| approval))
}

fn forget_expired(context: &mut Context<'_>) -> Result<(), StateError> {
    let approvals: Vec<Approval> = context.state.rows(&[], None, APPROVALS_MAX)?;
    let now = context.at;
    for approval in approvals.iter().filter(|approval| approval.expires_at <= now) {
        delete(context, approval);
    }
    Ok(())
}

fn delete(context: &mut Context<'_>, approval: &Approval) {
    let key = Approval::row_key(approval.key_id, &approval.asked_by.person());
    context.state.delete::<Approval>(&key);
}

impl Request {
    /// Checks that `by`, with the credential in `source`, may grant the request.
    pub fn check_second(
        &self,
        rows: &dyn Rows,
        by: &Identity,
        source: &Source,
    ) -> Result<Result<(), Refusal>, StateError> {
        if self.deed.is_many() {
            return ManyRequest { request: self.clone(), held: None }.check_second(rows, by, source);
        }
        let admits_approver =
            matches!(&self.deed, RequestedAction::Admit { invitee, .. } if invitee.is_person(&by.name));
        let why = match by.role {
            Role::Node => return Ok(Ok(())),
            Role::Officer if !is_second(by, &self.asked_by.person()) => {
                "you cannot approve your own request. Ask another officer, or run the command as root on a \
                 node with --as-node"
            }
            Role::Officer if admits_approver => "you cannot approve your own access. Ask another officer",
            Role::Officer if self.needs_root => {
                "this request was made with the profile that `setup` created, so only root on a node can \
                 approve it. Run the command there with --as-node"
            }
            Role::Officer => return check_credential(rows, source),
            _ => "only an officer can approve this request, or root on a node with --as-node",
        };
        Ok(Err(Refusal::Denied(why.to_owned())))
    }
}

impl Policy {
    /// Whether `approval` was granted by somebody whom this policy allows to grant it. The policy may have changed
    /// since.
    pub fn grants(&self, approval: &Approval) -> bool {
        let person = approval.asked_by.person();
        approval.granted_by.as_ref().is_some_and(|by| self.may_approve(by, &person).is_ok())
    }
}

/// An approval that was used. Kept even after its audit record has expired: a node that was cut off may have used the
/// same approval and report that at any time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsedApproval {
    /// The approval.
    pub approval: RequestId,
    /// The audit record of its first use.
    pub audit_sequence: u64,
}

row!(UsedApproval, UsedApproval, |used| used.approval.row_key());

/// An approver's decision about a reveal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecideApproval {
    /// The request that the approver reviewed. The decision does not apply to a later request by the same caller.
    pub approval: RequestId,
    /// Whether the key may be revealed.
    pub granted: bool,
    /// The approver also confirms that the computer is that of the request's user, which ties them to the key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub confirms_user: bool,
}

impl DecideApproval {
    /// A decision that makes no tie.
    pub fn new(approval: RequestId, granted: bool) -> Self {
        Self { approval, granted, confirms_user: false }
    }
}

/// Grants or rejects `request`. The caller has a role that can approve requests; the inner error says why this decision
/// is refused.
pub(crate) fn decide_request(
    context: &mut Context<'_>,
    request: Request,
    decide: &DecideApproval,
) -> Result<Result<(), Refusal>, StateError> {
    // Rejecting takes only one person, who may be the requester.
    let is_own_list = request.deed.is_many() && request.asked_by.person() == context.by().person();
    let may_reject = !decide.granted && (context.by().role == Role::Officer || is_own_list);
    if !may_reject
        && let refused @ Err(_) =
            request.check_second(context.state, context.by(), &context.command.source)?
    {
        return Ok(refused);
    }
    if !decide.granted {
        audit_decision(context, &request, false);
        return endings::end_requests(context, |other| other.id == request.id).map(Ok);
    }
    let id = request.id;
    if id != decide.approval {
        let why = format!(
            "computers were added to that request since you looked at it. Review request {id}, and approve \
             that one"
        );
        return Ok(Err(Refusal::Conflict(why)));
    }
    // The policy lists who may approve requests for many keys, and may have changed since an earlier grant.
    let policy = policy::in_force(context.state)?;
    let is_valid_approver =
        |by: &Identity| !request.deed.is_many() || policy.may_approve(by, &request.asked_by.person()).is_ok();
    if request.granted_by.as_ref().is_some_and(is_valid_approver) {
        return Ok(Err(Refusal::Conflict(format!(
            "request {id} is already approved. The person who asked can now repeat the action"
        ))));
    }
    audit_decision(context, &request, true);
    if request.deed.is_many() {
        commands::note_grant(context, id, context.by())?;
    }
    store(context, Request { granted_by: Some(context.by().clone()), ..request });
    Ok(Ok(()))
}
