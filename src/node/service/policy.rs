//! The reveal policy, and approvals by a second person.

use strongroom_domain::approvals::reveal::Approval;
use strongroom_domain::callers::Operation;
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::policy::commands::SetPolicy;
use strongroom_domain::policy::document::Policy;
use strongroom_domain::reveals::approver::DecideApproval;
use strongroom_domain::reveals::briefing::Briefing;
use strongroom_domain::reveals::journal::{DegradedDecision, JournalEvent};
use strongroom_domain::state::Rows;
use strongroom_domain::{approvals, policy};
use strongroom_protocol::proto::{
    self, DecideApprovalRequest, DecideApprovalResponse, ListApprovalsRequest, ListApprovalsResponse,
    SetPolicyRequest, SetPolicyResponse, ShowPolicyRequest, ShowPolicyResponse,
};
use strongroom_values::ids::{Invalid, RequestId};

use super::authz::Caller;
use super::error::{self, unexpected};
use super::{Service, ServiceError, now, wire};
use crate::approval_cause::{ApprovalCause, unlocks_lost_machine};
use crate::raft::{NodeError, on_own_thread};

impl Service {
    /// Returns the policy for reveals.
    pub async fn show_policy(
        &self,
        caller: &Caller,
        request: ShowPolicyRequest,
    ) -> Result<ShowPolicyResponse, ServiceError> {
        let members = self.authorize_within(caller, Operation::ShowPolicy)?;
        let freshness = self.fresh(request.consistency).await?;
        let record = policy::policy_record(&self.node.view()?)?;
        let mut policy = Policy::stored(record.as_ref().map_or("{}", |record| &record.policy))?;
        members.scope().hide_others(&mut policy);
        policy.desk_groups.retain(|name, _| members.scope().covers(name));
        // Nobody has set the policy that the cluster began with.
        let record = record.filter(|record| record.version > 0);
        Ok(ShowPolicyResponse {
            version: record.as_ref().map_or(0, |record| record.version),
            // Written from the parsed policy, so that settings which are newer than the record are listed
            // too.
            policy: policy.to_json(),
            set_at_ms: record.as_ref().map(|record| record.set_at.0),
            set_by: record.map(|record| record.set_by.to_string()).unwrap_or_default(),
            freshness: Some(freshness),
        })
    }

    /// Replaces the policy for reveals.
    pub async fn set_policy(
        &self,
        caller: &Caller,
        request: SetPolicyRequest,
    ) -> Result<SetPolicyResponse, ServiceError> {
        self.authorize(caller, Operation::SetPolicy)?;
        let SetPolicyRequest { request_id, policy, replaces } = request;
        let applied = policy::policy_version(&self.node.view()?)?;
        if applied < replaces {
            self.fresh(strongroom_protocol::proto::Consistency::Quorum.into()).await?;
        }
        let policy = Policy::submitted(&policy, Some(&policy::policy(&self.node.view()?)?))?;
        let action = Action::SetPolicy(SetPolicy { policy: policy.to_json(), replaces });
        let command = caller.command(wire::request_id(&request_id)?, action);
        match self.commit(&command).await?.reply {
            Reply::PolicySet { version } => {
                tracing::info!(version, "the policy is set");
                Ok(SetPolicyResponse { version })
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the open requests for approval.
    pub async fn list_approvals(
        &self,
        caller: &Caller,
        request: ListApprovalsRequest,
    ) -> Result<ListApprovalsResponse, ServiceError> {
        let members = self.authorize_within(caller, self.unless_root(caller, Operation::Approve))?;
        let freshness = self.fresh(request.consistency).await?;
        let (node, approver) = (self.node.clone(), caller.identity.clone());
        let read = move || {
            let alone = node.maintenance.degraded_reveals.approvals()?.into_iter().map(|alone| (alone, true));
            let view = node.view()?;
            let known = approvals::open_reveals(&view, now())?.into_iter().map(|known| (known, false));
            let (policy, mut approvals) = (policy::policy(&view)?, Vec::new());
            for (asked, is_degraded) in known.chain(alone) {
                if members.may_decide(&view, asked.key_id)? {
                    let briefing = Briefing::of(&view, &asked, &approver, now())?;
                    approvals.push(approval(&view, (asked, briefing), &policy, is_degraded));
                }
            }
            Ok(approvals)
        };
        Ok(ListApprovalsResponse { approvals: on_own_thread(read).await?, freshness: Some(freshness) })
    }

    /// Grants or refuses a request for approval, or anything else in the queue.
    pub async fn decide_approval(
        &self,
        caller: &Caller,
        request: DecideApprovalRequest,
    ) -> Result<DecideApprovalResponse, ServiceError> {
        let denied = self.authorize_or_deny(caller, self.unless_root(caller, Operation::Approve))?;
        let parsed = decision(&request);
        if let Some(denied) = denied {
            if let Ok((request, decide)) = parsed {
                self.record_denial(caller.clone(), request, Action::DecideApproval(decide)).await;
            }
            return Err(denied);
        }
        let (request, decide) = parsed?;
        let DecideApproval { approval: id, granted, confirms_user } = decide;
        // The quorum is checked first, so that a decision of this node alone never gets into the log as well,
        // where it would mean nothing.
        let answer = match Box::pin(self.check_second_person(caller)).await? {
            Ok(ref caller) => {
                if confirms_user || !Box::pin(self.decide_in_queue(caller, request, &decide)).await? {
                    self.commit_approval(caller, request, decide).await?;
                }
                let freshness = Some(wire::freshness(&self.node, "quorum"));
                DecideApprovalResponse { freshness, ..Default::default() }
            }
            Err(no_quorum) if self.node.maintenance.degraded_reveals.was_asked(id) => {
                let command = caller.command(request, Action::DecideApproval(decide));
                self.decide_at_this_node(&command, no_quorum).await?
            }
            Err(no_quorum) => return Err(no_quorum.into()),
        };
        tracing::info!(approval = %id, granted, "a request was decided by a second person");
        Ok(answer)
    }

    /// Commits the decision about a reveal or a guarded command.
    pub(super) async fn commit_approval(
        &self,
        caller: &Caller,
        request: RequestId,
        decide: DecideApproval,
    ) -> Result<(), ServiceError> {
        match self.commit(&caller.command(request, Action::DecideApproval(decide))).await?.reply {
            Reply::ApprovalDecided => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    /// Decides on a reveal that was requested at this node without a quorum.
    async fn decide_at_this_node(
        &self,
        command: &Command,
        no_quorum: NodeError,
    ) -> Result<DecideApprovalResponse, ServiceError> {
        let (entry, _, freshness) = self.decide_without_quorum(command, no_quorum).await?;
        match entry.what {
            JournalEvent::ApprovalDecided(DegradedDecision { denied: Some(refusal), .. }) => {
                Err(error::degraded(refusal))
            }
            JournalEvent::ApprovalDecided(_) => Ok(DecideApprovalResponse {
                freshness: Some(freshness),
                journal: entry.place.journal.to_string(),
                journal_sequence: entry.place.sequence,
            }),
            JournalEvent::ApprovalAsked(_) | JournalEvent::Reveal(_) => {
                Err(ServiceError::bug("the node recorded this approval decision as a reveal"))
            }
        }
    }
}

fn decision(message: &DecideApprovalRequest) -> Result<(RequestId, DecideApproval), Invalid> {
    let approval = wire::uuid("approval", &message.approval).map(RequestId)?;
    let (granted, confirms_user) = (message.granted, message.confirm_user);
    if confirms_user && !granted {
        return Err(Invalid::new("confirm_user", "Only a grant can confirm the user."));
    }
    Ok((wire::request_id(&message.request_id)?, DecideApproval { approval, granted, confirms_user }))
}

fn approval(
    rows: &dyn Rows,
    (approval, briefing): (Approval, Briefing),
    policy: &Policy,
    degraded: bool,
) -> proto::Approval {
    let causes = ApprovalCause::of(rows, policy, &approval, degraded);
    let overrules = causes
        .iter()
        .find_map(|cause| if let ApprovalCause::Refused(denial) = cause { Some(denial) } else { None });
    let user = approval.recipient();
    let is_granted = policy.grants(&approval);
    let Approval {
        id,
        key_id,
        machine,
        asked_by,
        user: _,
        reason,
        asked_at,
        expires_at,
        granted_by,
        asked_again: _,
        overruled: _,
    } = approval;
    proto::Approval {
        id: id.to_string(),
        key_id: key_id.to_string(),
        machine: machine.to_string(),
        asked_by: asked_by.to_string(),
        user: user.map(|user| user.to_string()).unwrap_or_default(),
        reason,
        asked_at_ms: asked_at.0,
        expires_at_ms: expires_at.0,
        granted_by: granted_by.filter(|_| is_granted).map(|by| by.to_string()).unwrap_or_default(),
        degraded,
        overrules: overrules.map(|denial| denial.to_string()).unwrap_or_default(),
        lost: unlocks_lost_machine(rows, key_id),
        causes: causes.iter().map(|cause| cause.code().to_owned()).collect(),
        why: ApprovalCause::sentence(&causes).unwrap_or_default(),
        claims: briefing.claims.iter().map(wire::claim).collect(),
        older_key: briefing.is_outdated,
        confirmable_user: briefing
            .confirmable
            .filter(|_| !degraded && !is_granted)
            .map(String::from)
            .unwrap_or_default(),
    }
}
