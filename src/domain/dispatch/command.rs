//! A command with its caller, and the answer to it.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, RequestId, Role, Timestamp};

use super::{Action, Reply};
use crate::callers::denial::Denial;
use crate::callers::source::{Credential, Source};

/// What a caller asks of the cluster. The leader decides it once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// The id of the request, the same for every retry. All commands of one import have the same.
    pub request: RequestId,
    /// The proposer's clock. Time never goes back in apply: an earlier stamp counts as the last one applied.
    pub at: Timestamp,
    /// The caller, as authenticated by the node that received the request.
    pub by: Identity,
    /// That node, and the caller's address and credential.
    pub source: Source,
    /// What the command does.
    pub action: Action,
}

/// The answer of apply to a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// The outcome.
    pub reply: Reply,
    /// The rule behind a denial. With the reply of an import, it says that some changes are left out.
    pub denial: Option<Denial>,
}

impl Command {
    /// Whether the caller may be a device that chose its own name, and the command does not say if it is. An enrolment
    /// and an invitation bring their own proof, and a sign-in is about no machine.
    pub fn lacks_credential(&self) -> bool {
        self.source.credential == Credential::Unstated
            && matches!(self.by.role, Role::Agent | Role::Importer)
            && !matches!(self.action, Action::Enrolment(_) | Action::Invitation(_) | Action::NoteSignIn(_))
    }
}

impl<'a> From<&'a Command> for Cow<'a, Command> {
    fn from(command: &'a Command) -> Self {
        Self::Borrowed(command)
    }
}
