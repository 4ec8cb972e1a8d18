//! The error of every operation. `grpc` turns it into a gRPC status, and `web` into an HTTP status and a page.

mod convert;
mod kind;
mod remote;
#[cfg(test)]
mod tests;

pub use convert::{degraded, needs_approval, needs_approval_alone, shared};
pub(super) use convert::{degraded_reveal, key_changed, refused, unexpected, unknown_machine};
pub use kind::ErrorKind;
pub(super) use remote::{interrupted, is_broken};
use strongroom_domain::callers::denial::{Denial, DenialCause};
use strongroom_domain::callers::reason::Reason;
use strongroom_protocol::metadata::{
    APPROVAL_KEY, DEGRADED_KEY, DENIAL_KEY, EXPLANATION_KEY, FIELD_KEY, HINT_KEY, NOT_BEGUN_KEY, REMOVED_KEY,
    RETRY_AFTER_KEY,
};
use strongroom_util::error::sentence;
use strongroom_values::ids::RequestId;

use crate::key_cause;

/// Why an operation failed. Callers decide by its kind and details; the message is only for people.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.message)]
pub struct ServiceError(Box<Parts>);

/// Boxed, so that results and the futures that hold them stay small.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Parts {
    kind: ErrorKind,
    message: String,
    cause: Option<DenialCause>,
    denial: Option<Denial>,
    /// The exact cause for which a named user was refused a key.
    key_cause: Option<Reason>,
    field: Option<String>,
    hint: Option<String>,
    approval: Option<RequestId>,
    retry_after_seconds: Option<u64>,
    is_degraded: bool,
    is_not_begun: bool,
    /// The calling node was removed from the cluster.
    is_removed: bool,
}

macro_rules! constructors {
    ($($name:ident: $kind:ident,)*) => {$(
        #[doc = concat!("An error of the kind [`ErrorKind::", stringify!($kind), "`].")]
        pub fn $name(message: impl Into<String>) -> Self {
            Self::new(ErrorKind::$kind, message)
        }
    )*};
}

impl ServiceError {
    /// An error without details.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self(Box::new(Parts {
            kind,
            message: message.into(),
            cause: None,
            denial: None,
            key_cause: None,
            field: None,
            hint: None,
            approval: None,
            retry_after_seconds: None,
            is_degraded: false,
            is_not_begun: false,
            is_removed: false,
        }))
    }

    constructors! {
        aborted: Aborted,
        already_exists: AlreadyExists,
        cancelled: Cancelled,
        failed_precondition: FailedPrecondition,
        internal: Internal,
        invalid_argument: InvalidArgument,
        not_found: NotFound,
        permission_denied: PermissionDenied,
        resource_exhausted: ResourceExhausted,
        unauthenticated: Unauthenticated,
        unavailable: Unavailable,
        unimplemented: Unimplemented,
    }

    fn denied(cause: Option<DenialCause>, why: String) -> Self {
        let mut denied = Self::permission_denied(why);
        denied.0.cause = cause;
        denied
    }

    /// Tells a calling node that it was removed. That node then serves nobody, for good.
    pub fn removed(why: String) -> Self {
        let mut denied = Self::permission_denied(why);
        denied.0.is_removed = true;
        denied
    }

    /// Names the rule behind a denial.
    pub fn with_cause(mut self, cause: DenialCause) -> Self {
        self.0.cause = Some(cause);
        self
    }

    /// Names the exact cause for which a named user was refused a key.
    pub(crate) fn with_key_cause(mut self, cause: Reason) -> Self {
        self.0.key_cause = Some(cause);
        self
    }

    /// Names the invalid field.
    pub fn with_field(mut self, field: &str) -> Self {
        self.0.field = Some(field.to_owned());
        self
    }

    /// Says what the caller can do.
    pub fn with_hint(mut self, hint: &str) -> Self {
        self.0.hint = Some(hint.to_owned());
        self
    }

    /// Names the request for approval that the caller waits for.
    pub fn with_approval(mut self, approval: RequestId) -> Self {
        self.0.approval = Some(approval);
        self
    }

    /// Says when a busy node wants to be asked again.
    pub(crate) fn with_retry_after(mut self, seconds: u64) -> Self {
        self.0.retry_after_seconds = Some(seconds);
        self
    }

    /// Marks an answer without a quorum: a node with a quorum may answer differently.
    pub fn degraded(mut self) -> Self {
        self.0.is_degraded = true;
        self
    }

    /// Marks a request that had no effect.
    pub fn not_begun(mut self) -> Self {
        self.0.is_not_begun = true;
        self
    }

    /// What went wrong.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// The error in words.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// The rule behind a denial, if it is one that callers explain in their own words.
    pub fn denial_cause(&self) -> Option<DenialCause> {
        self.0.cause
    }

    /// The denial of the domain, if that is known.
    pub fn denial(&self) -> Option<Denial> {
        self.0.denial
    }

    /// The message with that cause in place of the stored reason. gRPC sends the two apart, because released clients match the message.
    pub(crate) fn explained_message(&self) -> String {
        match self.0.key_cause {
            Some(cause) => self.0.message.replace(&cause.to_string(), &key_cause::explanation(cause)),
            None => self.0.message.clone(),
        }
    }

    /// The message and the hint, as a page shows them.
    pub(crate) fn sentences(&self) -> String {
        let mut message = sentence(&self.explained_message());
        // The name of a field is also the label in its form.
        if self.field().is_some_and(|field| field.bytes().all(|letter| letter.is_ascii_lowercase()))
            && let Some(first) = message.get_mut(..1)
        {
            first.make_ascii_uppercase();
        }
        match self.hint() {
            Some(hint) => format!("{}. {}", message.trim_end_matches('.'), sentence(hint)),
            None => message,
        }
    }

    /// The invalid field.
    pub fn field(&self) -> Option<&str> {
        self.0.field.as_deref().filter(|field| is_printable(field))
    }

    /// What the caller can do.
    pub fn hint(&self) -> Option<&str> {
        self.0.hint.as_deref().filter(|hint| is_printable(hint))
    }

    /// The request for approval that the caller waits for.
    pub fn approval(&self) -> Option<RequestId> {
        self.0.approval
    }

    /// Whether a node has answered without a quorum.
    pub fn is_degraded(&self) -> bool {
        self.0.is_degraded
    }

    /// The seconds after which a busy node wants to be asked again.
    pub(crate) fn retry_after(&self) -> Option<u64> {
        self.0.retry_after_seconds
    }

    /// Whether the request is known to have had no effect.
    pub fn is_not_begun(&self) -> bool {
        self.0.is_not_begun
    }

    /// The details as they travel beside the message, under their [keys](strongroom_protocol::metadata).
    pub fn details(&self) -> impl Iterator<Item = (&'static str, String)> + use<> {
        let flag = |is_set: bool| is_set.then(|| "true".to_owned());
        let details = [
            (DENIAL_KEY, self.0.cause.map(DenialCause::code)),
            (EXPLANATION_KEY, self.0.key_cause.map(key_cause::explanation)),
            (FIELD_KEY, self.0.field.clone()),
            (HINT_KEY, self.0.hint.clone()),
            (APPROVAL_KEY, self.0.approval.map(|approval| approval.to_string())),
            (DEGRADED_KEY, flag(self.0.is_degraded)),
            (NOT_BEGUN_KEY, flag(self.0.is_not_begun)),
            (REMOVED_KEY, flag(self.0.is_removed)),
            (RETRY_AFTER_KEY, self.0.retry_after_seconds.map(|seconds| seconds.to_string())),
        ];
        details.into_iter().filter_map(|(key, value)| Some((key, value?)))
    }
}

/// Whether a gRPC client can read `detail` from a header. Callers on every port are shown the same details.
fn is_printable(detail: &str) -> bool {
    detail.bytes().all(|byte| matches!(byte, b'\t' | b' '..=b'~'))
}
