//! The state of a machine: the part of its report that is judged, and whose changes are kept as history. The
//! progress of an encryption, labels and versions are not part of it.

use serde::{Deserialize, Serialize};
use strongroom_values::digest::Canonical;
use strongroom_values::ids::{KeyId, VOLUME_ID_MAX_BYTES, VolumeId};
use strongroom_values::words::{Cipher, Conversion, Enforcement, Protection, Protector, VolumeKind};

use super::codes::Code;
use super::facts::{PROTECTORS_MAX, REASONS_MAX, RECOVERY_KEYS_MAX};

/// Separates this hash from others. It has the version of the layout.
const STATE_LABEL: &str = "strongroom compliance state v1";

/// Largest [`MachineState::weight`] of one volume, in bytes.
pub const VOLUME_STATE_MAX_BYTES: usize =
    VOLUME_ID_MAX_BYTES + WORDS_BYTES + PROTECTORS_MAX + REASONS_MAX + RECOVERY_KEYS_MAX * KEY_ID_BYTES;
/// Size of all words of a state, and of the lengths of its lists.
const WORDS_BYTES: usize = 16;
const KEY_ID_BYTES: usize = 16;

/// The state of a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineState {
    /// Whether the device's management enforces a policy.
    pub enforcement: Enforcement,
    /// The code of the device's error, if there is one.
    pub error: Option<u32>,
    /// The volumes, in the order of their ids.
    pub volumes: Vec<VolumeState>,
}

/// The state of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeState {
    /// The volume.
    pub volume: VolumeId,
    /// The kind.
    pub kind: VolumeKind,
    /// Whether protectors guard the key.
    pub protection: Protection,
    /// The encryption state.
    pub conversion: Conversion,
    /// The cipher.
    pub method: Cipher,
    /// The protectors.
    pub protectors: Vec<Protector>,
    /// Whether the operating system unlocks it automatically.
    pub auto_unlock: bool,
    /// The ids of its recovery protectors, if the device reports them.
    pub recovery_keys: Option<Vec<KeyId>>,
    /// Why it does not comply, according to the device.
    pub reasons: Vec<Code>,
}

impl MachineState {
    /// A hash of the state. It decides between two states that a device reports for the same time, so that
    /// the order of arrival does not matter. Different states of a machine have different ranks, except for
    /// one pair in 2^64.
    pub fn rank(&self) -> u64 {
        let Self { enforcement, error, volumes } = self;
        let hash = Canonical::new(STATE_LABEL)
            .text(enforcement.as_str())
            .optional_text(*error)
            .list(volumes, |canonical, volume| volume.hash_into(canonical))
            .sha256();
        let (first, _) = hash.split_first_chunk().expect("a hash of 32 bytes");
        u64::from_be_bytes(*first)
    }

    /// The approximate size in bytes. The formula must never change: all nodes must drop the same part of a
    /// history.
    pub fn weight(&self) -> u32 {
        let volumes = self.volumes.iter().map(VolumeState::weight).sum::<usize>();
        u32::try_from(WORDS_BYTES + volumes).unwrap_or(u32::MAX)
    }
}

impl VolumeState {
    fn weight(&self) -> usize {
        let keys = self.recovery_keys.as_ref().map_or(0, Vec::len);
        let lists = self.protectors.len() + self.reasons.len() + keys * KEY_ID_BYTES;
        self.volume.as_str().len() + WORDS_BYTES + lists
    }

    /// Whether it holds encrypted data, or soon will. From then on, somebody may need the key.
    pub fn is_encrypted(&self) -> bool {
        match self.conversion {
            Conversion::Encrypted
            | Conversion::Encrypting
            | Conversion::Decrypting
            | Conversion::EncryptionPaused
            | Conversion::DecryptionPaused => true,
            Conversion::Decrypted | Conversion::Unknown => false,
        }
    }

    /// Whether somebody could be locked out of it. That is not so after Windows' automatic device encryption, which leaves a
    /// clear key and no protector, except perhaps the certificate of a data recovery agent.
    pub fn needs_recovery_key(&self) -> bool {
        // A device that lists the recovery keys also lists the protectors.
        let has_only_clear_key = self.protection == Protection::Off
            && self.recovery_keys.as_ref().is_some_and(Vec::is_empty)
            && self.protectors.iter().all(|protector| *protector == Protector::PublicKey);
        self.is_encrypted() && !has_only_clear_key
    }

    /// Whether the machine cannot start without a recovery key. An empty list of protectors says nothing: the
    /// device may not report them.
    pub(crate) fn asks_for_recovery(&self) -> bool {
        (self.kind, self.protection) == (VolumeKind::Os, Protection::On)
            && !self.protectors.is_empty()
            && self.protectors.iter().all(|protector| *protector == Protector::RecoveryPassword)
    }

    pub(super) fn hash_into(&self, canonical: Canonical) -> Canonical {
        let Self {
            volume,
            kind,
            protection,
            conversion,
            method,
            protectors,
            auto_unlock,
            recovery_keys,
            reasons,
        } = self;
        let canonical = canonical
            .text(volume.as_str())
            .text(kind.as_str())
            .text(protection.as_str())
            .text(conversion.as_str())
            .text(method.as_str())
            .number(u64::from(*auto_unlock))
            .list(protectors, |canonical, protector| canonical.text(protector.as_str()));
        let canonical = match recovery_keys {
            None => canonical.number(0),
            Some(keys) => canonical.number(1).list(keys, |canonical, key| canonical.uuid(key.0)),
        };
        canonical.list(reasons, |canonical, code| canonical.number(code.number().into()))
    }
}
