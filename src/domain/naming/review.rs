//! Joins computers that are stored twice, and completes the index of their names.
//!
//! That is needed after the policy has declared two domains to be one, and for data from a time when a computer was known
//! only by its id. The leader scans all computers once, and proposes the [migration](MachineMigration)
//! that each needs. This module applies the migration if it is still needed.
//!
//! Repeating a step changes nothing, so the migration can be interrupted and restarted at any point.

use strongroom_values::ids::{Invalid, MachineId};

use super::merge;
use crate::callers::Operation;
use crate::computers;
use crate::computers::names::MachineName;
use crate::computers::names::aliases::index_rows;
use crate::context::{ApplyError, Context};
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

pub(crate) fn apply(context: &mut Context<'_>, machines: &[MachineId]) -> Result<(), ApplyError> {
    context.check_role(Operation::Reseal, "review machines")?;
    if machines.len() > REVIEWED_PER_ENTRY_MAX {
        let expected = format!(
            "The list has {} entries. Send at most {REVIEWED_PER_ENTRY_MAX} in one request.",
            machines.len()
        );
        return Err(Invalid::new("machines", expected).into());
    }
    if machines.is_empty() && context.state.row::<ReviewRecord>(ONLY_ROW)?.is_none() {
        context.state.put(&ReviewRecord { done_at: context.at });
    }
    for machine in machines {
        if computers::machine(context.state, machine)?.is_none() {
            continue;
        }
        match due(context.state, machine)? {
            MachineMigration::Nothing => {}
            MachineMigration::Names => {
                index_rows(context.state, machine)?.iter().for_each(|name| context.state.put(name));
            }
            MachineMigration::Join(into) => merge::join(context, machine, &into)?,
        }
    }
    Ok(())
}
