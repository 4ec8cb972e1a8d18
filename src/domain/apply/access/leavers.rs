//! Importing accounts with their state. [`leavers`](crate::access::leavers) has the rules.

use super::people::{self, PEOPLE_PER_ENTRY_MAX};
use crate::access::control::{self, LINK_WAITS};
use crate::access::leavers::{Disabled, ImportedAccount, Stakes};
use crate::access::people::Person;
use crate::apply::control::users;
use crate::apply::{ApplyContext, ApplyError, check_count};
use crate::audit::AuditEvent;
use crate::command::{ImportOutcome, Reply};
use crate::latest::AddedEvent;
use crate::policy::Operation;
use crate::state::growth::{AddedRow as _, Grown};
use crate::state::{Row as _, State, StateError};
use crate::values::ids::UserName;
use crate::values::refusal::Refusal;

/// Links the names of each account, and marks or unmarks its person. Repeating it changes nothing.
pub(crate) fn import<S: State>(
    context: &mut ApplyContext<'_, S>,
    accounts: &[ImportedAccount],
) -> Result<Reply, ApplyError> {
    context.check_role(Operation::EscrowMany, "may not import people")?;
    check_count("accounts", accounts.len(), PEOPLE_PER_ENTRY_MAX)?;
    let (mut outcomes, mut linked, mut stakes) = (Vec::new(), Vec::new(), Stakes::default());
    for account in accounts {
        let ImportedAccount { names, is_enabled } = account;
        let mut outcome = people::link(context, names, !is_enabled, &mut linked)?;
        if let Some(person) = Person::described_by(context.state, names)?
            && !person.has_other_sid(names)
            && Disabled::of(context.state, &person)?.is_some() == *is_enabled
        {
            if may_switch(context, account, &mut stakes)? {
                switch(context, &person, &names[0], *is_enabled);
                if outcome == ImportOutcome::KnownBefore {
                    outcome = ImportOutcome::Noted;
                }
            } else {
                outcome = ImportOutcome::Refused(Refusal::Denied(LINK_WAITS.to_owned()));
            }
        }
        outcomes.push(outcome);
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

/// With two-person control on, this counts among the changes that one person may make in a day.
fn may_switch<S: State>(
    context: &mut ApplyContext<'_, S>,
    account: &ImportedAccount,
    stakes: &mut Stakes,
) -> Result<bool, StateError> {
    if !control::is_on(context.state)? {
        return Ok(true);
    }
    let Some(machine) = stakes.of(context.state, &account.names)? else { return Ok(true) };
    let state = if account.is_enabled { "enabled" } else { "disabled" };
    users::may_change(context, &machine, format!("the account {} is {state}", account.names[0]))
}

fn switch<S: State>(context: &mut ApplyContext<'_, S>, person: &Person, name: &UserName, is_enabled: bool) {
    if is_enabled {
        Disabled::delete(context.state, &person.key());
    } else {
        Disabled { since: context.at }.put(context.state, &person.key());
    }
    context.audit(Grown::Added(AddedEvent::AccountSwitched { name: name.clone(), is_enabled }));
}
