//! Storing what is heard of machines: contacts, names and users.

use super::{earlier, guesses};
use crate::access::MachineAccess;
use crate::access::names::{
    MachineName, NamedMachine, machines_of_host, real_domain, reported_names, resolve,
};
use crate::access::usage::Usage;
use crate::apply::ApplyContext;
use crate::apply::control::names::may_give_domain;
use crate::legacy;
use crate::machines::MachineRecord;
use crate::machines::inventory::InventoryRecord;
use crate::machines::reported::{LastContact, LastReport};
use crate::reports::lookup;
use crate::state::growth::AddedRow as _;
use crate::state::{Row, State, StateError};
use crate::values::ids::{MachineId, Timestamp, UserName};

/// The `known` record of a machine, or a new one, first seen at `at`. The caller writes it.
pub(crate) fn known_or_new<S: State>(
    context: &mut ApplyContext<'_, S>,
    known: Option<MachineRecord>,
    id: &MachineId,
    at: Timestamp,
) -> Result<MachineRecord, StateError> {
    if let Some(known) = known {
        return Ok(known);
    }
    if legacy::NEWCOMER_TAKES_NAME.holds(context.state)? {
        return earlier::new_machine(context, id, at);
    }
    context.imported.machines.added.extend(context.import.map(|_| id.clone()));
    // A name without a domain stays with the machine that had it first.
    if !id.parts().1.is_empty() {
        let earlier_namesakes = machines_of_host(context.state, id.parts().0)?.len();
        if earlier_namesakes > 0 {
            context.state.put(&MachineAccess { earlier_namesakes, ..MachineAccess::none(id.clone()) });
        }
    }
    if let Some(name) = id.name() {
        context.state.put_new(&name);
    }
    Ok(MachineRecord::first_heard_of(id.clone(), at))
}

/// The id of the machine that `name` means; a new id if there is none. `domain` is empty if it is not given
/// apart from the name.
pub(crate) fn addressed<S: State>(
    context: &mut ApplyContext<'_, S>,
    name: &MachineId,
    domain: &str,
) -> Result<MachineId, StateError> {
    if legacy::EXACT_MACHINE_NAMES.holds(context.state)?
        || (domain.is_empty() && lookup::machine(context.state, name)?.is_some())
    {
        return Ok(name.clone());
    }
    let machine = resolve(context.state, name, domain)?;
    if let NamedMachine::OfNewDomain(id) = &machine {
        let domain = if domain.is_empty() { name.parts().1 } else { domain };
        if may_give_domain(context, id, domain)? {
            note_domain(context, id, domain)?;
        }
    }
    let id = machine.id();
    guesses::use_label(context, &id, name).map(|()| id)
}

/// Stores that the device or an import changed the name of a machine from `before` to `after`. The caller has
/// written the row with the new name.
pub(crate) fn note_reported_name<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
    before: &str,
    after: &str,
) -> Result<(), StateError> {
    if before == after || legacy::EXACT_MACHINE_NAMES.holds(context.state)? {
        return Ok(());
    }
    let names = reported_names(context.state, machine)?;
    // The device may still use the name that the import dropped, or the other way round.
    let level = lookup::feature_level(context.state)?;
    // Two computers of one machine report by turns.
    let device = context.command.source.device();
    let is_in_use = Usage::read(context.state, &machine.row_key())?
        .is_some_and(|usage| usage.has_other_named(device, before));
    if let Some(before) =
        machine.reported_name(before, level).filter(|before| !is_in_use && !names.contains(before))
    {
        context.state.delete::<MachineName>(&before.key());
    }
    names.iter().for_each(|name| context.state.put(name));
    Ok(())
}

/// Stores the domain of a machine, unless it is known already.
pub(crate) fn note_domain<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
    domain: &str,
) -> Result<(), StateError> {
    let known = lookup::inventory(context.state, machine)?;
    let mut description = known.map(|known| known.description).unwrap_or_default();
    if real_domain(&description.domain).is_empty() && !real_domain(domain).is_empty() {
        domain.clone_into(&mut description.domain);
        context.state.put(&InventoryRecord { machine: machine.clone(), description });
    }
    Ok(())
}

/// Stores a contact of a machine, known or not, with the users seen on it and its last report. If nothing
/// else is new, only the time is written.
pub(crate) fn note_contact<S: State>(
    context: &mut ApplyContext<'_, S>,
    known: Option<MachineRecord>,
    id: &MachineId,
    seen: Vec<(UserName, Timestamp)>,
    said: Option<LastReport>,
) -> Result<(), StateError> {
    let is_known = known.is_some();
    note_machine(context, known, id, seen)?;
    let contact = LastContact { machine: id.clone(), at: context.at, said };
    if is_known {
        context.state.put(&contact);
    } else {
        context.state.put_new(&contact);
    }
    Ok(())
}

/// Stores a machine, known or not, without updating its last contact. Only [earlier levels](earlier) pass users in
/// `seen`; today they are assignments.
pub(crate) fn note_machine<S: State>(
    context: &mut ApplyContext<'_, S>,
    known: Option<MachineRecord>,
    id: &MachineId,
    seen: Vec<(UserName, Timestamp)>,
) -> Result<(), StateError> {
    let before = known.clone();
    let mut machine = known_or_new(context, known, id, context.at)?;
    earlier::note_users(context, &mut machine, seen);
    if before.as_ref() != Some(&machine) {
        context.state.put(&machine);
    }
    Ok(())
}

/// Has the next report stored whole, even if it is the same as the last one.
pub(crate) fn ask_for_whole_report<S: State>(
    context: &mut ApplyContext<'_, S>,
    id: &MachineId,
) -> Result<(), StateError> {
    if let Some(LastContact { machine, at, said: Some(said) }) = lookup::last_contact(context.state, id)? {
        context.state.put(&LastContact { machine, at, said: Some(LastReport { digest: [0; 32], ..said }) });
    }
    Ok(())
}
