//! Resolves computer names, and stores a computer's basic data: its record, names, domain and last check-in.

use strongroom_values::ids::{MachineId, Timestamp, real_domain};

use super::names::{MachineName, NamedMachine, machines_of_host, reported_names, resolve};
use super::need::names::may_give_domain;
use super::reported::{LastContact, LastReport};
use super::{Computer, lookup, past};
use crate::computers::names::aliases;
use crate::context::Context;
use crate::import_log;
use crate::import_log::totals::ImportNotes;
use crate::state::{Row, State, StateError, StateExt as _};

/// Stores the computer `id` as first seen at `at`, unless it is known. Returns whether it is new.
pub(crate) fn add_if_new(
    context: &mut Context<'_>,
    id: &MachineId,
    at: Timestamp,
) -> Result<bool, StateError> {
    if lookup::is_known(context.state, id)? {
        return Ok(false);
    }
    if import_log::current(context).is_some() {
        context.notes_mut::<ImportNotes>().added.insert(id.clone());
    }
    let mut computer = Computer::first_heard_of(id.clone(), at);
    if !id.parts().1.is_empty() {
        computer.earlier_namesakes = machines_of_host(context.state, id.parts().0)?.len();
    }
    if let Some(name) = MachineName::of(id) {
        context.state.put_new(&name);
    }
    context.state.put(&computer);
    Ok(true)
}

/// Resolves `name` to a computer's id, which is a new id if no computer has that name. `domain` is empty unless the
/// caller has given it separately from the name. Also stores a newly learned domain.
pub(crate) fn resolve_and_note(
    context: &mut Context<'_>,
    name: &MachineId,
    domain: &str,
) -> Result<MachineId, StateError> {
    if domain.is_empty() && lookup::machine(context.state, name)?.is_some() {
        return Ok(name.clone());
    }
    let machine = resolve(context.state, name, domain)?;
    if let NamedMachine::OfNewDomain(id) = &machine {
        let domain = if domain.is_empty() { name.parts().1 } else { domain };
        if may_give_domain(context, id, domain)? {
            note_domain(context, id, domain)?;
        }
    }
    Ok(machine.id())
}

/// Updates the name index after a device or an import has changed a computer's name from `before` to `after`. The
/// caller must already have written the row with the new name.
pub(crate) fn note_reported_name(
    context: &mut Context<'_>,
    machine: &MachineId,
    before: &str,
    after: &str,
) -> Result<(), StateError> {
    if before == after {
        return Ok(());
    }
    let names = reported_names(context.state, machine)?;
    // The device may still use the name that the import dropped, or the other way round.
    // If two devices of one record report in turn under different names, both names must stay in the index.
    let device = context.source.device();
    let is_in_use = lookup::required(context.state, machine)?.access.has_other_named(device, before);
    if let Some(before) =
        MachineName::reported(machine, before).filter(|before| !is_in_use && !names.contains(before))
    {
        context.state.delete::<MachineName>(&before.key());
    }
    names.iter().for_each(|name| context.state.put(name));
    Ok(())
}

/// Stores the domain of a computer, unless it already has one.
pub(crate) fn note_domain(
    context: &mut Context<'_>,
    machine: &MachineId,
    domain: &str,
) -> Result<(), StateError> {
    let mut description = lookup::inventory(context.state, machine)?.unwrap_or_default();
    if real_domain(&description.domain).is_empty() && !real_domain(domain).is_empty() {
        domain.clone_into(&mut description.domain);
        past::replace_inventory(context.state, machine, Some(description), context.at)?;
    }
    Ok(())
}

/// Stores a check-in of a known computer, with its last report.
pub(crate) fn note_contact(
    context: &mut Context<'_>,
    id: &MachineId,
    said: Option<LastReport>,
) -> Result<(), StateError> {
    let before = lookup::last_contact(context.state, id)?;
    context.state.put(&LastContact::after(before, id.clone(), context.at, said));
    Ok(())
}

/// Clears the digest of the last report, so that the next report is stored in full even if it is unchanged.
pub(crate) fn ask_for_whole_report(context: &mut Context<'_>, id: &MachineId) -> Result<(), StateError> {
    if let Some(mut contact) = lookup::last_contact(context.state, id)?
        && let Some(said) = &mut contact.said
    {
        said.digest = [0; 32];
        context.state.put(&contact);
    }
    Ok(())
}

/// Deletes the row of a computer that has no keys, and the index rows that lead to it.
pub(crate) fn delete(state: &mut dyn State, id: &MachineId) -> Result<(), StateError> {
    let Computer { access, .. } = &*lookup::required(state, id)?;
    for name in aliases::index_rows(state, id)?.into_iter().chain(aliases::name_rows(access)) {
        state.delete::<MachineName>(&name.key());
    }
    state.delete::<Computer>(&id.row_key());
    Ok(())
}
