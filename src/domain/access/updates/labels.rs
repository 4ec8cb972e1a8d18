//! Updates a computer's labels: its serial number, the state of its TPM, its OU, and every name that it has had.
//!
//! A serial number distinguishes two computers with the same name. It is never enough to merge two names, because
//! cloned virtual machines and cheap mainboards share serial numbers.

use strongroom_values::ids::{DeviceId, MachineId};
use strongroom_values::typed::is_same_in_lower_case;
use strongroom_values::words::TpmState;

use crate::access::computer::Computer;
use crate::access::records::labels::{MachineLabel, NAMES_MAX, has, is_same};
use crate::access::records::machine_access::MachineAccess;
use crate::policy::document::Policy;
use crate::policy::patterns::{PatternSet, PatternTargets};

impl Computer {
    /// Whether a `label` from `device` would change anything.
    pub fn is_new_label(&self, device: Option<DeviceId>, label: &MachineLabel) -> bool {
        let stated =
            self.usage.of(device).filter(|_| device.is_some()).map(|installation| &installation.serial);
        let is_known_id =
            self.former_ids.iter().chain([&self.machine]).any(|id| id.has_host_of(&label.machine));
        self.row.is_new_label(device, label)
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
            self.usage.entry(device).serial = Some(serial.clone());
        }
        let is_new = self.serial.as_ref().is_none_or(|stored| !is_same(stored, serial));
        if is_import {
            // An inventory may list the serial number of a replaced mainboard for a long time. So once a device has
            // changed the number, imports are ignored until one of them has the new number.
            self.usage.listed_serial.take_if(|_| !is_new);
            return is_new && self.usage.listed_serial.is_none();
        }
        let is_second = self.second_computers().any(|second| second.device == device);
        let replaces = is_new && self.is_authoritative(device) && !is_second;
        if replaces && self.usage.listed_serial.is_none() {
            self.usage.listed_serial = self.serial.clone();
        }
        replaces
    }
}

impl MachineAccess {
    /// Whether a `label` from `device` would change anything.
    pub fn is_new_label(&self, device: Option<DeviceId>, label: &MachineLabel) -> bool {
        let is_new_serial = label.serial.as_ref().is_some_and(|serial| self.accepts_serial(device, serial));
        let is_first_call = device.is_some_and(|id| self.device(id).is_none());
        is_first_call
            || is_new_serial
            || self.accepts_name(device, &label.name)
            || self.accepts_tpm(device, label.tpm)
            || (!label.unit.is_empty() && label.unit != self.unit)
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
    pub(super) fn remember_unit(&mut self, unit: &str) {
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
