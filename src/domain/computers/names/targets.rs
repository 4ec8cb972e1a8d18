//! Reads the names and OUs of a computer that policy patterns are compared with, leaving out whatever a device could
//! influence. `need::targets` adds the reported names and the users.

use strongroom_values::ids::{MachineId, real_domain};
use strongroom_values::inventory::Description;

use crate::computers::{Computer, lookup};
use crate::policy::patterns::{PatternTargets, folded, forms, units};
use crate::state::{Rows, StateError};

impl PatternTargets {
    /// The [targets](Computer::targets) of the computer `id`, which may be unknown.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read_without_reports(rows: &dyn Rows, id: &MachineId) -> Result<Self, StateError> {
        let computer = lookup::machine(rows, id)?;
        Ok(computer.map_or_else(|| Self::without_reports(id, None, ""), |computer| computer.targets()))
    }

    /// The targets of a computer with this id, description and OU.
    pub(crate) fn without_reports(machine: &MachineId, imported: Option<&Description>, unit: &str) -> Self {
        let (host, id_domain) = machine.parts();
        let mut machine_names = vec![folded(machine.as_str()), folded(host)];
        if let Some(description) = imported {
            if id_domain.is_empty() && !real_domain(&description.domain).is_empty() {
                machine_names.push(folded(&format!("{host}.{}", description.domain)));
            }
            machine_names.extend(forms(&description.name).filter(|name| !name.is_empty()));
        }
        machine_names.dedup();
        Self { machine_names, user_names: Vec::new(), units: units(unit) }
    }
}

impl Computer {
    /// The targets that no report of a device can change: the id, the domain and name in the inventory, and the OU.
    pub fn targets(&self) -> PatternTargets {
        PatternTargets::without_reports(&self.id, self.inventory.as_ref(), &self.access.unit)
    }

    /// The names among those targets.
    pub(crate) fn grouped_names(&self) -> Vec<String> {
        self.targets().machine_names
    }
}
