//! An approver's decision about a request: for one key, for many, or for any other action under two-person control.

use serde::{Deserialize, Serialize};
use strongroom_rows::StateError;
use strongroom_values::ids::{Identity, RequestId, Role};
use strongroom_values::refusal::Refusal;

use super::RevealEvent;
use super::approval::delete;
use super::briefing::{Confirmation, cannot_confirm};
use super::many::{ManyRequest, commands};
use crate::approvals::consent::{audit_decision, store};
use crate::approvals::reveal::{Approval, gone};
use crate::approvals::{self, Request, endings};
use crate::callers::Operation;
use crate::callers::source::Source;
use crate::computers::edit::edit;
use crate::context::{ApplyError, Context};
use crate::people::setup;
use crate::state::{Rows, StateExt as _};
use crate::ties::TieEvent;
use crate::{denials, policy};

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

/// Grants or rejects another person's request for a reveal or for any other action that requires approval. Refusals are
/// audited and count as [denials]. A request that is no longer pending is refused like one that never existed.
pub(crate) fn decide(
    context: &mut Context<'_>,
    decide: &DecideApproval,
) -> Result<Result<(), Refusal>, ApplyError> {
    denials::check_not_blocked(context)?;
    let found = approvals::reveal_request(context.state, decide.approval)?;
    let other_request = Request::queue(context.state, context.at)?
        .into_iter()
        .find(|request| request.has_had_id(decide.approval));
    let judged = match (context.check_role_or_member(Operation::Approve, "approve reveals"), other_request) {
        (Err(refusal), _) => Err(refusal),
        (Ok(()), Some(_)) if decide.confirms_user => {
            return Err(cannot_confirm("the request is not for one key").into());
        }
        (Ok(()), Some(request)) => match decide_request(context, request, decide)? {
            Ok(()) => return Ok(Ok(())),
            Err(refusal) => Err(refusal),
        },
        (Ok(()), None) => decidable_request(context, decide, found.as_ref())?,
    };
    let approval = match judged {
        Ok(approval) => approval.clone(),
        Err(refusal) => {
            context.audit(RevealEvent::ApprovalRefused {
                approval: decide.approval,
                key_id: found.as_ref().map(|found| found.key_id),
                machine: found.as_ref().map(|found| found.machine.clone()),
                user: found.as_ref().and_then(|found| found.user.clone()),
                asked_by: found.map(|found| found.asked_by),
                granted: decide.granted,
                denied: refusal.to_string(),
            });
            denials::count(context)?;
            return Ok(Err(refusal));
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
    context.audit(RevealEvent::ApprovalDecided {
        approval: approval.id,
        key_id: approval.key_id,
        machine: approval.machine.clone(),
        user: approval.user.clone(),
        asked_by: approval.asked_by.clone(),
        granted: decide.granted,
    });
    if let Some(Confirmation { user, key, assignments }) = confirmation {
        edit(context, &key.machine, |computer| computer.assignments = assignments)?;
        context.audit(TieEvent::UserAdded { machine: key.machine, user, key_id: Some(key.id) });
    }
    if decide.granted {
        context.state.put(&Approval { granted_by: Some(context.by().clone()), ..approval });
    } else {
        delete(context, &approval);
    }
    Ok(Ok(()))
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
    if !context.source.members(context.state)?.may_decide(context.state, approval.key_id)? {
        return Ok(Err(gone(decide.approval)));
    }
    let policy_check =
        policy::in_force(context.state)?.may_approve(context.by(), &approval.asked_by.person());
    let credential_check =
        if decide.granted { setup::check_credential(context.state, context.source)? } else { Ok(()) };
    Ok(policy_check.and(credential_check).map(|()| approval))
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
        && let refused @ Err(_) = request.check_second(context.state, context.by(), context.source)?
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
        Ok(self.check_officer(by, setup::is_by_setup(rows, source)?))
    }
}
