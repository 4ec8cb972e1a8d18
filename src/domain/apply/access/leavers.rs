//! Importing accounts with their state. [`accounts`](crate::access::accounts) and [`leavers`](crate::access::leavers) have the rules.

use std::collections::BTreeSet;

use super::invitations::{end_access, end_self_service, is_token_of};
use super::joiners;
use super::people::{self, PEOPLE_PER_ENTRY_MAX};
use crate::access::accounts::{DirectoryRun, ImportedAccount, Stakes};
use crate::access::control::request::UserChange;
use crate::access::control::{self, LINK_WAITS};
use crate::access::leavers::{Disabled, FormerHolder, stops_caller, stops_staff};
use crate::access::people::Person;
use crate::apply::control::endings;
use crate::apply::control::leave::Leave;
use crate::apply::{ApplyContext, ApplyError, check_count};
use crate::audit::AuditEvent;
use crate::command::{ImportOutcome, Reply};
use crate::latest::AddedEvent;
use crate::legacy;
use crate::policy::Operation;
use crate::state::growth::{AddedRow as _, Grown};
use crate::state::rows::ONLY_ROW;
use crate::state::{Row as _, State, StateError};
use crate::values::ids::{Role, UserName, person_of};
use crate::values::refusal::Refusal;

/// Links the names of each account, and marks or unmarks its person. Repeating it changes nothing. Without accounts, it notes a
/// [`DirectoryRun`].
pub(crate) fn import<S: State>(
    context: &mut ApplyContext<'_, S>,
    accounts: &[ImportedAccount],
) -> Result<Reply, ApplyError> {
    context.check_role(Operation::EscrowMany, "may not import people")?;
    let run = DirectoryRun { at: context.at };
    if accounts.is_empty() {
        run.put(context.state, ONLY_ROW);
        return Ok(Reply::PeopleImported(Vec::new()));
    }
    check_count("accounts", accounts.len(), PEOPLE_PER_ENTRY_MAX)?;
    // The first run counts too, so that the status notices if none ever gets through.
    if accounts[0].is_of_directory && DirectoryRun::read(context.state, ONLY_ROW)?.is_none() {
        run.put(context.state, ONLY_ROW);
    }
    let (mut outcomes, mut linked, mut stakes) = (Vec::new(), Vec::new(), Stakes::default());
    let mut ended = BTreeSet::new();
    let moves_names = !legacy::ONLY_OFFICERS_MOVE_NAMES.holds(context.state)?;
    for account in accounts {
        if moves_names && !joiners::free_former_names(context, account, &mut linked)? {
            outcomes.push(ImportOutcome::Refused(Refusal::Denied(LINK_WAITS.to_owned())));
            continue;
        }
        let release = if moves_names { joiners::release_to_end(context.state, account)? } else { None };
        let mut outcome = link(context, account, &mut linked)?;
        let (mut has_freed_names, mut refused) = (false, None);
        for (name, person) in account.concerned(context.state)? {
            let old = Disabled::of(context.state, &person)?;
            let mark = account.mark_of(&person, old.as_ref(), context.at);
            if mark == old {
                continue;
            }
            if mark.as_ref().map(|own| &own.spared_staff) != old.as_ref().map(|own| &own.spared_staff)
                && let Some(refusal) =
                    refusal_of_switch(context, (account, &person, mark.as_ref()), &mut stakes)?
            {
                refused = Some(ImportOutcome::Refused(refusal));
                continue;
            }
            let is_over = mark.is_none() && old.is_some_and(|old| old.is_of_stand_in);
            ended.extend(switch(context, &person, &name, mark)?);
            if is_over {
                people::delete(context, person)?;
                has_freed_names = true;
            }
            if outcome == ImportOutcome::KnownBefore {
                outcome = ImportOutcome::Noted;
            }
        }
        if has_freed_names {
            outcome = link(context, account, &mut linked)?;
        }
        if let Some(released_at) = release
            && joiners::end_release(context, account, released_at)?
            && outcome == ImportOutcome::KnownBefore
        {
            // Nothing else has changed, so no other record tells of this.
            linked.push(account.names.clone());
            outcome = ImportOutcome::Noted;
        }
        outcomes.push(refused.unwrap_or(outcome));
    }
    end_consents(context, &ended)?;
    if !linked.is_empty() {
        context.audit(AuditEvent::PeopleImported { people: linked });
    }
    Ok(Reply::PeopleImported(outcomes))
}

/// Links the names of `account`, unless it may be a namesake of a leaver. A link would make it the leaver's.
fn link<S: State>(
    context: &mut ApplyContext<'_, S>,
    account: &ImportedAccount,
    linked: &mut Vec<Vec<UserName>>,
) -> Result<ImportOutcome, StateError> {
    let (mut has_stand_in, mut marked) = (false, Vec::new());
    for (_, holder) in account.holders(context.state)? {
        let Some(mark) = Disabled::of(context.state, &holder)? else { continue };
        if let Some(refusal) = account.doubt(&holder, &mark) {
            return Ok(ImportOutcome::Refused(refusal));
        }
        has_stand_in |= mark.is_of_stand_in;
        marked.extend(holder.names.into_iter().map(|own| own.name));
    }
    // The names are split between a person and a stand-in until the account is enabled. That is no conflict.
    if has_stand_in && account.names.iter().all(|name| marked.contains(name)) {
        return Ok(ImportOutcome::KnownBefore);
    }
    people::link(context, &account.names_by_holder(context.state)?, Some(account), linked)
}

/// Ends the consents of the `staff` with these account names.
pub(crate) fn end_consents<S: State>(
    context: &mut ApplyContext<'_, S>,
    staff: &BTreeSet<String>,
) -> Result<(), StateError> {
    if !staff.is_empty() {
        endings::end_consents(context, &|by| by.role != Role::Node && staff.contains(&by.person()))?;
    }
    Ok(())
}

/// Ends for good what only the mark of `person` stops, before that person loses these `names`.
pub(crate) fn end_stopped_access<S: State>(
    context: &mut ApplyContext<'_, S>,
    person: &Person,
    names: &[UserName],
) -> Result<(), ApplyError> {
    if Disabled::of(context.state, person)?.is_some() {
        end_self_service(context, names)?;
    }
    for name in end_stopped_certificates(context, person, names)? {
        end_access(context, &name, &|profile| person_of(&profile.name) == name, &|own| {
            is_token_of(own, &name)
        })?;
    }
    Ok(())
}

/// As [`end_stopped_access`], without the profiles. Returns the account names of the staff whom it has ended.
pub(crate) fn end_stopped_certificates<S: State>(
    context: &mut ApplyContext<'_, S>,
    person: &Person,
    names: &[UserName],
) -> Result<BTreeSet<String>, StateError> {
    let Some(mark) = Disabled::of(context.state, person)? else { return Ok(BTreeSet::new()) };
    let staff = stopped_staff(context, names)?;
    for digest in names
        .iter()
        .map(FormerHolder::digest_of_user)
        .chain(staff.iter().map(|name| FormerHolder::digest_of_staff(name)))
    {
        FormerHolder { until: mark.since }.note(context.state, digest)?;
    }
    // A salvage finds the mark by the name in such a record.
    if let Some(kept) = person.names.iter().find(|own| !names.contains(&own.name)) {
        context
            .audit(Grown::Added(AddedEvent::AccountSwitched { name: kept.name.clone(), is_enabled: false }));
    }
    staff.iter().try_for_each(|name| people::end_sessions_and_requests(context, name))?;
    Ok(staff)
}

/// The account names among `names` under which no member of staff can act.
fn stopped_staff<S: State>(
    context: &ApplyContext<'_, S>,
    names: &[UserName],
) -> Result<BTreeSet<String>, StateError> {
    let mut stopped = BTreeSet::new();
    for account in names.iter().filter(|name| !name.is_sid()).map(|name| person_of(name.name())) {
        stopped.extend(stops_staff(context.state, &account)?.then_some(account));
    }
    Ok(stopped)
}

/// An import does not stop its own caller, who could not take that back. With two-person control on, a switch counts among the changes of
/// users that one person may make in a day.
fn refusal_of_switch<S: State>(
    context: &mut ApplyContext<'_, S>,
    (account, person, mark): (&ImportedAccount, &Person, Option<&Disabled>),
    stakes: &mut Stakes,
) -> Result<Option<Refusal>, StateError> {
    if let Some(mark) = mark {
        let old = Disabled::of(context.state, person)?;
        mark.clone().put(context.state, &person.key());
        let is_own = stops_caller(context.state, context.by(), &context.command.source.credential)?;
        store(context.state, person, old);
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
    let users = if mark.is_none() { &mut change.added } else { &mut change.ended };
    users.insert(name);
    match Leave::ask(context, &machine, &change, 1)? {
        Some(leave) => leave.use_up(context).map(|()| None),
        None => Ok(Some(Refusal::Denied(LINK_WAITS.to_owned()))),
    }
}

/// Stores or ends the mark of `person`. Returns the account names of the staff who are stopped then.
pub(crate) fn switch<S: State>(
    context: &mut ApplyContext<'_, S>,
    person: &Person,
    name: &UserName,
    mark: Option<Disabled>,
) -> Result<BTreeSet<String>, StateError> {
    let is_enabled = mark.is_none();
    store(context.state, person, mark);
    context.audit(Grown::Added(AddedEvent::AccountSwitched { name: name.clone(), is_enabled }));
    stopped_staff(context, &Vec::from_iter(person.names.iter().map(|own| own.name.clone())))
}

fn store<S: State>(state: &mut S, person: &Person, mark: Option<Disabled>) {
    match mark {
        Some(mark) => mark.put(state, &person.key()),
        None => Disabled::delete(state, &person.key()),
    }
}
