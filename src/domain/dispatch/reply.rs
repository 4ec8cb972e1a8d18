//! What apply answers.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::RequestId;
use strongroom_values::refusal::Refusal;

use crate::cluster::ResealRecord;
use crate::compliance::upload::UploadOutcome;
use crate::escrow::Escrowed;
use crate::filing::rotation::KeyConfirmed;
use crate::import_log::ImportOutcome;
use crate::imports::key_rows::EscrowAnswer;
use crate::reveals::decide::RepeatLimit;
use crate::reveals::{ApprovalAsked, Revealed};
use crate::salvage::keys::SalvageOutcome;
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
