//! Why a command ends early.

use strongroom_rows::StateError;
use strongroom_values::ids::Invalid;
use strongroom_values::refusal::Refusal;

use crate::callers::denial::Denial;

/// Why applying a command ended early.
pub(crate) enum ApplyError {
    /// A row cannot be read.
    Failed(StateError),
    /// The command is refused.
    Refused(Refusal),
    /// Like `Refused`, with a typed reason that callers can match on.
    Denied(Denial),
    /// There is more to do than one log entry may. What the command has done stays, and it is sent again.
    Unfinished,
    /// A secret is not sealed as it must be: under the current data key, and for the computer that its name means.
    OldDataKey {
        /// The version of the current data key.
        current: u32,
    },
}

impl ApplyError {
    /// Converts the error into the refusal of one item of a batch, so that the other items can still be applied.
    pub(crate) fn into_refusal(self) -> Result<Refusal, StateError> {
        match self {
            Self::Failed(error) => Err(error),
            Self::Refused(refusal) => Ok(refusal),
            Self::Denied(denial) => Ok(denial.into()),
            Self::Unfinished | Self::OldDataKey { .. } => {
                Ok(Refusal::Conflict("this command cannot move keys".to_owned()))
            }
        }
    }
}

impl From<StateError> for ApplyError {
    fn from(error: StateError) -> Self {
        Self::Failed(error)
    }
}

impl From<Refusal> for ApplyError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Denial> for ApplyError {
    fn from(denial: Denial) -> Self {
        Self::Denied(denial)
    }
}

impl From<Invalid> for ApplyError {
    fn from(invalid: Invalid) -> Self {
        Self::Refused(Refusal::Invalid(invalid))
    }
}
