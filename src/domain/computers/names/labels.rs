//! *Labels*: the name, serial number, TPM state and OU that a device or an importer gives for a computer, and every
//! name that it has had.
//!
//! A serial number distinguishes two computers with the same name. It is never enough to merge two names, because
//! cloned virtual machines and cheap mainboards share serial numbers.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{DeviceId, Invalid, MachineId};
use strongroom_values::limits::{TEXT_MAX_BYTES, UNIT_MAX_BYTES, check_text};
use strongroom_values::secrets::check_is_none;
use strongroom_values::typed::is_same_in_lower_case;
use strongroom_values::words::TpmState;

use crate::computers::access::Access;
use crate::policy::document::Policy;
use crate::policy::patterns::{PatternSet, PatternTargets};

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

impl Access {
    /// The name of the TPM's state, if a device has reported it.
    pub fn known_tpm(&self) -> Option<&'static str> {
        (self.tpm != TpmState::Unknown).then(|| self.tpm.as_str())
    }

    /// Whether a `label` from `device` would change anything.
    pub fn is_new_label(&self, device: Option<DeviceId>, label: &MachineLabel) -> bool {
        let stated =
            self.installation(device).filter(|_| device.is_some()).map(|installation| &installation.serial);
        let is_known_id =
            self.former_ids.iter().chain([&self.machine]).any(|id| id.has_host_of(&label.machine));
        let is_new_serial = label.serial.as_ref().is_some_and(|serial| self.accepts_serial(device, serial));
        let is_first_call = device.is_some_and(|id| self.device(id).is_none());
        is_first_call
            || is_new_serial
            || self.accepts_name(device, &label.name)
            || self.accepts_tpm(device, label.tpm)
            || (!label.unit.is_empty() && label.unit != self.unit)
            || (device.is_none() && !is_known_id && self.is_called(label.machine.as_str()))
            || (label.serial.is_some() && stated.is_some_and(|stated| *stated != label.serial))
    }

    /// Records the `serial` that `device` or an import states. Returns whether it should replace the computer's.
    pub(crate) fn note_serial(
        &mut self,
        device: Option<DeviceId>,
        serial: &MachineId,
        is_import: bool,
    ) -> bool {
        if device.is_some() {
            self.installation_mut(device).serial = Some(serial.clone());
        }
        let is_new = self.serial.as_ref().is_none_or(|stored| !is_same(stored, serial));
        if is_import {
            // An inventory may list the serial number of a replaced mainboard for a long time. So once a device has
            // changed the number, imports are ignored until one of them has the new number.
            self.listed_serial.take_if(|_| !is_new);
            return is_new && self.listed_serial.is_none();
        }
        let is_second = self.second_computers().any(|second| second.device == device);
        let replaces = is_new && self.is_authoritative(device) && !is_second;
        if replaces && self.listed_serial.is_none() {
            self.listed_serial = self.serial.clone();
        }
        replaces
    }

    /// Whether `tpm` from `device` replaces the stored state.
    pub(crate) fn accepts_tpm(&self, device: Option<DeviceId>, tpm: TpmState) -> bool {
        ![TpmState::Unknown, self.tpm].contains(&tpm) && self.is_authoritative(device)
    }

    /// Whether `serial` from `device` replaces the stored one.
    pub(crate) fn accepts_serial(&self, device: Option<DeviceId>, serial: &MachineId) -> bool {
        match &self.serial {
            None => self.is_authoritative(device),
            Some(stored) => self.is_trusted(device) && !is_same(stored, serial),
        }
    }

    fn accepts_name(&self, device: Option<DeviceId>, name: &str) -> bool {
        self.is_new_name(name) && (self.is_authoritative(device) || !has(&self.claimed_names, name))
    }

    /// Adds a name that a device reports for the computer while the device is not authoritative.
    pub(crate) fn claim_name(&mut self, name: &str) {
        if self.is_new_name(name) && !has(&self.claimed_names, name) {
            self.claimed_names.push(name.to_owned());
        }
    }

    /// Moves the computer to the OU `unit`. If the former OU requires approval, it is remembered, so that an import
    /// cannot lift that requirement by moving the computer.
    pub(crate) fn move_to_unit(&mut self, unit: &str, policy: &Policy) {
        let former = std::mem::replace(&mut self.unit, unit.to_owned());
        if former != unit && policy.guards_unit(&former) {
            self.remember_unit(&former);
        }
    }

    /// Adds a former OU. When the list is full the oldest entries stay, so that repeated moves cannot push them out.
    pub(crate) fn remember_unit(&mut self, unit: &str) {
        if !unit.is_empty() && !has(&self.former_units, unit) && self.former_units.len() < NAMES_MAX {
            self.former_units.push(unit.to_owned());
        }
    }

    /// Adds a name of the computer.
    pub fn note_name(&mut self, name: &str) {
        if self.is_new_name(name) {
            self.names.push(name.to_owned());
        }
    }

    fn is_new_name(&self, name: &str) -> bool {
        !name.is_empty() && !is_same_in_lower_case(self.machine.as_str(), name) && !has(&self.names, name)
    }

    /// Drops the names that exceed the limit, and returns those dropped from `names`. Names that the policy matches are
    /// dropped last, so that a device cannot leave a group by renaming itself many times.
    pub fn bound_names(&mut self, policy: &Policy) -> Vec<String> {
        let patterns = PatternSet::new(policy.patterns());
        drop_excess_names(&mut self.claimed_names, &patterns);
        drop_excess_names(&mut self.names, &patterns)
    }
}

fn drop_excess_names(names: &mut Vec<String>, patterns: &PatternSet) -> Vec<String> {
    let excess = names.len().saturating_sub(NAMES_MAX);
    // Keep the first name, which usually comes from an import.
    let spare =
        names.extract_if(names.len().min(1).., |name| !patterns.matches(&PatternTargets::of_name(name)));
    let mut dropped: Vec<String> = spare.take(excess).collect();
    dropped.extend(names.drain(names.len().min(NAMES_MAX)..));
    dropped
}
