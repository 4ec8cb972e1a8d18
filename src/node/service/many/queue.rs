//! Requests for many keys as their second persons see them. The approvers of reveals decide about them, within their scopes.

use strongroom_domain::approvals::Request;
use strongroom_domain::callers::{Operation, allows};
use strongroom_domain::policy;
use strongroom_domain::reveals::many::ManyRequest;
use strongroom_domain::state::StateError;
use strongroom_protocol::proto::{GuardedRequest, RequestedMachine, ShowRequestResponse};
use strongroom_store::view::View;
use strongroom_values::ids::{MachineId, RequestId, Role};

use crate::approval_cause::is_lost;
use crate::service::authz::Caller;
use crate::service::{Service, ServiceError};

/// Most machines of a page.
const PAGE_MACHINES: usize = 1_000;
const LOST_NOTE: &str = "reported lost or stolen, so its keys are left out";

impl Service {
    /// Those that the caller has made, or whose machines are all in the caller's scope. The caller is authorised.
    pub(in crate::service) async fn many_in_queue(
        &self,
        caller: &Caller,
    ) -> Result<Vec<GuardedRequest>, ServiceError> {
        let Some(caller) = self.as_approver(caller)? else { return Ok(Vec::new()) };
        let all = self.read_many(move |view, open| {
            let mut all = Vec::new();
            for many in &open {
                all.extend(describe(view, &caller, many)?);
            }
            Ok(all)
        });
        Ok(all.await?)
    }

    /// One of those, with its next machines. The caller is authorised.
    pub(in crate::service) async fn show_many(
        &self,
        caller: &Caller,
        id: RequestId,
        after: Option<MachineId>,
    ) -> Result<Option<ShowRequestResponse>, ServiceError> {
        let Some(caller) = self.as_approver(caller)? else { return Ok(None) };
        let page = self.read_many(move |view, open| {
            let Some(many) = open.iter().find(|own| own.request.has_had_id(id)) else { return Ok(None) };
            let Some(request) = describe(view, &caller, many)? else { return Ok(None) };
            let machines = many.machines(view, after.as_ref(), PAGE_MACHINES + 1)?;
            let next = machines.get(PAGE_MACHINES).map(|_| machines[PAGE_MACHINES - 1].to_string());
            let listed = |id: &MachineId| RequestedMachine {
                machine: id.to_string(),
                other_changes: Vec::from_iter(is_lost(view, id).then(|| LOST_NOTE.to_owned())),
                ..RequestedMachine::default()
            };
            Ok(Some(ShowRequestResponse {
                request: Some(request),
                machines: machines.iter().take(PAGE_MACHINES).map(listed).collect(),
                next: next.unwrap_or_default(),
            }))
        });
        Ok(page.await?)
    }

    /// `caller` in the role that the policy accepts, if they have one. `None` if no role of theirs approves anything.
    fn as_approver(&self, caller: &Caller) -> Result<Option<Caller>, ServiceError> {
        let approvers = self.policy()?.approval.approvers;
        let fits = |role| allows(role, Operation::Approve).then(|| usize::from(!approvers.contains(&role)));
        let caller = self.in_best_role(caller, fits);
        let role = caller.identity.role;
        Ok((role == Role::Node || allows(role, Operation::Approve)).then_some(caller))
    }
}

/// `None` if the caller may not see it.
fn describe(view: &View, caller: &Caller, many: &ManyRequest) -> Result<Option<GuardedRequest>, StateError> {
    if !many.is_of(&caller.identity) && !many.is_within(view, &caller.source.members(view)?)? {
        return Ok(None);
    }
    let Request { id, deed, machines, asked_by, asked_at, expires_at, .. } = &many.request;
    let granted_by = many.second(&policy::policy(view)?).ok();
    let obstacle = match granted_by {
        Some(_) => Some("the request is already approved".to_owned()),
        None => many.check_second(view, &caller.identity, &caller.source)?.err().map(|why| why.to_string()),
    };
    let mut details = vec![
        "keys: those that the computers had at the time of the request. Each reveal is audited, and each \
         key becomes due for rotation"
            .to_owned(),
        "left out: the keys of computers that are lost or require approval. Request these separately"
            .to_owned(),
        "why: a request for many keys always needs approval".to_owned(),
    ];
    if many.held.is_some() {
        details.push(
            "without a quorum: the request is valid only on this node, until the quorum returns".to_owned(),
        );
    }
    Ok(Some(GuardedRequest {
        id: id.to_string(),
        kind: deed.kind().to_owned(),
        what: deed.to_string(),
        details,
        machines: *machines,
        asked_by: asked_by.to_string(),
        asked_at_ms: asked_at.0,
        expires_at_ms: Some(expires_at.0),
        granted_by: granted_by.map(ToString::to_string).unwrap_or_default(),
        obstacle: obstacle.unwrap_or_default(),
    }))
}
