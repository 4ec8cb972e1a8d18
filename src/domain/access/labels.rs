//! The serial number of a machine, the state of its TPM, its organisational unit, and every name that it has had.
//!
//! A serial number tells two machines of one name apart. It alone never joins two names: cloned virtual machines and cheap
//! boards share their serial numbers.

use serde::{Deserialize, Serialize};

use super::enrolment::devices_of;
use super::names::{CALLED_MAX, MachineName, NamedMachine, domain_of, is_same_domain, names_of, resolve};
use super::rights::Rights;
use super::usage::Usage;
use super::{MachineAccess, lookup};
use crate::keys::rotation::first_keys_of;
use crate::machines;
use crate::machines::reported::facts::{TEXT_MAX_BYTES, check_text};
use crate::machines::reported::words::TpmState;
use crate::mutation::Mutation;
use crate::policy::document::Policy;
use crate::policy::patterns::{self, PatternSet, PatternTargets};
pub use crate::released::paths::access::of_labels::*;
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, StateError};
use crate::values::ids::{DeviceId, Invalid, MachineId};
use crate::values::secrets::check_is_none;
use crate::values::typed::lower;

/// Most names that are kept of a machine. A name that the policy matches is the last to be dropped.
pub const NAMES_MAX: usize = 32;

/// The name, serial number and other details that a device or an importer gives for a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineLabel {
    /// The machine, as the caller names it.
    pub machine: MachineId,
    /// Its domain, if that is given apart from the name; otherwise empty.
    pub domain: String,
    /// The name that its users know; empty if there is no other.
    pub name: String,
    /// Its serial number.
    pub serial: Option<MachineId>,
    /// The state of its TPM.
    pub tpm: TpmState,
    /// Its organisational unit; may be empty. It counts only from an importer.
    pub unit: String,
}

impl MachineLabel {
    /// Reads a label. A bad label must not cause a key to be refused, so a placeholder serial number and an unusable
    /// name are left out.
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

    /// This label, with the path of an organisational unit.
    #[must_use]
    pub fn in_unit(self, path: &str) -> Self {
        Self { unit: usable_unit(path).to_owned(), ..self }
    }

    /// Whether it says nothing beyond the machine's id.
    pub fn is_blank(&self) -> bool {
        self.name.is_empty() && self.unit.is_empty() && self.serial.is_none() && self.tpm == TpmState::Unknown
    }

    /// Checks the bounds.
    ///
    /// # Errors
    /// [`Invalid`] naming the field.
    pub fn check(&self) -> Result<(), Invalid> {
        check_text("unit", &self.unit, patterns::UNIT_MAX_BYTES)?;
        check_text("domain", &self.domain, TEXT_MAX_BYTES).and(check_text("name", &self.name, TEXT_MAX_BYTES))
    }

    /// This label, with the leading zeros that a spreadsheet has dropped from its serial number. It would make a second machine.
    #[doc(hidden)]
    pub fn with_lost_zeros<R: Rows>(self, rows: &R) -> Result<Self, StateError> {
        let is_number = |serial: &&MachineId| serial.as_str().bytes().all(|byte| byte.is_ascii_digit());
        let Some(stated) = self.serial.as_ref().filter(is_number) else { return Ok(self) };
        let id = resolve(rows, &self.machine, &self.domain)?.id();
        let known = lookup::access(rows, &id)?.and_then(|access| access.serial);
        let known = known.filter(|known| {
            known.as_str().trim_start_matches('0') == stated.as_str().trim_start_matches('0')
        });
        Ok(Self { serial: known.or(self.serial), ..self })
    }

    /// The machine that an importer means by this label. If the name is that of a machine with another serial number,
    /// it is a second machine, whose id is its serial number.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn place<R: Rows>(&self, rows: &R) -> Result<NamedMachine, StateError> {
        let named = resolve(rows, &self.machine, &self.domain)?;
        let Some(serial) = self.serial.as_ref().filter(|_| !Mutation::IgnoreSerials.is_active()) else {
            return Ok(named);
        };
        let is_new = matches!(named, NamedMachine::New(_));
        if let Some(renamed) = self.renamed_machine(rows)? {
            return Ok(NamedMachine::Known(renamed));
        }
        if !is_new {
            let id = named.clone().id();
            let known = lookup::access(rows, &id)?.and_then(|access| access.serial);
            let listed = || {
                Ok::<_, StateError>(Usage::read(rows, &id.row_key())?.and_then(|usage| usage.listed_serial))
            };
            if known.is_none_or(|known| is_same(&known, serial))
                || listed()?.is_some_and(|old| is_same(&old, serial))
            {
                return Ok(named);
            }
        }
        match resolve(rows, serial, "")? {
            NamedMachine::Known(id) if is_same(&id, serial) => Ok(NamedMachine::Known(id)),
            _ if is_new => Ok(named),
            free @ NamedMachine::New(_) => Ok(free),
            // A machine of another name has this serial number too.
            _ => resolve(rows, &serial.joined_to(self.machine.parts().0), ""),
        }
    }

    /// The machine whose believed device has taken this label's name, if it has this serial number too. A serial number that the
    /// device has changed does not count: with both, any device could draw the keys of a computer that is not imported yet.
    ///
    /// The name must mean no other machine, or one that an import has made before the device told of its new name.
    pub(crate) fn renamed_machine<R: Rows>(&self, rows: &R) -> Result<Option<MachineId>, StateError> {
        let (host, domain) = self.machine.parts();
        let domain = if domain.is_empty() { &self.domain } else { domain };
        let told: Vec<MachineName> = rows.rows(&MachineName::prefix(host, true), None, CALLED_MAX)?;
        for id in told.into_iter().map(|row| row.machine) {
            let Some((access, usage)) = lookup::access(rows, &id)?.zip(Usage::read(rows, &id.row_key())?)
            else {
                continue;
            };
            let rights = Rights::of(rows, access, Some(usage))?;
            let serials =
                rights.usage.listed_serial.as_ref().or(rights.serial.as_ref()).zip(self.serial.as_ref());
            let own = domain_of(rows, &id)?;
            if serials.is_some_and(|(known, stated)| is_same(known, stated))
                && rights.is_called(host)
                && (own.is_empty()
                    || domain.is_empty()
                    || is_same_domain(&crate::policy::lookup::policy(rows)?.domains, &own, domain))
                && !Mutation::SplitRenamedMachines.is_active()
                && self.is_unused(rows, &id)?
            {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }

    /// Whether the name means no machine, or an empty record of this computer beside `renamed`.
    fn is_unused<R: Rows>(&self, rows: &R, renamed: &MachineId) -> Result<bool, StateError> {
        let id = resolve(rows, &self.machine, &self.domain)?.id();
        let serial = lookup::access(rows, &id)?.and_then(|access| access.serial);
        Ok(id != *renamed
            && serial.zip(self.serial.as_ref()).is_none_or(|(known, stated)| is_same(&known, stated))
            && machines::lookup::last_contact(rows, &id)?.is_none()
            && first_keys_of(rows, &id, 1)?.is_empty()
            && devices_of(rows, &id)?.is_empty())
    }
}

impl Rights {
    /// Whether a `label` from `device` would change anything.
    pub fn is_new_label(&self, device: Option<DeviceId>, label: &MachineLabel) -> bool {
        let stated = self.usage.of(device).filter(|_| device.is_some()).map(|own| &own.serial);
        let is_own_name =
            self.former_ids.iter().chain([&self.machine]).any(|id| id.has_host_of(&label.machine));
        self.released.is_new_label(device, label)
            || (device.is_none() && !is_own_name && self.is_called(label.machine.as_str()))
            || (label.serial.is_some() && stated.is_some_and(|stated| *stated != label.serial))
    }

    /// Notes the `serial` that `device` or an import states. Returns whether it replaces the machine's.
    pub(crate) fn note_serial(
        &mut self,
        device: Option<DeviceId>,
        serial: &MachineId,
        is_import: bool,
    ) -> bool {
        if self.is_by_name {
            return self.accepts_serial(device, serial);
        }
        if device.is_some() {
            self.usage.entry(device).serial = Some(serial.clone());
        }
        let is_new = self.serial.as_ref().is_none_or(|known| !is_same(known, serial));
        if is_import {
            // An inventory may have the old mainboard for a long time.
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

    /// The name of the TPM's state, if a device has reported it.
    pub fn known_tpm(&self) -> Option<&'static str> {
        (self.tpm != TpmState::Unknown).then(|| self.tpm.as_str())
    }

    /// Whether `tpm` from `device` replaces the stored state.
    pub(crate) fn accepts_tpm(&self, device: Option<DeviceId>, tpm: TpmState) -> bool {
        ![TpmState::Unknown, self.tpm].contains(&tpm) && self.is_authoritative(device)
    }

    /// Whether `serial` from `device` replaces the stored one.
    pub(crate) fn accepts_serial(&self, device: Option<DeviceId>, serial: &MachineId) -> bool {
        match &self.serial {
            None => self.is_authoritative(device),
            Some(known) => self.is_trusted(device) && !is_same(known, serial),
        }
    }

    fn accepts_name(&self, device: Option<DeviceId>, name: &str) -> bool {
        self.is_new_name(name) && (self.is_authoritative(device) || !has(&self.claimed_names, name))
    }

    /// Adds a name that a device gives the machine while it is not authoritative.
    pub(crate) fn claim_name(&mut self, name: &str) {
        if self.is_new_name(name) && !has(&self.claimed_names, name) {
            self.claimed_names.push(name.to_owned());
        }
    }

    /// Moves the machine to `unit`. A former unit that needs approvals is remembered, so that an import cannot lift
    /// that rule.
    pub(crate) fn move_to(&mut self, unit: &str, policy: &Policy) {
        let former = std::mem::replace(&mut self.unit, unit.to_owned());
        if former != unit && policy.guards_unit(&former) {
            self.remember_unit(&former);
        }
    }

    /// Adds a former unit. The oldest ones stay, so that no series of moves can push them out.
    pub(super) fn remember_unit(&mut self, unit: &str) {
        if !unit.is_empty() && !has(&self.former_units, unit) && self.former_units.len() < NAMES_MAX {
            self.former_units.push(unit.to_owned());
        }
    }

    /// Adds a name of the machine.
    pub(crate) fn note_name(&mut self, name: &str) {
        if Mutation::ForgetFormerNames.is_active() && !name.is_empty() {
            self.names.clear();
        }
        if self.is_new_name(name) {
            self.names.push(name.to_owned());
        }
    }

    fn is_new_name(&self, name: &str) -> bool {
        !name.is_empty() && lower(self.machine.as_str()) != lower(name) && !has(&self.names, name)
    }

    /// Drops names beyond the bound, and returns them. A device cannot leave a group by renaming itself often.
    pub(crate) fn bound_names(&mut self, policy: &Policy) -> Vec<String> {
        let listed = PatternSet::new(policy.patterns());
        bound(&mut self.claimed_names, &listed);
        bound(&mut self.names, &listed)
    }

    /// Every name that the machine has or had, and its serial number.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn all_names<R: Rows>(&self, rows: &R) -> Result<Vec<String>, StateError> {
        let own = names_of(rows, &self.machine)?.into_iter().map(String::from);
        let mut names: Vec<String> = Vec::new();
        for name in own.chain(self.names.iter().cloned()).chain(self.serial.clone().map(String::from)) {
            if !has(&names, &name) {
                names.push(name);
            }
        }
        Ok(names)
    }
}

/// The path of a unit. If the path is too long or cannot be stored, this returns the nearest parent that can.
pub fn usable_unit(path: &str) -> &str {
    let mut unit = path.trim().trim_matches('/');
    if unit.len() > patterns::UNIT_MAX_BYTES {
        let last = unit.as_bytes()[..=patterns::UNIT_MAX_BYTES].iter().rposition(|byte| *byte == b'/');
        unit = &unit[..last.unwrap_or(0)];
    }
    while check_text("unit", unit, patterns::UNIT_MAX_BYTES).and(check_is_none("unit", unit)).is_err() {
        unit = unit.rsplit_once('/').map_or("", |(above, _)| above);
    }
    unit
}

fn bound(names: &mut Vec<String>, listed: &PatternSet) -> Vec<String> {
    let excess = names.len().saturating_sub(NAMES_MAX);
    // The first name is most often that of an import.
    let spare =
        names.extract_if(names.len().min(1).., |name| !listed.matches(&PatternTargets::of_name(name)));
    let mut dropped: Vec<String> = spare.take(excess).collect();
    dropped.extend(names.drain(names.len().min(NAMES_MAX)..));
    dropped
}

fn has(names: &[String], name: &str) -> bool {
    names.iter().any(|known| lower(known) == lower(name))
}

fn is_same(one: &MachineId, other: &MachineId) -> bool {
    lower(one.as_str()) == lower(other.as_str())
}
