//! The past of a key: which computers it has left, and what imports have shown about the computer that it
//! belongs to. `computers::need` explains how a key keeps requiring approval after a move.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, MachineId, Timestamp};

use crate::state::keyed::KeyedRow;
use crate::state::{Rows, StateError, Table};

/// Most former computers that are remembered for a key. The first ones stay, so that a series of moves cannot hide
/// them.
pub(crate) const FORMER_MACHINES_MAX: usize = 32;
/// Most approval patterns that stay with one key, computer or name. One is enough to require approval, so further ones
/// are dropped.
pub(crate) const KEPT_PATTERNS_MAX: usize = 16;

/// The past of a key that has moved, or was taken out of use.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyPast {
    /// The computers that the key has left.
    pub machines: Vec<MachineId>,
    /// The approval patterns that matched its computer at that time.
    pub patterns: Vec<String>,
    /// Its computer was reported lost at that time.
    pub was_lost: bool,
    /// How the key reached its computer, if its imported row had only a source id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joined: Option<Joined>,
}

/// The move of a key that was stored under a source id to the computer that has that id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Joined {
    /// The source id.
    pub source: MachineId,
    /// When the key moved.
    pub at: Timestamp,
    /// A correction has moved the key to a computer without that id, so the key no longer follows the id.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_left: bool,
}

impl KeyedRow for KeyPast {
    const TABLE: Table = Table::KeyPast;
}

impl KeyPast {
    /// The past of `key`; empty if none is stored.
    pub fn of(rows: &dyn Rows, key: KeyId) -> Result<Self, StateError> {
        Ok(Self::read(rows, &key.row_key())?.unwrap_or_default())
    }

    /// Adds what a salvage has found about the key. The restore may have lost a change of the policy too, so a pattern
    /// is kept even if the current policy lacks it.
    pub(crate) fn join(&mut self, other: &Self) {
        fn add<T: Clone + PartialEq>(list: &mut Vec<T>, other: &[T], max: usize) {
            for item in other {
                if list.len() < max && !list.contains(item) {
                    list.push(item.clone());
                }
            }
        }
        add(&mut self.machines, &other.machines, FORMER_MACHINES_MAX);
        add(&mut self.patterns, &other.patterns, KEPT_PATTERNS_MAX);
        self.was_lost |= other.was_lost;
    }
}
