//! Asking for a second person, their decision, and the use of their consent.

use std::collections::BTreeSet;

use super::{endings, many};
use crate::access::approval::DecideApproval;
use crate::access::control::request::{
    CHANGES_MAX, LISTED_MAX, REQUESTS_MAX, REQUESTS_OF_ONE_MAX, UserChange,
};
use crate::access::control::{self, Deed, Listed, Request, second};
use crate::apply::access::denials;
use crate::apply::{ApplyContext, ApplyError};
use crate::latest::{AddedEvent, Denial};
use crate::mutation::Mutation;
use crate::reports::lookup;
use crate::state::growth::{AddedRow as _, Grown};
use crate::state::{State, StateError};
use crate::values::ids::{Identity, Invalid, MachineId, RequestId, Role, Timestamp};
use crate::values::refusal::Refusal;
use crate::values::tally::{DAY_MS, REQUEST_DAYS};

/// What a command wants to do.
pub(crate) struct Wish {
    deed: Deed,
    /// One machine of the request's list.
    entry: Option<Listed>,
    /// The first person, and whether only root is a second one.
    first: (Identity, bool),
    /// The caller is the first person, and so may be the second one of another's request.
    is_own: bool,
}

/// The word of two people.
pub(crate) struct Consent {
    request: Request,
    machine: Option<MachineId>,
    /// The second person.
    pub second: Identity,
}

impl Wish {
    /// A wish of the caller.
    pub fn of<S: State>(
        context: &ApplyContext<'_, S>,
        deed: Deed,
        machine: Option<&MachineId>,
    ) -> Result<Self, StateError> {
        let first = (context.by().clone(), second::is_by_setup(context.state, &context.command.source)?);
        let entry = machine.map(|machine| Listed { machine: machine.clone(), users: UserChange::default() });
        Ok(Self { deed, entry, first, is_own: true })
    }

    /// The wish of an inviter, whose token the caller has.
    pub fn of_inviter<S: State>(
        context: &ApplyContext<'_, S>,
        deed: Deed,
        inviter: &Identity,
    ) -> Result<Self, StateError> {
        // An invitation does not say which profile has made it.
        let of_setup = second::profiles_of_setup(context.state)?;
        let needs_root = of_setup.iter().any(|profile| profile.name == inviter.name)
            && !Mutation::CountSetupsProfile.is_active();
        Ok(Self { deed, entry: None, first: (inviter.clone(), needs_root), is_own: false })
    }

    /// The same, with this change of the users of its machine.
    pub fn with_users(mut self, users: &UserChange) -> Self {
        self.entry.iter_mut().for_each(|entry| entry.users = users.clone());
        self
    }

    /// The consent to it. That is the first person's granted request, or the request of another who wants the same as the caller.
    pub fn consent<S: State>(&self, context: &ApplyContext<'_, S>) -> Result<Option<Consent>, StateError> {
        for request in Request::open_for(context.state, &self.deed, context.at)? {
            let second = if self.is_sender_of(&request) {
                request.granted_by.clone()
            } else {
                let may = self.is_own
                    && request.check_second(context.state, context.by(), &context.command.source)?.is_ok();
                may.then(|| context.by().clone())
            };
            if let Some(second) = second
                && self.is_in(context, &request)?
            {
                let machine = self.entry.as_ref().map(|entry| entry.machine.clone());
                return Ok(Some(Consent { request, machine, second }));
            }
        }
        Ok(None)
    }

    /// Whether a second person has granted it to its first. For a deed of many commands, which uses no consent up.
    pub fn granted<S: State>(&self, context: &ApplyContext<'_, S>) -> Result<bool, StateError> {
        for request in Request::open_for(context.state, &self.deed, context.at)? {
            if self.is_sender_of(&request) && request.granted_by.is_some() && self.is_in(context, &request)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Puts it into the queue, and returns the answer that says so. Asking again changes nothing.
    pub fn ask<S: State>(self, context: &mut ApplyContext<'_, S>) -> Result<Denial, ApplyError> {
        let mut waiting = Request::open_for(context.state, &self.deed, context.at)?;
        waiting.retain(|request| self.is_sender_of(request) && request.granted_by.is_none());
        for request in &waiting {
            if self.is_in(context, request)? {
                return Ok(waits(request));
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
            if !is_new && !Mutation::KeepIdOfList.is_active() {
                request.revise();
                // The new machine has as long as the first one had.
                request.expires_at = Timestamp(context.at.0.saturating_add(REQUEST_DAYS * DAY_MS));
            }
        }
        Ok(waits(&store(context, request)))
    }

    /// As [`Wish::ask`], for one list that has all these `machines`. Once that is granted, it grows no more.
    pub fn ask_for_all<S: State>(
        self,
        context: &mut ApplyContext<'_, S>,
        machines: &[MachineId],
        lifetime_ms: u64,
    ) -> Result<Request, ApplyError> {
        let open = Request::open_for(context.state, &self.deed, context.at)?;
        let (mut request, is_new) = match open.into_iter().find(|request| self.is_sender_of(request)) {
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
            return Err(Invalid::new("machines", format!("at most {LISTED_MAX} in one request")).into());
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

    fn new_request<S: State>(&self, context: &mut ApplyContext<'_, S>) -> Result<Request, ApplyError> {
        denials::admit(context)?;
        let mut own = Request::queue(context.state, context.at)?;
        own.retain(|request| request.asked_by.person() == self.first.0.person());
        if own.len() >= REQUESTS_OF_ONE_MAX {
            let oldest = own.iter().find(|request| request.granted_by.is_none()).unwrap_or(&own[0]).id;
            endings::end_requests(context, |request| request.id == oldest)?;
        }
        if endings::delete_ended(context)? >= REQUESTS_MAX {
            return Err(Denial::QueueFull.into());
        }
        let id = RequestId::derived(&[b"request", &context.heads.audit.hash]);
        let request = Request::new(id, self.deed.clone(), self.first.clone(), context.at);
        context.audit(Grown::Added(AddedEvent::RequestMade {
            request: id,
            kind: request.deed.kind().to_owned(),
            what: request.deed.to_string(),
            asked_by: request.asked_by.clone(),
        }));
        denials::count(context)?;
        Ok(request)
    }

    fn is_sender_of(&self, request: &Request) -> bool {
        request.asked_by.person() == self.first.0.person() && request.needs_root == self.first.1
    }

    fn is_in<S: State>(&self, context: &ApplyContext<'_, S>, request: &Request) -> Result<bool, StateError> {
        let Some(entry) = &self.entry else { return Ok(true) };
        Ok(request
            .entry_of(context.state, &entry.machine)?
            .is_some_and(|listed| listed.users.covers(&entry.users)))
    }
}

impl Consent {
    /// The first person.
    pub fn first(&self) -> &Identity {
        &self.request.asked_by
    }

    /// Notes that the deed is done, so that nobody does it again.
    pub fn use_up<S: State>(self, context: &mut ApplyContext<'_, S>) -> Result<(), StateError> {
        let Self { request, machine, second } = self;
        // The record of a purge or a new recipient names the first person itself.
        let is_on_record = request.granted_by.as_ref() == Some(&second)
            || matches!(request.deed, Deed::Purge | Deed::AddRecipient { .. });
        if !is_on_record {
            audit_decision(context, &request, true);
        }
        match machine {
            _ if Mutation::ReuseConsent.is_active() => Ok(()),
            Some(machine) => endings::strike(context, &request.deed, &machine),
            None => endings::end_requests(context, |other| other.deed == request.deed),
        }
    }
}

/// With the control on, lets the caller go on only with a consent to `deed`, which this uses up. Root needs nobody.
pub(crate) fn guard<S: State>(
    context: &mut ApplyContext<'_, S>,
    deed: Deed,
    machine: Option<&MachineId>,
) -> Result<(), ApplyError> {
    demand(context, deed, machine)?.map_or(Ok(()), |consent| Ok(consent.use_up(context)?))
}

/// As [`guard`], for a command that may take several entries. It uses the consent up at its end.
pub(crate) fn demand<S: State>(
    context: &mut ApplyContext<'_, S>,
    deed: Deed,
    machine: Option<&MachineId>,
) -> Result<Option<Consent>, ApplyError> {
    if !control::is_on(context.state)? || context.by().role == Role::Node {
        return Ok(None);
    }
    obtain(context, Wish::of(context, deed, machine)?).map(Some)
}

/// The consent to `wish`. Without one, the wish is asked for and the command ends.
pub(crate) fn obtain<S: State>(context: &mut ApplyContext<'_, S>, wish: Wish) -> Result<Consent, ApplyError> {
    match wish.consent(context)? {
        Some(consent) => Ok(consent),
        None => Err(wish.ask(context)?.into()),
    }
}

/// Asks for a deed that takes two people in any case. With the control off, its released command succeeds meanwhile.
pub(crate) fn ask_as_released<S: State>(
    context: &mut ApplyContext<'_, S>,
    wish: Wish,
) -> Result<(), ApplyError> {
    let waits = wish.ask(context)?;
    if control::is_on(context.state)? { Err(waits.into()) } else { Ok(()) }
}

/// Grants or rejects `request`. The inner error is a refusal of the caller, who may approve some requests.
pub(crate) fn decide<S: State>(
    context: &mut ApplyContext<'_, S>,
    request: Request,
    decide: &DecideApproval,
) -> Result<Result<(), Refusal>, StateError> {
    // Saying no takes one person, who may be the sender.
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
        let why = format!("the list of that request has grown: look at request {id}, and grant that");
        return Ok(Err(Refusal::Conflict(why)));
    }
    // The policy names those who grant many keys, and may have changed since.
    let policy = lookup::policy(context.state)?;
    let holds =
        |by: &Identity| !request.deed.is_many() || policy.may_approve(by, &request.asked_by.person()).is_ok();
    if request.granted_by.as_ref().is_some_and(holds) {
        return Ok(Err(Refusal::Conflict(format!("request {id} is granted already"))));
    }
    audit_decision(context, &request, true);
    if request.deed.is_many() {
        many::note_grant(context, id, context.by())?;
    }
    store(context, Request { granted_by: Some(context.by().clone()), ..request });
    Ok(Ok(()))
}

pub(super) fn store<S: State>(context: &mut ApplyContext<'_, S>, request: Request) -> Request {
    request.clone().put(context.state, &request.row_key());
    request
}

fn audit_decision<S: State>(context: &mut ApplyContext<'_, S>, request: &Request, granted: bool) {
    context.audit(Grown::Added(AddedEvent::RequestDecided {
        request: request.id,
        kind: request.deed.kind().to_owned(),
        what: request.deed.to_string(),
        machines: request.machines,
        asked_by: request.asked_by.clone(),
        granted,
    }));
}

fn waits(request: &Request) -> Denial {
    Denial::Waits { request: request.id, until: request.expires_at }
}
