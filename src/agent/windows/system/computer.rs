//! The implementation of [`Windows`] that calls the real system.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::ErrorKind;
use std::os::windows::fs::OpenOptionsExt as _;
use std::sync::atomic::{AtomicBool, Ordering};

use strongroom_values::ids::UserName;
use strongroom_values::words::{TpmState, VolumeKind};
use uuid::Uuid;
use windows_permissions::constants::SeObjectType::SE_FILE_OBJECT;
use windows_permissions::constants::SecurityInformation;
use windows_permissions::wrappers::GetSecurityInfo;
use windows_registry::LOCAL_MACHINE;
use winsafe::co::DRIVE;

use super::registry;
use super::wmi::{Instance, Namespace};
use crate::bitlocker::{Drive, Fault, MachineFacts, Outputs, Value, Windows, volume_path};
use crate::windows::copies::Origin;
use crate::windows::events;
use crate::windows::facts::{Disk, machine_type, other_encryption, placement, user_names};

const COMPUTER: &str = r"root\CIMV2";
const BITLOCKER: &str = r"root\CIMV2\Security\MicrosoftVolumeEncryption";
const TPM: &str = r"root\CIMV2\Security\MicrosoftTpm";
const STORAGE: &str = r"root\Microsoft\Windows\Storage";
const VOLUME_CLASS: &str = "Win32_EncryptableVolume";
const TRUSTED_INSTALLER: &str = "S-1-5-80-956008885-3418522649-1831038044-1853292631-2271478464";
const READ_CONTROL: u32 = 0x0002_0000;
/// Needed to open a folder.
const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
const FILE_FLAG_OPEN_REPARSE_POINT: u32 = 0x0020_0000;
/// One of these keys exists while an update waits for a restart.
const RESTART_KEYS: [&str; 2] = [
    r"SOFTWARE\Microsoft\Windows\CurrentVersion\Component Based Servicing\RebootPending",
    r"SOFTWARE\Microsoft\Windows\CurrentVersion\WindowsUpdate\Auto Update\RebootRequired",
];

/// The computer that this program runs on. Its calls block.
#[derive(Debug, Clone, Copy)]
pub struct Computer;

impl Windows for Computer {
    fn drives(&self) -> Result<Vec<Drive>, Fault> {
        let volumes = Namespace::open(BITLOCKER)?.instances(VOLUME_CLASS)?;
        let has_data = volumes.iter().any(|volume| volume.number("VolumeType") != Some(0));
        let disks = if has_data { known_disks() } else { BTreeMap::new() };
        let drive = |volume: &Instance| {
            let id = volume_id(&volume.text("DeviceID"))?;
            let (kind, is_virtual) = placement(volume.number("VolumeType"), disks.get(&id));
            let letter = Some(volume.text("DriveLetter")).filter(|letter| !letter.is_empty());
            let has_other_windows = kind != VolumeKind::Os && !is_virtual && may_have_windows(id);
            Some(Drive { id, letter, kind, is_virtual, has_other_windows })
        };
        Ok(volumes.iter().filter_map(drive).collect())
    }

    fn call(&self, drive: &Drive, method: &str, inputs: &[(&str, Value)]) -> Result<Outputs, Fault> {
        let path = format!(r#"{VOLUME_CLASS}.DeviceID="{}""#, volume_path(drive.id).replace('\\', r"\\"));
        Namespace::open(BITLOCKER)?.call(VOLUME_CLASS, &path, method, inputs)
    }

    fn tpm(&self) -> TpmState {
        tpm_state().unwrap_or(TpmState::Unknown)
    }

    fn registry_number(&self, key: &str, name: &str) -> Option<u32> {
        LOCAL_MACHINE.open(key).and_then(|key| key.get_u32(name)).ok()
    }

    fn is_restart_pending(&self) -> bool {
        RESTART_KEYS.iter().any(|key| LOCAL_MACHINE.open(key).is_ok())
    }

    fn other_encryption(&self) -> Option<String> {
        other_encryption(|key, name| self.registry_number(key, name)).map(str::to_owned)
    }

    /// A volume without a letter is missing, and waits for the next round.
    fn volumes_seen(&self) -> Vec<String> {
        let letters = winsafe::GetLogicalDrives();
        let present = ('A'..='Z').enumerate().filter(|(bit, _)| letters & (1 << bit) != 0);
        present.filter_map(|(_, letter)| volume_at(letter)).collect()
    }

    fn facts(&self) -> MachineFacts {
        let [computer, system, firmware] =
            ["Win32_ComputerSystem", "Win32_OperatingSystem", "Win32_BIOS"].map(only);
        let text = |of: &Option<Instance>, name| of.as_ref().map(|of| of.text(name)).unwrap_or_default();
        let (make, model) = (text(&computer, "Manufacturer"), text(&computer, "Model"));
        let name = winsafe::GetComputerName().unwrap_or_default();
        MachineFacts {
            machine_type: machine_type(
                &make,
                &model,
                computer.as_ref().and_then(|it| it.number("PCSystemType")),
            ),
            os: format!("Windows {}", text(&system, "Version")),
            serial: text(&firmware, "SerialNumber"),
            // It names the user at the console, and nobody of a remote session.
            users: names_of(&text(&computer, "UserName"), &name),
            name,
            make,
            model,
        }
    }
}

/// The values that distinguish this computer from a copy of it. `None` if Windows does not provide them.
pub(super) fn origin() -> Option<Origin> {
    Some(Origin {
        hardware: Some(only("Win32_ComputerSystemProduct")?.text("UUID")).filter(|id| !id.is_empty())?,
        installation: registry::text(r"SOFTWARE\Microsoft\Cryptography", "MachineGuid")?,
        name: winsafe::GetComputerName().ok()?,
    })
}

/// The disk of each volume. Volumes of dynamic disks are missing.
pub(super) fn disks() -> Result<BTreeMap<Uuid, Disk>, Fault> {
    let storage = Namespace::open(STORAGE)?;
    let disks = storage.instances("MSFT_Disk")?;
    let place = |partition: &Instance| {
        let number = partition.number("DiskNumber")?;
        let disk = disks.iter().find(|disk| disk.number("Number") == Some(number))?;
        let disk = Disk {
            bus: disk.number("BusType")?,
            is_boot: disk.flag("IsBoot"),
            location: disk.text("Location"),
        };
        Some((partition.texts("AccessPaths").iter().find_map(|path| volume_id(path))?, disk))
    };
    Ok(storage.instances("MSFT_Partition")?.iter().filter_map(place).collect())
}

/// As [`disks`], and none after a failure. Every round asks, so a lasting failure is logged once.
fn known_disks() -> BTreeMap<Uuid, Disk> {
    static HAS_FAILED: AtomicBool = AtomicBool::new(false);
    let disks = disks();
    if let (false, Err(Fault(code))) = (HAS_FAILED.swap(disks.is_err(), Ordering::Relaxed), &disks) {
        tracing::warn!(
            event = events::DISKS_UNKNOWN,
            "the agent skips the data drives, because Windows does not report which disks they are on \
             (0x{code:08X}). Check that the WMI service is running"
        );
    }
    disks.unwrap_or_default()
}

/// The letter of a local volume, with the serial number of its file system unless it is locked.
fn volume_at(letter: char) -> Option<String> {
    let (root, mut serial) = (format!(r"{letter}:\"), 0);
    // A share can hang, and for an empty floppy or CD drive Windows asks the user to insert a disk.
    if !matches!((winsafe::GetDriveType(Some(&root)), letter), (DRIVE::FIXED, _) | (DRIVE::REMOVABLE, 'C'..))
    {
        return None;
    }
    let read = winsafe::GetVolumeInformation(Some(&root), None, Some(&mut serial), None, None, None);
    Some(if read.is_ok() { format!("{root} {serial:08X}") } else { root })
}

fn volume_id(path: &str) -> Option<Uuid> {
    path.strip_prefix(r"\\?\Volume")?.trim_end_matches('\\').parse().ok()
}

/// Whether the volume has a folder `Windows` that the installer of Windows owns. Any user can make one of their own. A link
/// is not followed: on a USB drive it could lead the system to sign in to any server.
///
/// True also if the volume cannot be read, as while it is locked: it might be unlocked before the round changes it.
fn may_have_windows(id: Uuid) -> bool {
    let mut options = File::options();
    options.access_mode(READ_CONTROL).custom_flags(FILE_FLAG_BACKUP_SEMANTICS | FILE_FLAG_OPEN_REPARSE_POINT);
    let folder = options.open(format!("{}Windows", volume_path(id)));
    match folder.and_then(|folder| GetSecurityInfo(&folder, SE_FILE_OBJECT, SecurityInformation::Owner)) {
        Ok(security) => security.owner().is_some_and(|owner| owner.to_string() == TRUSTED_INSTALLER),
        Err(error) => !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied),
    }
}

/// Calls the same methods as Windows' own BitLocker module.
fn tpm_state() -> Result<TpmState, Fault> {
    let namespace = Namespace::open(TPM)?;
    let Some(tpm) = namespace.instances("Win32_Tpm")?.pop() else { return Ok(TpmState::Absent) };
    let holds = |question: &str| -> Result<bool, Fault> {
        let answer = namespace.call("Win32_Tpm", &tpm.text("__RELPATH"), question, &[])?;
        Ok(answer.get(question) == Some(&Value::Flag(true)))
    };
    Ok(if !(holds("IsEnabled")? && holds("IsActivated")?) {
        TpmState::Off
    } else if holds("IsOwned")? && holds("IsSrkAuthCompatible")? {
        TpmState::Ready
    } else {
        TpmState::NotReady
    })
}

/// The instance of a class that has only one.
fn only(class: &str) -> Option<Instance> {
    Namespace::open(COMPUTER).and_then(|namespace| namespace.instances(class)).ok()?.pop()
}

fn names_of(account: &str, computer: &str) -> Vec<UserName> {
    if account.is_empty() {
        return Vec::new();
    }
    let sid = winsafe::LookupAccountName(None, account)
        .and_then(|(_, sid, _)| winsafe::ConvertSidToStringSid(&sid));
    let sid = sid.ok();
    // Only the system can write there. Microsoft does not document this value, but management scripts commonly read it.
    let cache = |sid| format!(r"SOFTWARE\Microsoft\IdentityStore\Cache\{sid}\IdentityCache\{sid}");
    let cached_name = sid.as_ref().and_then(|sid| registry::text(&cache(sid), "UserName"));
    user_names(account, computer, sid.as_deref(), cached_name.as_deref())
}
