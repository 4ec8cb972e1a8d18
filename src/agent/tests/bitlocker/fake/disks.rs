//! The disks of the fake Windows, and the user who must get into them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_agent::bitlocker::Drive;
use strongroom_values::ids::KeyId;
use strongroom_values::secrets::bitlocker::from_halves;
use strongroom_values::words::VolumeKind;
use uuid::Uuid;

// Types of protectors.
pub const TPM: u32 = 1;
pub const KEY_FILE: u32 = 2;
pub const RECOVERY: u32 = 3;
pub const PIN: u32 = 4;
pub const TPM_AND_KEY_FILE: u32 = 5;
pub const PIN_AND_KEY_FILE: u32 = 6;
pub const CERTIFICATE: u32 = 7;
pub const PASSPHRASE: u32 = 8;

// States of the conversion.
pub const DECRYPTED: u32 = 0;
pub const ENCRYPTED: u32 = 1;
pub const ENCRYPTING: u32 = 2;
pub const DECRYPTING: u32 = 3;
pub const ENCRYPTION_PAUSED: u32 = 4;
pub const DECRYPTION_PAUSED: u32 = 5;

// States of the hardware test.
pub const TEST_FAILED: u32 = 1;
pub const TEST_PENDING: u32 = 2;

/// The PIN or password of a protector that a test has made, and the content of its key file or smart card.
pub const USUAL_SECRET: &str = "246802";
/// The same of a protector that nobody at this computer has.
pub(super) const LOST_SECRET: &str = "lost";

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Protector {
    pub id: KeyId,
    pub kind: u32,
    pub secret: String,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Disk {
    #[serde(with = "SavedDrive")]
    pub drive: Drive,
    pub conversion: u32,
    pub method: u32,
    pub used_space_only: bool,
    pub has_clear_key: bool,
    pub suspend_count: u32,
    pub is_locked: bool,
    pub is_prepared: bool,
    pub is_thin: bool,
    pub protectors: Vec<Protector>,
    pub auto_unlock: Option<KeyId>,
    #[serde(default)]
    pub hardware_test: u32,
    /// The last hardware test has failed because the user did not know the PIN.
    #[serde(default)]
    pub has_failed_pin: bool,
    /// Its protectors are sealed to a TPM that was replaced or cleared since.
    #[serde(default)]
    pub has_stale_seal: bool,
}

/// The person at the computer, and the hardware that they start it with.
pub struct User {
    /// PINs, passwords and recovery passwords, and what is on their USB key and their smart card.
    pub secrets: RefCell<BTreeSet<String>>,
    /// Some firmware says that its TPM is ready, and opens nothing with it at a start.
    pub has_working_tpm: Cell<bool>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Drive")]
struct SavedDrive {
    id: Uuid,
    letter: Option<String>,
    kind: VolumeKind,
    is_virtual: bool,
    has_other_windows: bool,
}

impl Protector {
    pub fn new(kind: u32) -> Self {
        let id = Uuid::new_v4();
        let halves =
            std::array::from_fn(|n| u16::from_le_bytes([id.as_bytes()[2 * n], id.as_bytes()[2 * n + 1]]));
        let password = from_halves(halves).expose_text().expect("digits").to_owned();
        Self {
            id: KeyId(id),
            kind,
            secret: if kind == RECOVERY { password } else { USUAL_SECRET.to_owned() },
        }
    }

    /// One that is left from an earlier attempt or owner, or the certificate of a data recovery agent.
    pub fn lost(kind: u32) -> Self {
        Self { secret: LOST_SECRET.to_owned(), ..Self::new(kind) }
    }
}

impl User {
    /// Whether they get into `disk` after the next restart. A pending hardware test harms nobody.
    pub fn gets_into(&self, disk: &Disk) -> bool {
        disk.conversion == DECRYPTED
            || disk.has_clear_key
            || disk.auto_unlock.is_some()
            || disk.protectors.iter().any(|own| self.opens(disk, own))
    }

    /// Nobody keeps the key file of a data drive at hand.
    pub(super) fn opens(&self, disk: &Disk, protector: &Protector) -> bool {
        let has_secret = self.secrets.borrow().contains(&protector.secret);
        let unseals = self.has_working_tpm.get() && !disk.has_stale_seal;
        match protector.kind {
            TPM => unseals,
            PIN | TPM_AND_KEY_FILE | PIN_AND_KEY_FILE => unseals && has_secret,
            KEY_FILE => disk.is_system() && has_secret,
            _ => has_secret,
        }
    }
}

impl Disk {
    /// C: is the system volume, D: a fixed one, and any other removable.
    pub fn plain(letter: char) -> Self {
        let kind = match letter {
            'C' => VolumeKind::Os,
            'D' => VolumeKind::Fixed,
            _ => VolumeKind::Removable,
        };
        let letter = Some(format!("{letter}:"));
        Self {
            drive: Drive { id: Uuid::new_v4(), letter, kind, is_virtual: false, has_other_windows: false },
            conversion: DECRYPTED,
            method: 0,
            used_space_only: false,
            has_clear_key: false,
            suspend_count: 0,
            is_locked: false,
            is_prepared: false,
            is_thin: false,
            protectors: Vec::new(),
            auto_unlock: None,
            hardware_test: 0,
            has_failed_pin: false,
            has_stale_seal: false,
        }
    }

    pub fn encrypted(letter: char, kinds: &[u32]) -> Self {
        let protectors = kinds.iter().copied().map(Protector::new).collect();
        Self { conversion: ENCRYPTED, method: 6, is_prepared: true, protectors, ..Self::plain(letter) }
    }

    pub fn with_clear_key(self, conversion: u32) -> Self {
        Self { conversion, has_clear_key: true, ..self }
    }

    /// With protectors that nobody here has.
    pub fn with_leftovers(mut self, kinds: &[u32]) -> Self {
        self.protectors.extend(kinds.iter().copied().map(Protector::lost));
        Self { is_prepared: self.is_prepared || !kinds.is_empty(), ..self }
    }

    pub fn unlocked_automatically(self) -> Self {
        Self { auto_unlock: self.of(KEY_FILE).first().map(|key| key.id), ..self }
    }

    pub fn of(&self, kind: u32) -> Vec<Protector> {
        self.protectors.iter().filter(|protector| protector.kind == kind).cloned().collect()
    }

    pub fn kinds(&self) -> Vec<u32> {
        let mut kinds = Vec::from_iter(self.protectors.iter().map(|protector| protector.kind));
        kinds.sort_unstable();
        kinds
    }

    pub fn is_protected(&self) -> bool {
        self.conversion == ENCRYPTED && !self.has_clear_key
    }

    pub(super) fn is_system(&self) -> bool {
        self.drive.kind == VolumeKind::Os
    }
}
