//! Errors that come from another node. The service calls other nodes by gRPC, so this file alone knows its statuses.

use strongroom_domain::callers::denial::DenialCause;
use strongroom_protocol::metadata::{
    APPROVAL_KEY, DEGRADED_KEY, DENIAL_KEY, FIELD_KEY, HINT_KEY, NOT_BEGUN_KEY, REMOVED_KEY,
};
use strongroom_protocol::proto::peer::RelayedRefusal;
use strongroom_values::ids::RequestId;
use tonic::Status;

use super::{ErrorKind, ServiceError, is_printable};
use crate::raft::NodeError;
use crate::raft::membership::Refused;

/// The details of a relayed refusal. "Not begun" is not among them: the first node may have proposed the request.
const RELAYED_DETAILS: [&str; 5] = [APPROVAL_KEY, DEGRADED_KEY, DENIAL_KEY, FIELD_KEY, HINT_KEY];
/// The detail of a relayed refusal that has its denial, as JSON. Clients get only its cause.
const RULE_KEY: &str = "strongroom-rule";

impl From<Status> for ServiceError {
    fn from(status: Status) -> Self {
        let detail = |key: &str| str::from_utf8(status.metadata().get(key)?.as_bytes()).ok();
        received(status.code().into(), status.message(), detail)
    }
}

impl From<ServiceError> for RelayedRefusal {
    fn from(refusal: ServiceError) -> Self {
        let details = refusal.details().filter(|(key, value)| is_relayed(key) && is_printable(value));
        let rule = refusal.denial().and_then(|denial| serde_json::to_string(&denial).ok());
        let details = details.chain(rule.map(|rule| (RULE_KEY, rule)));
        let details = details.map(|(key, value)| (key.to_owned(), value)).collect();
        Self { code: refusal.kind().number(), message: refusal.0.message, details }
    }
}

impl From<RelayedRefusal> for ServiceError {
    fn from(refusal: RelayedRefusal) -> Self {
        let detail = |key: &str| refusal.details.get(key).filter(|_| is_relayed(key)).map(String::as_str);
        let mut error = received(refusal.code, &refusal.message, detail);
        error.0.denial = refusal.details.get(RULE_KEY).and_then(|rule| serde_json::from_str(rule).ok());
        error
    }
}

fn is_relayed(key: &str) -> bool {
    RELAYED_DETAILS.contains(&key)
}

/// The error that another node sent. `detail` looks up its [details](ServiceError::details).
fn received<'a>(code: i32, message: &str, detail: impl Fn(&str) -> Option<&'a str>) -> ServiceError {
    let mut error = match ErrorKind::from_number(code) {
        ErrorKind::PermissionDenied => {
            ServiceError::denied(detail(DENIAL_KEY).and_then(DenialCause::from_code), message.to_owned())
        }
        kind => ServiceError::new(kind, message),
    };
    error.0.field = detail(FIELD_KEY).map(str::to_owned);
    error.0.hint = detail(HINT_KEY).map(str::to_owned);
    error.0.approval = detail(APPROVAL_KEY).and_then(|id| id.parse().ok()).map(RequestId);
    error.0.is_degraded = detail(DEGRADED_KEY).is_some();
    error.0.is_not_begun = detail(NOT_BEGUN_KEY).is_some();
    error.0.is_removed = detail(REMOVED_KEY).is_some();
    error
}

/// The error that ends the leader's stream during a membership change. If the connection broke, the outcome is unknown.
pub(in crate::service) fn interrupted(status: Status) -> ServiceError {
    if is_broken(&status) {
        let why = strongroom_protocol::proto::status_text(&status);
        return NodeError::from(Refused::interrupted(format!(
            "the connection to the leader was lost: {why}"
        )))
        .into();
    }
    status.into()
}

/// Whether the connection failed. An answer of the node itself has metadata, or another code.
pub(in crate::service) fn is_broken(status: &Status) -> bool {
    let kind = ErrorKind::from_number(status.code().into());
    matches!(kind, ErrorKind::Unavailable | ErrorKind::Unknown | ErrorKind::Cancelled)
        && status.metadata().is_empty()
}
