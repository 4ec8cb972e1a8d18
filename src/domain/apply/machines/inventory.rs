//! Storing what an importer knows of machines.
//!
//! Imports never replace what a device reported: they have a row of their own and count as no contact.
//! Imported users replace those of earlier imports. Importing the same again changes nothing, so the request is not
//! remembered.

use super::{imports, machine};
use crate::apply::access::AccessEdit;
use crate::apply::{ApplyContext, ApplyError, check_count};
use crate::command::filing::RowNotes;
use crate::command::{ImportOutcome, Reply};
use crate::machines::inventory::{ImportedMachine, InventoryRecord};
use crate::machines::{USERS_PER_MACHINE_MAX, UserMachine};
use crate::policy::Operation;
use crate::reports::lookup;
use crate::state::{State, StateError};
use crate::values::ids::Timestamp;

/// Without assignments, the time at which imported users count as seen: before all users that a device or an escrow named.
const NEVER_SEEN: Timestamp = Timestamp(0);
/// Most machines of one command.
pub const MACHINES_PER_ENTRY_MAX: usize = 256;

pub(crate) fn apply<'m, S: State>(
    context: &mut ApplyContext<'_, S>,
    machines: impl ExactSizeIterator<Item = (&'m ImportedMachine, RowNotes)>,
) -> Result<Reply, ApplyError> {
    context.check_role(Operation::EscrowMany, "may not import keys and machines")?;
    check_count("machines", machines.len(), MACHINES_PER_ENTRY_MAX)?;
    imports::begin(context)?;
    let outcomes: Vec<_> =
        machines.map(|(machine, notes)| note(context, machine, notes)).collect::<Result<_, _>>()?;
    imports::count(context, 0, outcomes.iter().filter(|outcome| **outcome == ImportOutcome::Noted).count())?;
    Ok(Reply::MachinesImported(outcomes))
}

fn note<S: State>(
    context: &mut ApplyContext<'_, S>,
    imported: &ImportedMachine,
    notes: RowNotes,
) -> Result<ImportOutcome, StateError> {
    if let Err(invalid) = imported.check() {
        return Ok(ImportOutcome::Refused(invalid.into()));
    }
    let id = &machine::addressed(context, &imported.machine, &imported.description.domain)?;
    let known = lookup::machine(context.state, id)?;
    let edit = AccessEdit::begin(context, id, known.as_ref())?;
    let before = lookup::inventory(context.state, id)?.map(|kept| kept.description).unwrap_or_default();
    let description = imported.description.clone().or(&before);
    let says_more = description != before;
    if says_more {
        let name = description.name.clone();
        context.state.put(&InventoryRecord { machine: id.clone(), description });
        machine::note_reported_name(context, id, &before.name, &name)?;
    }
    let is_new = known.is_none();
    let mut machine = machine::known_or_new(context, known, id, context.at)?;
    let users_before = machine.users.len();
    for user in imported.users.iter().rev().filter(|_| edit.is_none()) {
        if machine.users.len() < USERS_PER_MACHINE_MAX && !machine.users.contains(user) {
            machine.users.insert(0, user.clone());
            machine.users_seen_at.insert(0, NEVER_SEEN);
            context.state.put_new(&UserMachine { user: user.clone(), machine: id.clone() });
        }
    }
    let mut has_other_users = machine.users.len() > users_before;
    if is_new || has_other_users {
        context.state.put(&machine);
    }
    if let Some(mut edit) = edit {
        let before = (edit.access.users(), edit.access.life.clone());
        imports::state_users(context, &mut edit, (&imported.users, notes), (None, false))?;
        edit.access.note_name(&imported.description.name);
        has_other_users = (edit.access.users(), edit.access.life.clone()) != before;
        edit.finish(context)?;
    }
    Ok(if is_new || says_more || has_other_users { ImportOutcome::Noted } else { ImportOutcome::KnownBefore })
}
