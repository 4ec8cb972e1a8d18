//! Passes a user name on to a new account: the former name of a [renamed user](super::renames), or the name
//! of an account that was deleted.

use strongroom_values::ids::{MachineId, Timestamp, UserName};

use super::names::may_link;
use crate::computers::edit::edit;
use crate::computers::{self, MACHINES_PER_ENTRY_MAX};
use crate::context::{ApplyError, Context};
use crate::people::accounts::ImportedAccount;
use crate::people::invitations::revoke;
use crate::people::leavers::Disabled;
use crate::people::{self, Person, UserNames, departures};
use crate::policy;
use crate::state::{Rows, StateError};

/// If a new `account` has names that are former names of other people, takes the names from those people and adds the
/// people to `changed`. Returns false if the change is waiting for approval.
pub(super) fn free_former_names(
    context: &mut Context<'_>,
    account: &ImportedAccount,
    changed: &mut Vec<Vec<UserName>>,
) -> Result<bool, ApplyError> {
    let Some(sid) = account.sid() else { return Ok(true) };
    // If the SID is already known, the row may be correcting a wrong link. Only an officer can then tell who owns the
    // computers that are assigned under the name. But an account that is enabled again must not get the ties made meanwhile.
    if !account.status.has_ended()
        && let Some(known) = Person::named(context.state, sid)?
        && Disabled::of(context.state, &known)?.is_none()
    {
        return Ok(true);
    }
    for name in &account.names {
        let holder =
            Person::named(context.state, name)?.filter(|person| person.has_other_sid(&account.names));
        let Some(holder) = holder else { continue };
        if account.status.has_ended() {
            // A joiner is not linked to a name that nobody has released, but may have been assigned under it. A row that only
            // repeats a former holder's departure must not end the present holder's ties every night.
            if departures::left_at(context.state, [sid])?.is_none()
                || is_contested(context.state, name, &holder)?
            {
                departures::note_left(context.state, &[name.clone(), sid.clone()], context.at)?;
            }
            continue;
        }
        let Some((current_name, until)) = holder.replacement_of(name) else {
            // The account that had the name is gone, or this row is wrong. Either way, its ties must not go with the name.
            departures::note_left(context.state, std::slice::from_ref(name), context.at)?;
            continue;
        };
        let machines = machines_under(context.state, name)?;
        // Skip a name with too many computers for one command. Also skip a leaver's former name, which must keep
        // blocking the leaver's staff profile.
        if machines.len() > MACHINES_PER_ENTRY_MAX || Disabled::of(context.state, &holder)?.is_some() {
            continue;
        }
        let mut renamed = holder.clone();
        renamed.names.retain(|entry| entry.name != *name);
        if !may_link(context, Some(&holder), &renamed, None)? {
            return Ok(false);
        }
        for (machine, form) in machines {
            edit(context, &machine, |computer| computer.assignments.rename_user(&form, current_name, until))?;
        }
        let freed = std::slice::from_ref(name);
        revoke::end_self_service(context, freed)?;
        departures::note_freed(context.state, freed, context.at);
        people::store::remove_names(context, holder.clone(), freed, Some(current_name.clone()))?;
        changed.push(renamed.names.into_iter().map(|entry| entry.name).collect());
    }
    Ok(true)
}

/// Whether an import has shown `name` with another SID than that of its `holder`, and no officer has released it since.
fn is_contested(rows: &dyn Rows, name: &UserName, holder: &Person) -> Result<bool, StateError> {
    let sids = holder.names.iter().map(|entry| &entry.name).filter(|name| name.is_sid());
    let Some(at) = departures::left_at(rows, [name])? else { return Ok(false) };
    Ok(Some(at) > departures::left_at(rows, sids)?
        && departures::freed_after(rows, name, Timestamp(at.0.saturating_sub(1)))?.is_none())
}

/// The computers that are assigned under the former `name`, including its forms with the other names of its domain.
fn machines_under(rows: &dyn Rows, name: &UserName) -> Result<Vec<(MachineId, UserName)>, StateError> {
    let domains = policy::in_force(rows)?.domains.clone();
    let (names, mut machines) = (UserNames::of(rows, &domains, name)?, Vec::new());
    for form in domains.names_of(name) {
        if names.contains(&form) && names.current().all(|current| *current != form) {
            let found = computers::of_user(rows, &form, MACHINES_PER_ENTRY_MAX + 1)?;
            machines.extend(found.into_iter().map(|machine| (machine, form.clone())));
        }
    }
    Ok(machines)
}
