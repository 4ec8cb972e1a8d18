//! [`MachineAccess`], the main row of a computer. [`Usage`](super::usage::Usage) has the fields that few computers need.

use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{DeviceId, KeyId, MachineId, RequestId, Timestamp};
use strongroom_values::words::TpmState;
use uuid::Uuid;

use super::devices::system_volume::SystemVolume;
use super::devices::{KnownDevice, Sender};
use super::life::MachineLife;
use super::usage::Usage;
use crate::state::rows::row;
use crate::ties::assignments::{Assignment, Assignments, Imports};

/// Most former ids that are remembered for a computer; the oldest is forgotten first.
pub(crate) const FORMER_IDS_MAX: usize = 8;
/// Most source ids that one computer keeps among its former ids. Entra creates a new one for each installation, and
/// those must not push out the other former ids.
pub(crate) const SOURCE_IDS_MAX: usize = FORMER_IDS_MAX / 2;
/// Most keys of one computer whose objects are remembered. The oldest is forgotten first.
pub const OBJECT_KEYS_MAX: usize = 256;

/// The users, devices and names of a computer. A computer without any has no row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineAccess {
    /// The computer.
    pub machine: MachineId,
    /// Its users, and their ties to its keys.
    pub assignments: Assignments,
    /// The devices that have contacted the cluster under its name, the most recent caller last. A caller whose
    /// certificate was issued by hand is not listed.
    pub devices: Vec<KnownDevice>,
    /// Keys that were salvaged, or escrowed by a device that was not authoritative. They may belong to another disk, so
    /// they verify no device.
    pub withheld: Vec<KeyId>,
    /// The sender of the stored compliance report, and when the users in its reports were last recorded.
    pub reporter: Option<(Option<DeviceId>, Timestamp)>,
    /// The system volume, as last reported.
    pub system_volume: Option<SystemVolume>,
    /// For each imported key, the ID that its source has for the computer.
    pub object_keys: Vec<ObjectKey>,
    /// Keys that have left the computer without a rotation, for example with a replaced disk.
    pub closed_keys: Vec<KeyId>,
    /// The names that devices and imports have given it, the newest last.
    pub names: Vec<String>,
    /// The names that devices have given it while they were not authoritative. Only approval rules use them.
    pub claimed_names: Vec<String>,
    /// Its serial number.
    pub serial: Option<MachineId>,
    /// How many computers had the same host name before this one. A name without a domain keeps meaning the first.
    pub earlier_namesakes: usize,
    /// The ids that it had before a rename or a merge.
    pub former_ids: Vec<MachineId>,
    /// The computer that is being merged into this one. If that one is lost or requires approval, so does this one.
    pub absorbing: Option<MachineId>,
    /// The imports that have named it. [`UNRECORDED`](crate::keys::sources::UNRECORDED) stands for whatever knew it before.
    pub imports: Imports,
    /// Imported keys whose secrets an authoritative device has sent.
    pub confirmed: Vec<KeyId>,
    /// Keys whose secrets are in use on another computer too.
    pub shared: Vec<KeyId>,
    /// Keys that a device has used after they were replaced, and when it last did.
    pub used_again: Vec<(KeyId, Timestamp)>,
    /// Its retirement and its loss.
    pub life: MachineLife,
    /// The state of its TPM, as last received.
    pub tpm: TpmState,
    /// Its OU, from the last import that gave one, such as `corp.example/Sites/Berlin`; may be empty.
    pub unit: String,
    /// Its former OUs that required approval when it left them. Only approval rules use them.
    pub former_units: Vec<String>,
    /// Whether the sender of the stored report is revoked.
    #[serde(default)]
    pub sender: Sender,
}

/// A source has listed a key under its own ID for the computer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectKey {
    /// The key.
    pub key: KeyId,
    /// That ID.
    pub object: Uuid,
    /// The first import that has said so. Undoing it takes the statement back, until another import repeats it.
    pub import: RequestId,
}

impl MachineAccess {
    /// The row of a computer about which nothing is known.
    pub fn none(machine: MachineId) -> Self {
        Self {
            machine,
            assignments: Assignments::default(),
            devices: Vec::new(),
            withheld: Vec::new(),
            reporter: None,
            system_volume: None,
            object_keys: Vec::new(),
            closed_keys: Vec::new(),
            names: Vec::new(),
            claimed_names: Vec::new(),
            serial: None,
            earlier_namesakes: 0,
            former_ids: Vec::new(),
            absorbing: None,
            imports: Imports::default(),
            confirmed: Vec::new(),
            shared: Vec::new(),
            used_again: Vec::new(),
            life: MachineLife::default(),
            tpm: TpmState::Unknown,
            unit: String::new(),
            former_units: Vec::new(),
            sender: Sender::default(),
        }
    }

    /// The assignments that have not ended.
    pub fn current(&self) -> impl Iterator<Item = &Assignment> {
        self.assignments.iter().filter(|assignment| assignment.end.is_none())
    }
}

/// The two rows of a computer with its users and devices.
#[derive(Debug, Clone)]
pub struct Computer {
    /// Its assignments, devices and names. These fields are also reached through `Deref`.
    pub row: MachineAccess,
    /// Its installations, and what imports say about it.
    pub usage: Usage,
}

impl Computer {
    /// The computer `machine` with these stored rows.
    pub(crate) fn of(machine: &MachineId, (row, usage): (Option<MachineAccess>, Option<Usage>)) -> Self {
        Self {
            row: row.unwrap_or_else(|| MachineAccess::none(machine.clone())),
            usage: usage.unwrap_or_else(|| Usage::none(machine.clone())),
        }
    }
}

impl Deref for Computer {
    type Target = MachineAccess;

    fn deref(&self) -> &MachineAccess {
        &self.row
    }
}

impl DerefMut for Computer {
    fn deref_mut(&mut self) -> &mut MachineAccess {
        &mut self.row
    }
}

row!(MachineAccess, Access, |access| access.machine.row_key(), of machine);
