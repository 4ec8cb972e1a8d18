//! Reads the names and OUs of a computer that policy patterns are compared with, leaving out whatever a device could
//! influence. `need::targets` adds the reported names and the users.

use strongroom_values::ids::{MachineId, real_domain};

use crate::computers::inventory::InventoryRecord;
use crate::computers::lookup;
use crate::computers::row::Computer;
use crate::policy::patterns::{PatternTargets, folded, forms, units};
use crate::state::{Rows, StateError};

impl PatternTargets {
    /// The targets that no report of a device can change: the id, the domain and name in the inventory, and the OU.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read_without_reports(rows: &dyn Rows, machine: &MachineId) -> Result<Self, StateError> {
        let (imported, access) = (lookup::inventory(rows, machine)?, lookup::access(rows, machine)?);
        Ok(Self::without_reports(machine, imported.as_ref(), access.as_ref()))
    }

    /// Like [`PatternTargets::read_without_reports`], from rows that are already loaded.
    pub(crate) fn without_reports(
        machine: &MachineId,
        imported: Option<&InventoryRecord>,
        access: Option<&Computer>,
    ) -> Self {
        let (host, id_domain) = machine.parts();
        let mut machine_names = vec![folded(machine.as_str()), folded(host)];
        if let Some(InventoryRecord { description, .. }) = imported {
            if id_domain.is_empty() && !real_domain(&description.domain).is_empty() {
                machine_names.push(folded(&format!("{host}.{}", description.domain)));
            }
            machine_names.extend(forms(&description.name).filter(|name| !name.is_empty()));
        }
        machine_names.dedup();
        Self { machine_names, user_names: Vec::new(), units: units(access.map_or("", |access| &access.unit)) }
    }
}
