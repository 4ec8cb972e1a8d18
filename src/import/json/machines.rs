//! The machines of a file, by the number or id by which keys refer to them. The order in which they are added has no
//! effect.

use std::cmp::Ordering;
use std::collections::{BTreeSet, HashMap};

use strongroom_values::ids::{Invalid, MachineId, Timestamp};
use strongroom_values::typed::lower;

use crate::DeviceNotes;

/// Most references that are remembered.
pub(super) const REFERENCES_MAX: usize = 1_000_000;
/// The length of a GUID. Unlike a row number, it means the same device in every export.
pub(super) const GUID_BYTES: usize = 36;

/// A machine that keys may refer to.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct ReferredMachine {
    pub(super) name: String,
    pub(super) serial: String,
    /// Its source knows machines by their serial numbers, because users choose the names.
    pub(super) is_by_serial: bool,
    /// Separated by semicolons.
    pub(super) users: String,
    /// It is a record of Intune that does not say who the primary user is.
    pub(super) lacks_primary: bool,
    /// The user who enrolled it in Intune. That does not change when it is handed over.
    pub(super) enroller: String,
    /// Its owner in Entra, who follows Intune's primary user; several if the records of Entra disagree.
    pub(super) owners: BTreeSet<String>,
    /// It is only the registration of somebody's work account.
    pub(super) is_work_account: bool,
    pub(super) is_retired: Option<bool>,
    /// Of two records of one machine, the higher rank counts, and then the later enrolment.
    pub(super) rank: u8,
    pub(super) enrolled_at: Option<Timestamp>,
}

impl ReferredMachine {
    /// The primary user, or else Entra's owner, or else the user who enrolled it.
    pub(super) fn best_users(&self) -> &str {
        match Vec::from_iter(&self.owners)[..] {
            _ if !self.lacks_primary => &self.users,
            [] => &self.enroller,
            [owner] => owner,
            _ => "",
        }
    }

    pub(super) fn notes(&self) -> DeviceNotes {
        DeviceNotes { has_uncertain_id: false, names_enroller: self.lacks_primary && self.owners.is_empty() }
    }

    /// Whether only a key has named it, and no serial number or user is known.
    pub(super) fn has_only_name(&self) -> bool {
        self.rank == 0 && self.is_by_serial && self.serial.is_empty() && self.users.is_empty()
    }
}

/// Machines by their references.
#[derive(Default)]
pub(super) struct MachineIndex {
    /// `None` for a reference that two machines share.
    machines: HashMap<String, Option<ReferredMachine>>,
    /// Which machine has a serial number or a name; `None` if several have it.
    holders: HashMap<String, Option<String>>,
}

impl MachineIndex {
    /// The machine with this reference, if there is one.
    ///
    /// # Errors
    /// [`Invalid`] if there are two.
    pub(super) fn machine(&self, reference: &str) -> Result<Option<&ReferredMachine>, Invalid> {
        match self.machines.get(reference) {
            None => Ok(None),
            Some(Some(machine)) => Ok(Some(machine)),
            Some(None) => {
                let expected = "The key refers to a computer ID that two computers in the file share. \
                    Import each server's export separately.";
                Err(Invalid::new("machine", expected))
            }
        }
    }

    /// Adds a machine. A full index takes no new reference, but still notices that a known one is ambiguous.
    pub(super) fn add(&mut self, reference: &str, new: ReferredMachine) {
        if reference.is_empty()
            || (self.machines.len() >= REFERENCES_MAX && !self.machines.contains_key(reference))
        {
            return;
        }
        if new.is_by_serial {
            // A computer that is enrolled again has a new reference, but the same name and serial number.
            self.note_holder(&new.serial, &new.name);
            self.note_holder(&new.name, reference);
        }
        let entry = self.machines.entry(reference.to_owned()).or_insert_with(|| Some(new.clone()));
        let Some(known) = entry.take() else { return };
        let is_retired = known.is_retired.max(new.is_retired);
        let owners = &known.owners | &new.owners;
        let by_name = (&new.name, &new.serial).cmp(&(&known.name, &known.serial));
        let best = match (new.rank, new.enrolled_at).cmp(&(known.rank, known.enrolled_at)) {
            Ordering::Less => known,
            Ordering::Greater => new,
            Ordering::Equal if by_name.is_ne() && reference.len() != GUID_BYTES => return,
            Ordering::Equal => {
                let agreed =
                    |one: &String, other: &String| if one == other { one.clone() } else { String::new() };
                let (users, enroller) =
                    (agreed(&new.users, &known.users), agreed(&new.enroller, &known.enroller));
                let lacks_primary = new.lacks_primary && known.lacks_primary;
                ReferredMachine {
                    users,
                    enroller,
                    lacks_primary,
                    ..if by_name.is_gt() { new } else { known }
                }
            }
        };
        *entry = Some(ReferredMachine { is_retired, owners, ..best });
    }

    /// The id under which `machine` is stored, and the serial number beside it. Two machines of the source never get one id.
    pub(super) fn id_of(&self, reference: &str, machine: &ReferredMachine) -> (String, String) {
        let ReferredMachine { name, serial, .. } = machine;
        if !machine.is_by_serial {
            return (name.clone(), serial.clone());
        }
        let is_own = |text: &str| is_id(text) && self.holders.get(&lower(text)).is_none_or(Option::is_some);
        let id = if MachineId::of_serial(serial).is_some() && is_own(serial) {
            serial.clone()
        } else if is_id(name) && (!is_own(name) || (machine.rank > 0 && reference.starts_with("jamf-"))) {
            // Jamf's keys that come without their computer are stored under the bare name.
            format!("{}-{reference}", name.split('.').next().unwrap_or_default())
        } else {
            name.clone()
        };
        (id, String::new())
    }

    fn note_holder(&mut self, text: &str, holder: &str) {
        if is_id(text) && self.holders.len() < 2 * REFERENCES_MAX {
            let holder = lower(holder);
            let known = self.holders.entry(lower(text)).or_insert_with(|| Some(holder.clone()));
            known.take_if(|known| *known != holder);
        }
    }
}

/// Whether `text` can be the id of a machine.
pub(super) fn is_id(text: &str) -> bool {
    MachineId::called(text).is_ok_and(|id| id.check_is_one().is_ok())
}
