//! Finds the computer that an imported row means by its name and serial number. A serial number tells two computers
//! with the same name apart. It alone never joins two names, because cloned virtual machines and cheap mainboards share
//! serial numbers.

use strongroom_values::ids::MachineId;

use crate::computers::devices::enrolled::devices_of;
use crate::computers::names::labels::{MachineLabel, is_same};
use crate::computers::names::{MachineName, NamedMachine, domain_of, is_same_domain, resolve};
use crate::computers::{self, Access, first_keys_of};
use crate::policy;
use crate::state::{Rows, StateError};

impl MachineLabel {
    /// This label, with the leading zeros that a spreadsheet has dropped from its serial number. Otherwise `12345`
    /// would create a second computer beside the one with `0012345`.
    pub fn with_lost_zeros(self, rows: &dyn Rows) -> Result<Self, StateError> {
        let is_number = |serial: &&MachineId| serial.as_str().bytes().all(|byte| byte.is_ascii_digit());
        let Some(stated) = self.serial.as_ref().filter(is_number) else { return Ok(self) };
        let id = resolve(rows, &self.machine, &self.domain)?.id();
        let stored = computers::access(rows, &id)?.and_then(|access| access.serial);
        let stored = stored.filter(|stored| {
            stored.as_str().trim_start_matches('0') == stated.as_str().trim_start_matches('0')
        });
        Ok(Self { serial: stored.or(self.serial), ..self })
    }

    /// The computer that an importer means by this label. If the name belongs to a computer with another serial number,
    /// the label means a second computer, whose id is its serial number.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn place(&self, rows: &dyn Rows) -> Result<NamedMachine, StateError> {
        let named = resolve(rows, &self.machine, &self.domain)?;
        let Some(serial) = &self.serial else { return Ok(named) };
        let is_new = matches!(named, NamedMachine::New(_));
        if let Some(renamed) = self.renamed_machine(rows)? {
            return Ok(NamedMachine::Known(renamed));
        }
        if !is_new {
            let id = named.clone().id();
            let known = computers::machine(rows, &id)?;
            let has_serial = |computer: &Access| {
                computer.serial.as_ref().is_none_or(|stored| is_same(stored, serial))
                    || computer.listed_serial.as_ref().is_some_and(|old| is_same(old, serial))
            };
            if known.is_none_or(|known| has_serial(&known.access)) {
                return Ok(named);
            }
        }
        match resolve(rows, serial, "")? {
            NamedMachine::Known(id) if is_same(&id, serial) => Ok(NamedMachine::Known(id)),
            _ if is_new => Ok(named),
            free @ NamedMachine::New(_) => Ok(free),
            // A computer with another name has this serial number too.
            _ => resolve(rows, &serial.joined_to(self.machine.parts().0), ""),
        }
    }

    /// The computer whose authoritative device now reports this label's name, if it has the label's serial number too.
    /// A serial number that the device has changed does not count: a device that could choose both could attract the
    /// keys of any computer that is not imported yet.
    ///
    /// The name must mean no other computer, except an empty record that an import created before the device reported
    /// its new name.
    pub(crate) fn renamed_machine(&self, rows: &dyn Rows) -> Result<Option<MachineId>, StateError> {
        let (host, domain) = self.machine.parts();
        let domain = if domain.is_empty() { &self.domain } else { domain };
        for id in MachineName::machines(rows, host, true)? {
            let Some(computer) = computers::access(rows, &id)? else { continue };
            let serials =
                computer.listed_serial.as_ref().or(computer.serial.as_ref()).zip(self.serial.as_ref());
            let stored_domain = domain_of(rows, &id)?;
            if serials.is_some_and(|(stored, stated)| is_same(stored, stated))
                && computer.is_called(host)
                && (stored_domain.is_empty()
                    || domain.is_empty()
                    || is_same_domain(&policy::in_force(rows)?.domains, &stored_domain, domain))
                && self.is_name_free(rows, &id)?
            {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }

    /// Whether the label's name means no computer, or only an empty second record of the computer `renamed`.
    fn is_name_free(&self, rows: &dyn Rows, renamed: &MachineId) -> Result<bool, StateError> {
        let id = resolve(rows, &self.machine, &self.domain)?.id();
        let serial = computers::access(rows, &id)?.and_then(|access| access.serial);
        Ok(id != *renamed
            && serial.zip(self.serial.as_ref()).is_none_or(|(stored, stated)| is_same(&stored, stated))
            && computers::last_contact(rows, &id)?.is_none()
            && first_keys_of(rows, &id, 1)?.is_empty()
            && devices_of(rows, &id)?.is_empty())
    }
}
