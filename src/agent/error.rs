//! The agent's errors, classified by who has to act.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use strongroom_client::ClientError;
use strongroom_protocol::tls::TlsError;
use strongroom_util::error::{sentence, without_number};
use strongroom_values::ids::Invalid;

const ADMINISTRATOR: &str = if cfg!(windows) { "administrator" } else { "root" };
const SYSTEM_LOG: &str = if cfg!(windows) { "the System event log" } else { "`journalctl -k`" };

/// A problem of the agent. Its text has no secret: it is stored, logged and reported.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct AgentError {
    /// Who has to act.
    pub kind: AgentErrorKind,
    /// What happened, and what to do about it.
    pub message: String,
}

/// Who has to act.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AgentErrorKind {
    /// Nobody: no node or no quorum answered, and the agent tries again.
    Away,
    /// An administrator: a certificate or the request was refused. A wrong clock has this effect too.
    Denied,
    /// The user: nothing else can authorise the change.
    NeedsPerson,
    /// The caller: a setting or the device does not suit.
    Invalid,
    /// An administrator: a program or a disk failed.
    Failed,
}

impl AgentErrorKind {
    pub(super) fn because(self, message: impl ToString) -> AgentError {
        AgentError { kind: self, message: message.to_string() }
    }
}

/// Puts the volume before a text about it. A drive letter already ends in a colon.
pub(super) fn about(volume: &str, text: impl std::fmt::Display) -> String {
    format!("{}: {text}", volume.trim_end_matches(':'))
}

/// Attaches the path and a next step to an I/O error.
pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> AgentError {
    move |error| {
        let (kind, advice) = match error.kind() {
            io::ErrorKind::NotFound => (AgentErrorKind::Invalid, "Check the path, and try again".to_owned()),
            io::ErrorKind::IsADirectory => (AgentErrorKind::Invalid, "Give the path of a file".to_owned()),
            io::ErrorKind::PermissionDenied => {
                (AgentErrorKind::Invalid, format!("Run the command as {ADMINISTRATOR}"))
            }
            io::ErrorKind::StorageFull => {
                (AgentErrorKind::Failed, "Free some space there. It is then safe to try again".to_owned())
            }
            io::ErrorKind::ReadOnlyFilesystem => (
                AgentErrorKind::Failed,
                format!(
                    "The agent must write there. Look for disk errors in {SYSTEM_LOG}, and make the disk \
                     writable. It is then safe to try again"
                ),
            ),
            _ => (
                AgentErrorKind::Failed,
                format!("Check what is at this path, look for disk errors in {SYSTEM_LOG}, and try again"),
            ),
        };
        let cause = without_number(&error);
        kind.because(format!("{}: {}. {advice}", path.display(), cause.trim_end_matches('.')))
    }
}

impl From<ClientError> for AgentError {
    fn from(error: ClientError) -> Self {
        let kind = match error {
            ClientError::Temporary(_) | ClientError::Unavailable { .. } => AgentErrorKind::Away,
            ClientError::Denied(_) | ClientError::Refused { .. } => AgentErrorKind::Denied,
            ClientError::Endpoints { .. } | ClientError::Invalid(_) => AgentErrorKind::Invalid,
            _ => AgentErrorKind::Failed,
        };
        // Only the node's own advice. The client's other hints name options of the command line.
        match (&error, error.hint()) {
            (ClientError::Conflict(_) | ClientError::Denied(_) | ClientError::NotFound(_), Some(hint)) => {
                kind.because(format!("{}. {}", error.to_string().trim_end_matches('.'), sentence(&hint)))
            }
            (ClientError::Unavailable { reached: false, .. }, _) => kind.because(format!(
                "{}. Check the network or VPN connection, and that the nodes are running",
                error.to_string().trim_end_matches('.')
            )),
            _ => kind.because(error),
        }
    }
}

impl From<TlsError> for AgentError {
    fn from(error: TlsError) -> Self {
        match error {
            TlsError::File { path, source } => at(&path)(source),
            TlsError::Own { .. } => AgentErrorKind::Denied.because(error),
            _ => AgentErrorKind::Invalid.because(error),
        }
    }
}

impl From<Invalid> for AgentError {
    fn from(invalid: Invalid) -> Self {
        AgentErrorKind::Invalid.because(invalid)
    }
}
