//! Failures of commands, and their exit codes. `host/failure.rs` has those of the errors of a node.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::{fmt, io};

use serde::Serialize;
use strongroom_agent::{AgentError, AgentErrorKind};
use strongroom_client::ClientError;
use strongroom_protocol::metadata::APPROVAL_KEY;
use strongroom_protocol::tls::TlsError;
use strongroom_util::error::{chain, sentence, without_number};
use strongroom_values::ids::Invalid;
use uuid::Uuid;

use super::output::OutputFormat;

/// The exit code of a failed command. Scripts rely on the numbers, and on the names in JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[repr(u8)]
pub enum Exit {
    /// The command failed.
    Failed = 1,
    /// Bad usage or invalid input.
    Invalid = 2,
    /// The named object does not exist.
    NotFound = 3,
    /// The caller is not allowed to do this.
    Denied = 4,
    /// The request conflicts with what is stored.
    Conflict = 5,
    /// A temporary failure, such as no node or no quorum: try again (`EX_TEMPFAIL` of `sysexits.h`).
    Unavailable = 75,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// A failed command: what happened, without secrets, and what to do about it. Scripts rely on the names.
#[derive(Debug, Serialize)]
pub struct Failure {
    /// The exit code of the process.
    #[serde(rename = "code")]
    pub exit: Exit,
    /// What happened.
    pub message: String,
    /// What to do about it.
    pub hint: Option<String>,
    /// The request id, which the nodes' logs have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
    /// The request that a second person must grant. The message names it too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub approval: Option<Uuid>,
}

impl Failure {
    /// A failure with this exit code.
    pub fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { exit, message: message.into(), hint: None, request_id: None, approval: None }
    }

    /// A failure that is neither the caller's fault nor temporary.
    pub fn failed(message: impl Into<String>) -> Self {
        Self::new(Exit::Failed, message)
    }

    /// Adds advice.
    #[must_use]
    pub fn with_hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Adds progress and advice, if work on the lines of a file was interrupted: it began at line
    /// `from_line`, and up to line `settled` everything is settled (0 if nothing is).
    #[must_use]
    pub fn with_resume_hint(self, from_line: u64, settled: u64, so_far: &str) -> Self {
        if settled == 0 && self.exit != Exit::Unavailable {
            // The work never began, so that resuming would not help: perhaps the caller is not allowed to do
            // it.
            return self;
        }
        let message = format!("{}. So far, {so_far}", self.message.trim_end_matches('.'));
        let next = from_line.max(settled + 1);
        let way =
            format!("it is safe to repeat the command; add --from-line {next} to continue where it stopped");
        let hint = self.hint.map_or(way.clone(), |hint| format!("{hint}; {way}"));
        Self { message, hint: Some(hint), ..self }
    }

    /// The text for standard error.
    pub fn render(&self, format: OutputFormat) -> String {
        match format {
            // Strings always encode. If they did not, the message would still be printed.
            OutputFormat::Json => serde_json::to_string(&BTreeMap::from([("error", self)]))
                .unwrap_or_else(|_| self.message.clone()),
            OutputFormat::Table => {
                let mut text = format!("error: {}", sentence(&without_number(&self.message)));
                let more = [("hint", &self.hint.as_deref().map(sentence)), ("request id", &self.request_id)];
                for (name, value) in more {
                    if let Some(value) = value {
                        text.push_str(&format!("\n{name}: {value}"));
                    }
                }
                text
            }
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl From<AgentError> for Failure {
    fn from(error: AgentError) -> Self {
        let exit = match error.kind {
            AgentErrorKind::Away => Exit::Unavailable,
            AgentErrorKind::Denied | AgentErrorKind::NeedsPerson => Exit::Denied,
            AgentErrorKind::Failed => Exit::Failed,
            AgentErrorKind::Invalid => Exit::Invalid,
        };
        Self::new(exit, error.message)
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let exit = match &error {
            ClientError::Conflict(_) => Exit::Conflict,
            ClientError::Denied(_) | ClientError::Refused { .. } => Exit::Denied,
            ClientError::Endpoints { .. } | ClientError::Invalid(_) => Exit::Invalid,
            ClientError::NotFound(_) => Exit::NotFound,
            ClientError::Temporary(_) | ClientError::Unavailable { .. } => Exit::Unavailable,
            _ => Exit::Failed,
        };
        let request_id = error.request_id().map(ToString::to_string);
        Self {
            exit,
            message: error.to_string(),
            hint: error.hint(),
            request_id,
            approval: approval_of(&error),
        }
    }
}

/// The request for a second person that a refused call waits for.
pub(super) fn approval_of(error: &ClientError) -> Option<Uuid> {
    let ClientError::Denied(answer) = error else { return None };
    answer.status.metadata().get(APPROVAL_KEY)?.to_str().ok()?.parse().ok()
}

impl From<TlsError> for Failure {
    fn from(error: TlsError) -> Self {
        let exit = match &error {
            TlsError::Exists { .. }
            | TlsError::NotRenewable(_)
            | TlsError::NotTrusted { .. }
            | TlsError::StillNeeded { .. } => Exit::Conflict,
            TlsError::File { source, .. } if is_of_the_path(source) => Exit::Invalid,
            TlsError::Invalid(_) | TlsError::Unusable { .. } => Exit::Invalid,
            TlsError::NotIssued(_) => Exit::NotFound,
            _ => Exit::Failed,
        };
        Self::new(exit, chain(&error))
    }
}

/// Whether the given path is at fault, and not the disk.
fn is_of_the_path(error: &io::Error) -> bool {
    use io::ErrorKind::{
        AlreadyExists, InvalidFilename, IsADirectory, NotADirectory, NotFound, PermissionDenied,
    };
    matches!(
        error.kind(),
        AlreadyExists | InvalidFilename | IsADirectory | NotADirectory | NotFound | PermissionDenied
    )
}

impl From<Invalid> for Failure {
    fn from(invalid: Invalid) -> Self {
        Self::new(Exit::Invalid, invalid.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_codes_are_those_of_the_contract() {
        for (exit, code, name) in [
            (Exit::Failed, 1, "failed"),
            (Exit::Invalid, 2, "invalid"),
            (Exit::NotFound, 3, "not-found"),
            (Exit::Denied, 4, "denied"),
            (Exit::Conflict, 5, "conflict"),
            (Exit::Unavailable, 75, "unavailable"),
        ] {
            assert_eq!((exit as u8, serde_json::to_value(exit).unwrap()), (code, name.into()));
        }
    }

    #[test]
    fn a_call_that_waits_for_a_second_person_ends_with_4_and_the_request() {
        let id = Uuid::from_u128(7).to_string();
        let mut status = tonic::Status::permission_denied("it waits");
        status.metadata_mut().insert(APPROVAL_KEY, id.parse().unwrap());
        let failure = Failure::from(ClientError::Denied(strongroom_client::ErrorAnswer {
            message: status.message().to_owned(),
            hint: None,
            field: None,
            endpoint: "node".into(),
            request_id: None,
            status: Box::new(status),
        }));
        assert_eq!(failure.exit, Exit::Denied);
        assert_eq!(serde_json::to_value(&failure).unwrap()["approval"], id);
    }

    #[test]
    fn people_are_not_shown_the_number_of_a_system_error() {
        let failure = Failure::failed("cannot read a: Access is denied. (os error 5). Check the path");
        let text = "error: Cannot read a: Access is denied. Check the path.";
        assert_eq!(failure.render(OutputFormat::Table), text);
        assert!(failure.render(OutputFormat::Json).contains("(os error 5)"));
    }

    #[test]
    fn a_failure_reads_the_same_for_people_and_programs() {
        let failure = Failure::new(Exit::NotFound, "no such key").with_hint("look it up");
        assert_eq!(failure.render(OutputFormat::Table), "error: No such key.\nhint: Look it up.");
        let json = r#"{"error":{"code":"not-found","message":"no such key","hint":"look it up"}}"#;
        assert_eq!(failure.render(OutputFormat::Json), json);
        let asked = Failure { request_id: Some("r-1".into()), ..failure };
        assert_eq!(
            asked.render(OutputFormat::Table),
            "error: No such key.\nhint: Look it up.\nrequest id: r-1"
        );
        let json = r#"{"error":{"code":"not-found","message":"no such key","hint":"look it up","request_id":"r-1"}}"#;
        assert_eq!(asked.render(OutputFormat::Json), json);
        let without_hint = Failure::new(Exit::Failed, "x");
        assert_eq!(without_hint.render(OutputFormat::Table), "error: x");
        assert_eq!(
            without_hint.render(OutputFormat::Json),
            r#"{"error":{"code":"failed","message":"x","hint":null}}"#
        );
    }
}
