//! The machines of a file, by the number or id by which keys refer to them.

use std::collections::HashMap;

use strongroom_domain::values::ids::Invalid;

/// Most references that are remembered.
const REFERENCES_MAX: usize = 1_000_000;

/// A machine that keys may refer to.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct ReferredMachine {
    pub(super) machine: String,
    pub(super) user: String,
    pub(super) serial: String,
    pub(super) is_retired: Option<bool>,
}

/// Machines by their references.
pub(super) struct MachineIndex {
    /// `None` for a reference that two machines share.
    machines: HashMap<String, Option<ReferredMachine>>,
    capacity: usize,
    /// The index covers the whole file, so that a reference with two machines is ambiguous. Otherwise the
    /// later machine counts, as in several exports one after the other.
    is_whole: bool,
}

impl MachineIndex {
    /// An empty index, for machines as they are read.
    pub(super) fn new() -> Self {
        Self { machines: HashMap::new(), capacity: REFERENCES_MAX, is_whole: false }
    }

    /// An empty index, for all machines of a file.
    pub(super) fn of_whole_file() -> Self {
        Self { is_whole: true, ..Self::new() }
    }

    pub(super) fn contains(&self, reference: &str) -> bool {
        self.machines.contains_key(reference)
    }

    /// The machine with this reference, if there is one.
    ///
    /// # Errors
    /// [`Invalid`] if there are two.
    pub(super) fn machine(&self, reference: &str) -> Result<Option<&ReferredMachine>, Invalid> {
        match self.machines.get(reference) {
            None => Ok(None),
            Some(Some(machine)) => Ok(Some(machine)),
            Some(None) => {
                let expected =
                    "one machine with this reference in the file, not two: import each export separately";
                Err(Invalid::new("machine", expected))
            }
        }
    }

    /// Adds a machine. A full index takes no new reference, but still notices that a known one is ambiguous.
    pub(super) fn add(&mut self, reference: String, machine: ReferredMachine) {
        let is_full = self.machines.len() >= self.capacity;
        match self.machines.get_mut(&reference) {
            Some(known) if self.is_whole && known.as_ref() != Some(&machine) => *known = None,
            Some(known) => *known = Some(machine),
            None if is_full => {}
            None => {
                self.machines.insert(reference, Some(machine));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(machine: &str) -> ReferredMachine {
        ReferredMachine {
            machine: machine.to_owned(),
            user: String::new(),
            serial: String::new(),
            is_retired: None,
        }
    }

    #[test]
    fn a_full_index_takes_no_new_reference_and_keeps_those_it_has_up_to_date() {
        for is_whole in [true, false] {
            let mut index = MachineIndex { capacity: 1, is_whole, ..MachineIndex::new() };
            for (reference, machine) in [("1", "PC-1"), ("2", "PC-2"), ("1", "PC-1")] {
                index.add(reference.to_owned(), named(machine));
            }
            assert_eq!(index.machine("1").unwrap(), Some(&named("PC-1")));
            assert!(!index.contains("2"));
            // Twice: an ambiguous reference stays ambiguous.
            for _ in 0..2 {
                index.add("1".to_owned(), named("PC-3"));
                match index.machine("1") {
                    Ok(machine) => assert!(!is_whole && machine == Some(&named("PC-3"))),
                    Err(invalid) => assert!(is_whole, "{invalid}"),
                }
            }
        }
    }
}
