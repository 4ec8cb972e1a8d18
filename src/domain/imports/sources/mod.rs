//! Matches imported rows by their *source ID*: the ID that another system has for a computer. It brings that system's
//! keys to their computer, whichever file is imported first.
//!
//! | source | ID |
//! |---|---|
//! | Microsoft Graph | the GUID of the Entra device |
//! | Fleet | `SERVER-host-fleet-701`. Its replies have only the number, so the export must add the server |
//! | Jamf | `SERVER-computer-jamf-716`, likewise |
//!
//! - A key whose row has no computer is stored under the source ID.
//! - A row that has both the ID and the computer adds the ID to that computer's former ids. If keys have arrived first,
//!   their record is merged into the computer's.
//! - A computer that only imports know is renamed when its GUID appears with a new name. If it has had several GUIDs,
//!   it follows the one with the newest key: the stale devices keep the old name in Entra, and change nothing here. In no other case
//!   does an ID move a key.
//! - Devices with one name and no differing serial numbers are one computer. That gives nobody a key, because ties go by
//!   the device and not by the record.
//!
//! The first imports that state an ID support it. When they are undone, the keys that were matched by the ID move back
//! under it.
//!
//! Each Fleet or Jamf server numbers its computers from 1, and so does a reinstalled server. So every computer keeps
//! the number that it was imported with, and a number that several computers have matches no key.
//!
//! | module | contents |
//! |---|---|
//! | `plan` | what an import does with a row, worked out before anything is committed |
//! | `change` | what a row changes about IDs, names and keys |

mod change;
pub(crate) mod commands;

pub mod plan;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Invalid, KeyId, MachineId};

pub(crate) use self::change::LinkChange;
use crate::computers;
use crate::computers::names::labels::MachineLabel;
use crate::computers::names::{NamedMachine, machines_of_host, resolve};
use crate::keys::KeyRecord;
use crate::state::{Rows, StateError};

/// An imported row that has its source's ID for the computer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SourceLink {
    /// The source ID.
    pub source: MachineId,
    /// The computer's name and serial number in the row.
    pub label: MachineLabel,
    /// The id of the row's key, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<KeyId>,
}

/// What else the row of a [`SourceLink`] says about its device.
#[derive(Debug, Clone, Copy, Default)]
pub struct RowDetails {
    /// It names users.
    pub has_users: bool,
    /// The ID is from a column that scripts also fill with Entra's object ID or Intune's own ID.
    pub has_uncertain_id: bool,
    /// Its user is the one who enrolled the device in Intune, and may have handed it over since.
    pub names_enroller: bool,
}

impl SourceLink {
    /// Checks the form of the id and the bounds.
    ///
    /// # Errors
    /// [`Invalid`] naming the field.
    pub fn check(&self) -> Result<(), Invalid> {
        if !self.source.is_source_id() || self.label.machine.is_stand_in() {
            return Err(Invalid::new("source_id", "the ID that Entra, Fleet or Jamf has for the computer"));
        }
        self.label.machine.check_is_one().and(self.label.check())
    }

    /// The computers that have this row's Fleet or Jamf number; none if its source ID is a GUID.
    fn holders_of_number(&self, rows: &dyn Rows) -> Result<Vec<MachineId>, StateError> {
        if self.source.is_source_number() {
            machines_of_host(rows, self.source.as_str())
        } else {
            Ok(Vec::new())
        }
    }

    /// Whether the row has only the source ID, and neither a name nor a serial number.
    pub(crate) fn lacks_machine(&self) -> bool {
        self.label.serial.is_none() && self.source.has_host_of(&self.label.machine)
    }

    fn stored_key(&self, rows: &dyn Rows) -> Result<Option<KeyRecord>, StateError> {
        Ok(self.key.map(|id| computers::key(rows, id)).transpose()?.flatten())
    }

    /// The known computer that the source ID means now. This may be a record stored under the ID itself.
    fn holder_of_id(&self, rows: &dyn Rows) -> Result<Option<MachineId>, StateError> {
        let holder = resolve(rows, &self.source, "")?;
        Ok((!matches!(holder, NamedMachine::New(_))).then(|| holder.id()))
    }
}

/// Whether `key` is withheld and no device has sent it, as after a salvage.
fn is_withheld(rows: &dyn Rows, key: &KeyRecord) -> Result<bool, StateError> {
    Ok(computers::access(rows, &key.machine)?.is_some_and(|access| access.is_withheld_without_sender(key.id)))
}
