//! Request ids, logs and metrics for every request.
//!
//! Here a client's request gets an id, unless it brings one. All log lines of the request carry the id, and
//! so do the calls that this node makes to others for it. A call from another node has the id of the request
//! it belongs to, if any.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::response::Response;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use hyper::body::{Frame, SizeHint};
use strongroom_protocol::metadata::{REQUEST_ID_KEY, TraceId};
use tonic::body::Body as GrpcBody;
use tonic::{Code, Status};
use tracing::{Instrument, Span};

use crate::metrics::{CODES, MethodMetrics, RequestMetrics};

/// The kind of caller that a port serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CallerKind {
    Client,
    Node,
}

/// Counts, times and logs the requests of a port.
pub(super) struct Observer {
    pub caller: CallerKind,
    pub metrics: RequestMetrics,
}

impl Observer {
    /// The answer that `serve` gives to `request`, observed until its end.
    pub(super) fn observe<F: Future<Output = Response<GrpcBody>> + Send + 'static>(
        &self,
        request: Request,
        serve: impl FnOnce(Request) -> F,
    ) -> BoxFuture<'static, Response> {
        let metrics = self.metrics.method(request.uri().path());
        let given = request.headers().get(REQUEST_ID_KEY).and_then(|id| id.to_str().ok());
        let given = given.and_then(|id| id.parse::<TraceId>().ok());
        let id = given.or_else(|| (self.caller == CallerKind::Client).then(TraceId::draw));
        // At the highest level, so that every log line of the request has its id.
        let span = match &id {
            Some(id) => tracing::error_span!("request", request_id = %id, method = metrics.method),
            None => Span::none(),
        };
        // If the caller goes away, this is dropped, which records the request as cancelled.
        let mut outcome = RequestOutcome {
            began: Instant::now(),
            metrics,
            caller: self.caller,
            span: span.clone(),
            is_recorded: false,
        };
        let answering = serve(request).instrument(span);
        async move {
            let response = match id {
                Some(id) => id.scope(answering).await,
                None => answering.await,
            };
            if let Some(code) = code_in(response.headers()) {
                outcome.record(code);
                return response.map(Body::new);
            }
            response.map(|body| Body::new(ObservedBody { body, outcome }))
        }
        .boxed()
    }
}

fn code_in(headers: &HeaderMap) -> Option<Code> {
    Status::from_header_map(headers).map(|status| status.code())
}

/// Records the outcome of a request, once: its answer, or that the caller went away.
struct RequestOutcome {
    began: Instant,
    metrics: MethodMetrics,
    caller: CallerKind,
    span: Span,
    is_recorded: bool,
}

impl RequestOutcome {
    fn record(&mut self, code: Code) {
        if std::mem::replace(&mut self.is_recorded, true) {
            return;
        }
        let took = self.began.elapsed();
        self.metrics.answered(code as usize, took);
        if self.caller == CallerKind::Node {
            return;
        }
        let (code_name, ms) = (CODES.get(code as usize).copied().unwrap_or_default(), took.as_millis());
        let _in_request = self.span.enter();
        match code {
            Code::AlreadyExists
            | Code::FailedPrecondition
            | Code::InvalidArgument
            | Code::NotFound
            | Code::PermissionDenied
            | Code::Unauthenticated => tracing::info!(code = code_name, ms, "refused"),
            Code::DataLoss | Code::Internal | Code::Unknown => {
                tracing::warn!(code = code_name, ms, "a request failed");
            }
            _ => tracing::debug!(code = code_name, ms, "answered"),
        }
    }
}

impl Drop for RequestOutcome {
    fn drop(&mut self) {
        self.record(Code::Cancelled);
    }
}

/// A body that records the outcome at its end, where gRPC puts it: in the trailers.
struct ObservedBody {
    body: GrpcBody,
    outcome: RequestOutcome,
}

impl HttpBody for ObservedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        match &frame {
            Some(Ok(frame)) => {
                if let Some(code) = frame.trailers_ref().and_then(code_in) {
                    self.outcome.record(code);
                }
            }
            // A body that ends without trailers is not gRPC.
            Some(Err(_)) | None => self.outcome.record(Code::Unknown),
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;

    use super::*;
    use crate::metrics::MetricValues;

    const ESCROW: &str = "/strongroom.v1.EscrowService/Escrow";

    fn request(id: Option<&str>) -> Request {
        let mut request = Request::builder().uri(ESCROW);
        if let Some(id) = id {
            request = request.header(REQUEST_ID_KEY, id);
        }
        request.body(Body::empty()).unwrap()
    }

    /// The id under which a request is served that brings `id`.
    async fn served_as(caller: CallerKind, id: Option<&str>) -> Option<String> {
        let work = async |_| {
            Response::new(GrpcBody::new(TraceId::current().map_or("none".to_owned(), |id| id.to_string())))
        };
        let response =
            Observer { caller, metrics: RequestMetrics::default() }.observe(request(id), work).await;
        let body = to_bytes(response.into_body(), 1_000).await.unwrap();
        let id = String::from_utf8(body.to_vec()).unwrap();
        (id != "none").then_some(id)
    }

    #[tokio::test]
    async fn a_client_s_request_always_has_an_id_and_a_peer_s_only_if_it_was_given_one() {
        assert_eq!(served_as(CallerKind::Client, Some("abc-1")).await.as_deref(), Some("abc-1"));
        assert_eq!(served_as(CallerKind::Node, Some("abc-1")).await.as_deref(), Some("abc-1"));
        assert_eq!(served_as(CallerKind::Node, None).await, None);
        for bad in ["a b", &"x".repeat(1_000), ""] {
            let drawn = served_as(CallerKind::Client, Some(bad)).await.expect("one is drawn");
            assert_ne!(drawn, bad);
            assert_eq!(served_as(CallerKind::Node, Some(bad)).await, None);
        }
        let [one, other] =
            [served_as(CallerKind::Client, None).await, served_as(CallerKind::Client, None).await];
        assert_ne!(one, other);
    }

    fn counted(metrics: &RequestMetrics) -> Vec<(String, u64)> {
        let MetricValues::Counter(samples) =
            crate::metrics::Metrics { requests: metrics.clone(), ..Default::default() }
                .collect()
                .swap_remove(0)
                .values
        else {
            panic!("requests are counted")
        };
        let of_escrow =
            samples.into_iter().filter(|sample| sample.labels[1].1 == "Escrow" && sample.value > 0);
        of_escrow.map(|sample| (sample.labels[2].1.clone(), sample.value)).collect()
    }

    #[tokio::test]
    async fn the_code_is_read_where_grpc_puts_it() {
        let metrics = RequestMetrics::default();
        let refused = async |_| Status::not_found("no such thing").into_http();
        Observer { caller: CallerKind::Client, metrics: metrics.clone() }
            .observe(request(None), refused)
            .await;
        assert_eq!(counted(&metrics), [("NOT_FOUND".to_owned(), 1)], "in the head");

        struct Trailing(bool);
        impl HttpBody for Trailing {
            type Data = Bytes;
            type Error = axum::Error;
            fn poll_frame(
                mut self: Pin<&mut Self>,
                _: &mut Context<'_>,
            ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
                let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), "0".parse().unwrap())]);
                let first = !std::mem::replace(&mut self.0, true);
                Poll::Ready(first.then(|| Ok(Frame::trailers(trailers))))
            }
        }
        let metrics = RequestMetrics::default();
        let kept = async |_| Response::new(GrpcBody::new(Trailing(false)));
        let observer = Observer { caller: CallerKind::Client, metrics: metrics.clone() };
        let response = observer.observe(request(None), kept).await;
        assert_eq!(counted(&metrics), [], "it is not over");
        to_bytes(response.into_body(), 1_000).await.unwrap();
        assert_eq!(counted(&metrics), [("OK".to_owned(), 1)], "in the trailers, once");

        drop(observer.observe(request(None), kept).await);
        assert_eq!(
            counted(&metrics),
            [("OK".to_owned(), 1), ("CANCELLED".to_owned(), 1)],
            "nobody waited for it"
        );
    }
}
