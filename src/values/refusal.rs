//! Why a command was not carried out.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

use super::ids::{Invalid, KeyId};

/// Why a command changed nothing. The text is part of replies and audit records.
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
    /// There is no computer named `machine`, or the caller may not learn of it. Both must read the same.
    pub fn unknown_machine(machine: impl Display) -> Self {
        Self::NotFound(format!(
            "there is no computer named {machine}. Check the name, or search for it with `strongroom find`"
        ))
    }

    /// There is no key with this ID.
    pub fn unknown_key(key: KeyId) -> Self {
        Self::NotFound(format!(
            "there is no key with the ID {key}. Check the ID, or search for the computer with `strongroom find`"
        ))
    }

    /// The refusal for people. Unlike `Display`, it explains an invalid field in whole sentences.
    pub fn message(&self) -> String {
        match self {
            Self::Conflict(text) | Self::Denied(text) | Self::NotFound(text) => text.clone(),
            Self::Invalid(invalid) => invalid.to_string(),
        }
    }
}

impl From<Invalid> for Refusal {
    fn from(invalid: Invalid) -> Self {
        Self::Invalid(invalid)
    }
}
