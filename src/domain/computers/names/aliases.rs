//! The rows that let other names find a computer: its serial number, its former IDs, and the names that it has reported.

use strongroom_rows::StateError;
use strongroom_values::ids::MachineId;

use super::{MachineName, reported_names};
use crate::computers::access::Access;
use crate::computers::{names, past};
use crate::context::Context;
use crate::policy;
use crate::state::{Row, Rows, StateExt as _};

/// Frees a former id or the serial number of `machine` for other computers. A search still finds `machine` by it.
pub(crate) fn free_id(context: &mut Context<'_>, machine: &MachineId, id: &MachineId) {
    for row in alias_rows(machine, id) {
        if row.is_told {
            context.state.put(&row);
        } else {
            context.state.delete::<MachineName>(&row.key());
        }
    }
}

/// The two possible index rows for a serial number or a former id: one that resolves it to the computer like its own
/// name, and one (`is_told`) that only a search uses.
pub(crate) fn alias_rows(machine: &MachineId, serial: &MachineId) -> impl Iterator<Item = MachineName> {
    let search_row = MachineName::reported(machine, serial.as_str());
    search_row.into_iter().flat_map(|row| [MachineName { is_told: false, ..row.clone() }, row])
}

/// All index rows that may exist for a computer's other names, former ids and serial number.
pub(crate) fn name_rows(access: &Access) -> Vec<MachineName> {
    let search_rows = access.names.iter().filter_map(|name| MachineName::reported(&access.machine, name));
    search_rows
        .chain(access.serial.iter().chain(&access.former_ids).flat_map(|id| alias_rows(&access.machine, id)))
        .collect()
}

/// The index rows for a computer's id and its reported names.
pub(crate) fn index_rows(rows: &dyn Rows, id: &MachineId) -> Result<Vec<MachineName>, StateError> {
    Ok(MachineName::of(id).into_iter().chain(names::reported_names(rows, id)?).collect())
}

/// Deletes a computer's imported description and OU, its other names, its former ids and its serial number.
pub(crate) fn forget_description(context: &mut Context<'_>, access: &mut Access) -> Result<(), StateError> {
    let id = access.machine.clone();
    for row in name_rows(access).into_iter().chain(reported_names(context.state, &id)?) {
        context.state.delete::<MachineName>(&row.key());
    }
    (access.names, access.serial, access.former_ids) = (Vec::new(), None, Vec::new());
    access.move_to_unit("", &*policy::in_force(context.state)?);
    past::replace_inventory(context.state, &id, None, context.at)
}
