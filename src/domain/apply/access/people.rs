//! Binds sign-in accounts to user names, imports the names of people, and releases a name for its next holder. The
//! rules are in [`people`](crate::access::people).

use crate::access::records::departures;
use strongroom_values::ids::{Invalid, UserName};
use strongroom_values::limits::PEOPLE_PER_ENTRY_MAX;
use strongroom_values::refusal::Refusal;

use super::{denials, edit_id};
use crate::access::approvals::LINK_WAITS;
use crate::access::approvals::reveal::{APPROVALS_MAX, Approval};
use crate::access::computer::Computer;
use crate::access::credentials::source::SessionGeneration;
use crate::access::people::accounts::ImportedAccount;
use crate::access::people::{NameSource, Person, PersonIndex, PersonName, STATED_NAMES_MAX, UserNames};
use crate::access::records::assignments::{Assignment, EndCause};
use crate::apply::control::{endings, names, need};
use crate::apply::{ApplyContext, ApplyError, check_count, requests};
use crate::audit::AuditEvent;
use crate::command::{ImportOutcome, Reply};
use crate::machines::UserMachine;
use crate::policy::Operation;
use crate::reports::lookup;
use crate::state::{Row, RowsExt as _, StateError, StateExt as _};

/// Most computers from which one command unassigns a released name. A technician may be a user of thousands.
const UNASSIGNED_PER_ENTRY_MAX: usize = 256;

/// Binds the caller's account at the identity provider to `name` and to the `claimed` names. Repeating it changes
/// nothing.
pub(crate) fn sign_in(
    context: &mut ApplyContext<'_>,
    name: &UserName,
    claimed: &[UserName],
) -> Result<Reply, ApplyError> {
    let Some(subject) = context.command.source.subject().filter(|_| claimed.len() < STATED_NAMES_MAX) else {
        return Err(Invalid::new("names", format!("at most {STATED_NAMES_MAX}, with a subject")).into());
    };
    let event =
        |denied| AuditEvent::PersonBound { name: name.clone(), other_names: claimed.to_vec(), denied };
    match Person::after_sign_in(context.state, (&subject, name, claimed), context.at)? {
        Ok(changed) if changed.is_empty() => {}
        Ok(changed) => {
            changed.iter().try_for_each(|person| save(context, person))?;
            context.audit(event(None));
        }
        Err(refusal) => {
            // This does not count against the name's limit of denials, which would lock its rightful holder out.
            if denials::count_unavoidable(context)? {
                context.audit(event(Some(refusal.to_string())));
            }
            return Err(refusal.into());
        }
    }
    Ok(Reply::AccessChanged)
}

/// Stores the rows of an imported table of people. Each row has the names of one person. Repeating it changes nothing.
pub(crate) fn import(context: &mut ApplyContext<'_>, people: &[Vec<UserName>]) -> Result<Reply, ApplyError> {
    context.check_role(Operation::EscrowMany, "import people")?;
    check_count("people", people.len(), PEOPLE_PER_ENTRY_MAX)?;
    let (mut outcomes, mut changed) = (Vec::new(), Vec::new());
    for names in people {
        outcomes.push(link(context, names, None, &mut changed)?);
    }
    if !changed.is_empty() {
        context.audit(AuditEvent::PeopleImported { people: changed });
    }
    Ok(Reply::PeopleImported(outcomes))
}

/// Links the `names` of one imported row to one person. If the person changes, their names are added to `changed`.
pub(super) fn link(
    context: &mut ApplyContext<'_>,
    names: &[UserName],
    account: Option<&ImportedAccount>,
    changed: &mut Vec<Vec<UserName>>,
) -> Result<ImportOutcome, StateError> {
    let (person, refusal) = Person::after_row(context.state, names, account, context.at)?;
    if let Some(person) = &person {
        let leaver =
            account.filter(|account| account.status.has_ended()).and_then(|account| account.names.first());
        if !names::may_link(context, context.state.row(&person.key())?.as_ref(), person, leaver)? {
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
    context: &mut ApplyContext<'_>,
    name: &UserName,
    keeps_machines: bool,
) -> Result<Reply, ApplyError> {
    context.check_role(Operation::ChangeAssignments, "release names")?;
    if let Some(reply) = requests::answered(context)? {
        return Ok(reply);
    }
    let (person, domains) =
        (Person::named(context.state, name)?, crate::policy::in_force(context.state)?.domains.clone());
    let remaining = remaining_name(person.as_ref(), name);
    let forms = domains.names_of(name);
    let all_names = UserNames::of(context.state, &domains, name)?;
    let names: Vec<UserName> = all_names
        .iter()
        .filter(|candidate| remaining.is_none() || forms.contains(candidate))
        .cloned()
        .collect();
    let had_links = keeps_machines && need::forget_links(context, &names)?;
    let machines = end_assignments(context, &names, keeps_machines)?;
    let is_known = machines > 0 || had_links;
    if is_known || person.is_some() {
        context.audit(AuditEvent::PersonReleased {
            name: name.clone(),
            names: names.clone(),
            machines: if keeps_machines { 0 } else { machines as u64 },
        });
    }
    if machines == UNASSIGNED_PER_ENTRY_MAX {
        return Ok(Reply::Unfinished);
    }
    person.iter().try_for_each(|person| super::leavers::revoke_blocked_access(context, person, &names))?;
    let had_profile = !keeps_machines && super::invitations::end_self_service(context, &names)?;
    // Staff are identified by the account name without its domain.
    let had_consents = remaining.is_none() && endings::end_consents_of(context, &name.name().to_lowercase())?;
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
    requests::remember(context, Reply::AccessChanged)
}

/// The name with which the holder of `name` signs in, if it differs from `name`. If `name` is a former name that an
/// import has replaced, the result may be any current name of the person.
pub(crate) fn remaining_name(person: Option<&Person>, name: &UserName) -> Option<UserName> {
    let is_replaced = person?
        .names
        .iter()
        .any(|entry| entry.name == *name && entry.source == NameSource::Import && entry.until.is_some());
    let is_in_use =
        |entry: &&PersonName| (entry.source == NameSource::SignIn || is_replaced) && entry.until.is_none();
    person?
        .names
        .iter()
        .rfind(is_in_use)
        .map(|entry| entry.name.clone())
        .filter(|remaining| remaining != name)
}

/// Removes `names` from `person`. The account stays bound under the `remaining` name, or is unbound if there is none.
pub(crate) fn remove_names(
    context: &mut ApplyContext<'_>,
    mut person: Person,
    names: &[UserName],
    remaining: Option<UserName>,
) -> Result<(), StateError> {
    if let Some(binding) = person.binding.as_ref().filter(|binding| names.contains(&binding.name)) {
        end_sessions_and_requests(context, &binding.name.name().to_lowercase())?;
    }
    person.names.retain(|entry| !names.contains(&entry.name));
    person.binding = person.binding.zip(remaining).map(|(mut binding, remaining)| {
        if names.contains(&binding.name) {
            binding.name = remaining;
        }
        binding
    });
    save(context, &person)
}

/// Ends the assignments under `names`, and returns the number of computers changed. With `keeps_machines`, they only lose their
/// SID, because the person comes back with another account.
fn end_assignments(
    context: &mut ApplyContext<'_>,
    names: &[UserName],
    keeps_machines: bool,
) -> Result<usize, StateError> {
    let (mut machines, at) = (0, context.at);
    let is_changed = |own: &Assignment| own.is_called(names) && !(keeps_machines && own.sid.is_none());
    for name in names {
        let (prefix, mut after) = (UserMachine::prefix(name), None);
        while machines < UNASSIGNED_PER_ENTRY_MAX
            && let Some(row) = context.state.rows::<UserMachine>(&prefix, after.as_deref(), 1)?.pop()
        {
            after = Some(row.key());
            machines += usize::from(Computer::read(context.state, &row.machine)?.current().any(is_changed));
            edit_id(context, &row.machine, |access| {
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

/// Deletes a person, with their sessions and requests.
pub(crate) fn delete(context: &mut ApplyContext<'_>, person: Person) -> Result<(), StateError> {
    if let Some(binding) = &person.binding {
        end_sessions_and_requests(context, &binding.name.name().to_lowercase())?;
    }
    save(context, &Person { names: Vec::new(), binding: None, ..person })
}

/// Ends the sessions and approval requests of `person`, so that the next holder of the name inherits none of them.
pub(crate) fn end_sessions_and_requests(
    context: &mut ApplyContext<'_>,
    person: &str,
) -> Result<(), StateError> {
    let current = lookup::session_generation(context.state, person)?.max(context.at.0).saturating_add(1);
    context.state.put(&SessionGeneration { person: person.to_owned(), current });
    let approvals: Vec<Approval> = context.state.rows(&[], None, APPROVALS_MAX)?;
    for approval in approvals.iter().filter(|approval| approval.asked_by.person() == person) {
        context.state.delete::<Approval>(&approval.key());
    }
    endings::end_consents_of(context, person).map(drop)
}

/// Writes a person and their index rows. A person without names is deleted.
pub(crate) fn save(context: &mut ApplyContext<'_>, person: &Person) -> Result<(), StateError> {
    let before = context.state.row::<Person>(&person.key())?;
    let names = Vec::from_iter(
        before.iter().chain([person]).flat_map(|version| &version.names).map(|entry| entry.name.clone()),
    );
    need::keep_with_names(context, &names, |context| write(context, before.as_ref(), person))
}

fn write(context: &mut ApplyContext<'_>, before: Option<&Person>, person: &Person) {
    let before = before.map(Person::index).unwrap_or_default();
    let after = person.index();
    before
        .iter()
        .filter(|row| !after.contains(row))
        .for_each(|row| context.state.delete::<PersonIndex>(&row.key()));
    after.iter().filter(|row| !before.contains(row)).for_each(|row| context.state.put(row));
    if person.names.is_empty() {
        context.state.delete::<Person>(&person.key());
    } else {
        context.state.put(person);
    }
}
