//! Errors as HTTP statuses. Nowhere else does an error become one.

use axum::http::StatusCode;
use axum::response::Response;
use strongroom_domain::callers::denial::DenialCause;

use super::with_header;
use crate::service::{ErrorKind, ServiceError, now};

/// Seconds after which a request that found no quorum may succeed: an election is over by then.
const RETRY_AFTER_SECONDS: u64 = 2;

/// The HTTP status of an error, and the name that the command line has for it.
pub(super) fn classify(error: &ServiceError) -> (StatusCode, &'static str) {
    match error.kind() {
        ErrorKind::InvalidArgument | ErrorKind::OutOfRange => (StatusCode::BAD_REQUEST, "invalid"),
        ErrorKind::Unauthenticated => (StatusCode::UNAUTHORIZED, "denied"),
        ErrorKind::PermissionDenied if limited_for(error).is_some() => {
            (StatusCode::TOO_MANY_REQUESTS, "denied")
        }
        ErrorKind::PermissionDenied => (StatusCode::FORBIDDEN, "denied"),
        ErrorKind::NotFound => (StatusCode::NOT_FOUND, "not-found"),
        ErrorKind::Unimplemented => (StatusCode::METHOD_NOT_ALLOWED, "invalid"),
        ErrorKind::Aborted | ErrorKind::AlreadyExists | ErrorKind::FailedPrecondition => {
            (StatusCode::CONFLICT, "conflict")
        }
        ErrorKind::Cancelled
        | ErrorKind::DeadlineExceeded
        | ErrorKind::ResourceExhausted
        | ErrorKind::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
        _ => (StatusCode::INTERNAL_SERVER_ERROR, "failed"),
    }
}

/// Gives `response`, which describes `error`, its status and headers, and logs it.
pub(super) fn failed(mut response: Response, error: &ServiceError) -> Response {
    let (status, _) = classify(error);
    *response.status_mut() = status;
    response.extensions_mut().insert(error.kind());
    match status {
        // Strangers can cause any number of these.
        StatusCode::UNAUTHORIZED | StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => {
            tracing::debug!(%status, "refused");
        }
        // A crowd of devices causes any number of these, and a metric counts them.
        _ if error.retry_after().is_some() => {
            tracing::debug!(%status, "this node is busy, so it told the client to try again later")
        }
        _ if status.is_client_error() => tracing::info!(%status, "refused"),
        _ => tracing::warn!(%status, error = error.message(), "a request failed"),
    }
    match status {
        StatusCode::UNAUTHORIZED => with_header(response, "www-authenticate", "Bearer"),
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => with_header(
            response,
            "retry-after",
            &limited_for(error).or(error.retry_after()).unwrap_or(RETRY_AFTER_SECONDS).to_string(),
        ),
        _ => response,
    }
}

/// The seconds until the limit that caused `error` allows the next request.
fn limited_for(error: &ServiceError) -> Option<u64> {
    let DenialCause::Limit(until) = error.denial_cause()? else { return None };
    Some(until.0.saturating_sub(now().0).div_ceil(1_000))
}
