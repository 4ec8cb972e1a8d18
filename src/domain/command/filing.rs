//! The commands that may change the place of a stored key: imports, corrections, and an escrow that meets another key.
//!
//! A secret is sealed for its id, machine and volume, and apply cannot open it. So apply answers with
//! [`SealingRequest`]s before it moves anything, and the node sends the same command again with the [`SealedCopy`] of
//! each. Every step leaves a valid state, so the node may stop anywhere, and the caller may repeat the command.

use serde::{Deserialize, Serialize};
use strongroom_values::deposit::RowNotes;
use strongroom_values::ids::{KeyId, MachineId, RequestId, Timestamp, UserName, VolumeId};
use strongroom_values::inventory::ImportedMachine;
use strongroom_values::key_state::KeyState;
use strongroom_values::sealed::sealed_bytes;

use super::{Action, Escrow, ImportedKey, ResealedKey};
use crate::keys::KeyRecord;

/// Most keys that one command moves, and most machines or keys that one step of a correction names.
pub const REFILED_PER_ENTRY_MAX: usize = 64;

/// A command that may move keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Filing {
    /// Store a key as active or pending. A node sends this only after apply has asked for sealings.
    Escrow(Escrow, KeyState),
    /// Store the keys of an import. At most [`ESCROWS_PER_ENTRY_MAX`](crate::apply::ESCROWS_PER_ENTRY_MAX).
    ImportKeys(Vec<(ImportedKey, RowNotes)>),
    /// Store the machines of an import. At most [`MACHINES_PER_ENTRY_MAX`](crate::apply::MACHINES_PER_ENTRY_MAX).
    ImportMachines(Vec<(ImportedMachine, RowNotes)>),
    /// Correct or erase what is stored.
    Correct(Correction),
    /// Does nothing. Old logs have this command, and it keeps the numbers of the variants.
    IndexSecrets,
}

/// A correction. Each leaves an audit record, unless it changes nothing. A reason may be empty.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants explain their fields")]
pub enum Correction {
    /// Give a machine an id that no other machine has.
    Rename { machine: MachineId, to: MachineId },
    /// Join two records of one computer.
    Merge { machine: MachineId, into: MachineId },
    /// File a key under another machine.
    MoveKey { key_id: KeyId, to: MachineId },
    /// Take a wrong key out of use.
    WithdrawKey { key_id: KeyId, reason: String },
    /// Put a withdrawn or disputed key into use, under the id that it came with.
    RestoreKey { key_id: KeyId },
    /// Take a machine out of the figures, and end its assignments.
    Retire { machine: MachineId, reason: String },
    /// Note that a machine was lost at a time, or now.
    Lose { machine: MachineId, reason: String, at: Option<Timestamp> },
    /// End the retirement and the loss of a machine.
    Reactivate { machine: MachineId },
    /// Ask the device for new keys.
    Rotate { machine: MachineId },
    /// Ask to delete a retired machine, or agree to the request of another officer.
    Purge { machine: MachineId },
    /// Remove the names of a person from these machines. Without machines, forget the person: that is the last step.
    Forget { name: UserName, machines: Vec<MachineId> },
    /// Take back what an import said about these keys and machines.
    UndoImport { import: RequestId, keys: Vec<KeyId>, machines: Vec<MachineId> },
}

/// The place that a secret is sealed for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyPlace {
    /// The id.
    pub key_id: KeyId,
    /// The machine.
    pub machine: MachineId,
    /// The volume.
    pub volume: VolumeId,
}

/// A key that apply needs sealed for another place.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealingRequest {
    /// The key as it is sealed now. It may be one that is not stored yet.
    pub key: KeyRecord,
    /// Its next place.
    pub to: KeyPlace,
}

/// The answer to a [`SealingRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedCopy {
    /// The key, sealed for its next place.
    pub key: ResealedKey,
    /// That place.
    pub to: KeyPlace,
}

impl Action {
    /// This action with the sealings that apply has asked for.
    #[must_use]
    pub fn with_sealings(self, sealings: Vec<SealedCopy>) -> Self {
        match self {
            Self::Escrow(escrow) => Self::Filing(Filing::Escrow(escrow, KeyState::Active), sealings),
            Self::EscrowPending(escrow) => Self::Filing(Filing::Escrow(escrow, KeyState::Pending), sealings),
            Self::Filing(filing, _) => Self::Filing(filing, sealings),
            Self::JoinSources { links, facts, .. } => Self::JoinSources { links, facts, sealings },
            // No other action is answered with a request for any.
            other => other,
        }
    }
}

impl SealingRequest {
    /// About how much its answer adds to a command.
    pub fn bytes(&self) -> usize {
        /// Space for the ids, the names and the digest.
        const FIELDS_BYTES: usize = 320;
        FIELDS_BYTES + sealed_bytes(&self.key.sealed, &self.key.sealed_package)
    }
}

impl KeyRecord {
    /// Its place.
    pub fn place(&self) -> KeyPlace {
        KeyPlace { key_id: self.id, machine: self.machine.clone(), volume: self.volume.clone() }
    }
}
