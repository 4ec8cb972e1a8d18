//! The records that the cluster stores: rows of the replicated state.
//!
//! A secret appears here only as [`Sealed`]. The domain sees no plaintext after a secret is validated.

use std::fmt;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::features::FeatureLevel;
use crate::audit::journal::JournalPlace;
pub use crate::audit::{AuditEvent, AuditRecord};
use crate::values::ids::{
    ClusterId, ClusterName, Identity, KeyId, MachineId, NodeId, RequestId, Timestamp, UserName, VolumeId,
};
use crate::values::named::named;
use crate::values::secrets::SecretKind;
use crate::values::tally::Slots;

/// Most users stored for a machine. Beyond it, the one seen longest ago is forgotten.
pub const USERS_PER_MACHINE_MAX: usize = 64;
/// Most keys of one machine that an escrow looks at. Beyond it the oldest are set aside: they are stored and
/// found as before, like keys that were replaced.
pub const KEYS_PER_MACHINE_MAX: usize = 1_024;

/// The place of an entry in the Raft log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LogPosition {
    /// The term of the leader that proposed it.
    pub term: u64,
    /// Its index.
    pub index: u64,
}

/// The node and the network address that a request came from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The node that received the request from the caller.
    pub node: NodeId,
    /// The caller's network address as that node saw it; empty if there is none. A
    /// [credential](crate::access::credential) may follow it.
    pub address: String,
}

/// A secret sealed under a data key of the keyring (AES-256-GCM; see the node's module `seal`). Opaque here.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// The version of the data key.
    pub key_version: u32,
    /// The nonce, drawn at random for this secret.
    pub nonce: [u8; 12],
    /// Ciphertext and tag.
    #[serde(with = "serde_bytes")]
    pub ciphertext: Vec<u8>,
}

impl fmt::Debug for Sealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sealed(key version {}, {} bytes)", self.key_version, self.ciphertext.len())
    }
}

/// A keyed hash of a secret. Equal secrets of one cluster have equal fingerprints, and only a holder of the
/// keyring can compute one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Fingerprint(pub [u8; 32]);

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&data_encoding::HEXLOWER.encode(&self.0))
    }
}

/// The cluster: one row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRecord {
    /// The identity of this history.
    pub id: ClusterId,
    /// The trust domain.
    pub name: ClusterName,
    /// When the cluster was initialised.
    pub created_at: Timestamp,
    /// The offline recipient that `init` was given. [`OfflineRecipients`](crate::cluster::recipients::OfflineRecipients) has the
    /// current ones.
    pub offline_recipient: String,
}

/// A member of the cluster, as registered when it was admitted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// Its id.
    pub id: NodeId,
    /// Host and port for other nodes.
    pub peer_address: String,
    /// Host and port for clients.
    pub api_address: String,
    /// Its site or availability zone; clients prefer their own. May be empty.
    pub zone: String,
    /// The identity of its data directory, drawn when the directory was made. A wiped disk gets another one.
    pub storage: Uuid,
    /// The age X25519 public key that the keyring is sealed to for this node.
    pub recipient: String,
    /// When it was admitted.
    pub admitted_at: Timestamp,
}

/// A node that left the cluster. Its [`NodeRecord`] stays, because an id is never reused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DepartedNode {
    /// Its id.
    pub id: NodeId,
    /// When it left.
    pub at: Timestamp,
}

/// The feature level up to which commands are allowed: one row, absent at level 1.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeatureLevelRecord {
    /// The level.
    pub level: FeatureLevel,
    /// When it was raised to that level.
    pub raised_at: Timestamp,
}

/// The keyring, sealed to every member's recipient and the offline one: one row.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyringRecord {
    /// Counts every replacement. A change names the generation that it replaces.
    pub generation: u64,
    /// The version of the data key that seals new secrets.
    pub current_key_version: u32,
    /// An age file.
    #[serde(with = "serde_bytes")]
    pub age_file: Vec<u8>,
}

impl fmt::Debug for KeyringRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { generation, current_key_version, age_file } = self;
        write!(
            f,
            "KeyringRecord(generation {generation}, key version {current_key_version}, {} bytes)",
            age_file.len()
        )
    }
}

/// The progress of sealing all stored keys under one data key: one row, absent before the first pass.
///
/// A pass goes over all keys in the order of their ids. No new key is stored under an older data key, so keys
/// up to `after` need no second look.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResealRecord {
    /// The version of the data key.
    pub key_version: u32,
    /// The last key that the pass looked at; `None` if there was none.
    pub after: Option<KeyId>,
    /// How many keys were under older data keys when the pass began.
    pub to_do: u64,
    /// How many of them are sealed under the new one.
    pub resealed: u64,
    /// How many keys could not be resealed.
    pub left: u64,
    /// The pass has looked at all keys.
    pub done: bool,
    /// The older data keys were dropped.
    pub dropped: bool,
}

impl ResealRecord {
    /// How many keys are still under older data keys.
    pub fn remaining(&self) -> u64 {
        if self.done { self.left } else { self.to_do.saturating_sub(self.resealed) }
    }
}

/// A device.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineRecord {
    /// Its stable id.
    pub id: MachineId,
    /// Its users, each once, the one seen last at the end; at most [`USERS_PER_MACHINE_MAX`]. This is a list to show
    /// and to search: the [access](crate::access) of the machine decides who gets a key.
    pub users: Vec<UserName>,
    /// When each of them was last seen, in the same order.
    pub users_seen_at: Vec<Timestamp>,
    /// When the machine was first heard of, or first imported. The last contact moves more often and has its
    /// own row, [`LastContact`](crate::compliance::LastContact).
    pub first_seen: Timestamp,
    /// Since when the device owes a rotation: one of its keys was revealed, and it has not rotated since.
    pub rotation_owed_since: Option<Timestamp>,
}

impl MachineRecord {
    /// A machine that is heard of for the first time.
    pub fn first_heard_of(id: MachineId, at: Timestamp) -> Self {
        let (users, users_seen_at) = (Vec::new(), Vec::new());
        Self { id, users, users_seen_at, first_seen: at, rotation_owed_since: None }
    }

    /// Notes that `user` was seen at `at`, and returns the user who is forgotten if there are too many. That
    /// can be `user`, if all others were seen later: news may arrive in any order.
    pub fn saw(&mut self, user: &UserName, at: Timestamp) -> Option<UserName> {
        let mut at = at;
        if let Some(place) = self.users.iter().position(|known| known == user) {
            self.users.remove(place);
            at = at.max(self.users_seen_at.remove(place));
        }
        let seen = self.users_seen_at.iter().zip(&self.users);
        let place = seen.take_while(|(then, known)| (**then, known.folded()) < (at, user.folded())).count();
        self.users.insert(place, user.clone());
        self.users_seen_at.insert(place, at);
        (self.users.len() > USERS_PER_MACHINE_MAX).then(|| {
            self.users_seen_at.remove(0);
            self.users.remove(0)
        })
    }
}

/// The stage of a key's life.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyState {
    /// Protects its volume.
    Active,
    /// Was revealed to a person; its device must replace it.
    Disclosed,
    /// Escrowed before the device uses it. It may be in use already, since the device confirms it only
    /// afterwards.
    Pending,
    /// Replaced by a newer key and kept for old disks and images. Or never confirmed, and displaced by later
    /// ones.
    Retired,
    /// Contradicts another key of its id, or its source knows that it is wrong. It waits for an officer.
    Disputed,
    /// Taken out of use as wrong. Only the advanced help desk gets it.
    Withdrawn,
}

named!(KeyState, "state":
    Active = "active",
    Disclosed = "disclosed",
    Pending = "pending",
    Retired = "retired",
    Disputed = "disputed",
    Withdrawn = "withdrawn",
);

impl KeyState {
    /// Whether the key is kept aside: it counts for no volume, and no rotation concerns it.
    pub fn is_aside(self) -> bool {
        matches!(self, Self::Disputed | Self::Withdrawn)
    }
}

/// An escrowed recovery key. Its secret never changes; its state does, its place, and the data key that seals it.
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

/// Says that all machines stored by releases below [`FeatureLevel::MACHINES`] were migrated: one row, absent
/// until then.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReviewRecord {
    /// When the migration ended.
    pub done_at: Timestamp,
}

/// Counts the sign-outs of a person. A session of the portal carries the count at its beginning, and ends when
/// the count rises. This needs one row for each person, and no clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionGeneration {
    /// The [person](Identity::person).
    pub person: String,
    /// Sessions of a lower generation have ended.
    pub current: u64,
}

/// The policy of reveals: one row, absent until an officer sets one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyRecord {
    /// Counts every change, from 1.
    pub version: u64,
    /// The whole policy, as JSON.
    pub policy: String,
    /// When it was set.
    pub set_at: Timestamp,
    /// The officer who set it.
    pub set_by: Identity,
}

/// Recent reveals to one person, or to everybody.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevealTally {
    /// The person; `None` for everybody.
    pub person: Option<String>,
    /// How many there were, by time.
    pub slots: Slots,
}

impl RevealTally {
    /// A tally without reveals.
    pub fn none(person: Option<String>) -> Self {
        Self { person, slots: Slots::default() }
    }
}

/// Recent denials of one person: see [`DENIALS_PER_HOUR_MAX`](crate::access::disclosure::DENIALS_PER_HOUR_MAX).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DenialTally {
    /// The person.
    pub person: String,
    /// How many are on record, by time.
    pub slots: Slots,
    /// How many came after them and have no record.
    pub unrecorded: u64,
}

/// Recent requests of one person for exemptions: see
/// [`EXEMPTION_REQUESTS_PER_HOUR_MAX`](crate::apply::EXEMPTION_REQUESTS_PER_HOUR_MAX).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExemptionTally {
    /// The person.
    pub person: String,
    /// How many there were, by time.
    pub slots: Slots,
}

/// A request to reveal a key that a second person must approve. Deleted once it is used, rejected or expired;
/// the audit trail has its outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approval {
    /// The id of the request.
    pub id: RequestId,
    /// The key.
    pub key_id: KeyId,
    /// Its machine.
    pub machine: MachineId,
    /// The person who asked.
    pub asked_by: Identity,
    /// The user of the machine that was named, if any.
    pub user: Option<UserName>,
    /// The reason given.
    pub reason: String,
    /// When it was asked for.
    pub asked_at: Timestamp,
    /// The request can neither be approved nor used from then on.
    pub expires_at: Timestamp,
    /// The person who approved it, once somebody has.
    pub granted_by: Option<Identity>,
    /// How often the request was repeated while it waited.
    pub asked_again: u64,
}

/// An approval that was used. Kept even after its audit record has expired: a node that was cut off may have used the
/// same approval and report that at any time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsedApproval {
    /// The approval.
    pub approval: RequestId,
    /// The audit record of its first use.
    pub audit_sequence: u64,
}

/// A journal entry that is on record. Kept even after its audit record has expired: without it an entry that arrives
/// late would be recorded a second time.
///
/// An entry is known by its hash, not by its place alone. A node whose disk was restored from an older copy
/// reuses the numbers of entries that it has forgotten. Both decisions were made, and both go on record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReconciledEntry {
    /// Its place in the journal.
    pub place: JournalPlace,
    /// Its hash.
    pub hash: [u8; 32],
    /// The audit record that names it. `None` for a denial if the same request was committed and denied as
    /// well.
    pub audit_sequence: Option<u64>,
}
