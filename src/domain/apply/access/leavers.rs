//! Importing accounts with their state. [`leavers`](crate::access::leavers) has the rules.

use std::collections::BTreeSet;

use super::invitations::{end_access, is_token_of};
use super::people::{self, PEOPLE_PER_ENTRY_MAX};
use crate::access::control::request::UserChange;
use crate::access::control::{self, LINK_WAITS};
use crate::access::leavers::{Disabled, ImportedAccount, Stakes, stops_caller, stops_staff};
use crate::access::people::{Person, STATED_NAMES_MAX};
use crate::apply::control::endings;
use crate::apply::control::leave::Leave;
use crate::apply::{ApplyContext, ApplyError, check_count};
use crate::audit::AuditEvent;
use crate::command::{ImportOutcome, Reply};
use crate::latest::AddedEvent;
use crate::policy::Operation;
use crate::state::growth::{AddedRow as _, Grown};
use crate::state::{Row as _, State, StateError};
use crate::values::ids::{Role, UserName, person_of};
use crate::values::refusal::Refusal;

/// Links the names of each account, and marks or unmarks its person. Repeating it changes nothing.
pub(crate) fn import<S: State>(
    context: &mut ApplyContext<'_, S>,
    accounts: &[ImportedAccount],
) -> Result<Reply, ApplyError> {
    context.check_role(Operation::EscrowMany, "may not import people")?;
    check_count("accounts", accounts.len(), PEOPLE_PER_ENTRY_MAX)?;
    let (mut outcomes, mut linked, mut stakes) = (Vec::new(), Vec::new(), Stakes::default());
    let mut ended = BTreeSet::new();
    for account in accounts {
        let (names, is_enabled) = (account.names_by_holder(context.state)?, account.is_enabled);
        let mut outcome = people::link(context, &names, Some(account), &mut linked)?;
        // The names of one account may have come to belong to several people.
        for name in names.iter().take(STATED_NAMES_MAX) {
            let holder = Person::named(context.state, name)?.filter(|holder| !holder.has_other_sid(&names));
            let Some(person) = holder else { continue };
            if Disabled::of(context.state, &person)?.is_some() != is_enabled {
                continue;
            }
            if let Some(refusal) = refusal_of_switch(context, (account, &person), &mut stakes)? {
                outcome = ImportOutcome::Refused(refusal);
            } else {
                switch(context, &person, name, is_enabled);
                ended.extend(stopped_staff(context, &names)?);
                if outcome == ImportOutcome::KnownBefore {
                    outcome = ImportOutcome::Noted;
                }
            }
        }
        outcomes.push(outcome);
    }
    if !ended.is_empty() {
        endings::end_consents(context, &|by| by.role != Role::Node && ended.contains(&by.person()))?;
    }
    if !linked.is_empty() {
        context.audit(AuditEvent::PeopleImported { people: linked });
    }
    Ok(Reply::PeopleImported(outcomes))
}

/// Marks the holder of `name` again, after the cluster has lost the mark.
pub(crate) fn disable<S: State>(
    context: &mut ApplyContext<'_, S>,
    name: &UserName,
) -> Result<(), StateError> {
    if let Some(person) = Person::named(context.state, name)?
        && Disabled::of(context.state, &person)?.is_none()
    {
        switch(context, &person, name, false);
    }
    Ok(())
}

/// Revokes the profiles that only the mark of `person` stops, before that person loses these `names`.
pub(crate) fn end_stopped_access<S: State>(
    context: &mut ApplyContext<'_, S>,
    person: &Person,
    names: &[UserName],
) -> Result<(), ApplyError> {
    if Disabled::of(context.state, person)?.is_some() {
        for name in stopped_staff(context, names)? {
            end_access(context, &name, &|profile| person_of(&profile.name) == name, &|own| {
                is_token_of(own, &name)
            })?;
        }
    }
    Ok(())
}

/// The account names among `names` under which no member of staff can act.
fn stopped_staff<S: State>(
    context: &ApplyContext<'_, S>,
    names: &[UserName],
) -> Result<BTreeSet<String>, StateError> {
    let mut stopped = BTreeSet::new();
    for account in names.iter().map(|name| person_of(name.name())) {
        stopped.extend(stops_staff(context.state, &account)?.then_some(account));
    }
    Ok(stopped)
}

/// An import does not stop its own caller, who could not take that back. With two-person control on, a switch counts among the changes of
/// users that one person may make in a day.
fn refusal_of_switch<S: State>(
    context: &mut ApplyContext<'_, S>,
    (account, person): (&ImportedAccount, &Person),
    stakes: &mut Stakes,
) -> Result<Option<Refusal>, StateError> {
    if !account.is_enabled {
        Disabled { since: context.at }.put(context.state, &person.key());
        let is_own = stops_caller(context.state, context.by(), &context.command.source.credential)?;
        Disabled::delete(context.state, &person.key());
        if is_own {
            let why = "this account has the name of the profile that imports it, and would stop it: import with another profile";
            return Ok(Some(Refusal::Denied(why.to_owned())));
        }
    }
    if !control::is_on(context.state)? {
        return Ok(None);
    }
    let Some(machine) = stakes.of(context.state, &account.names)? else { return Ok(None) };
    let (mut change, name) = (UserChange::default(), account.names[0].clone());
    let users = if account.is_enabled { &mut change.added } else { &mut change.ended };
    users.insert(name);
    match Leave::ask(context, &machine, &change, 1)? {
        Some(leave) => leave.use_up(context).map(|()| None),
        None => Ok(Some(Refusal::Denied(LINK_WAITS.to_owned()))),
    }
}

fn switch<S: State>(context: &mut ApplyContext<'_, S>, person: &Person, name: &UserName, is_enabled: bool) {
    if is_enabled {
        Disabled::delete(context.state, &person.key());
    } else {
        Disabled { since: context.at }.put(context.state, &person.key());
    }
    context.audit(Grown::Added(AddedEvent::AccountSwitched { name: name.clone(), is_enabled }));
}
