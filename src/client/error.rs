//! The errors of a call, by who has to act.

use std::fmt;
use std::time::Duration;

use strongroom_protocol::metadata::{FIELD_KEY, HINT_KEY, TraceId};
use tonic::{Code, Status};

/// How the reason begins when the client refuses a node's certificate.
pub(super) const SERVER_NOT_TRUSTED: &str = "the server is not trusted";

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The request contradicts what is stored, or the state of the cluster does not allow it.
    #[error("{0}")]
    Conflict(ErrorAnswer),
    /// The caller is not allowed to do this.
    #[error("{0}")]
    Denied(ErrorAnswer),
    /// The caller gave no endpoint, or too many.
    #[error("{given} node addresses were given, but 1 to {} are needed", super::ENDPOINTS_MAX)]
    Endpoints {
        /// How many.
        given: usize,
    },
    /// The node failed, or does not know the method.
    #[error("{0}")]
    Failed(ErrorAnswer),
    /// The caller's input is invalid.
    #[error("{0}")]
    Invalid(ErrorAnswer),
    /// The node's answer is not well formed, or this version does not understand it.
    #[error("{what}")]
    Malformed {
        /// What is wrong with it.
        what: &'static str,
    },
    /// The named object does not exist.
    #[error("{0}")]
    NotFound(ErrorAnswer),
    /// One end refused the other's certificate.
    #[error("{endpoint}: {reason}")]
    Refused {
        /// The endpoint.
        endpoint: String,
        /// Which end refused, and why.
        reason: String,
        /// The error of the TLS layer.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// A node answered that it cannot do this for now.
    #[error("{0}")]
    Temporary(ErrorAnswer),
    /// No node or no quorum answered in time. Nobody's fault, as far as is known here: try again.
    #[error("no node could handle the request{} (tried {}){}", Within(*waited), Times(*rounds), TroubleList(troubles))]
    Unavailable {
        /// How long the call tried.
        waited: Duration,
        /// How often each endpoint was asked, at most.
        rounds: u32,
        /// Whether any endpoint accepted a connection.
        reached: bool,
        /// The request id of the call, which the nodes' logs have.
        request_id: Option<TraceId>,
        /// The last trouble at each endpoint.
        troubles: Vec<EndpointTrouble>,
    },
}

impl ClientError {
    /// The error for a status that a node answered.
    pub(super) fn from_status(status: Status, endpoint: &str) -> Self {
        let code = status.code();
        if is_temporary(code) {
            let troubles = vec![EndpointTrouble::new(endpoint, status.message())];
            return Self::Unavailable {
                waited: Duration::ZERO,
                rounds: 1,
                reached: true,
                request_id: None,
                troubles,
            };
        }
        let answer = ErrorAnswer::new(status, endpoint);
        match code {
            Code::InvalidArgument | Code::OutOfRange => Self::Invalid(answer),
            Code::NotFound => Self::NotFound(answer),
            Code::PermissionDenied | Code::Unauthenticated => Self::Denied(answer),
            Code::Aborted | Code::AlreadyExists | Code::FailedPrecondition => Self::Conflict(answer),
            _ => Self::Failed(answer),
        }
    }

    /// As [`ClientError::from_status`], for an answer after which no other node is asked.
    pub(super) fn from_last_status(status: Status, endpoint: &str) -> Self {
        // Only the node itself gives a hint; a connection that broke has none.
        if is_temporary(status.code()) && status.metadata().contains_key(HINT_KEY) {
            return Self::Temporary(ErrorAnswer::new(status, endpoint));
        }
        Self::from_status(status, endpoint)
    }

    /// The error of a stream that broke off after its beginning, after a silence of `waited`.
    pub(super) fn broken_off(waited: Duration, what: impl Into<String>, id: &TraceId) -> Self {
        let troubles = vec![EndpointTrouble::new("the cluster", what)];
        Self::Unavailable { waited, rounds: 1, reached: true, request_id: Some(id.clone()), troubles }
    }

    /// Adds the request id of the call.
    pub(super) fn with_request_id(mut self, id: &TraceId) -> Self {
        match &mut self {
            Self::Conflict(answer)
            | Self::Denied(answer)
            | Self::Failed(answer)
            | Self::Invalid(answer)
            | Self::NotFound(answer)
            | Self::Temporary(answer) => answer.request_id = Some(id.clone()),
            Self::Unavailable { request_id, .. } => *request_id = Some(id.clone()),
            Self::Endpoints { .. } | Self::Malformed { .. } | Self::Refused { .. } => {}
        }
        self
    }

    /// Sets how long the call waited.
    pub(super) fn after(mut self, time: Duration) -> Self {
        if let Self::Unavailable { waited, .. } = &mut self {
            *waited = time;
        }
        self
    }

    /// The request id of the failed call, which the nodes' logs have; `None` if no node was asked.
    pub fn request_id(&self) -> Option<&TraceId> {
        match self {
            Self::Conflict(answer)
            | Self::Denied(answer)
            | Self::Failed(answer)
            | Self::Invalid(answer)
            | Self::NotFound(answer)
            | Self::Temporary(answer) => answer.request_id.as_ref(),
            // Without a connection, no log has it.
            Self::Unavailable { request_id, reached, .. } => request_id.as_ref().filter(|_| *reached),
            Self::Endpoints { .. } | Self::Malformed { .. } | Self::Refused { .. } => None,
        }
    }

    /// Advice for the caller, from the node or from the kind of error.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::Failed(answer) if answer.hint.is_none() && answer.status.code() == Code::Unimplemented => {
                Some(
                    "check that the address has the node's API port (7420 by default), not its peer port, and that the \
                     node is not older than this program"
                        .into(),
                )
            }
            Self::Conflict(answer)
            | Self::Denied(answer)
            | Self::Failed(answer)
            | Self::Invalid(answer)
            | Self::NotFound(answer)
            | Self::Temporary(answer) => answer.hint.clone(),
            Self::Endpoints { .. } => Some("list the nodes with --endpoints HOST:PORT,HOST:PORT or in STRONGROOM_ENDPOINTS".into()),
            Self::Malformed { .. } => {
                Some("use the same version of Strongroom as the nodes. If the error remains, report it as a bug".into())
            }
            Self::Refused { reason, .. } if reason.starts_with(SERVER_NOT_TRUSTED) => Some(
                "the node's certificate was refused, not yours. Check the node's address. To see the CAs \
                 that you trust, run `strongroom cert show DIR` with your profile's folder"
                    .into(),
            ),
            Self::Refused { .. } => Some(
                "check the node's address. To check your certificate, run `strongroom cert show DIR` with \
                 your profile's folder"
                    .into(),
            ),
            Self::Unavailable { reached: false, .. } => {
                Some("check the addresses and API ports, that the nodes are running, and that no firewall blocks them".into())
            }
            Self::Unavailable { .. } => Some(
                "if the error gives advice for a node, follow it. Otherwise it is safe to try again. \
                 `strongroom status` shows which nodes are online"
                    .into(),
            ),
        }
    }
}

/// Whether a code means "not now" rather than "no".
pub(super) fn is_temporary(code: Code) -> bool {
    matches!(code, Code::Cancelled | Code::DeadlineExceeded | Code::ResourceExhausted | Code::Unavailable)
}

/// A node's answer that refuses a request or reports an error.
#[derive(Debug)]
pub struct ErrorAnswer {
    /// The node's message.
    pub message: String,
    /// The node's advice.
    pub hint: Option<String>,
    /// The field at fault.
    pub field: Option<Box<str>>,
    /// The endpoint that answered.
    pub endpoint: Box<str>,
    /// The request id of the call, which the nodes' logs have.
    pub request_id: Option<TraceId>,
    /// The gRPC status.
    pub status: Box<Status>,
}

impl ErrorAnswer {
    fn new(status: Status, endpoint: &str) -> Self {
        let text = |key| {
            let value = status.metadata().get(key)?.to_str().ok()?;
            (!value.is_empty()).then(|| value.to_owned())
        };
        Self {
            message: status.message().to_owned(),
            hint: text(HINT_KEY),
            field: text(FIELD_KEY).map(String::into_boxed_str),
            endpoint: endpoint.into(),
            request_id: None,
            status: Box::new(status),
        }
    }
}

impl fmt::Display for ErrorAnswer {
    /// The message, after the name of the field if the message does not begin with it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.field {
            Some(field) if !self.message.starts_with(&**field) => write!(f, "{field}: ")?,
            _ => {}
        }
        if self.message.is_empty() {
            return write!(f, "{} answered: {}", self.endpoint, self.status.code().description());
        }
        f.write_str(&self.message)
    }
}

/// What went wrong at one endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndpointTrouble {
    /// The endpoint.
    pub endpoint: String,
    /// What happened.
    pub what: String,
}

impl EndpointTrouble {
    /// Trouble at `endpoint`.
    pub fn new(endpoint: impl Into<String>, what: impl Into<String>) -> Self {
        Self { endpoint: endpoint.into(), what: what.into() }
    }
}

/// How long a call waited, unless it was almost no time.
struct Within(Duration);

impl fmt::Display for Within {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tenths = (self.0.as_secs_f64() * 10.0).round();
        if tenths > 0.0 { write!(f, " within {:.1} s", tenths / 10.0) } else { Ok(()) }
    }
}

/// A count in words.
struct Times(u32);

impl fmt::Display for Times {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            1 => f.write_str("once"),
            times => write!(f, "{times} times"),
        }
    }
}

/// The troubles at the end of the error message.
struct TroubleList<'a>(&'a [EndpointTrouble]);

impl fmt::Display for TroubleList<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, EndpointTrouble { endpoint, what }) in self.0.iter().enumerate() {
            let separator = if position == 0 { ": " } else { "; " };
            write!(f, "{separator}{endpoint}: {what}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_grpc_code_has_one_meaning() {
        let variant = |code| match ClientError::from_status(Status::new(code, "x"), "n") {
            ClientError::Conflict(_) => "conflict",
            ClientError::Denied(_) => "denied",
            ClientError::Failed(_) => "failed",
            ClientError::Invalid(_) => "invalid",
            ClientError::NotFound(_) => "not found",
            ClientError::Unavailable { .. } => "unavailable",
            _ => "another",
        };
        let table = [
            (Code::InvalidArgument, "invalid"),
            (Code::OutOfRange, "invalid"),
            (Code::NotFound, "not found"),
            (Code::PermissionDenied, "denied"),
            (Code::Unauthenticated, "denied"),
            (Code::AlreadyExists, "conflict"),
            (Code::FailedPrecondition, "conflict"),
            (Code::Aborted, "conflict"),
            (Code::Unavailable, "unavailable"),
            (Code::DeadlineExceeded, "unavailable"),
            (Code::ResourceExhausted, "unavailable"),
            (Code::Cancelled, "unavailable"),
            (Code::Internal, "failed"),
            (Code::Unknown, "failed"),
            (Code::Unimplemented, "failed"),
            (Code::DataLoss, "failed"),
        ];
        for (code, meaning) in table {
            assert_eq!(variant(code), meaning, "{code:?}");
        }
    }

    #[test]
    fn an_answer_carries_the_nodes_hint_and_names_the_field_once() {
        let mut status = Status::invalid_argument("1 to 63 letters");
        status.metadata_mut().insert(HINT_KEY, "take the serial number".parse().unwrap());
        status.metadata_mut().insert(FIELD_KEY, "machine".parse().unwrap());
        let error = ClientError::from_status(status, "n");
        assert_eq!(error.to_string(), "machine: 1 to 63 letters");
        assert_eq!(error.hint().as_deref(), Some("take the serial number"));

        let mut status = Status::invalid_argument("machine: 1 to 63 letters");
        status.metadata_mut().insert(FIELD_KEY, "machine".parse().unwrap());
        assert_eq!(ClientError::from_status(status, "n").to_string(), "machine: 1 to 63 letters");
    }

    #[test]
    fn unavailable_says_what_happened_at_each_endpoint() {
        let troubles =
            vec![EndpointTrouble::new("a:1", "connection refused"), EndpointTrouble::new("b:1", "no quorum")];
        let waited = Duration::from_millis(2_040);
        let error = ClientError::Unavailable { waited, rounds: 3, reached: true, request_id: None, troubles };
        assert_eq!(
            error.to_string(),
            "no node could handle the request within 2.0 s (tried 3 times): a:1: connection refused; b:1: no quorum"
        );
        assert!(error.hint().unwrap().contains("it is safe to try again"));
        let error = error.after(Duration::ZERO);
        let said =
            "no node could handle the request (tried 3 times): a:1: connection refused; b:1: no quorum";
        assert_eq!(error.to_string(), said);
        let id = TraceId::draw();
        let error = error.with_request_id(&id);
        assert_eq!(error.request_id(), Some(&id));
        let troubles = Vec::new();
        let unreached =
            ClientError::Unavailable { waited, rounds: 1, reached: false, request_id: None, troubles };
        let unreached = unreached.with_request_id(&id);
        assert_eq!(unreached.request_id(), None, "no node has heard of it");
        assert!(unreached.hint().unwrap().contains("addresses"));
    }
}
