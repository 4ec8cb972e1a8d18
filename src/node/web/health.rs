//! `GET /health`, for load balancers: 200 if this node can reveal keys, otherwise 503 with the reason.
//!
//! A node that is cut off cannot tell that from being the last survivor, so it answers 200 although it may miss
//! revocations. Only the balancer sees all nodes. It prefers those that pass `GET /health/quorum`.

use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use strongroom_util::opaque::OpaqueArc;

use super::{HEADERS, Web};
use crate::service::readiness::CannotReveal;

/// Longest wait for a check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn health(State(web): State<OpaqueArc<Web>>) -> Response {
    answer(web.service.check_can_reveal(CHECK_TIMEOUT).await, "can reveal\n")
}

pub(super) async fn with_quorum(State(web): State<OpaqueArc<Web>>) -> Response {
    let checked = if web.service.has_no_leader() {
        Err(CannotReveal::CutOff)
    } else {
        web.service.check_can_reveal(CHECK_TIMEOUT).await
    };
    answer(checked, "can reveal with a quorum\n")
}

fn answer(checked: Result<(), CannotReveal>, success: &str) -> Response {
    let (status, text) = match checked {
        Ok(()) => (StatusCode::OK, success.to_owned()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("cannot reveal: {why}\n")),
    };
    (status, HEADERS, text).into_response()
}
