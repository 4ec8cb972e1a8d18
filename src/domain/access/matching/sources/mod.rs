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

pub(crate) use self::change::LinkChange;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::access::computer::listings::Listings;
use crate::access::credentials::enrolment::devices_of;
use crate::access::names::{NamedMachine, machines_of_host, resolve};
use crate::access::records::guesses::{Evidence, Guess};
use crate::access::records::labels::MachineLabel;
use crate::access::records::listings::{DeviceFact, Listing, Stated, Tie};
use crate::access::records::lookup;
use crate::access::records::machine_access::MachineAccess;
use crate::access::records::renames::Renames;
use crate::access::records::usage::Usage;
use crate::keys::sources::KeySources;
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

/// What an import does with the row of a [`SourceLink`].
#[derive(Default)]
pub struct LinkPlan {
    /// The machine of the row, if it is not the one that the row names.
    pub machine: Option<MachineId>,
    /// What must be committed first.
    pub news: Option<SourceLink>,
    /// The new facts of the row, which must be committed too.
    pub facts: Vec<DeviceFact>,
    /// A newer device has named the users of the row's machine or renamed it, only a key that is out of use leads there, or the
    /// record of a device that is kept apart has got users. So the row assigns nobody, and retires nothing.
    pub is_stale: bool,
    /// The row names who enrolled the device, and an earlier import has named its owner. So the row assigns nobody.
    pub has_owner: bool,
    /// [`LinkPlan::news`] renames a machine.
    pub is_rename: bool,
    /// Another machine has this number too.
    pub is_shared: bool,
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

    /// What `import` does with the row.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn plan<R: Rows>(
        &self,
        rows: &R,
        import: RequestId,
        row: &RowDetails,
    ) -> Result<LinkPlan, StateError> {
        let (meant, placed) = (self.meant(rows)?, self.label.place(rows)?);
        let (is_known, id) = (!matches!(placed, NamedMachine::New(_)), placed.id());
        let access_of = |id: &MachineId| {
            Ok::<_, StateError>(lookup::access(rows, id)?.unwrap_or_else(|| MachineAccess::none(id.clone())))
        };
        let (named, of_id) = (access_of(&id)?, meant.as_ref().map(access_of).transpose()?);
        // The stale device of an earlier installation keeps the old name of a renamed computer.
        let has_former_name =
            !is_known && of_id.iter().flat_map(|own| &own.former_ids).any(|former| former.has_host_of(&id));
        let is_superseded = match meant.as_ref().zip(self.listing(row)).filter(|_| has_former_name) {
            Some((machine, own)) => Listings::of(rows, &listings_of(rows, machine)?)?.has_newer_than(&own),
            None => false,
        };
        if row.is_replaced {
            return Ok(LinkPlan {
                is_stale: is_superseded,
                machine: meant.filter(|_| has_former_name),
                facts: self.new_facts(rows, import, None, row)?,
                ..LinkPlan::default()
            });
        }
        let stored = self.place_of_key(rows, row)?;
        let is_alike = |other: &MachineId| {
            other.is_source_id() && other.is_source_number() == self.source.is_source_number()
        };
        let stated = stated_ids_of(rows, &id)?;
        let mut others =
            named.former_ids.iter().chain(stated.keys()).filter(|own| !own.has_host_of(&self.source));
        let is_of_other_device = others.any(is_alike) && meant.as_ref() != Some(&id);
        // Such an ID proves no second device, and must not keep a key from the user whom a better source names.
        if row.has_uncertain_id
            && meant.is_none()
            && !(self.lacks_machine() || self.is_apart)
            && (is_of_other_device || self.key.is_some())
        {
            return Ok(LinkPlan::default());
        }
        let is_own_serial = |stated| named.serial.iter().chain([&id]).any(|known| known.has_host_of(stated));
        let has_serial = self.label.serial.iter().any(is_own_serial);
        let holders = self.holders_of_number(rows)?;
        let is_shared = if self.lacks_machine() {
            holders.len() > 1
        } else {
            holders.iter().any(|holder| *holder != id && !self.source.has_host_of(holder))
        };
        let follows_void_key = self.lacks_machine()
            && meant.is_none()
            && stored.is_some()
            && self.stored_key(rows)?.is_some_and(|key| key.state.is_disputed_or_withdrawn());
        let machine = if self.lacks_machine() && is_shared {
            Some(MachineId::none())
        } else if self.lacks_machine() {
            meant.or(stored)
        } else if self.source.is_source_number() {
            None
        } else if is_known {
            // Without a serial number or a key in common, it may be another computer, or a stale record with a former owner.
            let is_same = match &stored {
                Some(stored)
                    if Some(stored) == meant.as_ref()
                        && of_id.iter().any(|own| !own.assignments.is_empty()) =>
                {
                    false
                }
                stored => {
                    (stored.as_ref() == Some(&id) && !self.has_successor_on(rows, &id, row)?)
                        || has_serial
                        || (of_id.iter().all(|own| own.assignments.is_empty())
                            && (row.shares_name
                                || (is_of_other_device && self.is_newest_on(rows, &id, row)?)))
                }
            };
            (is_of_other_device && !is_same).then(|| meant.unwrap_or_else(|| self.source.clone()))
        } else {
            meant.filter(|_| has_former_name)
        };
        let may_change = machine.is_none() || self.lacks_machine() || self.is_apart;
        let change = if may_change { self.change(rows, Some(import))? } else { None };
        let target = machine.as_ref().unwrap_or(&id);
        let has_owner = row.names_enroller && self.has_owner_on(rows, import, target, row)?;
        let row = &RowDetails { users: if has_owner { Vec::new() } else { row.users.clone() }, ..*row };
        Ok(LinkPlan {
            news: change.is_some().then(|| self.clone()),
            is_rename: matches!(change, Some(LinkChange::Rename(_))),
            facts: self.new_facts(
                rows,
                import,
                Some(target).filter(|own| !(self.is_apart || follows_void_key || own.is_stand_in())),
                row,
            )?,
            is_stale: follows_void_key
                || is_superseded
                || (self.is_apart && named.current().next().is_some())
                || self.has_successor_on(rows, target, row)?,
            has_owner,
            is_shared,
            machine: machine.filter(|machine| !machine.has_host_of(&self.label.machine)),
        })
    }

    fn has_successor_on<R: Rows>(
        &self,
        rows: &R,
        machine: &MachineId,
        row: &RowDetails,
    ) -> Result<bool, StateError> {
        let Some(own) = self.listing(row) else { return Ok(false) };
        Ok(Listings::of(rows, &listings_of(rows, machine)?)?.has_successor(&own))
    }

    /// Whether the device is newer than all others of its name, as after a reinstallation.
    fn is_newest_on<R: Rows>(
        &self,
        rows: &R,
        machine: &MachineId,
        row: &RowDetails,
    ) -> Result<bool, StateError> {
        let Some(own) = self.listing(row) else { return Ok(false) };
        Ok(Listings::of(rows, &listings_of(rows, machine)?)?.are_older_than(&own))
    }

    fn has_owner_on<R: Rows>(
        &self,
        rows: &R,
        import: RequestId,
        machine: &MachineId,
        row: &RowDetails,
    ) -> Result<bool, StateError> {
        let Some(own) = self.listing(row) else { return Ok(false) };
        let listed = listings_of(rows, machine)?;
        listed.iter().try_fold(false, |has, other| Ok(has || other.names_owner_of(rows, &own, import)?))
    }

    /// Only Entra's devices have listings.
    fn listing(&self, row: &RowDetails) -> Option<Listing> {
        self.source.guid().map(|device| Listing::new(device, &row.users, row.seen_at, Tie::Own))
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
            && (guess.is_said_by_row(&self.label.machine, &self.source)
                || (has_sure_names && !self.lacks_machine() && guess.is_of_label(&self.source)))
    }

    pub(crate) fn lacks_machine(&self) -> bool {
        self.label.serial.is_none() && self.source.has_host_of(&self.label.machine)
    }

    fn stored_key<R: Rows>(&self, rows: &R) -> Result<Option<KeyRecord>, StateError> {
        Ok(self.key.map(|id| keys::lookup::key(rows, id)).transpose()?.flatten())
    }

    /// The machine of the row's key. The place that an undone import has given it says nothing.
    fn place_of_key<R: Rows>(&self, rows: &R, row: &RowDetails) -> Result<Option<MachineId>, StateError> {
        let Some(key) = self.stored_key(rows)?.filter(|key| !key.machine.is_stand_in()) else {
            return Ok(None);
        };
        if KeySources::read(rows, key.id)?.is_undone() {
            return Ok(None);
        }
        // Such a row goes as one without a machine, which does not speak for the place of its key.
        let only_repeats = self.lacks_machine()
            && !key.state.is_disputed_or_withdrawn()
            && (row.users.is_empty() || is_withheld(rows, &key)?);
        Ok(Some(if only_repeats { MachineId::none() } else { key.machine }))
    }

    fn meant<R: Rows>(&self, rows: &R) -> Result<Option<MachineId>, StateError> {
        let meant = resolve(rows, &self.source, "")?;
        Ok((!matches!(meant, NamedMachine::New(_))).then(|| meant.id()))
    }
}

fn listings_of<R: Rows>(rows: &R, machine: &MachineId) -> Result<Vec<Stated<Listing>>, StateError> {
    Ok(Usage::read(rows, &machine.row_key())?.map(|own| own.listings).unwrap_or_default())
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
