//! What others say about a machine: a directory, or a list of purchases. It gives a machine a name before its
//! device reports. It says nothing about volumes, counts as no contact, and never replaces what the device
//! reported.

use serde::{Deserialize, Serialize};

use super::reported::MachineReport;
use super::reported::facts::{TEXT_MAX_BYTES, USERS_MAX, check_length, check_text};
use super::reported::words::MachineType;
use crate::state::rows::row;
use crate::values::ids::{Invalid, MachineId, UserName};

/// What a machine is, and its name. An empty text says nothing, nor does [`MachineType::Unknown`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// Its domain.
    pub domain: String,
    /// The name that its users know.
    pub name: String,
    /// The manufacturer.
    pub make: String,
    /// The model.
    pub model: String,
    /// The sort of machine.
    pub machine_type: MachineType,
    /// The operating system and its version.
    pub os: String,
}

impl Description {
    /// The description in a compliance report.
    pub fn of(report: &MachineReport) -> Self {
        let MachineReport { domain, name, make, model, machine_type, os, .. } = report;
        let [domain, name, make, model, os] = [domain, name, make, model, os].map(String::clone);
        Self { domain, name, make, model, machine_type: *machine_type, os }
    }

    /// Fills the gaps of this description from `other`.
    #[must_use]
    pub fn or(self, other: &Self) -> Self {
        let first = |one: String, other: &String| if one.is_empty() { other.clone() } else { one };
        let is_known = self.machine_type != MachineType::Unknown;
        Self {
            domain: first(self.domain, &other.domain),
            name: first(self.name, &other.name),
            make: first(self.make, &other.make),
            model: first(self.model, &other.model),
            machine_type: if is_known { self.machine_type } else { other.machine_type },
            os: first(self.os, &other.os),
        }
    }

    fn check(&self) -> Result<(), Invalid> {
        let Self { domain, name, make, model, machine_type: _, os } = self;
        let texts = [("domain", domain), ("name", name), ("make", make), ("model", model), ("os", os)];
        texts.into_iter().try_for_each(|(field, text)| check_text(field, text, TEXT_MAX_BYTES))
    }
}

/// A machine, as an importer knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedMachine {
    /// The machine.
    pub machine: MachineId,
    /// Its description.
    pub description: Description,
    /// Its users, the one seen last at the end.
    pub users: Vec<UserName>,
}

impl ImportedMachine {
    /// Checks the bounds.
    ///
    /// # Errors
    /// [`Invalid`] naming the field.
    pub fn check(&self) -> Result<(), Invalid> {
        self.description.check()?;
        check_length("users", &self.users, USERS_MAX)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_fields_replace_nothing() {
        let kept = Description {
            domain: "CORP".to_owned(),
            name: "pc-1".to_owned(),
            machine_type: MachineType::Portable,
            ..Description::default()
        };
        assert_eq!(Description::default().or(&kept), kept);
        assert_eq!(kept.clone().or(&Description::default()), kept);
        let newer = Description {
            name: "pc-2".to_owned(),
            model: "Notebook".to_owned(),
            machine_type: MachineType::Desktop,
            ..Description::default()
        };
        let expected = Description { domain: "CORP".to_owned(), ..newer.clone() };
        assert_eq!(newer.or(&kept), expected);
    }
}
