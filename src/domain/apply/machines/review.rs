//! Migration of machines that releases below feature level 7 stored.
//!
//! Those releases knew a machine by its id alone. A machine with two names was stored as two, and none has
//! rows for its other names. The leader goes over all machines once, works out the
//! [migration](MachineMigration) of each and proposes it. Here it is done, if it is still due.
//!
//! Two records of one machine are joined: first their keys, some at a time, sealed for the machine that
//! stays; then everything else, with an audit record. Repeating a step changes nothing, so the migration may
//! stop anywhere and begin again.

use super::{earlier, labels, machine};
use crate::access::MachineAccess;
use crate::access::control::Deed;
use crate::access::names::{self, MachineName};
use crate::access::rights::Rights;
use crate::apply::access::{AccessEdit, indexed_users};
use crate::apply::control::{endings, need};
use crate::apply::keys::{capacity, reseal};
use crate::apply::{ApplyContext, ApplyError, compliance};
use crate::audit::AuditEvent;
use crate::cluster::KeyringRecord;
use crate::command::{Reply, ResealedKey, ReviewedMachine};
use crate::compliance::Exemption;
use crate::keys::lookup::FIND_ROWS_MAX;
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyRecord, MachineKey, OlderKey};
use crate::legacy;
use crate::machines::inventory::InventoryRecord;
use crate::machines::{MachineRecord, UserMachine};
use crate::policy::Operation;
use crate::reports::lookup;
use crate::state::features::ReviewRecord;
use crate::state::rows::ONLY_ROW;
use crate::state::{Row, Rows, State, StateError};
use crate::values::ids::{Invalid, MachineId};
use crate::values::typed::lower;

/// Most machines of one command.
pub const REVIEWED_PER_ENTRY_MAX: usize = 256;

/// The migration that a machine needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MachineMigration {
    /// None.
    Nothing,
    /// Write the rows for its names.
    Names,
    /// Join it with this machine.
    Join(MachineId),
}

/// The migration that `machine` needs.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn due<S: Rows>(rows: &S, machine: &MachineId) -> Result<MachineMigration, StateError> {
    if let Some(into) = names::duplicate_of(rows, machine)? {
        return Ok(MachineMigration::Join(into));
    }
    for name in names_of(rows, machine)? {
        if rows.row::<MachineName>(&name.key())?.is_none() {
            return Ok(MachineMigration::Names);
        }
    }
    Ok(MachineMigration::Nothing)
}

/// The rows by which a machine is found under its names.
pub(crate) fn names_of<S: Rows>(rows: &S, id: &MachineId) -> Result<Vec<MachineName>, StateError> {
    Ok(id.name().into_iter().chain(names::reported_names(rows, id)?).collect())
}

pub(crate) fn apply<S: State>(
    context: &mut ApplyContext<'_, S>,
    machines: &[ReviewedMachine],
) -> Result<Reply, ApplyError> {
    context.check_role(Operation::Reseal, "does not review machines")?;
    if machines.len() > REVIEWED_PER_ENTRY_MAX {
        let expected = format!("at most {REVIEWED_PER_ENTRY_MAX} at once, not {}", machines.len());
        return Err(Invalid::new("machines", expected).into());
    }
    let current = context.state.required::<KeyringRecord>(ONLY_ROW)?.current_key_version;
    if machines.is_empty() && context.state.row::<ReviewRecord>(ONLY_ROW)?.is_none() {
        context.state.put(&ReviewRecord { done_at: context.at });
    }
    for ReviewedMachine { machine, into, keys } in machines {
        let Some(known) = lookup::machine(context.state, machine)? else { continue };
        match (due(context.state, machine)?, into) {
            (MachineMigration::Names, None) => {
                names_of(context.state, machine)?.iter().for_each(|name| context.state.put(name));
            }
            (MachineMigration::Join(same), Some(into)) if same == *into => {
                join(context, known, into, keys, current)?
            }
            // The state changed since the leader looked. It looks again.
            _ => {}
        }
    }
    Ok(Reply::Reviewed)
}

/// Moves `keys` of `machine` to `into`, and everything else once no key is left.
fn join<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: MachineRecord,
    into: &MachineId,
    keys: &[ResealedKey],
    current: u32,
) -> Result<(), StateError> {
    let older: Vec<OlderKey> = context.state.rows(&OlderKey::prefix(&machine.id), None, FIND_ROWS_MAX)?;
    let mut own: Vec<MachineKey> =
        context.state.rows(&MachineKey::prefix(into), None, KEYS_PER_MACHINE_MAX)?;
    for resealed in keys {
        let Some(key) = lookup::key(context.state, resealed.key_id)?.filter(|key| key.machine == machine.id)
        else {
            continue;
        };
        let Some(key) = reseal::with_new_sealing(key, resealed, current) else { continue };
        context.state.delete::<MachineKey>(&MachineKey::row_key(&machine.id, key.id));
        for row in older.iter().filter(|row| row.key_id == key.id) {
            context.state.delete::<OlderKey>(&row.key());
        }
        if older.iter().any(|row| row.key_id == key.id) || !capacity::free_slot(context, &mut own)? {
            capacity::archive(context, into, key.id)?;
        } else {
            let row = MachineKey { machine: into.clone(), key_id: key.id, fingerprint: key.fingerprint };
            context.state.put_new(&row);
            own.push(row);
        }
        context.state.put(&KeyRecord { machine: into.clone(), ..key });
    }
    let left: Vec<MachineKey> = context.state.rows(&MachineKey::prefix(&machine.id), None, 1)?;
    let left_older: Vec<OlderKey> = context.state.rows(&OlderKey::prefix(&machine.id), None, 1)?;
    if left.is_empty() && left_older.is_empty() {
        let name = machine.id.clone();
        join_rest(context, machine, into, true)?;
        context.audit(AuditEvent::MachinesJoined { machine: into.clone(), name });
    }
    Ok(())
}

/// Moves all but the keys of a machine, and deletes it. Unless it `shows_use`, a retired `into` stays retired.
pub(crate) fn join_rest<S: State>(
    context: &mut ApplyContext<'_, S>,
    from: MachineRecord,
    into: &MachineId,
    shows_use: bool,
) -> Result<(), StateError> {
    if legacy::NO_ASSIGNMENTS.holds(context.state)? {
        return earlier::join_rest(context, from, into);
    }
    let domain = delete_names(context, &from.id)?;
    let machine: MachineRecord = context.state.required(&into.row_key())?;
    let mut edit = AccessEdit::without_caller(context, &machine)?;
    let mut theirs = Rights::read(context.state, &from, context.at)?;
    // A record has one serial number. If another goes on meaning it, a release or a purge must know of that.
    if let Some((own, other)) = edit.access.serial.as_ref().zip(theirs.serial.clone())
        && !(edit.access.is_by_name || own.has_host_of(&other) || from.id.has_host_of(&other))
        && names::resolve(context.state, &other, "")?.id() == from.id
    {
        theirs.former_ids.push(other);
    }
    move_labels(context, &theirs, into)?;
    // One computer is in use if either of its records is.
    if shows_use && theirs.life.retirement().is_none() {
        super::life::bring_back(context, &mut edit, false);
    }
    let are_both_imported = !theirs.imports.is_empty() && !edit.access.imports.is_empty();
    edit.access.absorb(theirs);
    if !edit.access.is_by_name {
        if are_both_imported {
            let changes = edit.access.changes_of_owner();
            edit.access.close_keys_at(context.state, &changes)?;
        }
        let all = edit.access.assignments.clone();
        edit.access.end_lapsed(context.state, context.at)?;
        edit.access.bound_assignments();
        need::keep_with_machine(context, &mut edit.access, &all)?;
        // Whoever has agreed that one of them was found did not know of the other.
        [&from.id, into].into_iter().try_for_each(|id| endings::strike(context, &Deed::EndLoss, id))?;
    }
    for user in indexed_users(context.state, &from)?.values() {
        context.state.delete::<UserMachine>(&UserMachine::row_key(user, &from.id));
    }
    context.state.delete::<MachineAccess>(&from.id.row_key());
    join_records(context, (from, &domain), machine)?;
    edit.finish(context)
}

/// Deletes the rows by which a machine is found under its names, and returns its domain.
pub(super) fn delete_names<S: State>(
    context: &mut ApplyContext<'_, S>,
    id: &MachineId,
) -> Result<String, StateError> {
    let domain = names::domain_of(context.state, id)?;
    for name in names_of(context.state, id)? {
        context.state.delete::<MachineName>(&name.key());
    }
    Ok(domain)
}

/// Moves the reports, the inventory, the exemption and the `domain` of `from` to `machine`, and deletes `from`.
pub(super) fn join_records<S: State>(
    context: &mut ApplyContext<'_, S>,
    (from, domain): (MachineRecord, &str),
    mut machine: MachineRecord,
) -> Result<(), StateError> {
    let (id, into) = (from.id, &machine.id.clone());
    for user in &from.users {
        context.state.delete::<UserMachine>(&UserMachine::row_key(user, &id));
    }
    machine.first_seen = machine.first_seen.min(from.first_seen);
    let owed = [machine.rotation_owed_since, from.rotation_owed_since];
    machine.rotation_owed_since = owed.into_iter().flatten().min();
    context.state.put(&machine);
    context.state.delete::<MachineRecord>(&id.row_key());

    compliance::join(context, &id, into)?;
    if let Some(theirs) = lookup::inventory(context.state, &id)? {
        let own = lookup::inventory(context.state, into)?.map(|own| own.description);
        let description = own.map_or_else(|| theirs.description.clone(), |own| own.or(&theirs.description));
        context.state.put(&InventoryRecord { machine: into.clone(), description });
        context.state.delete::<InventoryRecord>(&id.row_key());
    }
    if let Some(theirs) = lookup::exemption(context.state, &id)? {
        context.state.delete::<Exemption>(&id.row_key());
        if lookup::exemption(context.state, into)?.is_none() {
            context.state.put(&Exemption { machine: into.clone(), ..theirs });
        }
    }
    machine::note_domain(context, into, domain)?;
    names_of(context.state, into)?.iter().for_each(|name| context.state.put(name));
    Ok(())
}

/// Makes the serial number and the further names of a machine find `into` instead.
fn move_labels<S: State>(
    context: &mut ApplyContext<'_, S>,
    from: &MachineAccess,
    into: &MachineId,
) -> Result<(), StateError> {
    for row in labels::name_rows(from) {
        if context.state.row::<MachineName>(&row.key())?.is_some() {
            context.state.delete::<MachineName>(&row.key());
            // A machine needs no row for its own name.
            if row.host != lower(into.parts().0) {
                context.state.put(&MachineName { machine: into.clone(), ..row });
            }
        }
    }
    Ok(())
}
