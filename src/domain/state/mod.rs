//! The replicated state as apply and lookups see it: typed rows in tables of ordered keys.
//!
//! [`Rows`] and [`State`] deal in bytes, and any [`Tables`](strongroom_rows::Tables) are such rows. The rules take them as trait objects, so they are compiled
//! once, and read and write typed rows through [`RowsExt`] and [`StateExt`]. Each topic declares its own types of [`Row`]; only
//! the numbers of the [tables](Table) are listed here.
//!
//! | module | contents |
//! |---|---|
//! | [`rows`] | the macro that declares a row, and helpers for row keys |
//! | [`record`] | how a row becomes bytes, and how its type may grow |
//! | `typed` | reading and writing rows of a type |
//! | [`numbers`] | how the rows of a computer are stored under its number |
//! | [`ahead`] | reads computers in the order of those numbers |
//! | [`terms`] | finds computers by their keys, users and other names |
//! | [`features`] | the feature level: which row formats every member can read |
//! | `cache` | decoded rows, for the length of one log entry or request |
//! | `decision` | when the cluster last decided about a subject |
//! | [`keyed`] | rows that do not hold their own keys |
//! | `memory` | a state in memory, for tests |

pub mod ahead;
pub mod cache;
pub mod decision;
pub mod features;
pub mod keyed;
#[cfg(any(test, feature = "testing"))]
pub mod memory;
pub mod numbers;
pub mod rows;
pub mod terms;
mod typed;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
pub use strongroom_rows::{StateError, record};
use strongroom_values::ids::MachineId;

use self::cache::Cache;
pub use self::typed::{Encode, RowsExt, StateExt, Unscoped, decode_row, encode_row};

/// A type of row.
pub trait Row: Serialize + DeserializeOwned + Clone + Send + Sync + 'static {
    /// Its table.
    const TABLE: Table;
    /// Whether a [cache](cache::Cached) keeps a copy of each row that is read.
    const IS_CACHED: bool = true;
    /// Its key within the table.
    fn key(&self) -> Vec<u8>;
    /// The machine that it belongs to. A [scope](crate::computers::scope) without that machine hides it.
    fn machine(&self) -> Option<&MachineId> {
        None
    }
    /// The [terms] by which its computer is found, if its table is indexed.
    fn terms(&self) -> Vec<Vec<u8>> {
        Vec::new()
    }
}

/// Read access to the state at one applied index. Only [`RowsExt`] calls these methods: it is what applies the scope.
///
/// An implementation that wraps other rows must pass on their [`cache`](Rows::cache) and their [`scope`](Rows::scope).
pub trait Rows {
    /// The encoded row under `key`, if there is one.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    fn value(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StateError>;

    /// At most `limit` encoded rows whose keys begin with `prefix` and come after `after`, in the order of keys.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    fn values(
        &self,
        table: Table,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError>;

    /// Where decoded rows are kept, if they are.
    fn cache(&self) -> Option<&Cache> {
        None
    }

    /// What limits the reader to some computers, if anything does.
    fn scope(&self) -> Option<&dyn Visibility>;
}

/// Decides whose rows a reader sees.
pub trait Visibility {
    /// Whether the rows of `machine` are visible.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    fn shows(&self, machine: &MachineId) -> Result<bool, StateError>;
}

/// The state while commands are applied. Reads see the writes before them, and all writes take effect together. Only
/// [`StateExt`] calls these methods: it is what keeps the cache current.
pub trait State: Rows {
    /// Writes `row` under `key`.
    fn write(&mut self, table: Table, key: &[u8], row: &dyn Encode);
    /// Removes the row under `key`, if there is one.
    fn remove(&mut self, table: Table, key: &[u8]);

    /// Announces a change to the row or the keys of a computer, for a state that keeps track of those.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    fn will_change(&mut self, _machine: &MachineId) -> Result<(), StateError> {
        Ok(())
    }
}

/// A table of the state. The number is its prefix on disk and never changes meaning.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
// The test of stored bytes reads the list of tables.
#[cfg_attr(feature = "testing", derive(serde::Deserialize))]
#[repr(u8)]
pub enum Table {
    /// One row: the cluster.
    Cluster = 1,
    /// One row: the last applied stamp, the head of the audit chain, and the position in the ring of
    /// requests.
    Heads = 2,
    /// One row: the sealed keyring.
    Keyring = 3,
    /// Node id (8 bytes, big endian).
    Node = 4,

    /// Sequence (8 bytes, big endian).
    Audit = 9,
    /// Request id (16 bytes): the answers to requests that must not be applied twice.
    Request = 10,
    /// Slot (8 bytes, big endian) of the ring that bounds [`Table::Request`].
    RequestSlot = 11,
    /// Node id (8 bytes, big endian): nodes that left.
    DepartedNode = 12,
    /// One row: the feature level.
    FeatureLevel = 13,
    /// One row: the policy of reveals.
    Policy = 14,
    /// Person, or empty for everybody: recent reveals.
    RevealTally = 15,
    /// Key id (16 bytes), person: requests for the approval of a second person.
    Approval = 16,
    /// Journal (16 bytes), sequence (8 bytes, big endian), hash (32 bytes): journal entries that were audited.
    Reconciled = 17,
    /// One row: the progress of resealing.
    Reseal = 20,
    /// Person: recent denials.
    DenialTally = 19,
    /// Approval (16 bytes): approvals that were used.
    UsedApproval = 25,
    /// Machine id, zero byte, device time and rank of the state (8 bytes each, big endian): changes of that
    /// state.
    ComplianceChange = 22,
    /// Machine id: its exemption.
    Exemption = 23,
    /// One row: the policy of compliance.
    CompliancePolicy = 24,
    /// Machine id: its last contact.
    LastContact = 26,
    /// Machine id: the index of its stored changes.
    HistoryIndex = 27,
    /// Person: recent requests for exemptions.
    ExemptionTally = 29,

    /// One row: says that no computer is stored twice.
    Review = 33,
    /// Person: the generation of their sessions of the portal.
    SessionGeneration = 34,
    /// Id (16 bytes): enrolment keys.
    EnrolmentKey = 35,
    /// Folded host name, zero byte, folded domain: enrolled devices.
    Device = 36,
    /// One row: the clusters that this one has replaced.
    Lineage = 50,
    /// Node id (8 bytes, big endian): its last verified backup and its last drill.
    Backup = 37,
    /// Id (16 bytes): people with an account or several names.
    Person = 39,
    /// A name or an account: its person.
    PersonIndex = 40,
    /// One row: how far the audit trail has expired.
    AuditExpiry = 41,
    /// Fingerprint (32 bytes): secrets that have several keys, were revealed, or have lost an id.
    Secret = 42,
    /// Key id (16 bytes): the imports that named a key, and its rivals.
    KeySources = 44,
    /// Id (16 bytes): imports.
    Import = 45,
    /// One row: the offline recipients, once they were changed.
    OfflineRecipients = 46,
    /// Scope (32 bytes): the newest revocation list.
    RevocationList = 55,
    /// Digest of a revocation list (32 bytes), place (8 bytes, big endian): its parts.
    RevocationPart = 56,
    /// Digest of a machine name (32 bytes): the computer certificates that have enrolled it.
    UsedCertificates = 57,
    /// Name: the position of a receiver of notifications.
    Receiver = 80,
    /// Id (16 bytes): invitations.
    Invitation = 70,
    /// Id (16 bytes): the profiles that the cluster has issued.
    Profile = 71,
    /// Node id (8 bytes, big endian): its TLS key.
    NodeKey = 72,
    /// Id of a device or a profile (16 bytes): the newest CA that it was given.
    KnownAuthority = 73,
    /// Key id (16 bytes): what has happened to a key on other machines.
    KeyPast = 131,
    /// As [`Table::Device`]: other devices with that name.
    Namesakes = 132,
    /// As [`Table::Person`]: people whose accounts are disabled.
    Disabled = 133,
    /// Digest of an account: the computers to which it has signed in lately.
    Visits = 134,
    /// One row: the restore that has suspended the ties.
    Suspension = 135,
    /// Machine id, zero byte, kind, time (8 bytes, big endian): what was true of a machine until then.
    FormerFact = 180,
    /// Time (8 bytes, big endian): the compliance policy and the groups until then.
    FormerPolicy = 181,
    /// One row: the enrolment keys that have revoked their devices.
    RevokedKeys = 182,
    /// Digest of a subject: when the cluster last decided about it.
    Decision = 140,
    /// One row: how much old nodes have handed over.
    HandedOver = 141,
    /// One row: the last entry that ended a right.
    LastEnding = 142,
    /// One row: when the logs must forget what was erased.
    LastErasure = 143,
    /// One row: two-person control.
    Control = 160,
    /// Importer: recent changes of users.
    UserChanges = 161,
    /// The stable part of an id: actions that wait for a second person.
    SecondPerson = 162,
    /// The same, machine id: the computers that such an action lists.
    Listed = 163,
    /// Name: approval requirements from names that were once linked to it.
    FormerLinks = 164,
    /// One row: recent reveals of many keys.
    Wave = 165,
    /// Fingerprint (32 bytes): the past of a key that a salvage has not brought yet.
    AwaitedPast = 166,
    /// Import (16 bytes): its totals.
    ImportChanges = 170,
    /// One row: the last import of the directory.
    DirectoryRun = 171,
    /// Digest of an account: who had its name before.
    FormerHolder = 172,
    /// What the upgrade from 0.4.0 or earlier notes for itself.
    Upgrade = 173,
    /// One row: the last [number](numbers) that a computer was given.
    LastNumber = 174,
    /// Number (4 bytes, big endian): the id of its computer.
    Numbered = 200,
    /// Machine id.
    Computer = 201,
    /// Machine id, zero byte, whether archived, log index counted down (8 bytes, big endian), key id: the keys that are not
    /// in the row of their computer.
    KeyApart = 202,
    /// Machine id, zero byte, whether only a search uses it, folded host name: names that are not the machine's id.
    MachineName = 203,
    /// Not stored: the [hits](terms::Hit) of the index.
    Hit = 254,
}

impl Table {
    const NUMBERED: [Self; 7] = [
        Self::Computer,
        Self::KeyApart,
        Self::MachineName,
        Self::LastContact,
        Self::HistoryIndex,
        Self::ComplianceChange,
        Self::FormerFact,
    ];

    /// Whether its rows are stored under the [number](numbers) of their computer.
    pub fn is_numbered(self) -> bool {
        Self::NUMBERED.contains(&self)
    }

    /// Whether its values end with [terms].
    pub fn is_indexed(self) -> bool {
        strongroom_rows::terms::INDEXED.contains(&(self as u8))
    }

    /// The table whose row under the same key is about a row of this one, and is deleted with it.
    fn dependent(self) -> Option<Self> {
        match self {
            Self::Device => Some(Self::Namesakes),
            Self::Person => Some(Self::Disabled),
            _ => None,
        }
    }
}
