//! gRPC metadata: its keys, and the trace id, which finds a request in the logs of every node it passes.
//!
//! A client sends the trace id as metadata. A node draws one if it is missing or malformed, and sends it
//! along with the calls that it makes to other nodes for the request. The id only serves to find log lines.
//! It does not make a repeated command take effect once; the request id inside the message does.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use uuid::Uuid;

/// Metadata key of the trace id.
pub const REQUEST_ID_KEY: &str = "strongroom-request-id";
/// Metadata key of the invalid field.
pub const FIELD_KEY: &str = "strongroom-field";
/// Metadata key that marks an answer without a quorum: a node with a quorum may answer differently.
pub const DEGRADED_KEY: &str = "strongroom-degraded";
/// Metadata key of the request for approval that a reveal or a guarded command waits for.
pub const APPROVAL_KEY: &str = "strongroom-approval";
/// Metadata key of the cause of a denial, in the form of `AuditLine.denial`.
pub const DENIAL_KEY: &str = "strongroom-denial";
/// Metadata key of the exact cause for which a named user was refused a key, in the form of `KeyAnswer.explanation`.
pub const EXPLANATION_KEY: &str = "strongroom-explanation";
/// Metadata key of a hint on what the caller can do.
pub const HINT_KEY: &str = "strongroom-hint";
/// Metadata key that marks an error before anything was begun: the request had no effect.
pub const NOT_BEGUN_KEY: &str = "strongroom-not-begun";
/// Metadata key of the seconds after which a busy node wants to be asked again, as in the HTTP header of that name.
pub const RETRY_AFTER_KEY: &str = "retry-after";
/// Metadata key that tells a node that it was removed.
pub const REMOVED_KEY: &str = "strongroom-removed";
/// How this program names itself to servers.
pub const USER_AGENT: &str = concat!("strongroom/", env!("CARGO_PKG_VERSION"));
/// Longest request a client may send: a secret of 64 KiB, a key package of 64 KiB, and names.
pub const API_MESSAGE_MAX_BYTES: usize = 256 * 1024;
/// Largest response to a lookup, a search, a page of keys or the queue of requests. With long names these exceed the 4 MiB
/// that tonic accepts by default.
pub const LARGE_RESPONSE_MAX_BYTES: usize = 80 * 1024 * 1024;
/// Longest trace id. Clients choose it, and it goes into every log line of the request.
pub const REQUEST_ID_MAX_BYTES: usize = 64;

tokio::task_local! {
    static CURRENT: TraceId;
}

/// An id of 1 to [`REQUEST_ID_MAX_BYTES`] letters, digits, `-`, `_` and `.`. It cannot imitate another field
/// or line of a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceId(Arc<str>);

impl TraceId {
    /// A new random id.
    pub fn draw() -> Self {
        Self(Uuid::new_v4().to_string().into())
    }

    /// The id as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The id of the request that this task works on.
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Clone::clone).ok()
    }

    /// Runs `work` as part of the request with this id.
    pub async fn scope<T>(self, work: impl Future<Output = T>) -> T {
        CURRENT.scope(self, work).await
    }
}

/// `work` as part of the current request, for a task of its own.
pub fn carried<T>(work: impl Future<Output = T> + Send) -> impl Future<Output = T> + Send {
    let current = TraceId::current();
    async move {
        match current {
            Some(id) => id.scope(work).await,
            None => work.await,
        }
    }
}

impl fmt::Display for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The error for a text that is no trace id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "a request ID must consist of 1 to {REQUEST_ID_MAX_BYTES} letters (A to Z), digits, hyphens, \
     underscores and dots"
)]
pub struct Malformed;

impl FromStr for TraceId {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        let well_formed = (1..=REQUEST_ID_MAX_BYTES).contains(&text.len()) && text.bytes().all(allowed);
        if well_formed { Ok(Self(text.into())) } else { Err(Malformed) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trace_id_is_short_and_cannot_imitate_log_fields() {
        for good in ["a", "4bf92f35-77b3_4da6.a3ce", &"x".repeat(REQUEST_ID_MAX_BYTES)] {
            assert_eq!(good.parse::<TraceId>().unwrap().as_str(), good);
        }
        for bad in ["", "a b", "a\"b", "a\nb", "ä", "a=b", &"x".repeat(REQUEST_ID_MAX_BYTES + 1)] {
            assert_eq!(bad.parse::<TraceId>(), Err(Malformed), "{bad:?}");
        }
        assert!(TraceId::draw().as_str().parse::<TraceId>().is_ok());
    }

    #[tokio::test]
    async fn tasks_of_a_request_know_its_id() {
        let id = TraceId::draw();
        let seen =
            id.clone().scope(async { tokio::spawn(carried(async { TraceId::current() })).await.unwrap() });
        assert_eq!(seen.await, Some(id));
        assert_eq!(TraceId::current(), None);
        assert_eq!(tokio::spawn(carried(async { TraceId::current() })).await.unwrap(), None);
    }
}
