//! Why a command was not carried out.

use serde::{Deserialize, Serialize};

use super::ids::Invalid;

/// Why a command changed nothing. The text is the same on every replica: it is part of replies and audit
/// records, so a release must not reword it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The command contradicts what is stored.
    #[error("{0}")]
    Conflict(String),
    /// The caller is not allowed to do this.
    #[error("{0}")]
    Denied(String),
    /// A field is not well formed.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// Something that the command names does not exist.
    #[error("{0}")]
    NotFound(String),
}
