//! Why a command ends early.

use strongroom_rows::StateError;
use strongroom_values::ids::Invalid;
use strongroom_values::refusal::Refusal;

use crate::callers::denial::Denial;
use crate::dispatch::Reply;

/// Why applying a command ended early.
pub(crate) enum ApplyError {
    /// A row cannot be read.
    Failed(StateError),
    /// The command is refused.
    Refused(Refusal),
    /// Like `Refused`, with a typed reason that callers can match on.
    Denied(Denial),
    /// The command has moved as many keys as one log entry may. What it has done stays, and it is sent again.
    Unfinished,
}

impl ApplyError {
    pub(crate) fn into_reply(self) -> Result<Reply, StateError> {
        match self {
            Self::Unfinished => Ok(Reply::Unfinished),
            other => other.into_refusal().map(Reply::Refused),
        }
    }

    /// Converts the error into the refusal of one item of a batch, so that the other items can still be applied.
    pub(crate) fn into_refusal(self) -> Result<Refusal, StateError> {
        match self {
            Self::Failed(error) => Err(error),
            Self::Refused(refusal) => Ok(refusal),
            Self::Denied(denial) => Ok(denial.into()),
            Self::Unfinished => Ok(Refusal::Conflict("this command cannot move keys".to_owned())),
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
