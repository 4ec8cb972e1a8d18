//! The table and the key of each record, and the small rows that serve only as indices.
//!
//! The order of keys as bytes is the order that lookups want. No key part is the beginning of another one:
//! ids and numbers have a fixed width, and names end in a zero byte, which no name contains.

use serde::{Deserialize, Serialize};

use super::records::{
    Approval, AuditRecord, ClusterRecord, DenialTally, DepartedNode, ExemptionTally, FeatureLevelRecord,
    Fingerprint, KeyHistory, KeyOrigin, KeyRecord, KeyringRecord, MachineRecord, NodeRecord, PolicyRecord,
    ReconciledEntry, ResealRecord, RevealTally, ReviewRecord, SessionGeneration, UsedApproval,
};
use super::{Row, Table};
use crate::access::MachineAccess;
use crate::access::enrolment::{DeviceRecord, EnrolmentKeyRecord, UsedCertificates};
use crate::access::invitations::{InvitationRecord, KnownAuthority, NodeKeyRecord, ProfileRecord};
use crate::access::names::MachineName;
use crate::access::people::{Person, PersonIndex};
use crate::access::revocation::{ListPart, ListRecord};
use crate::audit::ChainHead;
use crate::audit::expiry::AuditExpiry;
use crate::audit::journal::JournalPlace;
use crate::audit::notify::ReceiverRecord;
use crate::cluster::backup::BackupRecord;
use crate::cluster::lineage::Lineage;
use crate::cluster::recipients::OfflineRecipients;
use crate::command::Reply;
use crate::compliance::{
    ComplianceChange, CompliancePolicyRecord, ComplianceRecord, Exemption, HistoryIndex, LastContact, Moment,
};
use crate::keys::sources::{ImportLog, IndexProgress, KeySources, SecretRecord};
use crate::machines::inventory::InventoryRecord;
use crate::values::ids::{KeyId, MachineId, RequestId, Timestamp, UserName};

/// The key of a table's only row.
pub const ONLY_ROW: &[u8] = &[];
/// Most requests remembered. A retry that comes after this many other requests counts as a new one. At a
/// hundred reveals a minute that takes more than two hours, when no client retries any more.
pub const REQUESTS_MAX: u64 = 16_384;

/// The values that move with every entry: one row.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heads {
    /// The stamp of the last applied command. No later command is applied with an earlier one.
    pub last_stamp: Timestamp,
    /// The newest audit record.
    pub audit: ChainHead,
    /// How many requests were ever remembered. The next one takes the slot of this number modulo
    /// [`REQUESTS_MAX`].
    pub requests: u64,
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

/// Index row: a key of a machine that was set aside. Escrows do not read these rows, however many there are.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OlderKey {
    /// The machine.
    pub machine: MachineId,
    /// Counts the keys of this machine that were set aside, from 1.
    pub number: u64,
    /// The key.
    pub key_id: KeyId,
    /// When it was set aside.
    pub at: Timestamp,
}

/// Index row: a machine of a user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserMachine {
    /// The user.
    pub user: UserName,
    /// A machine on which the user was seen.
    pub machine: MachineId,
}

/// The answer to a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestRow {
    /// The request.
    pub request: RequestId,
    /// A digest of the caller and the request. Another request under the same id is refused.
    pub digest: [u8; 32],
    /// The answer.
    pub reply: Reply,
}

/// A slot of the ring that bounds how many requests are remembered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestSlot {
    /// The slot, below [`REQUESTS_MAX`].
    pub slot: u64,
    /// The request it holds.
    pub request: RequestId,
}

/// Declares the table and the key of a type of row, and the field with its machine if it belongs to one.
macro_rules! row {
    ($row:ty, $table:ident, $key:expr $(, of $($machine:ident).+)?) => {
        impl Row for $row {
            const TABLE: Table = Table::$table;
            fn key(&self) -> Vec<u8> {
                let key: fn(&Self) -> Vec<u8> = $key;
                key(self)
            }
            $(fn machine(&self) -> Option<&MachineId> {
                Some(&self.$($machine).+)
            })?
        }
    };
}

row!(Approval, Approval, |approval| Self::row_key(approval.key_id, &approval.asked_by.person()), of machine);
row!(AuditExpiry, AuditExpiry, |_| ONLY_ROW.to_vec());
row!(AuditRecord, Audit, |record| number_key(record.sequence));
row!(crate::latest::AuditRecord, Audit, |record| number_key(record.sequence));
row!(BackupRecord, Backup, |record| number_key(record.node));
row!(ClusterRecord, Cluster, |_| ONLY_ROW.to_vec());
row!(ComplianceChange, ComplianceChange, |change| Self::row_key(&change.machine, change.moment()), of machine);
row!(CompliancePolicyRecord, CompliancePolicy, |_| ONLY_ROW.to_vec());
row!(ComplianceRecord, Compliance, |record| record.report.machine.row_key(), of report.machine);
row!(DenialTally, DenialTally, |tally| Self::row_key(&tally.person));
row!(DepartedNode, DepartedNode, |node| number_key(node.id));
row!(DeviceRecord, Device, |device| Self::row_key(&device.machine));
row!(EnrolmentKeyRecord, EnrolmentKey, |key| key.id.0.as_bytes().to_vec());
row!(Exemption, Exemption, |exemption| exemption.machine.row_key(), of machine);
row!(ExemptionTally, ExemptionTally, |tally| DenialTally::row_key(&tally.person));
row!(FeatureLevelRecord, FeatureLevel, |_| ONLY_ROW.to_vec());
row!(Heads, Heads, |_| ONLY_ROW.to_vec());
row!(HistoryIndex, HistoryIndex, |index| index.machine.row_key(), of machine);
row!(ImportLog, Import, |import| import.id.row_key());
row!(IndexProgress, IndexProgress, |_| ONLY_ROW.to_vec());
row!(InventoryRecord, Inventory, |record| record.machine.row_key(), of machine);
row!(InvitationRecord, Invitation, |invitation| invitation.id.row_key());
row!(KeyHistory, KeyHistory, |history| history.key_id.row_key());
row!(KeyOrigin, KeyOrigin, |origin| origin.key_id.row_key());
row!(KeyRecord, Key, |key| key.id.row_key(), of machine);
row!(KeySources, KeySources, |sources| sources.key_id.row_key());
row!(KeyringRecord, Keyring, |_| ONLY_ROW.to_vec());
row!(KnownAuthority, KnownAuthority, |known| known.holder.0.as_bytes().to_vec());
row!(LastContact, LastContact, |contact| contact.machine.row_key(), of machine);
row!(Lineage, Lineage, |_| ONLY_ROW.to_vec());
row!(ListPart, RevocationPart, |part| Self::row_key(&part.list, part.place));
row!(ListRecord, RevocationList, |record| record.scope.to_vec());
row!(MachineAccess, Access, |access| access.machine.row_key(), of machine);
row!(MachineKey, MachineKey, |row| Self::row_key(&row.machine, row.key_id), of machine);
row!(MachineName, MachineName, |row| {
    let mut key = Self::prefix(&row.host, row.is_told);
    key.extend_from_slice(row.machine.as_str().as_bytes());
    key
}, of machine);
row!(MachineRecord, Machine, |machine| machine.id.row_key(), of id);
row!(NodeKeyRecord, NodeKey, |node| number_key(node.id));
row!(NodeRecord, Node, |node| number_key(node.id));
row!(OfflineRecipients, OfflineRecipients, |_| ONLY_ROW.to_vec());
row!(OlderKey, OlderKey, |row| Self::row_key(&row.machine, row.number), of machine);
row!(Person, Person, |person| person.id.0.as_bytes().to_vec());
row!(PersonIndex, PersonIndex, |row| row.key.as_bytes().to_vec());
row!(PolicyRecord, Policy, |_| ONLY_ROW.to_vec());
row!(ProfileRecord, Profile, |profile| profile.id().0.as_bytes().to_vec());
row!(ReceiverRecord, Receiver, |receiver| receiver.name.as_bytes().to_vec());
row!(ReconciledEntry, Reconciled, |entry| Self::row_key(&entry.place, &entry.hash));
row!(RequestRow, Request, |row| row.request.row_key());
row!(RequestSlot, RequestSlot, |row| number_key(row.slot));
row!(ResealRecord, Reseal, |_| ONLY_ROW.to_vec());
row!(RevealTally, RevealTally, |tally| Self::row_key(tally.person.as_deref()));
row!(ReviewRecord, Review, |_| ONLY_ROW.to_vec());
row!(SecretRecord, Secret, |secret| secret.fingerprint.0.to_vec());
row!(SessionGeneration, SessionGeneration, |row| row.person.as_bytes().to_vec());
row!(UsedApproval, UsedApproval, |used| used.approval.row_key());
row!(UsedCertificates, UsedCertificates, |used| used.name.to_vec());
row!(UserMachine, UserMachine, |row| Self::row_key(&row.user, &row.machine), of machine);

/// The row key of a number: a node, an audit record, a slot.
pub fn number_key(number: u64) -> Vec<u8> {
    number.to_be_bytes().to_vec()
}

fn terminated(name: &str) -> Vec<u8> {
    let mut key = Vec::with_capacity(name.len() + 17);
    key.extend_from_slice(name.as_bytes());
    key.push(0);
    key
}

fn joined(mut prefix: Vec<u8>, rest: &[u8]) -> Vec<u8> {
    prefix.extend_from_slice(rest);
    prefix
}

impl KeyId {
    /// Its row key.
    pub fn row_key(&self) -> Vec<u8> {
        self.0.as_bytes().to_vec()
    }
}

impl RequestId {
    /// Its row key.
    pub fn row_key(&self) -> Vec<u8> {
        self.0.as_bytes().to_vec()
    }
}

impl MachineId {
    /// Its row key.
    pub fn row_key(&self) -> Vec<u8> {
        self.as_str().as_bytes().to_vec()
    }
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

impl UserMachine {
    /// The row keys of all machines of `user` begin with this.
    pub fn prefix(user: &UserName) -> Vec<u8> {
        terminated(&user.folded())
    }

    /// The row key for `user` and `machine`.
    pub fn row_key(user: &UserName, machine: &MachineId) -> Vec<u8> {
        joined(Self::prefix(user), machine.as_str().as_bytes())
    }
}

impl RevealTally {
    /// The row key for `person`, or for everybody.
    pub fn row_key(person: Option<&str>) -> Vec<u8> {
        person.unwrap_or_default().as_bytes().to_vec()
    }
}

impl DenialTally {
    /// The row key for `person`.
    pub fn row_key(person: &str) -> Vec<u8> {
        person.as_bytes().to_vec()
    }
}

impl ReconciledEntry {
    /// The row key of the entry with this hash in this place. A journal that forked has several entries in
    /// one place.
    pub fn row_key(place: &JournalPlace, hash: &[u8; 32]) -> Vec<u8> {
        joined(place.row_key(), hash)
    }
}

impl Approval {
    /// The row key of a request by `person`, who can have one at a time for each key.
    pub fn row_key(key_id: KeyId, person: &str) -> Vec<u8> {
        joined(key_id.row_key(), person.as_bytes())
    }
}

impl ComplianceChange {
    /// The row keys of all changes of `machine` begin with this, in the order of time.
    pub fn prefix(machine: &MachineId) -> Vec<u8> {
        terminated(machine.as_str())
    }

    /// The parts of a row key: the prefix of the machine, and the time of the change.
    pub fn parts(key: &[u8]) -> Option<(&[u8], Timestamp)> {
        let (rest, _rank) = key.split_last_chunk::<8>()?;
        let (prefix, at) = rest.split_last_chunk::<8>()?;
        Some((prefix, Timestamp(u64::from_be_bytes(*at))))
    }

    /// The row key of the change that was first reported at `first`.
    pub fn row_key(machine: &MachineId, first: Moment) -> Vec<u8> {
        joined(joined(Self::prefix(machine), &first.at.0.to_be_bytes()), &first.rank.to_be_bytes())
    }
}
