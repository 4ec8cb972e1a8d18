//! Importing accounts with their state. [`accounts`](crate::access::accounts) and [`leavers`](crate::access::leavers) have the rules.

use std::collections::BTreeSet;

use super::invitations::{end_access, is_token_of};
use super::people::{self, PEOPLE_PER_ENTRY_MAX};
use crate::access::accounts::{AccountStatus, DirectoryRun, ENDED_ACCOUNTS_MAX, ImportedAccount, Stakes};
use crate::access::control::request::UserChange;
use crate::access::control::{self, LINK_WAITS};
use crate::access::leavers::{Disabled, FormerHolder, stops_caller, stops_staff};
use crate::access::people::{PERSON_NAMES_MAX, Person};
use crate::apply::control::endings;
use crate::apply::control::leave::Leave;
use crate::apply::{ApplyContext, ApplyError, check_count};
use crate::audit::AuditEvent;
use crate::command::{ImportOutcome, Reply};
use crate::latest::AddedEvent;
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
    for account in accounts {
        let mut outcome = match doubt_about(context, account)? {
            Some(refusal) => ImportOutcome::Refused(refusal),
            None => {
                people::link(context, &account.names_by_holder(context.state)?, Some(account), &mut linked)?
            }
        };
        for (name, person) in account.holders(context.state)? {
            let old = Disabled::of(context.state, &person)?;
            let mark = account.mark_of(&person, old.as_ref(), context.at);
            if mark == old {
                continue;
            }
            if mark.is_some() != old.is_some()
                && let Some(refusal) =
                    refusal_of_switch(context, (account, &person, mark.as_ref()), &mut stakes)?
            {
                outcome = ImportOutcome::Refused(refusal);
                continue;
            }
            switch(context, &person, name, mark);
            ended.extend(stopped_staff(
                context,
                &Vec::from_iter(person.names.into_iter().map(|own| own.name)),
            )?);
            if outcome == ImportOutcome::KnownBefore {
                outcome = ImportOutcome::Noted;
            }
        }
        if !matches!(outcome, ImportOutcome::Refused(_)) && account.status != AccountStatus::default() {
            unmark_names(context, account)?;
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

/// Ends the marks that a salvage has put on bare names. From now on, the mark of the person counts.
fn unmark_names<S: State>(
    context: &mut ApplyContext<'_, S>,
    account: &ImportedAccount,
) -> Result<(), StateError> {
    for own in account.holders(context.state)?.into_iter().flat_map(|(_, person)| person.names) {
        if Disabled::unmark_name(context.state, &own.name)? && !account.status.has_ended() {
            context.audit(Grown::Added(AddedEvent::AccountSwitched { name: own.name, is_enabled: true }));
        }
    }
    Ok(())
}

/// The refusal of an account that may be a namesake of a leaver. A link would make it the leaver's.
fn doubt_about<S: State>(
    context: &ApplyContext<'_, S>,
    account: &ImportedAccount,
) -> Result<Option<Refusal>, StateError> {
    for (_, holder) in account.holders(context.state)? {
        if let Some(refusal) =
            Disabled::of(context.state, &holder)?.and_then(|mark| account.doubt(&holder, &mark))
        {
            return Ok(Some(refusal));
        }
    }
    Ok(None)
}

/// Marks the holder of `name` again, after the cluster has lost the mark or one of its accounts. Names that have
/// lost their holder are marked themselves.
pub(crate) fn disable<S: State>(
    context: &mut ApplyContext<'_, S>,
    (name, other_names): (&UserName, &[UserName]),
    mark: &Disabled,
) -> Result<(), StateError> {
    for own in [name].into_iter().chain(other_names).take(PERSON_NAMES_MAX) {
        // On a person, a mark without an account would never end.
        if ((own == name && mark.accounts.is_empty()) || Person::named(context.state, own)?.is_none())
            && Disabled::mark_name(context.state, own, mark.since.min(context.at))?
        {
            context.audit(Grown::Added(AddedEvent::AccountSwitched { name: own.clone(), is_enabled: false }));
        }
    }
    let Some(person) = holder(context, (name, other_names))?.filter(|_| !mark.accounts.is_empty()) else {
        return Ok(());
    };
    let old = Disabled::of(context.state, &person)?;
    let mut merged = old.clone().unwrap_or_else(|| mark.clone());
    for ended in &mark.accounts {
        if !merged.accounts.contains(ended) && merged.accounts.len() < ENDED_ACCOUNTS_MAX {
            merged.accounts.push(ended.clone());
        }
    }
    if old.as_ref() != Some(&merged) {
        switch(context, &person, name, Some(merged));
    }
    Ok(())
}

/// The holder of `name`, or else of one of the `other_names` of that account.
pub(crate) fn holder<S: State>(
    context: &ApplyContext<'_, S>,
    (name, other_names): (&UserName, &[UserName]),
) -> Result<Option<Person>, StateError> {
    for own in [name].into_iter().chain(other_names).take(PERSON_NAMES_MAX) {
        if let Some(person) = Person::named(context.state, own)?
            && (own == name || !person.has_other_sid(other_names))
        {
            return Ok(Some(person));
        }
    }
    Ok(None)
}

/// Ends for good what only the mark of `person` stops, before that person loses these `names`.
pub(crate) fn end_stopped_access<S: State>(
    context: &mut ApplyContext<'_, S>,
    person: &Person,
    names: &[UserName],
) -> Result<(), ApplyError> {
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
    for name in names.iter().map(UserName::folded).chain(staff.iter().cloned()) {
        FormerHolder { until: mark.since }.put(context.state, &FormerHolder::key(&name));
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
    for account in names.iter().map(|name| person_of(name.name())) {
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
        mark.clone().put(context.state, &person.key());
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
    let users = if mark.is_none() { &mut change.added } else { &mut change.ended };
    users.insert(name);
    match Leave::ask(context, &machine, &change, 1)? {
        Some(leave) => leave.use_up(context).map(|()| None),
        None => Ok(Some(Refusal::Denied(LINK_WAITS.to_owned()))),
    }
}

fn switch<S: State>(
    context: &mut ApplyContext<'_, S>,
    person: &Person,
    name: &UserName,
    mark: Option<Disabled>,
) {
    let is_enabled = mark.is_none();
    match mark {
        Some(mark) => mark.put(context.state, &person.key()),
        None => Disabled::delete(context.state, &person.key()),
    }
    context.audit(Grown::Added(AddedEvent::AccountSwitched { name: name.clone(), is_enabled }));
}
