//! The failures of BitLocker in words.

use super::Fault;
use crate::{AgentError, AgentErrorKind};

pub(super) const NOT_ACTIVATED: u32 = 0x8031_0008;
pub(super) const THIN_STORAGE: u32 = 0x8031_00A5;
/// The result of a hardware test at which the user typed a wrong PIN.
pub(super) const WRONG_PIN: u32 = 0x8031_0043;
/// The codes with which Windows refuses a PIN on a tablet.
const NO_KEYBOARD: [u32; 3] = [0x8031_00B5, 0x8031_00B6, 0x8031_00B7];
/// The codes with which Windows refuses the TPM without a PIN.
const PIN_REQUIRED: [u32; 2] = [0x8031_0061, 0x8031_0066];
/// The codes with which Windows rejects a new PIN or password.
const SECRET_REJECTED: [u32; 6] =
    [0x8031_0068, 0x8031_0080, 0x8031_0081, 0x8031_009A, 0x8031_00A4, 0x8031_00CC];

/// A call that failed.
#[derive(Debug, Clone, Copy)]
pub(super) struct CallError {
    pub method: &'static str,
    pub fault: Fault,
}

impl CallError {
    pub fn code(self) -> u32 {
        self.fault.0
    }

    pub fn rejects_secret(self) -> bool {
        SECRET_REJECTED.contains(&self.code())
    }

    pub fn lacks_keyboard(self) -> bool {
        NO_KEYBOARD.contains(&self.code())
    }

    pub fn requires_pin(self) -> bool {
        PIN_REQUIRED.contains(&self.code())
    }
}

impl From<CallError> for AgentError {
    /// A known cause needs a person, so the agent does not hurry to try again.
    fn from(CallError { method, fault: Fault(code) }: CallError) -> Self {
        match cause(code) {
            Some(cause) => AgentErrorKind::NeedsPerson.because(format!("{cause} ({method}: {code:#010X})")),
            None => AgentErrorKind::Failed.because(format!(
                "the BitLocker call {method} failed with {code:#010X}. Look up this Windows error code, and \
                 check the BitLocker-API event log"
            )),
        }
    }
}

pub(super) fn cause(code: u32) -> Option<&'static str> {
    Some(match code {
        // Only the backup to Active Directory returns this code.
        0x0000_0001 => {
            "group policy does not let Windows store recovery passwords in Active Directory. Allow that in \
             BitLocker's group policy, or change the agent's setting DirectoryBackup"
        }
        0x8004_100E | 0x8004_1010 | 0x8031_0049 | 0x8031_005A => {
            "BitLocker is not available on this computer. Use Windows Pro or Enterprise, or install the \
             BitLocker feature on a server"
        }
        0x8004_1003 | 0x8007_0005 => "access to BitLocker is denied. Run the command as administrator",
        0x8007_0002 | 0x8031_0012 => {
            "the disk has no separate system partition, which BitLocker needs. Create one with `bdehdcfg \
             -target default`, and restart the computer"
        }
        0x8007_0057 => {
            "Windows rejected a BitLocker parameter. Check the encryption method and the TPM settings in \
             BitLocker's group policy"
        }
        0x8007_054B => {
            "no domain controller is reachable. Connect the computer to the company network or VPN"
        }
        0x8028_4008 | 0x8028_400F => "Windows finds no TPM. Turn it on in the firmware settings",
        0x8031_0000 => "the drive is locked. Unlock it",
        0x8031_000A => {
            "the Active Directory schema has no attributes for BitLocker recovery passwords. Extend the \
             schema, or change the agent's setting DirectoryBackup"
        }
        0x8031_0010 => "BitLocker's metadata on the drive is damaged. Back up the data, and check the disk",
        0x8031_0013 | 0x8031_0015 | 0x8031_001E | 0x8031_0082 => {
            "BitLocker cannot encrypt this kind of drive"
        }
        0x8031_0014 => "the file system is larger than its partition. Check the drive with `chkdsk`",
        0x8031_0018 => "the TPM is not initialised. Prepare it with `tpm.msc`",
        0x8031_0020 => {
            "automatic unlocking needs BitLocker on the operating system drive. Encrypt that drive first"
        }
        0x8031_0027 => "the password does not unlock the drive. Check it, and try again",
        0x8031_0030 => "a bootable CD or DVD is in the computer. Remove it, and restart",
        0x8031_0037 | 0x8031_005C => {
            "group policy forbids recovery passwords, and escrow needs one. Allow 48-digit recovery \
             passwords in BitLocker's group policy"
        }
        0x8031_003C | 0x8031_003D => {
            "the computer found no usable startup key on a USB drive when it started. Insert the USB drive, \
             and restart"
        }
        0x8031_003F => "the TPM was off when the computer started. Turn it on in the firmware settings",
        0x8031_0041 => {
            "the TPM detected a change in the boot process. Remove bootable media, and update the firmware"
        }
        WRONG_PIN => "the wrong PIN was entered when the computer started",
        0x8031_0040 => "Windows is running in safe mode. Restart it normally",
        0x8031_0048 => "the firmware does not support BitLocker. Update the firmware",
        0x8031_005B | 0x8031_0083 | 0x8031_0084 | 0x8031_0090..=0x8031_0092 => {
            "BitLocker's group policy settings contradict each other. Review them with `gpresult`, and \
             correct them"
        }
        0x8031_005E | 0x8031_0075 => {
            "group policy forbids automatic unlocking, or the recovery key that it needs. Allow 256-bit \
             recovery keys for this type of drive in BitLocker's group policy"
        }
        0x8031_005F | 0x8031_0063 | 0x8031_0065 | 0x8031_0073 => {
            "group policy requires a key on a USB drive or a smart card, which the agent cannot create. \
             Remove that requirement, or turn on BitLocker manually"
        }
        0x8031_0060 | 0x8031_0067 => {
            "group policy does not allow a startup PIN. Allow it in \"Require additional authentication at \
             startup\""
        }
        _ if PIN_REQUIRED.contains(&code) => {
            "group policy does not allow the TPM without a PIN. Allow it in \"Require additional \
             authentication at startup\", or use a PIN"
        }
        0x8031_006A | 0x8031_006C => {
            "group policy does not allow a password for this drive. Allow passwords for this type of drive \
             in BitLocker's group policy"
        }
        0x8031_006B => {
            "group policy requires a password for this drive. Add a password, or remove that requirement"
        }
        0x8031_006F => "the drive is too small for BitLocker. Enlarge the partition",
        0x8031_0077 | 0x8031_0078 => {
            "group policy does not allow BitLocker on removable drives. Allow it in \"Control use of \
             BitLocker on removable drives\""
        }
        THIN_STORAGE => {
            "the drive is thinly provisioned, so only its used space can be encrypted, but group policy \
             requires full encryption. Change the encryption type in BitLocker's group policy"
        }
        _ if NO_KEYBOARD.contains(&code) => {
            "no keyboard is available to enter a PIN at startup. Attach one, or enable the group policy \
             that allows preboot keyboard input on slates"
        }
        _ if SECRET_REJECTED.contains(&code) => {
            "the PIN or password does not meet the length or complexity that group policy requires. Choose \
             another"
        }
        _ => return None,
    })
}
