//! Imports the names of people, and releases a name for its next holder.

use std::collections::BTreeSet;

use strongroom_values::ids::UserName;
use strongroom_values::limits::PEOPLE_PER_ENTRY_MAX;
use strongroom_values::refusal::Refusal;

use super::accounts;
use crate::approvals::{self, endings};
use crate::callers::Operation;
use crate::callers::reason::EndCause;
use crate::compliance::exemptions;
use crate::computers::edit::edit;
use crate::computers::lookup::user_term;
use crate::computers::{self, Access};
use crate::context::{ApplyError, Context, check_count};
use crate::import_log::ImportOutcome;
use crate::import_log::limit::{ChangePermit, LINK_WAITS, USER_CHANGES_PER_DAY, other_change};
use crate::people::accounts::ImportedAccount;
use crate::people::invitations::revoke;
use crate::people::store::{remaining_name, remove_names, save};
use crate::people::{Person, PersonEvent, UserNames, departures, links};
use crate::policy;
use crate::policy::approval_patterns::ApprovalPatterns;
use crate::state::terms::Hit;
use crate::state::{Row, RowsExt as _, StateError};
use crate::ties::assignments::Assignment;

/// Most computers from which one command unassigns a released name. A technician may be a user of thousands.
const UNASSIGNED_PER_ENTRY_MAX: usize = 256;

/// Stores the rows of an imported table of people. Each row has the names of one person. Repeating it changes nothing.
pub(crate) fn import(
    context: &mut Context<'_>,
    people: &[Vec<UserName>],
) -> Result<Vec<ImportOutcome>, ApplyError> {
    context.check_role(Operation::EscrowMany, "import people")?;
    check_count("people", people.len(), PEOPLE_PER_ENTRY_MAX)?;
    let (mut outcomes, mut changed) = (Vec::new(), Vec::new());
    for names in people {
        outcomes.push(link(context, names, None, &mut changed)?);
    }
    if !changed.is_empty() {
        context.audit(PersonEvent::PeopleImported { people: changed });
    }
    Ok(outcomes)
}

/// Links the `names` of one imported row to one person. If the person changes, their names are added to `changed`.
pub(super) fn link(
    context: &mut Context<'_>,
    names: &[UserName],
    account: Option<&ImportedAccount>,
    changed: &mut Vec<Vec<UserName>>,
) -> Result<ImportOutcome, StateError> {
    let (person, refusal) = Person::after_row(context.state, names, account, context.at)?;
    if let Some(person) = &person {
        let leaver =
            account.filter(|account| account.status.has_ended()).and_then(|account| account.names.first());
        if !may_link(context, context.state.row(&person.key())?.as_ref(), person, leaver)? {
            return Ok(ImportOutcome::Refused(Refusal::Denied(LINK_WAITS.to_owned())));
        }
        save(context, person)?;
        changed.push(person.names.iter().map(|entry| entry.name.clone()).collect());
    }
    let stored = if person.is_some() { ImportOutcome::Noted } else { ImportOutcome::KnownBefore };
    Ok(refusal.map_or(stored, ImportOutcome::Refused))
}

/// Releases `name` for its next holder. All other names of the person are released too, unless the person continues
/// under a [`remaining_name`]. Unless `keeps_machines` is set, the assignments under the released names end too.
pub(crate) fn release(
    context: &mut Context<'_>,
    name: &UserName,
    keeps_machines: bool,
) -> Result<(), ApplyError> {
    context.check_role(Operation::ChangeAssignments, "release names")?;
    let (person, domains) =
        (Person::named(context.state, name)?, policy::in_force(context.state)?.domains.clone());
    let remaining = remaining_name(person.as_ref(), name);
    let forms = domains.names_of(name);
    let all_names = UserNames::of(context.state, &domains, name)?;
    let names: Vec<UserName> = all_names
        .iter()
        .filter(|candidate| remaining.is_none() || forms.contains(candidate))
        .cloned()
        .collect();
    let had_links = keeps_machines && links::forget_links(context, &names)?;
    let machines = end_assignments(context, &names, keeps_machines)?;
    let is_known = machines > 0 || had_links;
    if is_known || person.is_some() {
        context.audit(PersonEvent::PersonReleased {
            name: name.clone(),
            names: names.clone(),
            machines: if keeps_machines { 0 } else { machines as u64 },
        });
    }
    if machines == UNASSIGNED_PER_ENTRY_MAX {
        return Err(ApplyError::Unfinished);
    }
    person.iter().try_for_each(|person| accounts::revoke_blocked_access(context, person, &names))?;
    let had_profile = !keeps_machines && revoke::end_self_service(context, &names)?;
    // Staff are identified by the account name without its domain.
    let had_consents = remaining.is_none()
        && (endings::end_consents_of(context, &name.name().to_lowercase())?
            || exemptions::has_requests(context.state, name.name())?);
    match person {
        None if !is_known && !had_profile && !had_consents => {
            return Err(Refusal::NotFound(format!(
                "no account or computer has a user named {name}. Check the name with `strongroom find`"
            ))
            .into());
        }
        None => {}
        Some(person) => remove_names(context, person, &names, remaining)?,
    }
    departures::note_freed(context.state, &names, context.at);
    if !keeps_machines {
        departures::note_left(context.state, &names, context.at)?;
    }
    Ok(())
}

/// Ends the assignments under `names`, and returns the number of computers changed. With `keeps_machines`, they only lose their
/// SID, because the person comes back with another account.
fn end_assignments(
    context: &mut Context<'_>,
    names: &[UserName],
    keeps_machines: bool,
) -> Result<usize, StateError> {
    let (mut machines, at) = (0, context.at);
    let is_changed = |own: &Assignment| own.is_called(names) && !(keeps_machines && own.sid.is_none());
    for name in names {
        let (prefix, mut after) = (user_term(name), None);
        while machines < UNASSIGNED_PER_ENTRY_MAX
            && let Some(row) = context.state.rows::<Hit>(&prefix, after.as_deref(), 1)?.pop()
        {
            after = Some(row.key());
            machines += usize::from(Access::read(context.state, &row.machine)?.current().any(is_changed));
            edit(context, &row.machine, |access| {
                for own in access.assignments.current_mut().filter(|own| is_changed(own)) {
                    if keeps_machines {
                        own.sid = None;
                        own.other_names.retain(|other| !other.is_sid());
                    } else {
                        own.end = Some((at, EndCause::Released));
                    }
                }
            })?;
        }
    }
    Ok(machines)
}

/// Whether an import may change a person's linked names from `before` to `after`. This matters for every name that has
/// a computer: the help desk finds users through the links, and a new link can disprove the assumption that the same
/// name in two domains is one person.
///
/// The links of a `leaver` are counted as a change of users, so that other links, which have their own counter, cannot
/// delay the leaver's removal.
pub(crate) fn may_link(
    context: &mut Context<'_>,
    before: Option<&Person>,
    after: &Person,
    leaver: Option<&UserName>,
) -> Result<bool, StateError> {
    if !approvals::is_on(context.state)? {
        return Ok(true);
    }
    let (policy, mut needs_approval) = (policy::in_force(context.state)?, false);
    let (domains, demands) = (&policy.domains, ApprovalPatterns::of(&policy));
    for entry in after.names.iter().filter(|_| demands.names_people()) {
        needs_approval |= !demands.on_user(context.state, &entry.name)?.is_empty();
    }
    let names = before.into_iter().chain([after]).flat_map(|person| &person.names);
    let linked = Vec::from_iter(after.names.iter().map(|entry| entry.name.to_string())).join(", ");
    let mut rows = Vec::new();
    for name in BTreeSet::from_iter(names.flat_map(|entry| domains.names_of(&entry.name))) {
        // Linking a name to one that requires approval extends that need to the keys of all its computers.
        let adds_need = needs_approval && demands.on_user(context.state, &name)?.is_empty();
        let limit = if adds_need { USER_CHANGES_PER_DAY as usize + 1 } else { 1 };
        rows.extend(computers::of_user(context.state, &name, limit)?);
    }
    // Either all computers fit into the daily limit, or all are listed in the request.
    let mut change = other_change(format!("only these names are linked: {linked}"));
    change.ended.extend(leaver.cloned());
    let permits = rows.iter().map(|machine| ChangePermit::ask(context, machine, &change, rows.len() as u64));
    let permits = permits.collect::<Result<Vec<_>, _>>()?;
    let may = permits.iter().all(Option::is_some);
    permits.into_iter().flatten().try_for_each(|permit| permit.use_up(context))?;
    Ok(may)
}
