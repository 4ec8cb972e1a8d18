//! What others say about a machine: a directory, or a list of purchases. It gives a machine a name before its
//! device reports. It says nothing about volumes, counts as no contact, and never replaces what the device
//! reported.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::MachineId;
use strongroom_values::inventory::Description;

use super::reported::MachineReport;
use crate::state::rows::row;

impl From<&MachineReport> for Description {
    fn from(report: &MachineReport) -> Self {
        let MachineReport { domain, name, make, model, machine_type, os, .. } = report;
        let [domain, name, make, model, os] = [domain, name, make, model, os].map(String::clone);
        Self { domain, name, make, model, machine_type: *machine_type, os }
    }
}

/// The stored description of a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryRecord {
    /// The machine.
    pub machine: MachineId,
    /// The newest value that an import gave for each field.
    pub description: Description,
}

row!(InventoryRecord, Inventory, |record| record.machine.row_key(), of machine);
