//! The admin port: liveness, readiness and metrics.
//!
//! Plain HTTP without TLS or authentication, so it listens on loopback by default. Its pages name no machine,
//! user or key, and nothing can be changed through it.
//!
//! | path | answer |
//! |---|---|
//! | `/livez` | 200 as long as the process answers; without an answer, restart it |
//! | `/readyz` | 200 if the node accepts requests, otherwise 503 with the reasons, one a line |
//! | `/metrics` | all metrics, for Prometheus |

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::{ACCEPT, CONTENT_TYPE, HeaderMap};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use strongroom_util::task::spawn_blocking;

use crate::metrics::{Metric, TextFormat, encode};

/// A node, as the admin port sees it.
pub trait Admin: Clone + Send + Sync + 'static {
    /// Whether the node accepts requests.
    ///
    /// # Errors
    /// The reasons why it does not, one line each.
    fn ready(&self) -> Result<(), Vec<String>>;

    /// All metrics as of now.
    fn metrics(&self) -> Vec<Metric>;
}

/// The pages of the admin port.
pub fn admin<A: Admin>(state: A) -> Router {
    Router::new()
        .route("/livez", get(livez))
        .route("/readyz", get(readyz::<A>))
        .route("/metrics", get(metrics_page::<A>))
        .fallback(not_found)
        .with_state(state)
}

async fn livez() -> &'static str {
    "ok\n"
}

/// Runs `read` on a thread for blocking work, because it may read from a disk that hangs.
async fn blocking<T: Send + 'static>(read: impl FnOnce() -> T + Send + 'static) -> Result<T, Response> {
    let stopping = |_| (StatusCode::SERVICE_UNAVAILABLE, "the node is stopping\n").into_response();
    spawn_blocking(read).await.map_err(stopping)
}

async fn readyz<A: Admin>(State(admin): State<A>) -> Result<Response, Response> {
    Ok(match blocking(move || admin.ready()).await? {
        Ok(()) => "ready\n".into_response(),
        Err(reasons) => {
            let lines = reasons.iter().map(|reason| format!("{reason}\n")).collect::<String>();
            (StatusCode::SERVICE_UNAVAILABLE, format!("not ready\n{lines}")).into_response()
        }
    })
}

async fn metrics_page<A: Admin>(State(admin): State<A>, headers: HeaderMap) -> Result<Response, Response> {
    let accept = headers.get(ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or_default();
    let format = TextFormat::accepted_by(accept);
    let page = blocking(move || encode(admin.metrics(), format)).await?;
    Ok(([(CONTENT_TYPE, format.content_type())], page).into_response())
}

async fn not_found() -> (StatusCode, &'static str) {
    (StatusCode::NOT_FOUND, "no such page. The admin port serves only /livez, /readyz and /metrics\n")
}

#[cfg(test)]
mod tests;
