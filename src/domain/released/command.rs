//! The command of 0.2.0.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::access::credentials::source::Source;
use crate::apply::unapplied::Unapplied;
use crate::command::{Action, Reply};
use crate::latest;
use crate::state::features::FeatureLevel;
use crate::state::{LogPosition, State, StateError};
use crate::values::ids::{Identity, RequestId, Timestamp};

/// One replicated command. Everything that varies (time, ids, nonces) is drawn before it is proposed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// The id of the request, the same for every retry. All commands of one import have the same.
    pub request: RequestId,
    /// The proposer's clock. Time never goes back in apply: an earlier stamp counts as the last one applied.
    pub at: Timestamp,
    /// The caller, as authenticated by the node that received the request.
    pub by: Identity,
    /// The node and the network address that the request came from.
    pub source: Source,
    /// What the command does.
    pub action: Action,
}

impl From<&Command> for latest::Command {
    fn from(command: &Command) -> Self {
        let Command { request, at, by, source, action } = command.clone();
        Self { request, at, by, source: source.into(), action: action.into() }
    }
}

impl<'a> From<&'a Command> for Cow<'a, latest::Command> {
    fn from(command: &'a Command) -> Self {
        Self::Owned(command.into())
    }
}

/// With this and the one above, a released function takes a command in either form.
impl<'a> From<&'a latest::Command> for Cow<'a, latest::Command> {
    fn from(command: &'a latest::Command) -> Self {
        Self::Borrowed(command)
    }
}

/// Applies the command of the log entry at `position` and returns the answer.
///
/// # Errors
/// [`StateError`] if the storage fails or a row is missing. The replica must stop, and drop what this call
/// wrote.
pub fn apply<S: State>(state: &mut S, position: LogPosition, command: &Command) -> Result<Reply, StateError> {
    Ok(latest::Command::from(command).apply(state, position)?.reply)
}

impl FeatureLevel {
    /// The lowest level that allows `command`.
    pub fn required_by(command: &Command) -> Self {
        latest::Command::from(command).required_level()
    }
}

impl Unapplied {
    /// Adds the keys and the keyring of the command at `position`.
    pub fn add(&mut self, position: LogPosition, command: &Command) {
        self.collect(position, &command.into());
    }

    /// Adds the keyring of a command, if it has one.
    pub fn add_keyring(&mut self, command: &Command) {
        self.collect_keyring(&command.into());
    }
}
