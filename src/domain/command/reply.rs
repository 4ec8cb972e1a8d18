//! What apply answers.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, LogPosition, MachineId, RequestId, Timestamp, VolumeId};
use strongroom_values::key_state::KeyState;
use strongroom_values::refusal::Refusal;
use strongroom_values::sealed::Fingerprint;

use crate::access::disclosure::RepeatLimit;
use crate::cluster::ResealRecord;
use crate::machines::reported::Merged;
use crate::state::features::FeatureLevel;

/// The answer of apply to a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The key is stored, now or since an earlier entry.
    Escrowed(Escrowed),
    /// The node is registered and the keyring replaced.
    NodeAdmitted,
    /// The cluster is initialised.
    Initialized,
    /// The command changed nothing, except that a refused reveal or a conflict left its audit record.
    Refused(Refusal),
    /// The key may be shown: its reveal is on record.
    Revealed(Revealed),
    /// The new history has begun.
    ClusterRecovered,
    /// Commands up to this level are allowed, and perhaps beyond.
    FeatureLevel(FeatureLevel),
    /// The node has departed, and the keyring is replaced.
    NodeRemoved,
    /// The policy is in force.
    PolicySet {
        /// Its version; counts every change, from 1.
        version: u64,
    },
    /// A second person must approve this reveal. Nothing is shown.
    ApprovalAsked(ApprovalAsked),
    /// The decision is on record.
    ApprovalDecided,
    /// The journal entry is on record, now or since an earlier entry.
    Reconciled {
        /// Its audit record. `None` for a denial if the same request was committed and denied as well.
        audit_sequence: Option<u64>,
    },
    /// Nothing was stored, because the secret is not sealed as it must be: under an old data key, which a
    /// removed node may have, or for a machine that is known by another name. The caller seals it again, by
    /// the state after this entry.
    OldDataKey {
        /// The current version of the data key.
        current: u32,
    },
    /// The keyring has a new data key.
    KeyringRotated {
        /// Its version.
        key_version: u32,
    },
    /// A step of resealing is done. The record has the progress of the pass.
    Resealed(ResealRecord),
    /// The keyring holds no older data keys any more.
    DataKeysDropped,
    /// The key is the one in use, now or since an earlier entry.
    KeyConfirmed(KeyConfirmed),
    /// The outcome of each upload, in the order of the command.
    ComplianceNoted(Vec<UploadOutcome>),
    /// The exemption waits for an officer.
    ExemptionRequested {
        /// The id by which the officer names the request.
        exemption: RequestId,
    },
    /// The decision is on record.
    ExemptionDecided,
    /// The policy of compliance is in force.
    CompliancePolicySet {
        /// Its version; counts every change, from 1.
        version: u64,
    },
    /// The outcome of each escrow, in the order of the command.
    EscrowedMany(Vec<EscrowAnswer>),
    /// The outcome of each imported machine, in the order of the command.
    MachinesImported(Vec<ImportOutcome>),
    /// The outcome of each salvaged key, in the order of the command.
    Salvaged(Vec<SalvageOutcome>),
    /// The machines of the command are migrated, as far as they needed it.
    Reviewed,
    /// The sessions have ended, now or since an earlier entry.
    SignedOut,
    /// The command of enrolment has taken effect, now or since an earlier entry.
    EnrolmentChanged,
    /// The command about a backup has taken effect.
    BackupRecorded,
    /// The change to users, devices or names has taken effect, now or since an earlier entry.
    AccessChanged,
    /// The outcome of each imported person, in the order of the command.
    PeopleImported(Vec<ImportOutcome>),
    /// There is more to do than one entry may. The same command continues.
    Unfinished,
    /// The form in which a reveal is remembered. No caller gets it.
    Repeatable(Revealed, RepeatLimit),
    /// The next expired audit records are deleted, if there were any.
    AuditExpired,
    /// The correction has taken effect, now or since an earlier entry.
    Corrected,
    /// The offline recipients are changed, or the request for one is noted, now or since an earlier entry.
    RecipientsChanged,
    /// The part of a revocation list is stored.
    ListPartStored,
    /// The sign-in, or the change to a receiver, has taken effect, now or since an earlier entry.
    Noted,
}

/// The outcome for one salvaged key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SalvageOutcome {
    /// The key was lost and is stored again.
    Kept,
    /// The key was stored already.
    KnownBefore,
    /// Another secret is stored under the id. Offer the key again under [`KeyId::beside`].
    Differs,
    /// Refused; nothing was changed.
    Refused(Refusal),
}

/// The outcome for one imported machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImportOutcome {
    /// Something about the machine was new.
    Noted,
    /// Everything was known.
    KnownBefore,
    /// Refused; nothing was changed.
    Refused(Refusal),
}

/// The outcome for one compliance report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UploadOutcome {
    /// The report was accepted.
    Taken {
        /// How it relates to earlier reports.
        merged: Merged,
        /// Since when the machine owes a rotation. The device learns it with the answer.
        rotation_owed_since: Option<Timestamp>,
    },
    /// Refused; nothing was changed.
    Refused(Refusal),
}

/// The outcome for one of many escrows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EscrowAnswer {
    /// As [`Reply::Escrowed`].
    Escrowed(Escrowed),
    /// As [`Reply::OldDataKey`]: the caller seals this one again.
    OldDataKey {
        /// The current version of the data key.
        current: u32,
    },
    /// As [`Reply::Refused`]. The other escrows are not affected.
    Refused(Refusal),
    /// As [`Reply::Unfinished`]: the caller sends this one again.
    Unfinished,
    /// Nothing was changed: the row may mean a rename, and comes again at the end of its import.
    Deferred,
}

/// A reveal that waits for a second person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApprovalAsked {
    /// The id by which the second person names the request.
    pub approval: RequestId,
    /// The request can neither be approved nor used from then on.
    pub expires_at: Timestamp,
}

/// A key that is in use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyConfirmed {
    /// Its id.
    pub key_id: KeyId,
    /// Active, or disclosed if somebody saw the key before it was confirmed. Then the device must replace it.
    pub state: KeyState,
    /// The keys that this command retired, in the order of their ids.
    pub replaced: Vec<KeyId>,
    /// Since when the machine still owes a rotation, for this volume or another one.
    pub rotation_owed_since: Option<Timestamp>,
}

/// A stored key, as its receipt certifies it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Escrowed {
    /// Its id. For a key that was escrowed before, the id it was first stored under.
    pub key_id: KeyId,
    /// Its machine.
    pub machine: MachineId,
    /// Its volume.
    pub volume: VolumeId,
    /// Keyed hash of the secret.
    pub fingerprint: Fingerprint,
    /// When it was first stored.
    pub at: Timestamp,
    /// The log entry that first stored it.
    pub position: LogPosition,
    /// Whether it was stored before this command.
    pub already_escrowed: bool,
}

/// A reveal that is on record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revealed {
    /// The key to show.
    pub key_id: KeyId,
    /// Its audit record.
    pub audit_sequence: u64,
    /// The time of the reveal.
    pub at: Timestamp,
    /// The log entry that decided it. A replica opens the key only after it has applied this entry.
    pub position: LogPosition,
}
