//! Resolves computer names, and stores a computer's basic data: its record, names, domain and last check-in.

use strongroom_values::ids::{MachineId, Timestamp, real_domain};

use super::inventory::InventoryRecord;
use super::names::{MachineName, NamedMachine, machines_of_host, reported_names, resolve};
use super::need::names::may_give_domain;
use super::reported::{LastContact, LastReport};
use super::{Computer, MachineRecord, lookup, past};
use crate::context::Context;
use crate::import_log;
use crate::import_log::totals::ImportNotes;
use crate::state::{Row, StateError, StateExt as _};

/// Returns the `existing` record of a computer, or a new one that is first seen at `at`. The caller must write it.
pub(crate) fn existing_or_new(
    context: &mut Context<'_>,
    existing: Option<MachineRecord>,
    id: &MachineId,
    at: Timestamp,
) -> Result<MachineRecord, StateError> {
    if let Some(existing) = existing {
        return Ok(existing);
    }
    if import_log::current(context).is_some() {
        context.notes_mut::<ImportNotes>().added.insert(id.clone());
    }
    // Record the order of arrival: the host name without a domain keeps resolving to the computer that had it first.
    if !id.parts().1.is_empty() {
        let earlier_namesakes = machines_of_host(context.state, id.parts().0)?.len();
        if earlier_namesakes > 0 {
            context.state.put(&Computer { earlier_namesakes, ..Computer::none(id.clone()) });
        }
    }
    if let Some(name) = MachineName::of(id) {
        context.state.put_new(&name);
    }
    Ok(MachineRecord::first_heard_of(id.clone(), at))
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
    let is_in_use = lookup::shared_access(context.state, machine)?
        .is_some_and(|computer| computer.has_other_named(device, before));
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
    let inventory = lookup::inventory(context.state, machine)?;
    let mut description = inventory.map(|inventory| inventory.description).unwrap_or_default();
    if real_domain(&description.domain).is_empty() && !real_domain(domain).is_empty() {
        domain.clone_into(&mut description.domain);
        let record = InventoryRecord { machine: machine.clone(), description };
        past::replace_inventory(context.state, machine, Some(&record), context.at)?;
    }
    Ok(())
}

/// Stores a check-in of a new or existing computer, with its last report. If nothing else has
/// changed, only the small [`LastContact`] row is written.
pub(crate) fn note_contact(
    context: &mut Context<'_>,
    existing: Option<MachineRecord>,
    id: &MachineId,
    last_report: Option<LastReport>,
) -> Result<(), StateError> {
    let is_known = existing.is_some();
    note_machine(context, existing, id)?;
    let contact = LastContact { machine: id.clone(), at: context.at, said: last_report };
    if is_known {
        context.state.put(&contact);
    } else {
        context.state.put_new(&contact);
    }
    Ok(())
}

/// Stores a new or existing computer without counting a check-in.
pub(crate) fn note_machine(
    context: &mut Context<'_>,
    existing: Option<MachineRecord>,
    id: &MachineId,
) -> Result<(), StateError> {
    let before = existing.clone();
    let machine = existing_or_new(context, existing, id, context.at)?;

    if before.as_ref() != Some(&machine) {
        context.state.put(&machine);
    }
    Ok(())
}

/// Clears the digest of the last report, so that the next report is stored in full even if it is unchanged.
pub(crate) fn ask_for_whole_report(context: &mut Context<'_>, id: &MachineId) -> Result<(), StateError> {
    if let Some(LastContact { machine, at, said: Some(last_report) }) =
        lookup::last_contact(context.state, id)?
    {
        context.state.put(&LastContact {
            machine,
            at,
            said: Some(LastReport { digest: [0; 32], ..last_report }),
        });
    }
    Ok(())
}
