//! [`Access`], the part of the row of a computer that decides who gets its keys.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{DeviceId, KeyId, MachineId, RequestId, Timestamp};
use strongroom_values::words::TpmState;
use uuid::Uuid;

use super::ListedObject;
use super::devices::installations::{Installation, LockedKey, host_of};
use super::devices::system_volume::SystemVolume;
use super::devices::{KnownDevice, Sender};
use super::life::MachineLife;
use super::need::{FormerUser, WaitingTime};
use crate::ties::assignments::{Assignment, Assignments, Imports};

/// Most former ids that are remembered for a computer; the oldest is forgotten first.
pub(crate) const FORMER_IDS_MAX: usize = 8;
/// Most source ids that one computer keeps among its former ids. Entra creates a new one for each installation, and
/// those must not push out the other former ids.
pub(crate) const SOURCE_IDS_MAX: usize = FORMER_IDS_MAX / 2;
/// Most keys of one computer whose objects are remembered. The oldest is forgotten first.
pub const OBJECT_KEYS_MAX: usize = 256;

/// The users, devices and names of a computer, and what imports have concluded about it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// The computer.
    #[serde(skip, default = "MachineId::none")]
    pub machine: MachineId,
    /// Its users, and their ties to its keys.
    pub assignments: Assignments,
    /// The devices that have contacted the cluster under its name, the most recent caller last. A caller whose
    /// certificate was issued by hand is not listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub devices: Vec<KnownDevice>,
    /// Keys that were salvaged, or escrowed by a device that was not authoritative. They may belong to another disk, so
    /// they verify no device.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub withheld: Vec<KeyId>,
    /// The sender of the stored compliance report, and when the users in its reports were last recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reporter: Option<(Option<DeviceId>, Timestamp)>,
    /// The system volume, as last reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system_volume: Option<SystemVolume>,
    /// For each imported key, the ID that its source has for the computer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub object_keys: Vec<ObjectKey>,
    /// The IDs under which sources have listed the computer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub objects: Vec<ListedObject>,
    /// Keys that have left the computer without a rotation, for example with a replaced disk.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub closed_keys: Vec<KeyId>,
    /// The names that devices and imports have given it, the newest last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    /// The names that devices have given it while they were not authoritative. Only approval rules use them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub claimed_names: Vec<String>,
    /// Its serial number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serial: Option<MachineId>,

    /// The ids that it had before a rename or a merge.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_ids: Vec<MachineId>,
    /// The computer that is being merged into this one. If that one is lost or requires approval, so does this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub absorbing: Option<MachineId>,
    /// The imports that have named it. [`UNRECORDED`](crate::keys::sources::UNRECORDED) stands for whatever knew it before.
    pub imports: Imports,
    /// Imported keys whose secrets an authoritative device has sent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub confirmed: Vec<KeyId>,
    /// Keys whose secrets are in use on another computer too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared: Vec<KeyId>,
    /// Keys that a device has used after they were replaced, and when it last did.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub used_again: Vec<(KeyId, Timestamp)>,
    /// Its retirement and its loss.
    pub life: MachineLife,
    /// The state of its TPM, as last received.
    pub tpm: TpmState,
    /// Its OU, from the last import that gave one, such as `corp.example/Sites/Berlin`; may be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub unit: String,
    /// Its former OUs that required approval when it left them. Only approval rules use them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_units: Vec<String>,
    /// Whether the sender of the stored report is revoked.
    #[serde(default)]
    pub sender: Sender,
    /// One for each known device, and one for all callers whose certificates were issued by hand.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub installations: Vec<Installation>,
    /// The keys of the drives that were locked when they were last reported.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub locked: Vec<LockedKey>,
    /// The serial number that imports know, if a device has reported another since, as after a mainboard replacement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listed_serial: Option<MachineId>,
    /// The approval patterns that matched users whom the computer has since forgotten.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_users: Vec<FormerUser>,
    /// The approval patterns that match the names or OUs that imports have given the computer. They apply to the keys
    /// that were imported in that period, even if the name itself still awaits approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub imported_needs: Option<(WaitingTime, Vec<String>)>,
    /// The first imports that stated each source id. The id is removed when all of them are undone; an id without an
    /// entry here is permanent. An id that the computer no longer has stays here as long as its keys do.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub source_imports: BTreeMap<MachineId, Vec<RequestId>>,
    /// The import that gave the computer its OU.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit_import: Option<RequestId>,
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

impl Access {
    /// That of a computer about which nothing is known.
    pub fn none(machine: MachineId) -> Self {
        Self {
            machine,
            assignments: Assignments::default(),
            devices: Vec::new(),
            withheld: Vec::new(),
            reporter: None,
            system_volume: None,
            object_keys: Vec::new(),
            objects: Vec::new(),
            closed_keys: Vec::new(),
            names: Vec::new(),
            claimed_names: Vec::new(),
            serial: None,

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
            installations: Vec::new(),
            locked: Vec::new(),
            listed_serial: None,
            former_users: Vec::new(),
            imported_needs: None,
            source_imports: BTreeMap::new(),
            unit_import: None,
        }
    }

    /// The assignments that have not ended.
    pub fn current(&self) -> impl Iterator<Item = &Assignment> {
        self.assignments.iter().filter(|assignment| assignment.end.is_none())
    }

    pub(crate) fn installation(&self, device: Option<DeviceId>) -> Option<&Installation> {
        self.installations.iter().find(|installation| installation.device == device)
    }

    /// The installation of `device`, which is added if it is new.
    pub fn installation_mut(&mut self, device: Option<DeviceId>) -> &mut Installation {
        let index = self.installations.iter().position(|entry| entry.device == device).unwrap_or_else(|| {
            self.installations.push(Installation { device, ..Installation::default() });
            self.installations.len() - 1
        });
        &mut self.installations[index]
    }

    /// Whether a device other than `device` reports the host name `name`.
    pub(crate) fn has_other_named(&self, device: Option<DeviceId>, name: &str) -> bool {
        let (name, mut others) =
            (host_of(name), self.installations.iter().filter(|other| other.device != device));
        device.is_some() && !name.is_empty() && others.any(|other| other.name == name)
    }

    pub(crate) fn locked(&self, key: KeyId) -> Option<&LockedKey> {
        self.locked.iter().find(|locked| locked.key_id == key)
    }

    /// Whether undoing `import` changes its OU or its source ids.
    pub fn labels_rest_on(&self, import: RequestId) -> bool {
        self.supporting_imports().any(|supporter| supporter == import)
    }

    /// The imports that support the computer's OU and source ids.
    pub(crate) fn supporting_imports(&self) -> impl Iterator<Item = RequestId> {
        self.source_imports.values().flatten().chain(&self.unit_import).copied()
    }
}
