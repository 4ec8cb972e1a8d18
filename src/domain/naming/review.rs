//! Joins computers that are stored twice, and completes the index of their names.
//!
//! That is needed after the policy has declared two domains to be one, and for data from a time when a computer was known
//! only by its id. The leader scans all computers once, and proposes the [migration](MachineMigration)
//! that each needs. This module applies the migration if it is still needed.
//!
//! Two records of one computer are merged in steps: first the keys, in batches, resealed for the record that stays;
//! then everything else, with an audit record. Repeating a step changes nothing, so the migration can be interrupted
//! and restarted at any point. Renames and merges share the last step, [`join_rest`].

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Invalid, MachineId};

use super::merge::join_rest;
use crate::callers::Operation;
use crate::cluster::reseal::{self, ResealedKey};
use crate::computers::names::MachineName;
use crate::computers::names::aliases::index_rows;
use crate::computers::{self, ComputerEvent, MachineRecord};
use crate::context::{ApplyError, Context};
use crate::filing::capacity;
use crate::keys::{
    self, FIND_ROWS_MAX, KEYS_PER_MACHINE_MAX, KeyRecord, KeyringRecord, MachineKey, OlderKey,
};
use crate::state::features::ReviewRecord;
use crate::state::rows::ONLY_ROW;
use crate::state::{Row, Rows, RowsExt as _, StateError, StateExt as _};

/// The maximum number of computers in one command.
pub const REVIEWED_PER_ENTRY_MAX: usize = 256;

/// The migration that a computer needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MachineMigration {
    /// No migration is needed.
    Nothing,
    /// Write the index rows for its names.
    Names,
    /// Merge it into this computer.
    Join(MachineId),
}

/// A machine to join with another, or whose names are missing in the index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReviewedMachine {
    /// The machine.
    pub machine: MachineId,
    /// The machine to join it with, if both are one under two names.
    pub into: Option<MachineId>,
    /// Some of its keys, sealed for that machine.
    pub keys: Vec<ResealedKey>,
}

/// The migration that `machine` needs.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn due(rows: &dyn Rows, machine: &MachineId) -> Result<MachineMigration, StateError> {
    if let Some(into) = computers::names::duplicate_of(rows, machine)? {
        return Ok(MachineMigration::Join(into));
    }
    for name in index_rows(rows, machine)? {
        if rows.row::<MachineName>(&name.key())?.is_none() {
            return Ok(MachineMigration::Names);
        }
    }
    Ok(MachineMigration::Nothing)
}

pub(crate) fn apply(context: &mut Context<'_>, machines: &[ReviewedMachine]) -> Result<(), ApplyError> {
    context.check_role(Operation::Reseal, "review machines")?;
    if machines.len() > REVIEWED_PER_ENTRY_MAX {
        let expected = format!(
            "The list has {} entries. Send at most {REVIEWED_PER_ENTRY_MAX} in one request.",
            machines.len()
        );
        return Err(Invalid::new("machines", expected).into());
    }
    let key_version = context.state.required::<KeyringRecord>(ONLY_ROW)?.current_key_version;
    if machines.is_empty() && context.state.row::<ReviewRecord>(ONLY_ROW)?.is_none() {
        context.state.put(&ReviewRecord { done_at: context.at });
    }
    for ReviewedMachine { machine, into, keys } in machines {
        let Some(record) = computers::machine(context.state, machine)? else { continue };
        match (due(context.state, machine)?, into) {
            (MachineMigration::Names, None) => {
                index_rows(context.state, machine)?.iter().for_each(|name| context.state.put(name));
            }
            (MachineMigration::Join(duplicate), Some(into)) if duplicate == *into => {
                join(context, record, into, keys, key_version)?
            }
            // The state has changed since the leader's scan. The leader will check this computer again.
            _ => {}
        }
    }
    Ok(())
}

/// Moves `keys` of `machine` to `into`, and everything else once no key is left.
fn join(
    context: &mut Context<'_>,
    machine: MachineRecord,
    into: &MachineId,
    keys: &[ResealedKey],
    key_version: u32,
) -> Result<(), StateError> {
    let older: Vec<OlderKey> = context.state.rows(&OlderKey::prefix(&machine.id), None, FIND_ROWS_MAX)?;
    let mut target_keys: Vec<MachineKey> =
        context.state.rows(&MachineKey::prefix(into), None, KEYS_PER_MACHINE_MAX)?;
    for resealed in keys {
        let Some(key) = keys::key(context.state, resealed.key_id)?.filter(|key| key.machine == machine.id)
        else {
            continue;
        };
        let Some(key) = reseal::with_new_sealing(key, resealed, key_version) else { continue };
        context.state.delete::<MachineKey>(&MachineKey::row_key(&machine.id, key.id));
        for row in older.iter().filter(|row| row.key_id == key.id) {
            context.state.delete::<OlderKey>(&row.key());
        }
        if older.iter().any(|row| row.key_id == key.id)
            || !capacity::archive_if_due(context, &mut target_keys)?
        {
            capacity::archive(context, into, key.id)?;
        } else {
            let row = MachineKey { machine: into.clone(), key_id: key.id, fingerprint: key.fingerprint };
            context.state.put_new(&row);
            target_keys.push(row);
        }
        context.state.put(&KeyRecord { machine: into.clone(), ..key });
    }
    let left: Vec<MachineKey> = context.state.rows(&MachineKey::prefix(&machine.id), None, 1)?;
    let left_older: Vec<OlderKey> = context.state.rows(&OlderKey::prefix(&machine.id), None, 1)?;
    if left.is_empty() && left_older.is_empty() {
        let name = machine.id.clone();
        join_rest(context, machine, into, true)?;
        context.audit(ComputerEvent::MachinesJoined { machine: into.clone(), name });
    }
    Ok(())
}
