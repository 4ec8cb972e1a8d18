//! The id that another system has for a machine. It joins that system's keys to their machine, whichever file comes first.
//!
//! | source | id | a key without its machine is stored under |
//! |---|---|---|
//! | Microsoft Graph | the GUID of the device | that id |
//! | Fleet | `host-fleet-701` | that id |
//! | Jamf | `NAME-jamf-716`. Another server has the same numbers, so the name must agree | the name |
//!
//! A row that has both the id and the machine makes the id one of that machine's former ids. If keys have come first, their
//! machine joins it. The id moves no key away from a machine that has a user or a device.

use serde::{Deserialize, Serialize};

use super::enrolment::devices_of;
use super::labels::MachineLabel;
use super::lookup;
use super::names::{NamedMachine, resolve};
use crate::machines;
use crate::state::{Rows, StateError};
use crate::values::ids::{Invalid, MachineId};

/// What stands before the number of a host of Fleet.
pub const FLEET_PREFIX: &str = "host-fleet-";
/// What stands between the name and the number of a computer of Jamf.
pub const JAMF_INFIX: &str = "-jamf-";

impl MachineId {
    /// Whether it has the form of another system's id.
    #[doc(hidden)]
    pub fn is_source_id(&self) -> bool {
        self.is_source_number() || self.as_str().parse::<uuid::fmt::Hyphenated>().is_ok()
    }

    /// Whether it is an id of Fleet or Jamf. Nobody who looks for a key knows those.
    #[doc(hidden)]
    pub fn is_source_number(&self) -> bool {
        self.without_number().is_some_and(|rest| rest == FLEET_PREFIX || rest.ends_with(JAMF_INFIX))
    }

    fn without_number(&self) -> Option<&str> {
        let rest = self.as_str().trim_end_matches(|letter: char| letter.is_ascii_digit());
        (rest != self.as_str()).then_some(rest)
    }

    /// Whether keys that have only this id of a source are stored under `machine`.
    fn stands_for(&self, machine: &Self) -> bool {
        let name = self.without_number().and_then(|rest| rest.strip_suffix(JAMF_INFIX));
        self.has_host_of(machine) || name.is_some_and(|name| name.eq_ignore_ascii_case(machine.parts().0))
    }
}

/// A row of an import that has its source's id of the machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SourceLink {
    /// That id.
    pub source: MachineId,
    /// What else the row calls the machine.
    pub label: MachineLabel,
}

/// What a [`SourceLink`] changes.
pub(crate) enum LinkChange {
    /// The id comes to mean the row's machine, and no longer this one.
    Id(Option<MachineId>),
    /// This machine, which has only keys, joins the row's.
    Join(MachineId),
}

impl SourceLink {
    /// Checks the form of the id and the bounds.
    ///
    /// # Errors
    /// [`Invalid`] naming the field.
    pub fn check(&self) -> Result<(), Invalid> {
        if !self.source.is_source_id() || self.label.machine.is_stand_in() {
            return Err(Invalid::new("source_id", "it must be the id of a machine of Entra, Fleet or Jamf"));
        }
        self.label.machine.check_is_one().and(self.label.check())
    }

    /// The machine of a key whose own row does not know it, if another row has told.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds below.
    pub fn told_machine<R: Rows>(&self, rows: &R) -> Result<Option<MachineId>, StateError> {
        Ok(self.meant(rows)?.filter(|meant| self.lacks_machine() && !meant.has_host_of(&self.source)))
    }

    /// Whether it would change anything.
    pub fn is_news<R: Rows>(&self, rows: &R) -> Result<bool, StateError> {
        Ok(self.change(rows)?.is_some())
    }

    pub(crate) fn change<R: Rows>(&self, rows: &R) -> Result<Option<LinkChange>, StateError> {
        let meant = self.meant(rows)?;
        if self.lacks_machine() {
            let is_new = meant.is_none() && !self.source.has_host_of(&self.label.machine);
            return Ok(is_new.then_some(LinkChange::Id(None)));
        }
        let placed = self.label.place(rows)?;
        let is_known = !matches!(placed, NamedMachine::New(_));
        Ok(match meant {
            None => is_known.then_some(LinkChange::Id(None)),
            Some(meant) if meant == placed.id() => None,
            Some(meant) if self.has_only_its_keys(rows, &meant)? => Some(LinkChange::Join(meant)),
            Some(meant) => {
                let former =
                    lookup::access(rows, &meant)?.map(|access| access.former_ids).unwrap_or_default();
                let moves = is_known && former.iter().any(|id| id.has_host_of(&self.source));
                moves.then_some(LinkChange::Id(Some(meant)))
            }
        })
    }

    fn lacks_machine(&self) -> bool {
        self.label.serial.is_none() && self.source.stands_for(&self.label.machine)
    }

    fn meant<R: Rows>(&self, rows: &R) -> Result<Option<MachineId>, StateError> {
        let meant = resolve(rows, &self.source, "")?;
        Ok((!matches!(meant, NamedMachine::New(_))).then(|| meant.id()))
    }

    /// Whether nothing is known of `machine` but keys that came with this id.
    fn has_only_its_keys<R: Rows>(&self, rows: &R, machine: &MachineId) -> Result<bool, StateError> {
        let is_bare = lookup::access(rows, machine)?.is_none_or(|access| {
            access.assignments.is_empty()
                && access.serial.is_none()
                && access.life.loss.is_none()
                && access.former_ids.iter().all(|id| id.has_host_of(&self.source))
        });
        Ok(is_bare
            && self.source.stands_for(machine)
            && machines::lookup::last_contact(rows, machine)?.is_none()
            && devices_of(rows, machine)?.is_empty())
    }
}
