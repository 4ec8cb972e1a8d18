//! The second row of a computer: what each of its devices has seen, and what imports have concluded.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{DeviceId, KeyId, MachineId, RequestId, Timestamp, VolumeId};
use strongroom_values::typed::lower;

use super::listings::{Listing, Stated};
use crate::callers::reason::EndCause;
use crate::state::Table;
use crate::state::keyed::KeyedRow;

/// The second row of a computer. A computer that only imports have named may have none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Usage {
    /// The computer.
    pub machine: MachineId,
    /// One for each known device, and one for all callers whose certificates were issued by hand.
    pub installations: Vec<Installation>,
    /// The keys of the drives that were locked when they were last reported.
    pub locked: Vec<LockedKey>,
    /// The serial number that imports know, if a device has reported another since, as after a mainboard replacement.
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
    /// The Entra devices that imports have listed under the computer's name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listings: Vec<Stated<Listing>>,
}

/// The period in which one or more imports await approval.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WaitingTime {
    /// When the first of these imports began.
    pub since: Timestamp,
    /// When the last request for approval expires.
    pub until: Timestamp,
}

impl WaitingTime {
    pub(crate) fn with(self, other: Self) -> Self {
        Self { since: self.since.min(other.since), until: self.until.max(other.until) }
    }
}

/// The operating system installation behind one device. A device's key pair is stored on the system drive, so a
/// reinstallation creates a new device.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Installation {
    /// The device; `None` for the callers whose certificates were issued by hand.
    pub device: Option<DeviceId>,
    /// When the device last contacted the cluster. To save writes, this may lag by up to half a day, but it is always
    /// updated if another device has called in between. So it shows whether this device has called since a newer one
    /// first did.
    pub heard_at: Timestamp,
    /// When this installation first called, if the computer had another before; `None` for the first. For example, a
    /// computer that enrols in March and is reinstalled in June has `None` and June. A device that has sent the key of
    /// an earlier system drive takes over the value of that installation.
    pub began_at: Option<Timestamp>,
    /// The later device that has sent one of this device's keys, while this device was silent.
    pub successor: Option<DeviceId>,
    /// The device has enrolled with a computer certificate that vouches for its name.
    pub has_certificate: bool,
    /// An officer has revoked the device.
    pub is_revoked: bool,
    /// The keys that a person had already seen when the device sent them, so that it may have got them from that
    /// person.
    pub learnt: Vec<KeyId>,
    /// The host name in the device's last report, in lower case; may be empty.
    pub name: String,
    /// The serial number that the device has reported.
    pub serial: Option<MachineId>,
}

/// The key of a locked drive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LockedKey {
    /// The key.
    pub key_id: KeyId,
    /// The drive, as the report names it.
    pub volume: VolumeId,
    /// The first report that showed the drive as locked since it was last open.
    pub since: Timestamp,
}

impl KeyedRow for Usage {
    const TABLE: Table = Table::Usage;

    fn machine(&self) -> Option<&MachineId> {
        Some(&self.machine)
    }
}

impl Usage {
    pub(crate) fn none(machine: MachineId) -> Self {
        Self {
            machine,
            installations: Vec::new(),
            locked: Vec::new(),
            listed_serial: None,
            former_users: Vec::new(),
            imported_needs: None,
            source_imports: BTreeMap::new(),
            unit_import: None,
            listings: Vec::new(),
        }
    }

    pub(crate) fn of(&self, device: Option<DeviceId>) -> Option<&Installation> {
        self.installations.iter().find(|installation| installation.device == device)
    }

    /// The installation of `device`, which is added if it is new.
    pub fn entry(&mut self, device: Option<DeviceId>) -> &mut Installation {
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

    /// Whether undoing `import` changes this row.
    pub fn rests_on(&self, import: RequestId) -> bool {
        self.supporting_imports().any(|supporter| supporter == import)
    }

    /// The imports that support the computer's OU and source ids.
    pub(crate) fn supporting_imports(&self) -> impl Iterator<Item = RequestId> {
        self.source_imports.values().flatten().chain(&self.unit_import).copied()
    }
}

/// The host part of `name` in lower case, for comparisons; empty if `name` is not valid.
pub fn host_of(name: &str) -> String {
    MachineId::called(name).map(|id| lower(id.parts().0)).unwrap_or_default()
}

/// An approval pattern that matched a user whom the computer has since forgotten.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FormerUser {
    /// The pattern.
    pub pattern: String,
    /// The end of that user's assignment.
    pub end: (Timestamp, EndCause),
}
