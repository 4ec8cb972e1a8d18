//! The rules for computers at feature levels 1 to 11, where a computer has a plain list of users and no access row.
//! [`replace_computer`] is a rule of level 12.

use strongroom_values::ids::{MachineId, Timestamp, UserName};
use strongroom_values::inventory::ImportedMachine;

use super::{inventory, machine, review};
use crate::access::names::MachineName;
use crate::apply::ApplyContext;
use crate::apply::access::AccessEdit;
use crate::command::ImportOutcome;
use crate::keys::rotation::keys_of;
use crate::legacy;
use crate::machines::reported::ComplianceRecord;
use crate::machines::{MachineRecord, USERS_PER_MACHINE_MAX, UserMachine};
use crate::reports::lookup;
use crate::state::{RowsExt as _, StateError, StateExt as _};

/// The time at which imported users count as seen: before all users that a device or an escrow named.
const NEVER_SEEN: Timestamp = Timestamp(0);

/// Creates the record of a computer that is first seen at `at`. The caller must write it.
pub(super) fn new_machine(
    context: &mut ApplyContext<'_>,
    id: &MachineId,
    at: Timestamp,
) -> Result<MachineRecord, StateError> {
    if let Some(name) = MachineName::of(id)
        && !legacy::EXACT_MACHINE_NAMES.holds(context.state)?
    {
        context.state.put_new(&name);
    }
    Ok(MachineRecord::first_heard_of(id.clone(), at))
}

/// Stores one row of an import. The row's users are added to the computer's list until that is full.
pub(super) fn import_machine(
    context: &mut ApplyContext<'_>,
    id: &MachineId,
    imported: &ImportedMachine,
) -> Result<ImportOutcome, StateError> {
    let existing = lookup::machine(context.state, id)?;
    let (has_new_details, is_new) = (inventory::describe(context, id, imported)?, existing.is_none());
    let mut machine = machine::existing_or_new(context, existing, id, context.at)?;
    let users_before = machine.users.len();
    for user in imported.users.iter().rev() {
        if machine.users.len() < USERS_PER_MACHINE_MAX && !machine.users.contains(user) {
            machine.users.insert(0, user.clone());
            machine.users_seen_at.insert(0, NEVER_SEEN);
            context.state.put_new(&UserMachine { user: user.clone(), machine: id.clone() });
        }
    }
    let has_changed = is_new || machine.users.len() > users_before;
    if has_changed {
        context.state.put(&machine);
    }
    Ok(if has_new_details || has_changed { ImportOutcome::Noted } else { ImportOutcome::KnownBefore })
}

/// Moves everything except the keys from the computer `from` to `into`, and deletes `from`.
pub(super) fn join_rest(
    context: &mut ApplyContext<'_>,
    from: MachineRecord,
    into: &MachineId,
) -> Result<(), StateError> {
    let domain = review::delete_names(context, &from.id)?;
    let mut machine: MachineRecord = context.state.required(&into.row_key())?;
    note_users(context, &mut machine, from.users.iter().cloned().zip(from.users_seen_at.clone()).collect());
    review::join_records(context, (from, &domain), machine)
}

/// Adds users to a computer, and updates the index from users to computers. The caller must write `machine`.
pub(crate) fn note_users(
    context: &mut ApplyContext<'_>,
    machine: &mut MachineRecord,
    users_seen: Vec<(UserName, Timestamp)>,
) {
    for (user, at) in users_seen {
        if !machine.users.contains(&user) {
            context.state.put_new(&UserMachine { user: user.clone(), machine: machine.id.clone() });
        }
        if let Some(forgotten) = machine.saw(&user, at) {
            context.state.delete::<UserMachine>(&UserMachine::row_key(&forgotten, &machine.id));
        }
    }
}

/// Removes all users from a computer, until a report, an escrow or an import names them again.
pub(crate) fn forget_users(context: &mut ApplyContext<'_>, id: &MachineId) -> Result<(), StateError> {
    let Some(machine) = lookup::machine(context.state, id)? else { return Ok(()) };
    for user in &machine.users {
        context.state.delete::<UserMachine>(&UserMachine::row_key(user, id));
    }
    context.state.put(&MachineRecord { users: Vec::new(), users_seen_at: Vec::new(), ..machine });
    // The stored report would bring its users back.
    if let Some(mut record) = context.state.row::<ComplianceRecord>(&id.row_key())? {
        record.report.users.clear();
        context.state.put(&record);
    }
    machine::ask_for_whole_report(context, id)
}

/// Treats a changed serial number as a different computer, even if only the mainboard was replaced (up to level 12).
pub(super) fn replace_computer(
    context: &ApplyContext<'_>,
    edit: &mut AccessEdit,
    existing: Option<&MachineRecord>,
) -> Result<(), StateError> {
    let keys = existing.map(|existing| keys_of(context.state, existing)).transpose()?.unwrap_or_default();
    // The new computer may have stored its keys since the last report of the old one.
    let reported_at = lookup::last_report(context.state, &edit.access.machine)?.map(|last| last.at);
    let old_keys =
        edit.access.current_keys(&keys).filter(|current| Some(current.key.escrowed_at) <= reported_at);
    let keys = old_keys.map(|current| current.key.id).collect();
    edit.access.replace_computer(keys, context.at);
    Ok(())
}
