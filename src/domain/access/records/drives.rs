//! The drives of a computer, and what its last report said about the system volume.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, VolumeId};
use strongroom_values::key_state::KeyState;
use strongroom_values::words::VolumeKind;

use crate::keys::KeyRecord;
use crate::machines::reported::{MachineReport, VolumeReport};

/// Whether the volume's name, such as `D:`, shows that it is not a system drive.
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
    /// No key of the computer has been escrowed since `keys` were compared with the escrowed keys.
    pub is_checked: bool,
}

/// The system volume in a report; the first one if there are several.
pub fn system_volume_of(report: &MachineReport) -> Option<&VolumeReport> {
    report.volumes.iter().find(|volume| volume.kind == VolumeKind::Os)
}

pub(crate) fn is_in_use(key: &KeyRecord) -> bool {
    key.kind.opens_volume() && matches!(key.state, KeyState::Active | KeyState::Disclosed)
}
