//! The stages of a key's life.

use serde::{Deserialize, Serialize};

use crate::named;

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
    /// Whether the key is disputed or withdrawn. Such a key counts for no volume, and rotations ignore it.
    pub fn is_disputed_or_withdrawn(self) -> bool {
        matches!(self, Self::Disputed | Self::Withdrawn)
    }
}
