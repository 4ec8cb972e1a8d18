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
use crate::reveals::{ApprovalAsked, Revealed};
use crate::salvage::keys::SalvageOutcome;
use crate::state::features::FeatureLevel;

/// The answer of apply to a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The command has taken effect, now or since an earlier entry.
    Done,
    /// The key is stored, now or since an earlier entry.
    Escrowed(Escrowed),
    /// The command changed nothing, except that a refused reveal or a conflict left its audit record.
    Refused(Refusal),
    /// The key may be shown: its reveal is on record.
    Revealed(Revealed),
    /// Commands up to this level are allowed, and perhaps beyond.
    FeatureLevel(FeatureLevel),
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
    /// The outcome of each imported person, in the order of the command.
    PeopleImported(Vec<ImportOutcome>),
    /// There is more to do than one entry may. The same command continues.
    Unfinished,
}
