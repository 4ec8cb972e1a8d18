//! Corrections and erasures. Every step leaves a valid state, so the node may stop anywhere, and the caller may repeat
//! the command.
//!
//! | file | contents |
//! |---|---|
//! | `commands` | applies a correction |
//! | `erase` | purges a computer, and forgets a person |

pub(crate) mod commands;
pub mod erase;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, MachineId, RequestId, Timestamp, UserName};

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
    Purge {
        machine: MachineId,
        /// The officer has checked that no other computer with this name has one of the keys.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        all_keys: bool,
    },
    /// Remove the names of a person from these machines. Without machines, forget the person: that is the last step.
    Forget { name: UserName, machines: Vec<MachineId> },
    /// Take back what an import said about these keys and machines.
    UndoImport { import: RequestId, keys: Vec<KeyId>, machines: Vec<MachineId> },
}
