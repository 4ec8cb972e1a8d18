//! Binds the account of a sign-in to a user name, and stores people.

use strongroom_rows::StateError;
use strongroom_values::ids::{Invalid, UserName};

use super::person::{NameSource, PersonIndex, PersonName, STATED_NAMES_MAX};
use super::sessions::end_sessions_and_requests;
use super::{Person, links};
use crate::context::{ApplyError, Context};
use crate::denials;
use crate::people::PersonEvent;
use crate::state::{Row, RowsExt as _, StateExt as _};

/// Binds the caller's account at the identity provider to `name` and to the `claimed` names. Repeating it changes
/// nothing.
pub(crate) fn sign_in(
    context: &mut Context<'_>,
    name: &UserName,
    claimed: &[UserName],
) -> Result<(), ApplyError> {
    let Some(subject) = context.source.subject().filter(|_| claimed.len() < STATED_NAMES_MAX) else {
        return Err(Invalid::new("names", format!("at most {STATED_NAMES_MAX}, with a subject")).into());
    };
    let event =
        |denied| PersonEvent::PersonBound { name: name.clone(), other_names: claimed.to_vec(), denied };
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
    Ok(())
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
    context: &mut Context<'_>,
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

/// Deletes a person, with their sessions and requests.
pub(crate) fn delete(context: &mut Context<'_>, person: Person) -> Result<(), StateError> {
    if let Some(binding) = &person.binding {
        end_sessions_and_requests(context, &binding.name.name().to_lowercase())?;
    }
    save(context, &Person { names: Vec::new(), binding: None, ..person })
}

/// Writes a person and their index rows. A person without names is deleted.
pub(crate) fn save(context: &mut Context<'_>, person: &Person) -> Result<(), StateError> {
    let before = context.state.row::<Person>(&person.key())?;
    let names = Vec::from_iter(
        before.iter().chain([person]).flat_map(|version| &version.names).map(|entry| entry.name.clone()),
    );
    links::keep_with_names(context, &names, |context| write(context, before.as_ref(), person))
}

fn write(context: &mut Context<'_>, before: Option<&Person>, person: &Person) {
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
