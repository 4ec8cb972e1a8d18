//! A recovery key before it is sealed: what a client sends, and what the receiving node checks.

use serde::{Deserialize, Serialize};

use crate::ids::{KeyId, MachineId, Timestamp, UserName, VolumeId};
use crate::secret::Secret;
use crate::secrets::SecretKind;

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

/// What an import says beside a key or a machine.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowNotes {
    /// The row overrules earlier imports.
    pub overrules: bool,
    /// Somebody has seen the key.
    pub is_disclosed: bool,
    /// The source knows that the key is wrong.
    pub is_invalid: bool,
    /// Whether the source has deleted or disabled the machine, if it says so.
    pub is_retired: Option<bool>,
    /// What it means if the key is stored under another machine.
    pub rename: Renaming,
    /// The source's own ID for the computer. Rows with the same ID are about one computer, whatever it is called.
    #[serde(default)]
    pub object: Option<uuid::Uuid>,
    /// The row's user may merely have enrolled the computer, so they become a proposal and get no key.
    #[serde(default)]
    pub only_proposes: bool,
    /// When the source has created its record with that ID, if it says so.
    #[serde(default)]
    pub object_since: Option<Timestamp>,
}

/// Whether a key under another machine means that its computer was renamed. That holds only if the source no longer has
/// the old name, which is known at the end of the file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Renaming {
    /// It is a conflict.
    #[default]
    Never,
    /// The row is refused without any effect, and comes again at the end.
    Later,
    /// It is a rename, unless this import has named the other machine too.
    Now,
}
