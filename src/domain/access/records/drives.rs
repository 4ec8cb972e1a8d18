//! TODO

use serde::{Deserialize, Serialize};

use crate::keys::{KeyRecord, KeyState};
use crate::machines::reported::words::VolumeKind;
use crate::machines::reported::{MachineReport, VolumeReport};
use crate::values::ids::{KeyId, Timestamp, VolumeId};

/// Whether the name says that no system starts from the drive.
pub fn is_data_drive(volume: &VolumeId) -> bool {
    let name = volume.folded();
    name.starts_with(VolumeId::DATA_PREFIX) || (name.len() == 2 && name.ends_with(':') && name != "C:")
}

/// The system volume in a report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SystemVolume {
    /// Its name.
    pub volume: VolumeId,
    /// Its recovery keys.
    pub keys: Vec<KeyId>,
    /// No key of the machine was stored since these were compared with the stored ones.
    pub is_checked: bool,
    /// When its keys changed, if that may have been a rotation or a reinstallation. The next report with a user
    /// decides: a new user means a reinstallation.
    pub doubted_since: Option<Timestamp>,
}

/// A key that has left the machine without a rotation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedKey {
    /// The key.
    pub key_id: KeyId,
    /// Assignments that begin at this time or later do not grant the key.
    pub at: Timestamp,
    /// The key is closed only because of the users and dates in imports. That is recomputed when an import is
    /// corrected.
    pub by_import: bool,
}

/// The system volume of a report. Of several it is the first.
pub(crate) fn system_volume_of(report: &MachineReport) -> Option<&VolumeReport> {
    report.volumes.iter().find(|volume| volume.kind == VolumeKind::Os)
}

pub(crate) fn is_in_use(key: &KeyRecord) -> bool {
    key.kind.opens_volume() && matches!(key.state, KeyState::Active | KeyState::Disclosed)
}
