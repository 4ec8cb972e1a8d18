//! Requesting an approval, granting or rejecting the request, and using the approval.

use std::collections::BTreeSet;

use strongroom_values::ids::{Identity, Invalid, MachineId, RequestId, Role, Timestamp};
use strongroom_values::tally::{DAY_MS, REQUEST_DAYS};

use super::request::{CHANGES_MAX, LISTED_MAX, REQUESTS_MAX, REQUESTS_OF_ONE_MAX, UserChange};
use super::{Listed, Request, RequestedAction, endings, switch};
use crate::approvals::ApprovalEvent;
use crate::callers::denial::Denial;
use crate::context::{ApplyError, Context};
use crate::denials;
use crate::state::StateError;
use crate::state::keyed::KeyedRow as _;

/// A controlled action: what a command is about to do, and on whose behalf. It is used to find the matching approval in
/// the queue of requests, or to request one.
pub(crate) struct ControlledAction {
    deed: RequestedAction,
    /// The computer that the action affects, as an entry of a request's list.
    entry: Option<Listed>,
    /// The requester, and whether only root on a node may approve.
    requester: (Identity, bool),
    /// Whether the caller is the requester. Only then can the command count as approving someone else's request for the
    /// same action.
    is_by_caller: bool,
    /// When the action can no longer be taken, whether or not it is approved.
    expires_at: Option<Timestamp>,
}

/// Proof that a requester and an approver have both agreed to an action.
pub(crate) struct Consent {
    request: Request,
    machine: Option<MachineId>,
    /// The approver.
    pub second: Identity,
}

impl ControlledAction {
    /// An action that the caller requests.
    pub fn of(context: &Context<'_>, deed: RequestedAction, machine: Option<&MachineId>) -> Self {
        let requester = (context.by().clone(), context.is_by_setup);
        let entry = machine.map(|machine| Listed { machine: machine.clone(), users: UserChange::default() });
        Self { deed, entry, requester, is_by_caller: true, expires_at: None }
    }

    /// An admission, which counts as the request of whoever has made the invitation. It expires with that invitation.
    pub fn of_inviter(deed: RequestedAction, requester: (Identity, bool), expires_at: Timestamp) -> Self {
        Self { deed, entry: None, requester, is_by_caller: false, expires_at: Some(expires_at) }
    }

    /// Adds the change that the action makes to the users of its computer.
    pub fn with_users(mut self, users: &UserChange) -> Self {
        self.entry.iter_mut().for_each(|entry| entry.users = users.clone());
        self
    }

    /// Finds an approval for this action: either the requester's own request has been granted, or someone else has
    /// requested the same action and the caller may approve that request.
    pub fn consent(&self, context: &Context<'_>) -> Result<Option<Consent>, StateError> {
        for request in Request::open_for(context.state, &self.deed, context.at)? {
            let second = if self.is_requester_of(&request) {
                request.granted_by.clone()
            } else {
                let may_approve =
                    self.is_by_caller && request.check_officer(context.by(), context.is_by_setup).is_ok();
                may_approve.then(|| context.by().clone())
            };
            if let Some(second) = second
                && self.is_covered_by(context, &request)?
            {
                let machine = self.entry.as_ref().map(|entry| entry.machine.clone());
                return Ok(Some(Consent { request, machine, second }));
            }
        }
        Ok(None)
    }

    /// Whether the requester's own request for this action has been granted. For actions that span many commands, such
    /// as an import, and so do not consume their approval.
    pub fn granted(&self, context: &Context<'_>) -> Result<bool, StateError> {
        for request in Request::open_for(context.state, &self.deed, context.at)? {
            if self.is_requester_of(&request)
                && request.granted_by.is_some()
                && self.is_covered_by(context, &request)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Queues a request for this action, and returns the denial that tells the caller to wait. Repeating the request
    /// changes nothing.
    pub fn ask(self, context: &mut Context<'_>) -> Result<Denial, ApplyError> {
        let mut waiting = Request::open_for(context.state, &self.deed, context.at)?;
        waiting.retain(|request| self.is_requester_of(request) && request.granted_by.is_none());
        for request in &waiting {
            if self.is_covered_by(context, request)? {
                return Ok(pending_denial(request));
            }
        }
        let (mut request, is_new) = match waiting.pop().filter(|request| request.machines < LISTED_MAX) {
            Some(request) => (request, false),
            None => (self.new_request(context)?, true),
        };
        if let Some(mut entry) = self.entry {
            match request.entry_of(context.state, &entry.machine)? {
                Some(Listed { users, .. }) if users.count() < CHANGES_MAX => {
                    entry.users.added.extend(users.added);
                    entry.users.ended.extend(users.ended);
                    entry.users.other.extend(users.other);
                }
                Some(_) => {}
                None => request.machines += 1,
            }
            let key = request.key_of(&entry.machine);
            entry.put(context.state, &key);
            if !is_new {
                request.revise();
                // The added computer gets as much time for approval as the first one had.
                request.expires_at = Timestamp(context.at.0.saturating_add(REQUEST_DAYS * DAY_MS));
            }
        }
        Ok(pending_denial(&store(context, request)))
    }

    /// Like [`ControlledAction::ask`], but adds all `machines` to a single request. A granted request is returned unchanged.
    pub fn request_approval_for_all(
        self,
        context: &mut Context<'_>,
        machines: &[MachineId],
        lifetime_ms: u64,
    ) -> Result<Request, ApplyError> {
        let open = Request::open_for(context.state, &self.deed, context.at)?;
        let (mut request, is_new) = match open.into_iter().find(|request| self.is_requester_of(request)) {
            Some(request) if request.granted_by.is_some() => return Ok(request),
            Some(request) => (request, false),
            None => {
                let expires_at = Timestamp(context.at.0.saturating_add(lifetime_ms));
                let asked_index = Some(context.position.index);
                (Request { expires_at, asked_index, ..self.new_request(context)? }, true)
            }
        };
        let mut added = BTreeSet::new();
        for machine in machines {
            if request.entry_of(context.state, machine)?.is_none() {
                added.insert(machine.clone());
            }
        }
        request.machines += added.len() as u64;
        if request.machines > LISTED_MAX {
            return Err(Invalid::new(
                "machines",
                format!("The list is too long. Split it, and send at most {LISTED_MAX} in one request."),
            )
            .into());
        }
        if !is_new && !added.is_empty() {
            request.revise();
        }
        for machine in added {
            let key = request.key_of(&machine);
            Listed { machine, users: UserChange::default() }.put(context.state, &key);
        }
        Ok(store(context, request))
    }

    fn new_request(&self, context: &mut Context<'_>) -> Result<Request, ApplyError> {
        denials::check_not_blocked(context)?;
        let mut open_requests = Request::queue(context.state, context.at)?;
        open_requests.retain(|request| request.asked_by.person() == self.requester.0.person());
        if open_requests.len() >= REQUESTS_OF_ONE_MAX {
            let oldest = open_requests
                .iter()
                .find(|request| request.granted_by.is_none())
                .unwrap_or(&open_requests[0])
                .id;
            endings::end_requests(context, |request| request.id == oldest)?;
        }
        if endings::delete_ended(context)? >= REQUESTS_MAX {
            return Err(Denial::QueueFull.into());
        }
        let id = RequestId::derived(&[b"request", &context.heads.audit.hash]);
        let mut request = Request::new(id, self.deed.clone(), self.requester.clone(), context.at);
        request.expires_at = self.expires_at.map_or(request.expires_at, |end| end.min(request.expires_at));
        context.audit(ApprovalEvent::RequestMade {
            request: id,
            kind: request.deed.kind().to_owned(),
            what: request.deed.to_string(),
            asked_by: request.asked_by.clone(),
        });
        denials::count(context)?;
        Ok(request)
    }

    fn is_requester_of(&self, request: &Request) -> bool {
        request.asked_by.person() == self.requester.0.person() && request.needs_root == self.requester.1
    }

    fn is_covered_by(&self, context: &Context<'_>, request: &Request) -> Result<bool, StateError> {
        let Some(entry) = &self.entry else { return Ok(true) };
        Ok(request
            .entry_of(context.state, &entry.machine)?
            .is_some_and(|listed| listed.users.covers(&entry.users)))
    }
}

impl Consent {
    /// The requester.
    pub fn first(&self) -> &Identity {
        &self.request.asked_by
    }

    /// Consumes the approval, so that the action cannot be performed a second time.
    pub fn use_up(self, context: &mut Context<'_>) -> Result<(), StateError> {
        let Self { request, machine, second } = self;
        // An explicit grant is already audited, and the audit record of a purge or a new recipient names the requester
        // itself.
        let is_audited = request.granted_by.as_ref() == Some(&second)
            || matches!(request.deed, RequestedAction::Purge | RequestedAction::AddRecipient { .. });
        if !is_audited {
            audit_decision(context, &request, true);
        }
        match machine {
            Some(machine) => endings::strike(context, &request.deed, &machine),
            None => endings::end_requests(context, |other| other.deed == request.deed),
        }
    }
}

/// While two-person control is on, requires an approval for `deed` and consumes it. Without one, queues a request and
/// fails. Root on a node needs no approval.
pub(crate) fn require_approval(
    context: &mut Context<'_>,
    deed: RequestedAction,
    machine: Option<&MachineId>,
) -> Result<(), ApplyError> {
    require_unconsumed_approval(context, deed, machine)?
        .map_or(Ok(()), |consent| Ok(consent.use_up(context)?))
}

/// Like [`require_approval`], for a command that may span several log entries. The caller consumes the approval after the last
/// step.
pub(crate) fn require_unconsumed_approval(
    context: &mut Context<'_>,
    deed: RequestedAction,
    machine: Option<&MachineId>,
) -> Result<Option<Consent>, ApplyError> {
    if !switch::is_on(context.state)? || context.by().role == Role::Node {
        return Ok(None);
    }
    find_or_request_approval(context, ControlledAction::of(context, deed, machine)).map(Some)
}

/// Returns the approval for the action. If there is none, queues a request and fails the command.
pub(crate) fn find_or_request_approval(
    context: &mut Context<'_>,
    action: ControlledAction,
) -> Result<Consent, ApplyError> {
    match action.consent(context)? {
        Some(consent) => Ok(consent),
        None => Err(action.ask(context)?.into()),
    }
}

/// Requests approval for an action that always needs two people. While two-person control is off, the command reports
/// success although the request is still pending, as it did in earlier releases.
pub(crate) fn request_mandatory_approval(
    context: &mut Context<'_>,
    action: ControlledAction,
) -> Result<(), ApplyError> {
    let pending = action.ask(context)?;
    if switch::is_on(context.state)? { Err(pending.into()) } else { Ok(()) }
}

pub(crate) fn store(context: &mut Context<'_>, request: Request) -> Request {
    request.clone().put(context.state, &request.row_key());
    request
}

pub(crate) fn audit_decision(context: &mut Context<'_>, request: &Request, granted: bool) {
    context.audit(ApprovalEvent::RequestDecided {
        request: request.id,
        kind: request.deed.kind().to_owned(),
        what: request.deed.to_string(),
        machines: request.machines,
        asked_by: request.asked_by.clone(),
        granted,
    });
}

fn pending_denial(request: &Request) -> Denial {
    Denial::Waits { request: request.id, until: request.expires_at }
}
