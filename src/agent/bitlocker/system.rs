//! The interface through which the rules use Windows. Methods of BitLocker are called by name. So a fake can check names
//! and types as WMI does, and the part that needs a real Windows stays small.

use std::collections::BTreeMap;

use strongroom_values::ids::Timestamp;
use strongroom_values::words::{TpmState, VolumeKind};
use uuid::Uuid;
use zeroize::Zeroize;

use crate::report::MachineFacts;

/// The computer that the agent runs on.
pub trait Windows {
    /// The instances of `Win32_EncryptableVolume`.
    fn drives(&self) -> Result<Vec<Drive>, Fault>;

    /// Calls a method of `Win32_EncryptableVolume`. A `ReturnValue` other than 0 is a fault.
    fn call(&self, drive: &Drive, method: &str, inputs: &[(&str, Value)]) -> Result<Outputs, Fault>;

    /// Whether BitLocker can use the TPM.
    fn tpm(&self) -> TpmState;

    /// A `REG_DWORD` under `HKEY_LOCAL_MACHINE`.
    fn registry_number(&self, key: &str, name: &str) -> Option<u32>;

    /// Whether an update waits for a restart.
    fn is_restart_pending(&self) -> bool;

    /// The name of another product that encrypts disks, if its driver is installed.
    fn other_encryption(&self) -> Option<String>;

    /// A value that changes when a volume is added, removed or unlocked. It is read every minute, so it must not use WMI:
    /// Windows may audit every connection to that.
    fn volumes_seen(&self) -> Vec<String>;

    /// The computer, and the user at its console.
    fn facts(&self) -> MachineFacts;

    /// The time by the computer's clock.
    fn now(&self) -> Timestamp {
        crate::now()
    }
}

/// A volume that BitLocker could encrypt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Drive {
    /// The GUID in its `DeviceID`.
    pub id: Uuid,
    /// Such as `C:`.
    pub letter: Option<String>,
    /// Its `VolumeType`. A data volume on an external bus, such as USB, is removable whatever that says.
    pub kind: VolumeKind,
    /// It is a data volume in a mounted file, such as a VHD, or on network storage, such as iSCSI.
    pub is_virtual: bool,
    /// It is a data volume, and has an installation of Windows.
    pub has_other_windows: bool,
}

/// The path by which Windows and its commands know a volume, whether or not it has a letter.
pub(crate) fn volume_path(id: Uuid) -> String {
    format!(r"\\?\Volume{}\", id.braced())
}

/// A parameter of a method. It may be a secret: it is wiped after use, and has no `Debug`.
#[derive(Clone, PartialEq, Eq, Zeroize)]
#[zeroize(drop)]
pub enum Value {
    /// A `uint32`.
    Number(u32),
    /// A `boolean`.
    Flag(bool),
    /// A `string`.
    Text(String),
    /// An array of `string`.
    Texts(Vec<String>),
    /// An array of `uint8`.
    Bytes(Vec<u8>),
}

/// The output parameters of a method, by name. Those that are null are left out.
pub type Outputs = BTreeMap<String, Value>;

/// The HRESULT of a failure in BitLocker or WMI.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fault(pub u32);
