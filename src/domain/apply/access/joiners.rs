//! Handles imported accounts of people who join the company. A joiner may take the former name of a [renamed
//! user](crate::access::people::renames), and a rehire ends the [release](crate::access::records::releases) of their names.

use strongroom_values::ids::{Timestamp, UserName};

use super::{edit_id, invitations, people};
use crate::access::people::accounts::ImportedAccount;
use crate::access::people::leavers::{Disabled, FormerHolder};
use crate::access::people::{Person, UserNames};
use crate::access::records::releases::{self, NameDigest};
use crate::apply::control::names::may_link;
use crate::apply::{ApplyContext, ApplyError, MACHINES_PER_ENTRY_MAX};
use crate::machines::UserMachine;
use crate::state::keyed::KeyedRow as _;
use crate::state::{Rows, RowsExt as _, StateError};

/// If a new `account` has names that are former names of other people, takes the names from those people and adds the
/// people to `changed`. Returns false if the change is waiting for approval.
pub(super) fn free_former_names(
    context: &mut ApplyContext<'_>,
    account: &ImportedAccount,
    changed: &mut Vec<Vec<UserName>>,
) -> Result<bool, ApplyError> {
    let Some(sid) = account.sid().filter(|_| !account.status.has_ended()) else { return Ok(true) };
    // If the SID is already known, the row may be correcting a wrong link. Only an officer can then tell who owns the
    // computers that are assigned under the name.
    if Person::named(context.state, sid)?.is_some() {
        return Ok(true);
    }
    for name in &account.names {
        let holder =
            Person::named(context.state, name)?.filter(|person| person.has_other_sid(&account.names));
        let Some(holder) = holder else { continue };
        let Some((current_name, until)) = holder.replacement_of(name) else { continue };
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
        for row in machines {
            edit_id(context, &row.machine, |computer| computer.rename_user(&row.user, current_name, until))?;
        }
        let freed = std::slice::from_ref(name);
        invitations::end_self_service(context, freed)?;
        releases::note_freed(context.state, freed, context.at);
        people::remove_names(context, holder.clone(), freed, Some(current_name.clone()))?;
        changed.push(renamed.names.into_iter().map(|entry| entry.name).collect());
    }
    Ok(true)
}

/// The computers that are assigned under the former `name`, including its forms with the other names of its domain.
fn machines_under(rows: &dyn Rows, name: &UserName) -> Result<Vec<UserMachine>, StateError> {
    let domains = crate::policy::in_force(rows)?.domains.clone();
    let (names, mut machines) = (UserNames::of(rows, &domains, name)?, Vec::new());
    for form in domains.names_of(name) {
        if names.contains(&form) && names.current().all(|current| *current != form) {
            machines.extend(rows.rows(&UserMachine::prefix(&form), None, MACHINES_PER_ENTRY_MAX + 1)?);
        }
    }
    Ok(machines)
}

/// The time of the release that `account` ends by being enabled again. An account that was never disabled ends no
/// release, because an officer may release a leaver's name before the directory disables the account.
pub(super) fn release_to_end(
    rows: &dyn Rows,
    account: &ImportedAccount,
) -> Result<Option<Timestamp>, StateError> {
    let is_enabled = account.status.is_disabled == Some(false) && !account.status.has_ended();
    let Some(sid) = account.sid().filter(|_| is_enabled) else { return Ok(None) };
    let Some(released_at) = releases::released_at(rows, sid)? else { return Ok(None) };
    let former_holder = FormerHolder::read(rows, &FormerHolder::digest_of_user(sid).row_key())?;
    let was_disabled = former_holder.map(|holder| holder.until) > NameDigest::of(sid).rehired_at(rows)?
        || Disabled::of_names(rows, [sid])?.is_some();
    Ok(was_disabled.then_some(released_at))
}

/// Ends the release made at `released_at` for the names that `account` holds again. Returns whether it has ended.
pub(super) fn end_release(
    context: &mut ApplyContext<'_>,
    account: &ImportedAccount,
    released_at: Timestamp,
) -> Result<bool, StateError> {
    let Some(sid) = account.sid() else { return Ok(false) };
    if Person::named(context.state, sid)?.is_none() || Disabled::of_names(context.state, [sid])?.is_some() {
        return Ok(false);
    }
    for name in UserNames::in_force(context.state, sid)?.current().map(NameDigest::of) {
        if name.released_at(context.state)? == Some(released_at) {
            name.note_rehired(context.state, context.at);
        }
    }
    Ok(true)
}
