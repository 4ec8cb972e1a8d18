//! The failures of BitLocker in words.

use super::Fault;
use crate::{AgentError, AgentErrorKind};

pub(super) const NOT_ACTIVATED: u32 = 0x8031_0008;
pub(super) const THIN_STORAGE: u32 = 0x8031_00A5;
/// The result of a hardware test at which the user typed a wrong PIN.
pub(super) const WRONG_PIN: u32 = 0x8031_0043;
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
}

impl From<CallError> for AgentError {
    /// A known cause needs a person, so the agent does not hurry to try again.
    fn from(CallError { method, fault: Fault(code) }: CallError) -> Self {
        match cause(code) {
            Some(cause) => AgentErrorKind::NeedsPerson.because(format!("{cause} ({method}: {code:#010X})")),
            None => AgentErrorKind::Failed.because(format!("{method} failed with {code:#010X}")),
        }
    }
}

pub(super) fn cause(code: u32) -> Option<&'static str> {
    Some(match code {
        // Only the backup to Active Directory returns this code.
        0x0000_0001 => "group policy does not let Windows store recovery passwords in Active Directory",
        0x8004_100E | 0x8004_1010 | 0x8031_0049 | 0x8031_005A => {
            "this Windows has no BitLocker: it needs the edition Pro or Enterprise, or the feature on a server"
        }
        0x8004_1003 | 0x8007_0005 => "access is denied; run this as administrator",
        0x8007_0002 | 0x8031_0012 => "Windows has no separate partition to start from; `bdehdcfg` makes one",
        0x8007_0057 => {
            "Windows refuses a parameter; check BitLocker's group policy for the cipher and the TPM"
        }
        0x8007_054B => "no domain controller answers",
        0x8028_4008 | 0x8028_400F => "Windows finds no TPM; turn it on in the firmware",
        0x8031_0000 => "the drive is locked; unlock it",
        0x8031_000A => "the schema of Active Directory has no place for recovery passwords",
        0x8031_0010 => "BitLocker's metadata on the drive are damaged",
        0x8031_0013 | 0x8031_0015 | 0x8031_001E | 0x8031_0082 => {
            "BitLocker cannot encrypt this kind of drive"
        }
        0x8031_0014 => "the file system is larger than its partition; check the drive",
        0x8031_0018 => "the TPM is not initialised; `tpm.msc` prepares it",
        0x8031_0020 => "automatic unlocking needs a protected system drive",
        0x8031_0027 => "this password does not unlock the drive",
        0x8031_0030 => "a bootable CD or DVD is in the computer; remove it, and restart",
        0x8031_0037 | 0x8031_005C => "group policy forbids recovery passwords, and escrow needs one",
        0x8031_003C | 0x8031_003D => "the computer found no usable key file on a USB drive when it started",
        0x8031_003F => "the TPM was off when the computer started",
        0x8031_0041 => {
            "the TPM measured another start than expected; remove bootable media, and update the firmware"
        }
        WRONG_PIN => "the PIN was typed wrongly when the computer started",
        0x8031_0040 => "Windows runs in safe mode",
        0x8031_0048 => "the firmware does not support BitLocker; update it",
        0x8031_005B | 0x8031_0083 | 0x8031_0084 | 0x8031_0090..=0x8031_0092 => {
            "BitLocker's group policies contradict each other"
        }
        0x8031_005E | 0x8031_0075 => {
            "group policy forbids automatic unlocking, or the recovery key that it needs"
        }
        0x8031_005F | 0x8031_0063 | 0x8031_0065 | 0x8031_0073 => {
            "group policy requires a key on a USB drive or a smart card, which the agent cannot make"
        }
        0x8031_0060 | 0x8031_0067 => "group policy does not allow a PIN",
        0x8031_0061 | 0x8031_0066 => "group policy does not allow the TPM without a PIN",
        0x8031_006A | 0x8031_006C => "group policy does not allow a password for this drive",
        0x8031_006B => "group policy requires a password for this drive",
        0x8031_006F => "the drive is too small for BitLocker",
        0x8031_0077 | 0x8031_0078 => "group policy does not allow BitLocker on removable drives",
        THIN_STORAGE => {
            "thin storage allows only the encryption of used space, and group policy demands all of it"
        }
        0x8031_00B5 | 0x8031_00B6 => {
            "Windows finds no keyboard before it starts; attach one, or allow that for tablets by group policy"
        }
        _ if SECRET_REJECTED.contains(&code) => "the PIN or password does not meet group policy",
        _ => return None,
    })
}
