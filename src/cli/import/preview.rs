//! What an import has understood of its file. [`changes`](super::changes) compares it with the cluster.

use std::collections::HashMap;

use serde::Serialize;
use strongroom_import::{ImportRecord, ImportRow};
use strongroom_values::ids::{MachineId, UserName};
use strongroom_values::typed::lower;

use super::surprises::{COMPARED_MAX, hash};

/// Most keys, and most machines, that are shown as examples.
const EXAMPLES_MAX: usize = 3;

/// Collects the facts while the file is read.
#[derive(Default)]
pub(super) struct Preview {
    /// Which column or path fills which field.
    pub(super) mapping: Vec<String>,
    keys: Vec<String>,
    machine_rows: Vec<String>,
    /// By the hash of name and serial number.
    machines: HashMap<u64, NamedMachine>,
}

#[derive(Default)]
struct NamedMachine {
    has_key: bool,
    is_retired: bool,
}

/// The facts of a whole file.
#[derive(Serialize)]
pub(super) struct Understood {
    pub(super) mapping: Vec<String>,
    /// The first records, without secrets. Only a dry run has them.
    pub(super) examples: Vec<String>,
    pub(super) machines: usize,
    pub(super) machines_without_key: usize,
    /// The file has keys, or rows that could have one.
    #[serde(skip)]
    pub(super) is_about_keys: bool,
    /// The pairs of a user and a machine.
    pub(super) assignments: usize,
    /// The machines that the file calls retired.
    pub(super) retired: usize,
}

impl Preview {
    pub(super) fn note(&mut self, row: &ImportRow) {
        let line = row.line;
        let (machine, has_key) = match &row.record {
            ImportRecord::Key(key) => {
                let key = &key.deposit;
                if self.keys.len() < EXAMPLES_MAX {
                    let (machine, kind, volume) = (&key.machine, key.kind, &key.volume);
                    let users = listed(key.user.as_slice());
                    self.keys.push(format!("line {line}: {kind} of {machine} {volume}, for {users}"));
                }
                (Some(key.machine.clone()), key.kind.opens_volume())
            }
            ImportRecord::Machine(machine) => {
                if self.machine_rows.len() < EXAMPLES_MAX {
                    let users = listed(&machine.users);
                    self.machine_rows.push(format!("line {line}: computer {}, for {users}", machine.machine));
                }
                (Some(machine.machine.clone()), false)
            }
            // A row of a table of keys that has none.
            ImportRecord::Other => (MachineId::called(&row.label.name).ok(), false),
            ImportRecord::Rejected(_) => return,
        };
        let Some(machine) = machine.filter(|machine| *machine != MachineId::none()) else { return };
        let id = hash(&(lower(machine.parts().0), lower(&row.label.serial)));
        if self.machines.len() < COMPARED_MAX || self.machines.contains_key(&id) {
            let known = self.machines.entry(id).or_default();
            known.has_key |= has_key;
            known.is_retired |= row.notes.is_retired == Some(true);
        }
    }

    pub(super) fn understood(&self, assignments: usize, has_examples: bool) -> Understood {
        let examples = self.keys.iter().chain(&self.machine_rows).filter(|_| has_examples);
        Understood {
            mapping: self.mapping.clone(),
            examples: examples.cloned().collect(),
            machines: self.machines.len(),
            machines_without_key: self.machines.values().filter(|machine| !machine.has_key).count(),
            is_about_keys: !self.keys.is_empty() || self.machine_rows.is_empty(),
            assignments,
            retired: self.machines.values().filter(|machine| machine.is_retired).count(),
        }
    }
}

fn listed(users: &[UserName]) -> String {
    let names: Vec<String> = users.iter().map(ToString::to_string).collect();
    if names.is_empty() { "no user named in this row".to_owned() } else { names.join("; ") }
}
