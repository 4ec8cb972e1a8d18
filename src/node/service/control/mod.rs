//! [Two-person control](strongroom_domain::approvals): its switch, its queue, and the lifting of blocks.

#[cfg(test)]
mod classes;
mod difference;
mod queue;
#[cfg(test)]
mod tests;

use strongroom_domain::approvals::switch::Control;
use strongroom_domain::approvals::{self, Request};
use strongroom_domain::callers::Operation;
use strongroom_domain::cluster;
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::people::invitations::InvitationRecord;
use strongroom_domain::people::setup::profiles_of_setup;
use strongroom_domain::policy::document::{self, Policy};
use strongroom_domain::policy::{self};
use strongroom_domain::reveals::approver::DecideApproval;
use strongroom_domain::state::keyed::KeyedRow as _;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_domain::state::{Rows, RowsExt as _, StateError};
use strongroom_protocol::proto::{
    ApproveInvitationRequest, DecideExemptionRequest, GuardedRequest, LiftBlockRequest, LiftBlockResponse,
    ListRequestsRequest, ListRequestsResponse, RequireApprovalRequest, ShowRequestRequest,
    ShowRequestResponse, TwoPersonControl, WithdrawInvitationRequest,
};
use strongroom_util::shell;
use strongroom_values::ids::{Invalid, MachineId, RequestId, Role};
use strongroom_values::order::Order as _;

use super::authz::Caller;
use super::error::unexpected;
use super::remedy::{Fault, Remedy};
use super::report::preview::PolicyEffect;
use super::{Service, ServiceError, now, wire};

/// Longest name of a person whose block is lifted.
const NAME_MAX_BYTES: usize = 512;

impl Service {
    /// Returns the state of the control. Officers and root also get what waits for a second person, except single reveals.
    /// The advanced help desk gets the requests for many keys.
    pub async fn list_requests(
        &self,
        caller: &Caller,
        request: ListRequestsRequest,
    ) -> Result<ListRequestsResponse, ServiceError> {
        self.authorize_within(caller, self.unless_root(caller, Operation::ShowPolicy))?;
        self.fresh(request.consistency).await?;
        let mut requests = if decides(caller) { self.whole_queue(caller).await? } else { Vec::new() };
        requests.extend(self.many_in_queue(caller).await?);
        requests.order_by_key(|request| request.asked_at_ms);
        Ok(ListRequestsResponse { requests, control: Some(switch(&self.node.view()?)?) })
    }

    /// Returns one request of the queue, with a page of its machines. If it changes groups so that computers are told to encrypt,
    /// its details say how many.
    pub async fn show_request(
        &self,
        caller: &Caller,
        request: ShowRequestRequest,
    ) -> Result<ShowRequestResponse, ServiceError> {
        let mut page = self.request_page(caller, request).await?;
        if let Some(request) = &mut page.request {
            request.details.extend(self.encryption_by(request).await);
        }
        Ok(page)
    }

    /// As [`Service::show_request`], without a pass over the fleet.
    pub(crate) async fn request_page(
        &self,
        caller: &Caller,
        request: ShowRequestRequest,
    ) -> Result<ShowRequestResponse, ServiceError> {
        // That desk sees only requests for many keys.
        let is_desk = caller.identity.role == Role::HelpdeskAdvanced;
        if is_desk {
            self.authorize_within(caller, Operation::Approve)?;
        } else {
            self.authorize(caller, self.unless_root(caller, Operation::ManageAccess))?;
        }
        let id = RequestId(wire::uuid("id", &request.id)?);
        let after: Option<MachineId> = wire::optional(&request.after, str::parse)?;
        self.catch_up().await;
        if let Some(page) = self.show_many(caller, id, after.clone()).await? {
            return Ok(page);
        }
        let gone = || {
            let gone = ServiceError::not_found(format!(
                "there is no open request {id}. It may have been completed or rejected, or it has expired"
            ))
            .with_hint("to see the open requests, run `strongroom approval list`");
            // It may have been made at another node that has no quorum either.
            if self.has_no_leader() { gone.degraded() } else { gone }
        };
        if is_desk {
            return Err(gone());
        }
        let reader = caller.clone();
        if let Some(page) = self.read_state(move |view| Ok(queue::page(view, &reader, id, after)?)).await? {
            return Ok(page);
        }
        let id = id.to_string();
        let other = self.whole_queue(caller).await?.into_iter().find(|other| other.id == id);
        Ok(ShowRequestResponse { request: Some(other.ok_or_else(gone)?), ..ShowRequestResponse::default() })
    }

    /// The policy of reveals that an open request would set. A node that cannot read its state has none.
    pub(crate) async fn requested_policy(&self, request: &GuardedRequest) -> Option<String> {
        let id = RequestId(request.id.parse().ok().filter(|_| request.kind == "set-policy")?);
        let open = self.read_state(|view| Ok(Request::queue(view, now())?)).await.ok()?;
        match open.into_iter().find(|own| own.has_had_id(id))?.deed {
            approvals::RequestedAction::SetPolicy { policy, .. } => Some(policy),
            _ => None,
        }
    }

    /// A line for the approver, if the request changes groups so that agents are told to encrypt.
    async fn encryption_by(&self, request: &GuardedRequest) -> Option<String> {
        let policy = Policy::stored(&self.requested_policy(request).await?).ok()?;
        let counted = match self.effects_of_reveals(policy).await {
            Ok(effects) => effects.0.get(&PolicyEffect::StartsEncrypting)?.0.to_string(),
            Err(why) => format!("unknown ({})", why.message()),
        };
        Some(format!("computers that will start encrypting: {counted}"))
    }

    /// Switches the control on or off.
    pub async fn require_approval(
        &self,
        caller: &Caller,
        request: RequireApprovalRequest,
    ) -> Result<TwoPersonControl, ServiceError> {
        self.authorize(caller, self.unless_root(caller, Operation::SetPolicy))?;
        self.commit_noted(caller, &request.request_id, Action::RequireApproval(request.on)).await?;
        tracing::info!(by = %caller.identity, on = request.on, "two-person control is switched");
        Ok(switch(&self.node.view()?)?)
    }

    /// Lets a person ask for keys again who was refused too often.
    pub async fn lift_block(
        &self,
        caller: &Caller,
        request: LiftBlockRequest,
    ) -> Result<LiftBlockResponse, ServiceError> {
        self.authorize(caller, self.unless_root(caller, Operation::ManageAccess))?;
        let LiftBlockRequest { request_id, name } = request;
        if name.trim().is_empty() || name.len() > NAME_MAX_BYTES {
            let expected = format!(
                "The name is empty or longer than {NAME_MAX_BYTES} bytes. Give the blocked person's \
                 account name, as the audit trail shows it."
            );
            return Err(Invalid::new("name", expected).into());
        }
        self.commit_noted(caller, &request_id, Action::LiftBlock(name)).await?;
        Ok(LiftBlockResponse {})
    }

    /// Decides about anything in the queue. Returns `false`, and does nothing, for the id of a reveal of one key or many,
    /// or an unknown one.
    pub(super) async fn decide_in_queue(
        &self,
        caller: &Caller,
        request: RequestId,
        &DecideApproval { approval: id, granted, .. }: &DecideApproval,
    ) -> Result<bool, ServiceError> {
        // The policy may have chosen another role of the profile, which approves only reveals.
        let caller = &match caller.certificate {
            Some(_) => self.acting(caller.clone(), |role| (role == Role::Officer).then_some(0)),
            None => caller.clone(),
        };
        if !decides(caller) || approvals::reveal_request(&self.node.view()?, id)?.is_some() {
            return Ok(false);
        }
        let known = self.read_state(move |view| {
            let deed =
                Request::queue(view, now())?.into_iter().find(|own| own.has_had_id(id)).map(|own| own.deed);
            let is_invitation = view.row::<InvitationRecord>(&id.row_key())?.is_some();
            let was_given = |reply: Reply| reply.was_given_to(view, request);
            Ok((deed, is_invitation, was_given(Reply::ExemptionDecided)?, was_given(Reply::ApprovalDecided)?))
        });
        let (deed, is_invitation, was_of_exemption, was_of_deed) = known.await?;
        if deed.as_ref().is_some_and(approvals::RequestedAction::is_many) {
            return Ok(false);
        }
        // These are retries. What they have decided may have left the queue.
        if was_of_exemption {
            return Ok(true);
        }
        if deed.is_some() || was_of_deed {
            let decide = DecideApproval::new(id, granted);
            return self.commit_approval(caller, request, decide).await.map(|()| true);
        }
        let id = id.to_string();
        if is_invitation && granted {
            self.approve_invitation(caller, ApproveInvitationRequest { id }).await?;
        } else if is_invitation {
            self.withdraw_invitation(caller, WithdrawInvitationRequest { id }).await?;
        } else {
            let waiting = self.exemptions_to_decide(caller).await?;
            let Some(asked) = waiting.into_iter().find(|own| own.exemption == id) else { return Ok(false) };
            let decision = DecideExemptionRequest {
                request_id: request.to_string(),
                machine: asked.machine,
                exemption: id,
                decision: if granted { "grant" } else { "reject" }.to_owned(),
                until_ms: asked.until_ms.filter(|_| granted),
            };
            self.decide_exemption(caller, decision).await?;
        }
        Ok(true)
    }

    /// What the status advises `caller` about the control. A state that cannot be read is reported elsewhere.
    pub(crate) async fn control_advice(&self, caller: &Caller) -> Vec<String> {
        if matches!(caller.identity.role, Role::Agent | Role::SelfService) {
            return Vec::new();
        }
        self.read_state(|view| Ok(advice(view)?)).await.unwrap_or_default()
    }

    /// The fault that one person can reveal every key. A state that cannot be read is reported elsewhere.
    pub(super) async fn lack_of_reveal_limit(&self, caller: &Caller) -> Option<Fault> {
        if matches!(caller.identity.role, Role::Agent | Role::SelfService) {
            return None;
        }
        let warning = format!(
            "the policy does not limit how many keys one person can reveal. Set limits.person_per_day to {}",
            document::REVEALS_PER_DAY
        );
        let is_unlimited = self.read_state(|view| Ok(lacks_reveal_limit(view)?)).await.ok()?;
        is_unlimited.then(|| Remedy::RevealLimit.of(warning))
    }

    async fn whole_queue(&self, caller: &Caller) -> Result<Vec<GuardedRequest>, ServiceError> {
        let (exemptions, caller) = (self.exemptions_to_decide(caller).await?, caller.clone());
        Ok(self.read_state(move |view| queue::all(view, &caller, exemptions)).await?)
    }

    async fn commit_noted(
        &self,
        caller: &Caller,
        request_id: &str,
        action: Action,
    ) -> Result<(), ServiceError> {
        let command = caller.command(wire::request_id(request_id)?, action);
        match self.commit_and_wait(&command).await?.reply {
            Reply::Done => Ok(()),
            other => Err(unexpected(&other)),
        }
    }
}

/// Whether the caller's role decides about the queue.
fn decides(caller: &Caller) -> bool {
    matches!(caller.identity.role, Role::Officer | Role::Node)
}

fn switch(rows: &dyn Rows) -> Result<TwoPersonControl, StateError> {
    let facts = |Control { is_on, since, by }| TwoPersonControl {
        on: is_on,
        since_ms: Some(since.0),
        by: by.to_string(),
    };
    Ok(Control::read(rows, ONLY_ROW)?.map(facts).unwrap_or_default())
}

/// Two-person control has a limit of its own, and in a trial cluster one profile makes all requests.
fn lacks_reveal_limit(rows: &dyn Rows) -> Result<bool, StateError> {
    let limits = policy::policy(rows)?.limits;
    Ok(limits.person_per_day.or(limits.person_per_hour).is_none()
        && !approvals::is_on(rows)?
        && cluster::cluster(rows)?.is_some_and(|cluster| !cluster.is_trial))
}

fn advice(rows: &dyn Rows) -> Result<Vec<String>, StateError> {
    let mut advice = Vec::new();
    if !approvals::is_on(rows)? {
        advice.push(
            "two-person control is off, so one officer alone can get every key. When the installation is \
             finished and you have two officers, run `strongroom approval require on`"
                .to_owned(),
        );
    }
    // A restore leaves a second profile of the same name.
    let mut names = Vec::from_iter(profiles_of_setup(rows)?.into_iter().map(|profile| profile.name));
    names.sort();
    names.dedup();
    advice.extend(names.into_iter().map(|name| {
        format!(
            "the initial profile {name}, which `setup` created on the first host, still works. When every \
             administrator has a personal profile, run `{}`, which revokes all profiles with that name",
            shell::command("strongroom access revoke {}", &[&name])
        )
    }));
    Ok(advice)
}
