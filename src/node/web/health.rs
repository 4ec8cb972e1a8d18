//! `GET /health`, for load balancers: 200 if this node can reveal keys, otherwise 503 with the reason.
//!
//! A node that is cut off cannot tell that from being the last survivor, so it answers 200 although it may miss
//! revocations. Only the balancer sees all nodes. It prefers those that pass `GET /health/quorum`.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use strongroom_util::task::spawn_blocking;
use tokio::sync::Semaphore;

use super::{HEADERS, Web};
use crate::service::readiness::CannotReveal;

/// Longest wait for a check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// One check runs at a time, so that strangers cannot take the threads.
static TURN: Semaphore = Semaphore::const_new(1);

pub(super) async fn health(State(web): State<Arc<Web>>) -> Response {
    answer(check(web).await, "can reveal\n")
}

pub(super) async fn with_quorum(State(web): State<Arc<Web>>) -> Response {
    let checked = if web.service.has_no_leader() { Err(CannotReveal::CutOff) } else { check(web).await };
    answer(checked, "can reveal with a quorum\n")
}

async fn check(web: Arc<Web>) -> Result<(), CannotReveal> {
    // On a thread for blocking work, because it may read from a disk that hangs. That thread keeps the turn.
    let check = async {
        let turn = TURN.acquire().await.ok()?;
        spawn_blocking(move || {
            let _turn = turn;
            web.service.check_can_reveal()
        })
        .await
        .ok()
    };
    let checked = tokio::time::timeout(CHECK_TIMEOUT, check).await.ok().flatten();
    checked.unwrap_or(Err(CannotReveal::Unreadable))
}

fn answer(checked: Result<(), CannotReveal>, success: &str) -> Response {
    let (status, text) = match checked {
        Ok(()) => (StatusCode::OK, success.to_owned()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("cannot reveal: {why}\n")),
    };
    (status, HEADERS, text).into_response()
}
