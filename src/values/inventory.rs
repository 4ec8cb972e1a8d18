//! A machine as a directory or a list of purchases describes it.

use serde::{Deserialize, Serialize};

use crate::ids::{Invalid, MachineId, UserName};
use crate::limits::{TEXT_MAX_BYTES, USERS_MAX, check_length, check_text};
use crate::words::MachineType;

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
