//! Escrowed keys. A [`KeyRecord`] has the sealed secret and its [state](KeyState). [`MachineKey`] and [`OlderKey`] list
//! the keys of each machine.
//!
//! | file | contents |
//! |---|---|
//! | `rotation` | how a device replaces a key, and which keys of a machine are current |
//! | `sources` | the imports that named a key, and the keys that share a secret |
//! | `past` | the computers that a key has left |
//! | `keyring`, `sealer` | the data keys, and how a rule seals a key for another id, machine or volume |
//! | `prefix` | the first digits of a key id, as a recovery screen shows them |

mod keyring;
pub mod lookup;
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
pub use self::lookup::{FIND_ROWS_MAX, history, key, keys_after, origin};
use crate::state::rows::{joined, row, terminated};

/// Most keys of one machine that an escrow reads. Beyond that, the oldest are [archived](OlderKey).
pub const KEYS_PER_MACHINE_MAX: usize = 1_024;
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

/// What happened to a key since it was escrowed, apart from its state. Absent as long as nothing did.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyHistory {
    /// The key.
    pub key_id: KeyId,
    /// When it was first revealed. Also `None` if that was before the cluster recorded it.
    pub disclosed_at: Option<Timestamp>,
    /// When it was retired.
    pub retired_at: Option<Timestamp>,
    /// The key that its device confirmed to use instead. A retired key without one was displaced before it
    /// was confirmed, and its device may be using it.
    pub replaced_by: Option<KeyId>,
}

impl KeyHistory {
    /// The history of a key to which nothing has happened.
    pub(crate) fn none(key_id: KeyId) -> Self {
        Self { key_id, disclosed_at: None, retired_at: None, replaced_by: None }
    }
}

/// What the source of an imported key says about it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyOrigin {
    /// The key.
    pub key_id: KeyId,
    /// When it was made, or when the source stored it.
    pub made_at: Timestamp,
}

/// Index row: a key of a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineKey {
    /// The machine.
    pub machine: MachineId,
    /// Its key.
    pub key_id: KeyId,
    /// The key's fingerprint, so that an equal secret is found without reading every key.
    pub fingerprint: Fingerprint,
}

impl MachineKey {
    /// The row keys of all keys of `machine` begin with this.
    pub fn prefix(machine: &MachineId) -> Vec<u8> {
        terminated(machine.as_str())
    }

    /// The row key of one key of `machine`.
    pub fn row_key(machine: &MachineId, key_id: KeyId) -> Vec<u8> {
        joined(Self::prefix(machine), key_id.0.as_bytes())
    }
}

/// Index row: an archived key of a machine. The key is stored and found as before, but escrows do not read these rows,
/// however many there are.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OlderKey {
    /// The machine.
    pub machine: MachineId,
    /// Counts the archived keys of this machine, from 1.
    pub number: u64,
    /// The key.
    pub key_id: KeyId,
    /// When it was archived.
    pub at: Timestamp,
}

impl OlderKey {
    /// The row keys of all such keys of `machine` begin with this. The last one comes first.
    pub fn prefix(machine: &MachineId) -> Vec<u8> {
        terminated(machine.as_str())
    }

    /// The row key of the key with this number.
    pub fn row_key(machine: &MachineId, number: u64) -> Vec<u8> {
        joined(Self::prefix(machine), &(u64::MAX - number).to_be_bytes())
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

row!(MachineKey, MachineKey, |row| Self::row_key(&row.machine, row.key_id), of machine);
row!(OlderKey, OlderKey, |row| Self::row_key(&row.machine, row.number), of machine);
row!(KeyHistory, KeyHistory, |history| history.key_id.row_key());
row!(KeyOrigin, KeyOrigin, |origin| origin.key_id.row_key());
row!(KeyRecord, Key, |key| key.id.row_key(), of machine);
