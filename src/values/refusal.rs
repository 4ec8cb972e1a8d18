//! Why a command was not carried out.

use serde::{Deserialize, Serialize};

use super::ids::Invalid;
use super::wording;

/// Why a command changed nothing. The text is part of replies and audit
/// records, so a release must not reword it. Nodes show it to people in other words.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The command contradicts what is stored.
    #[error("{0}")]
    Conflict(String),
    /// The caller is not allowed to do this.
    #[error("{0}")]
    Denied(String),
    /// A field is not well formed.
    #[error("{}", .0.stored())]
    Invalid(Invalid),
    /// Something that the command names does not exist.
    #[error("{0}")]
    NotFound(String),
}

impl Refusal {
    /// The refusal in words for people. Unlike its `Display`, they may change, so they must not be stored.
    pub fn message(&self) -> String {
        match self {
            Self::Conflict(text) | Self::Denied(text) | Self::NotFound(text) => {
                wording::displayed(text).into()
            }
            Self::Invalid(invalid) => invalid.to_string(),
        }
    }
}

impl From<Invalid> for Refusal {
    fn from(invalid: Invalid) -> Self {
        Self::Invalid(invalid)
    }
}
