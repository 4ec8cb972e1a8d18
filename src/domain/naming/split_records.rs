//! Finds the two records of a computer that was renamed after its enrolment.
//!
//! Its agent keeps the name of its certificate, and only reports the new one. An import without serial numbers then adds a
//! second record under the new name. A device can report any name, so the records are never joined automatically: the search
//! lists both, and an officer decides.

use strongroom_values::ids::{KeyId, MachineId};
use strongroom_values::typed::lower;

use crate::computers::devices::enrolled::devices_of;
use crate::computers::names::{MachineName, NamedMachine, domain_of, resolve};
use crate::computers::{access, compliance, first_keys_of};
use crate::state::{Rows, StateError};

/// Most keys of the new record that are compared with the report.
const COMPARED_KEYS_MAX: usize = 64;

/// Two records that are probably one computer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SplitRecord {
    /// The record to which the agent reports.
    pub old: MachineId,
    /// The record with the name that the agent reports. It has no agent of its own.
    pub new: MachineId,
}

impl SplitRecord {
    /// The pair that `id` belongs to, as either of the two.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn find(rows: &dyn Rows, id: &MachineId) -> Result<Option<Self>, StateError> {
        match Self::with_old(rows, id)? {
            None => Self::with_new(rows, id),
            found => Ok(found),
        }
    }

    /// The pair in which `new` is the record with the new name.
    pub(crate) fn with_new(rows: &dyn Rows, new: &MachineId) -> Result<Option<Self>, StateError> {
        for reported in MachineName::machines(rows, new.parts().0, true)? {
            if let Some(pair) = Self::with_old(rows, &reported)?.filter(|pair| pair.new == *new) {
                return Ok(Some(pair));
            }
        }
        Ok(None)
    }

    fn with_old(rows: &dyn Rows, old: &MachineId) -> Result<Option<Self>, StateError> {
        let Some(report) = compliance(rows, old)?.map(|record| record.report) else { return Ok(None) };
        let name = MachineId::called(&report.name).ok();
        let Some(name) = name.filter(|name| !name.has_host_of(old)) else { return Ok(None) };
        let (NamedMachine::Known(new) | NamedMachine::OfNewDomain(new)) =
            resolve(rows, &name, &domain_of(rows, old)?)?
        else {
            return Ok(None);
        };
        let both = [access(rows, old)?, access(rows, &new)?];
        // Imported keys that the agent does not have may be those of the computer that had the name before.
        let keys = first_keys_of(rows, &new, COMPARED_KEYS_MAX)?;
        let is_on_a_drive = |key: KeyId| report.volumes.iter().any(|volume| volume.lists(key));
        let serials = both.each_ref().map(|access| Some(lower(access.as_ref()?.serial.as_ref()?.as_str())));
        let is_another_computer = matches!(serials, [Some(one), Some(other)] if one != other)
            || !(keys.is_empty() || keys.iter().any(|key| is_on_a_drive(key.id)))
            || compliance(rows, &new)?.is_some()
            || !devices_of(rows, &new)?.is_empty();
        let is_retired = both.iter().flatten().any(|access| access.life.retirement().is_some());
        Ok((!is_another_computer && !is_retired).then(|| Self { old: old.clone(), new }))
    }
}
