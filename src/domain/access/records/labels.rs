//! *Labels*: the name, serial number, TPM state and OU that a device or an importer gives for a computer.
//! `access::updates::labels` stores them.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Invalid, MachineId};
use strongroom_values::limits::{TEXT_MAX_BYTES, UNIT_MAX_BYTES, check_text};
use strongroom_values::secrets::check_is_none;
use strongroom_values::typed::is_same_in_lower_case;
use strongroom_values::words::TpmState;

use super::machine_access::MachineAccess;

/// Most names that are stored for a computer. A name that the policy matches is the last to be dropped.
pub const NAMES_MAX: usize = 32;

/// The name, serial number and other details that a device or an importer gives for a computer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineLabel {
    /// The computer, as the caller names it.
    pub machine: MachineId,
    /// Its domain, if that is given separately from the name; otherwise empty.
    pub domain: String,
    /// The name that its users know; empty if it has no name besides `machine`.
    pub name: String,
    /// Its serial number.
    pub serial: Option<MachineId>,
    /// The state of its TPM.
    pub tpm: TpmState,
    /// Its organisational unit (OU); may be empty. Only an importer can set it.
    pub unit: String,
}

impl MachineLabel {
    /// Builds a label from a caller's input. A bad label must not cause a key to be refused, so a placeholder serial
    /// number and an unusable name are left out.
    pub fn read(machine: MachineId, domain: &str, name: &str, serial: &str) -> Self {
        let is_usable = check_text("name", name, TEXT_MAX_BYTES).and(check_is_none("name", name)).is_ok();
        let name = if is_usable { name.trim() } else { "" };
        Self {
            machine,
            domain: domain.to_owned(),
            name: name.to_owned(),
            serial: MachineId::of_serial(serial),
            tpm: TpmState::Unknown,
            unit: String::new(),
        }
    }

    /// This label, with the path of an OU.
    #[must_use]
    pub fn in_unit(self, path: &str) -> Self {
        Self { unit: usable_unit(path).to_owned(), ..self }
    }

    /// Whether the label says nothing beyond the computer's id.
    pub fn is_blank(&self) -> bool {
        self.name.is_empty() && self.unit.is_empty() && self.serial.is_none() && self.tpm == TpmState::Unknown
    }

    /// Checks the bounds.
    ///
    /// # Errors
    /// [`Invalid`] naming the field.
    pub fn check(&self) -> Result<(), Invalid> {
        check_text("unit", &self.unit, UNIT_MAX_BYTES)?;
        check_text("domain", &self.domain, TEXT_MAX_BYTES).and(check_text("name", &self.name, TEXT_MAX_BYTES))
    }
}

impl MachineAccess {
    /// The name of the TPM's state, if a device has reported it.
    pub fn known_tpm(&self) -> Option<&'static str> {
        (self.tpm != TpmState::Unknown).then(|| self.tpm.as_str())
    }
}

/// The OU `path` as it is stored. If the path is too long or not valid, this is the nearest parent OU that can be
/// stored.
pub fn usable_unit(path: &str) -> &str {
    let mut unit = path.trim().trim_matches('/');
    if unit.len() > UNIT_MAX_BYTES {
        let last_slash = unit.as_bytes()[..=UNIT_MAX_BYTES].iter().rposition(|byte| *byte == b'/');
        unit = &unit[..last_slash.unwrap_or(0)];
    }
    while check_text("unit", unit, UNIT_MAX_BYTES).and(check_is_none("unit", unit)).is_err() {
        unit = unit.rsplit_once('/').map_or("", |(parent, _)| parent);
    }
    unit
}

/// Whether `names` contains `name`, ignoring case.
pub(crate) fn has(names: &[String], name: &str) -> bool {
    names.iter().any(|listed| is_same_in_lower_case(listed, name))
}

/// Whether two ids are equal, ignoring case.
pub(crate) fn is_same(one: &MachineId, other: &MachineId) -> bool {
    is_same_in_lower_case(one.as_str(), other.as_str())
}
