//! The id that another system has for a machine. It joins that system's keys to their machine, whichever file comes first.
//!
//! | source | id |
//! |---|---|
//! | Microsoft Graph | the GUID of the device |
//! | Fleet | `SERVER-host-fleet-701`. Its replies have only the number, so the export must add the server |
//! | Jamf | `SERVER-computer-jamf-716`, likewise |
//!
//! A key without its machine is stored under that id.
//! A row that has both the id and the machine makes the id one of that machine's former ids. If keys have come first, their
//! machine joins it. A machine that only imports know follows its GUID to a new name. Otherwise the id moves no key.
//! If it has had several GUIDs, it follows the newest. The stale devices keep the old name in Entra, and change nothing here.
//! A device whose name another device has brought in an earlier file is that machine if it is newer, or shares its serial number
//! or a key. Otherwise it is a machine of its own, under its GUID.
//! Wherever its keys are, the [listings](super::listings) keep them from the other's users.
//!
//! An id rests on the first imports that have stated it. When those are undone, the keys that came by it go back to it.
//!
//! Each server of Fleet or Jamf counts from 1, and so does one that is installed again. So every machine that has come with a
//! number keeps it, and a number that several have joins no key.

mod change;
pub(crate) mod facts;
pub(crate) mod plan;

pub(crate) use self::change::LinkChange;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::access::credentials::enrolment::devices_of;
use crate::access::names::{NamedMachine, machines_of_host, resolve};
use crate::access::records::guesses::{Evidence, Guess};
use crate::access::records::labels::MachineLabel;
use crate::access::records::lookup;
use crate::access::records::renames::Renames;
use crate::access::records::usage::Usage;
use crate::keys::{self, KeyRecord};
use crate::machines;
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, StateError};
use crate::values::ids::{Invalid, KeyId, MachineId, RequestId, Timestamp, UserName};

/// A row of an import that has its source's id of the machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SourceLink {
    /// That id.
    pub source: MachineId,
    /// What else the row calls the machine.
    pub label: MachineLabel,
    /// The id of the row's key, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<KeyId>,
    /// The file has another device of this name with other users, so it has stored the key under `source`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_apart: bool,
}

/// What else the row of a [`SourceLink`] and its file say about the device.
#[derive(Debug, Default)]
pub struct RowDetails {
    /// The file has other devices of that name, with the same users.
    pub shares_name: bool,
    /// The file gives the name to another device, so the id joins nothing.
    pub is_replaced: bool,
    /// When the device was enrolled, or made its newest key.
    pub seen_at: Option<Timestamp>,
    /// The users in the row.
    pub users: Vec<UserName>,
    /// The ID is from a column that scripts also fill with Entra's object ID or Intune's own ID.
    pub has_uncertain_id: bool,
    /// The user in the row is the one who enrolled the device in Intune, and may have handed it over since.
    pub names_enroller: bool,
    /// The file names a better user than the one who enrolled the device.
    pub overrules_enroller: bool,
}

impl SourceLink {
    /// Checks the form of the id and the bounds.
    ///
    /// # Errors
    /// [`Invalid`] naming the field.
    pub fn check(&self) -> Result<(), Invalid> {
        if !(self.is_apart || self.source.is_source_id()) || self.label.machine.is_stand_in() {
            return Err(Invalid::new("source_id", "it must be the id of a machine of Entra, Fleet or Jamf"));
        }
        self.label.machine.check_is_one().and(self.label.check())
    }

    /// The machines that have the number of this row; none if its id is a GUID.
    fn holders_of_number<R: Rows>(&self, rows: &R) -> Result<Vec<MachineId>, StateError> {
        if self.source.is_source_number() {
            machines_of_host(rows, self.source.as_str())
        } else {
            Ok(Vec::new())
        }
    }

    /// Whether the row says what `guess` does, which is one of `renames`. Any name of the record will do, unless an import has guessed one.
    pub(crate) fn says(&self, guess: &Guess, renames: &Renames) -> bool {
        let has_sure_names =
            renames.guesses.iter().all(|own| own.evidence == Evidence::Row || !own.is_open());
        !self.is_apart
            && (guess.is_supported_by_row(&self.label.machine, &self.source)
                || (has_sure_names && !self.lacks_machine() && guess.is_of_label(&self.source)))
    }

    pub(crate) fn lacks_machine(&self) -> bool {
        self.label.serial.is_none() && self.source.has_host_of(&self.label.machine)
    }

    fn stored_key<R: Rows>(&self, rows: &R) -> Result<Option<KeyRecord>, StateError> {
        Ok(self.key.map(|id| keys::lookup::key(rows, id)).transpose()?.flatten())
    }

    fn meant<R: Rows>(&self, rows: &R) -> Result<Option<MachineId>, StateError> {
        let meant = resolve(rows, &self.source, "")?;
        Ok((!matches!(meant, NamedMachine::New(_))).then(|| meant.id()))
    }
}

fn is_withheld<R: Rows>(rows: &R, key: &KeyRecord) -> Result<bool, StateError> {
    Ok(lookup::access(rows, &key.machine)?.is_some_and(|own| own.is_withheld_without_sender(key.id)))
}

/// Whether no device has enrolled or called as `machine`.
pub(crate) fn has_no_device<R: Rows>(rows: &R, machine: &MachineId) -> Result<bool, StateError> {
    Ok(machines::lookup::last_contact(rows, machine)?.is_none() && devices_of(rows, machine)?.is_empty())
}

/// [`Usage::source_imports`] of `machine`.
pub(crate) fn stated_ids_of<R: Rows>(
    rows: &R,
    machine: &MachineId,
) -> Result<BTreeMap<MachineId, Vec<RequestId>>, StateError> {
    Ok(Usage::read(rows, &machine.row_key())?.map(|own| own.source_imports).unwrap_or_default())
}

/// [`Usage::renames`] of `machine`.
pub(crate) fn renames_of<R: Rows>(rows: &R, machine: &MachineId) -> Result<Renames, StateError> {
    Ok(Usage::read(rows, &machine.row_key())?.map(|own| own.renames).unwrap_or_default())
}

/// The ids that sources have for `machine`, the oldest first.
pub(crate) fn source_ids_of<R: Rows>(rows: &R, machine: &MachineId) -> Result<Vec<MachineId>, StateError> {
    let former = lookup::access(rows, machine)?.map(|access| access.former_ids).unwrap_or_default();
    Ok(former.into_iter().filter(MachineId::is_source_id).collect())
}
