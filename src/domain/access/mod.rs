//! Who may see the keys of a machine. Self-service, the role `helpdesk` and a search by user all ask
//! [`MachineAccess::grants`], from [`FeatureLevel::VERSION_0_2`] on.
//!
//! | file | contents |
//! |---|---|
//! | [`assignments`] | the links between people and the machine, and how they end |
//! | [`devices`] | devices that chose their own names, and the keys that they have proved |
//! | [`disks`] | the system volume, and the keys of earlier disks |
//! | [`labels`] | serial numbers, and every name that the machine has had |
//! | [`imports`] | what each import has said about its users |
//! | [`life`] | its retirement and its loss |
//! | `marks` | what is noted about single keys |
//! | `earlier` | the users that older releases stored, as assignments |
//! | [`changes`] | the commands of officers, importers and the sign-in |
//! | [`names`], [`people`] | which machine a name means, and which names a person has |
//! | [`enrolment`], [`invitations`] | the devices, people and nodes that have their certificates from the cluster |
//! | [`credential`], [`revocation`] | accounts at the identity provider, and the revocation lists of other CAs |
//! | [`scope`], `targets` | the machines that a desk is limited to, and what patterns see of a machine |
//! | [`disclosure`], [`approval`] | the rules of a reveal, and its second person |
//!
//! [`FeatureLevel::VERSION_0_2`]: crate::state::features::FeatureLevel::VERSION_0_2

pub mod approval;
pub mod assignments;
pub mod changes;
pub mod credential;
pub mod devices;
pub mod disclosure;
pub mod disks;
mod earlier;
pub mod enrolment;
pub mod imports;
pub mod invitations;
pub mod labels;
#[doc(hidden)]
pub mod latest;
pub mod life;
pub mod lookup;
mod marks;
pub mod names;
pub mod people;
pub mod revocation;
pub mod scope;
mod targets;

use serde::{Deserialize, Serialize};

use self::assignments::Assignment;
use self::devices::KnownDevice;
use self::disks::{ClosedKey, SystemVolume};
use self::imports::ImportStatement;
use self::life::MachineLife;
pub(crate) use self::marks::counts_as_clone_until;
use self::people::UserNames;
use crate::keys::KeyState;
use crate::keys::rotation::{MachineKeyState, is_archived};
use crate::machines::MachineRecord;
use crate::machines::reported::words::TpmState;
use crate::mutation::Mutation;
use crate::state::rows::row;
use crate::state::{Rows, StateError};
use crate::values::ids::{DeviceId, KeyId, MachineId, Timestamp};

/// Most former ids that are remembered of a machine; the oldest is forgotten first.
const FORMER_IDS_MAX: usize = 8;

/// The people and devices of a machine, and its names. A machine without any has no row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineAccess {
    /// The machine.
    pub machine: MachineId,
    /// Its assignments, the ended ones too, in the order in which they were made.
    pub assignments: Vec<Assignment>,
    /// The devices that have called under its name, the last caller at the end. Those with a certificate that was
    /// issued by hand are not listed.
    pub devices: Vec<KnownDevice>,
    /// Keys that a device stored while it was not believed, and keys that were salvaged. They may be of another disk,
    /// so they go only to the users of a device that has sent them.
    pub withheld: Vec<KeyId>,
    /// The sender of the stored compliance report, and when its users were last noted.
    pub reporter: Option<(Option<DeviceId>, Timestamp)>,
    /// The system volume, as last reported.
    pub system_volume: Option<SystemVolume>,
    /// When the machine last got a new system volume; 0 if none is known to be new.
    pub new_volume_at: Timestamp,
    /// Keys that have left the machine without a rotation. Each is closed to assignments from its time on.
    pub closed_keys: Vec<ClosedKey>,
    /// The names that devices and imports have given it, the newest last.
    pub names: Vec<String>,
    /// The names that devices have given it while they were not believed. They count only for approvals.
    pub claimed_names: Vec<String>,
    /// Its serial number.
    pub serial: Option<MachineId>,
    /// How many machines had its host name before it. A name without a domain stays with the first one.
    pub earlier_namesakes: usize,
    /// The ids that it had before a rename or a merge.
    pub former_ids: Vec<MachineId>,
    /// The machine whose keys are on their way here. Its loss and its need of approvals count for this one too.
    pub absorbing: Option<MachineId>,
    /// What imports have said about it, the oldest first.
    pub imports: Vec<ImportStatement>,
    /// Imported keys whose secrets a device that is believed has sent.
    pub confirmed: Vec<KeyId>,
    /// Keys whose secrets are in use on another machine too.
    pub shared: Vec<KeyId>,
    /// Keys that a device has used after they were replaced, and when it last did.
    pub used_again: Vec<(KeyId, Timestamp)>,
    /// Its retirement and its loss.
    pub life: MachineLife,
    /// The state of its TPM, as last received.
    pub tpm: TpmState,
    /// Its organisational unit by the last import that gave one, such as `corp.example/Sites/Berlin`; may be empty.
    pub unit: String,
    /// Units that it has left, and that the policy listed then. They count only for approvals.
    pub former_units: Vec<String>,
}

impl MachineAccess {
    /// The row of a machine about which nothing is known.
    pub fn none(machine: MachineId) -> Self {
        Self {
            machine,
            assignments: Vec::new(),
            devices: Vec::new(),
            withheld: Vec::new(),
            reporter: None,
            system_volume: None,
            new_volume_at: Timestamp(0),
            closed_keys: Vec::new(),
            names: Vec::new(),
            claimed_names: Vec::new(),
            serial: None,
            earlier_namesakes: 0,
            former_ids: Vec::new(),
            absorbing: None,
            imports: Vec::new(),
            confirmed: Vec::new(),
            shared: Vec::new(),
            used_again: Vec::new(),
            life: MachineLife::default(),
            tpm: TpmState::Unknown,
            unit: String::new(),
            former_units: Vec::new(),
        }
    }

    /// The row of `machine` at the time `at`, with the assignments ended that have lapsed by then.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read<R: Rows>(rows: &R, machine: &MachineRecord, at: Timestamp) -> Result<Self, StateError> {
        Self::from_stored(rows, lookup::access(rows, &machine.id)?, machine, at)
    }

    /// As [`MachineAccess::read`], for a caller that has read the row.
    pub(super) fn from_stored<R: Rows>(
        rows: &R,
        stored: Option<Self>,
        machine: &MachineRecord,
        at: Timestamp,
    ) -> Result<Self, StateError> {
        let mut access = stored.map_or_else(|| earlier::convert(rows, machine), Ok)?;
        access.end_lapsed(rows, at)?;
        Ok(access)
    }

    /// The assignments that give `key` to the person with these `names`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn grants<'a, R: Rows>(
        &'a self,
        rows: &R,
        names: &UserNames,
        key: &'a MachineKeyState,
    ) -> Result<Vec<&'a Assignment>, StateError> {
        let mut holders = self.holders_of_any(rows, key)?;
        holders.retain(|assignment| names.have(assignment));
        Ok(holders)
    }

    /// As [`MachineAccess::holders`], for a key that may have been set aside. No change of owner looks at such a key, so
    /// it goes only to those who had the machine when it was made.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn holders_of_any<'a, R: Rows>(
        &'a self,
        rows: &R,
        known: &'a MachineKeyState,
    ) -> Result<Vec<&'a Assignment>, StateError> {
        let (mut holders, key): (Vec<_>, _) = (self.holders(known).collect(), &known.key);
        if !holders.is_empty() && is_archived(rows, key)? {
            let made = disks::made_at(rows, key)?;
            holders.retain(|assignment| assignment.held_since() <= made);
        }
        Ok(holders)
    }

    /// The assignments that give `key` to their users, if it is not set aside.
    pub fn holders<'a>(&'a self, key: &'a MachineKeyState) -> impl Iterator<Item = &'a Assignment> {
        // A key that was retired without a successor was never confirmed, and may be in use.
        let retired_at = key.history.replaced_by.and(key.history.retired_at);
        let retired_at = retired_at.filter(|_| !Mutation::GiveRetiredKeys.is_active());
        let closed_at = self.closed_at(key.key.id);
        self.current().filter(move |assignment| {
            retired_at.is_none_or(|retired_at| assignment.rights_from < retired_at)
                && closed_at.is_none_or(|closed_at| assignment.held_since() < closed_at)
                && match key.key.state {
                    KeyState::Withdrawn => false,
                    // It may be the drive of a colleague, or of the last user.
                    _ if key.key.volume.is_removable() => false,
                    // It may be the key of another machine, unless their own device has sent it.
                    KeyState::Disputed => self.has_proved(assignment.source.device(), key.key.id),
                    _ => self.source_grants_key(&assignment.source, key.key.id),
                }
        })
    }

    /// The assignments that have not ended.
    pub fn current(&self) -> impl Iterator<Item = &Assignment> {
        self.assignments.iter().filter(|assignment| assignment.end.is_none())
    }

    /// Adds what is known of `other`, which is the same machine under another id.
    pub(super) fn absorb(&mut self, other: Self) {
        self.absorbing.take_if(|from| *from == other.machine);
        // The first officer has asked to purge less than this.
        (self.life.loss, self.life.purge_request) = (self.life.loss.take().or(other.life.loss), None);
        self.note_name(other.machine.as_str());
        self.former_ids.extend(other.former_ids.into_iter().chain([other.machine]));
        self.former_ids.retain(|former| *former != self.machine);
        self.former_ids.drain(..self.former_ids.len().saturating_sub(FORMER_IDS_MAX));
        self.imports.extend(other.imports);
        self.imports.sort_by_key(|statement| statement.at);
        self.bound_statements();
        other.confirmed.into_iter().for_each(|key| devices::remember_key(&mut self.confirmed, key));
        self.shared.extend(other.shared);
        self.assignments.extend(other.assignments);
        let new_devices = other.devices.into_iter().filter(|device| self.device(device.id).is_none());
        self.devices.extend(new_devices.collect::<Vec<_>>());
        self.withhold(&other.withheld);
        other.closed_keys.into_iter().for_each(|closed| self.add_closed_key(closed));
        self.claimed_names.extend(other.claimed_names);
        other.names.iter().for_each(|name| self.note_name(name));
        self.serial = self.serial.take().or(other.serial);
        other.former_units.iter().chain([&other.unit]).for_each(|unit| self.remember_unit(unit));
        if self.unit.is_empty() {
            self.unit = other.unit;
        }
        if self.tpm == TpmState::Unknown {
            self.tpm = other.tpm;
        }
        self.new_volume_at = self.new_volume_at.max(other.new_volume_at);
        // Of two reports, either may be the stored one now. The device's next one says which.
        (self.reporter, self.system_volume) = match (self.reporter, other.reporter) {
            (None, reporter) => (reporter, other.system_volume),
            (reporter, None) => (reporter, self.system_volume.take()),
            _ => (None, None),
        };
    }
}

row!(MachineAccess, Access, |access| access.machine.row_key(), of machine);
