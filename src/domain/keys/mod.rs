//! Escrowed keys. A [`KeyRecord`] has the sealed secret and its [state](KeyState). Keys are
//! [stored with their computers](crate::computers::keys::stored).
//!
//! | file | contents |
//! |---|---|
//! | `rotation` | how a device replaces a key |
//! | `sources` | the imports that named a key, and the keys that share a secret |
//! | `past` | the computers that a key has left |
//! | `keyring`, `sealer` | the data keys, and how a rule seals a key for another id, machine or volume |
//! | `prefix` | the first digits of a key id, as a recovery screen shows them |

mod keyring;

pub mod past;
pub mod prefix;
pub mod rotation;
pub mod sealer;
pub mod sources;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, KeyId, LogPosition, MachineId, Timestamp, VolumeId};
use strongroom_values::key_state::KeyState;
use strongroom_values::sealed::{Fingerprint, Sealed};
use strongroom_values::secrets::SecretKind;

pub use self::keyring::KeyringRecord;

/// Most keys of one machine that an escrow reads. Beyond that, the oldest are archived.
pub const KEYS_PER_MACHINE_MAX: usize = 1_024;
/// Most rows read for one query. If there are more, the result is marked as truncated.
pub const FIND_ROWS_MAX: usize = 10_000;
/// Most sealed bytes of one command: enough for the largest secret with its package, and a quarter of the
/// largest command.
pub const SEALED_PER_ENTRY_MAX_BYTES: usize = 512 * 1024;

/// An escrowed recovery key. Its secret never changes; its state, its place and the data key that seals it may.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRecord {
    /// Its id.
    pub id: KeyId,
    /// The machine it belongs to.
    pub machine: MachineId,
    /// The volume it unlocks.
    pub volume: VolumeId,
    /// The kind of secret.
    pub kind: SecretKind,
    /// The secret.
    pub sealed: Sealed,
    /// A BitLocker key package, if one was given.
    pub sealed_package: Option<Sealed>,
    /// Keyed hash of the secret.
    pub fingerprint: Fingerprint,
    /// The stage of its life.
    pub state: KeyState,
    /// When it was escrowed.
    pub escrowed_at: Timestamp,
    /// The caller who escrowed it.
    pub escrowed_by: Identity,
    /// The log entry that holds it.
    pub position: LogPosition,
}

impl KeyRecord {
    /// Whether the secret and the package are both sealed under this data key.
    pub fn is_sealed_under(&self, key_version: u32) -> bool {
        let package = self.sealed_package.as_ref();
        self.sealed.key_version == key_version
            && package.is_none_or(|package| package.key_version == key_version)
    }
}

/// What happened to a key since it was escrowed, apart from its state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyHistory {
    /// When it was first revealed. Also `None` if that was before the cluster recorded it.
    pub disclosed_at: Option<Timestamp>,
    /// When it was retired.
    pub retired_at: Option<Timestamp>,
    /// The key that its device confirmed to use instead. A retired key without one was displaced before it
    /// was confirmed, and its device may be using it.
    pub replaced_by: Option<KeyId>,
}

impl KeyHistory {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A key with its history. It is encoded without the id of its computer, which the row around it has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredKey {
    /// The key; its secret is sealed.
    #[serde(with = "WithoutMachine")]
    pub key: KeyRecord,
    /// Its history.
    #[serde(default, skip_serializing_if = "KeyHistory::is_empty")]
    pub history: KeyHistory,
    /// When it was made, or when its source stored it, if an import has said so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made_at: Option<Timestamp>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "KeyRecord")]
struct WithoutMachine {
    id: KeyId,
    #[serde(skip, default = "MachineId::none")]
    machine: MachineId,
    volume: VolumeId,
    kind: SecretKind,
    sealed: Sealed,
    sealed_package: Option<Sealed>,
    fingerprint: Fingerprint,
    state: KeyState,
    escrowed_at: Timestamp,
    escrowed_by: Identity,
    position: LogPosition,
}

impl From<KeyRecord> for StoredKey {
    fn from(key: KeyRecord) -> Self {
        Self { key, history: KeyHistory::default(), made_at: None }
    }
}

impl StoredKey {
    /// When it was made, if an import has given a date; otherwise when it was escrowed.
    pub fn age(&self) -> Timestamp {
        self.made_at.map_or(self.key.escrowed_at, |made_at| made_at.min(self.key.escrowed_at))
    }
}

/// Whether the volume's name, such as `D:`, shows that it is not a system drive.
pub fn is_data_drive(volume: &VolumeId) -> bool {
    let name = volume.folded();
    name.starts_with(VolumeId::DATA_PREFIX) || (name.len() == 2 && name.ends_with(':') && name != "C:")
}

pub(crate) fn is_in_use(key: &KeyRecord) -> bool {
    key.kind.opens_volume() && matches!(key.state, KeyState::Active | KeyState::Disclosed)
}
