//! Decides from the whole file whether a machine is retired. A computer that was set up again leaves a
//! deleted or disabled record of its name behind, and the keys in a directory do not say whether their
//! computer is disabled. In a pipe only the earlier records count.

use std::collections::HashMap;

use strongroom_values::ids::MachineId;
use strongroom_values::typed::lower;

use super::{ImportFormat, ImportRecord, ImportRow};

/// Most machines that are remembered.
const MACHINES_MAX: usize = 1_000_000;

/// What the records of a file say about their machines.
pub(super) struct RetiredMachines {
    format: ImportFormat,
    /// For each machine, whether every record that says so calls it retired.
    is_retired: HashMap<String, bool>,
}

impl RetiredMachines {
    pub(super) fn new(format: ImportFormat) -> Self {
        Self { format, is_retired: HashMap::new() }
    }

    /// Whether another record can overrule what this one says.
    fn depends_on_others(&self, row: &ImportRow) -> bool {
        match row.notes.is_retired {
            Some(false) => self.format == ImportFormat::Ldif && matches!(row.record, ImportRecord::Key(_)),
            is_retired => is_retired.is_some(),
        }
    }

    pub(super) fn learn(&mut self, row: &ImportRow) {
        let Some(is_retired) = row.notes.is_retired else { return };
        // The keys of a directory follow their computer.
        if self.format == ImportFormat::Ldif && matches!(row.record, ImportRecord::Key(_)) {
            return;
        }
        let Some(machine) = machine_of(row) else { return };
        if self.is_retired.len() < MACHINES_MAX || self.is_retired.contains_key(&machine) {
            *self.is_retired.entry(machine).or_insert(true) &= is_retired;
        }
    }

    pub(super) fn correct(&self, row: &mut ImportRow) {
        if self.depends_on_others(row)
            && let Some(is_retired) = machine_of(row).and_then(|machine| self.is_retired.get(&machine))
        {
            row.notes.is_retired = Some(*is_retired);
        }
    }
}

/// Different domains or serial numbers make different machines.
fn machine_of(row: &ImportRow) -> Option<String> {
    let (machine, domain) = match &row.record {
        ImportRecord::Key(key) => (&key.deposit.machine, &key.machine_domain),
        ImportRecord::Machine(machine) => (&machine.machine, &machine.description.domain),
        ImportRecord::Other | ImportRecord::Rejected(_) => return None,
    };
    (*machine != MachineId::none()).then(|| lower(&format!("{machine}\n{domain}\n{}", row.label.serial)))
}
