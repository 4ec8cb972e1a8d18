//! A recovery key before it is sealed: what a client sends, and what the receiving node checks.

use super::SalvagedKey;
use super::filing::RowNotes;
use crate::values::ids::{KeyId, MachineId, Timestamp, UserName, VolumeId};
use crate::values::secret::Secret;
use crate::values::secrets::SecretKind;

/// A recovery key to be kept.
#[derive(Debug, Clone)]
pub struct Deposit {
    /// The machine it belongs to.
    pub machine: MachineId,
    /// The volume it unlocks.
    pub volume: VolumeId,
    /// What kind of secret it is.
    pub kind: SecretKind,
    /// Its id; `None` lets the cluster choose, and makes the same secret of the same volume the same key.
    pub key_id: Option<KeyId>,
    /// The secret, as text in the format of its kind.
    pub secret: Secret,
    /// A BitLocker key package, binary.
    pub package: Option<Secret>,
    /// A user of the machine.
    pub user: Option<UserName>,
    /// The device is about to use the key: it is kept beside the key in use until the device confirms it.
    pub pending: bool,
}

/// A recovery key from another system, with what that system records about it.
#[derive(Debug, Clone)]
pub struct ImportedDeposit {
    /// The key.
    pub deposit: Deposit,
    /// The machine's domain, if the source states it apart from the name; otherwise empty. It tells two
    /// machines of the same name apart.
    pub machine_domain: String,
    /// When the key was made, if that is known.
    pub made_at: Option<Timestamp>,
}

impl From<Deposit> for ImportedDeposit {
    fn from(deposit: Deposit) -> Self {
        Self { deposit, machine_domain: String::new(), made_at: None }
    }
}

/// What another system records about a machine beside its id. An empty text says nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Label {
    /// The serial number. It tells two machines of the same name apart.
    pub serial: String,
    /// The name that its users know.
    pub name: String,
    /// The path of its organisational unit.
    pub unit: String,
    /// What the system knows beyond that, and how its word counts.
    pub notes: RowNotes,
}

/// A key, opened to be restored to its cluster.
pub struct LostKey {
    /// The key and its history, as stored on the disk.
    pub found: SalvagedKey,
    /// Its plaintext.
    pub opened: OpenedKey,
}

/// The plaintext of a key.
pub struct OpenedKey {
    /// The secret.
    pub secret: Secret,
    /// The key package, if there is one.
    pub package: Option<Secret>,
}
