//! The way of a gRPC request from its port to its service: it is observed, takes a slot, and is handed over by the name
//! in its path. A general router with layers would copy and box the request at each of these steps.

use std::convert::Infallible;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use strongroom_domain::values::ids::Role;
use tonic::Status;
use tonic::server::NamedService;
use tower::Service;

use super::observe::{CallerKind, Observer};
use super::port::RequestHandler;
use super::slots::{NoSlot, PoolSlot, SlotPool};
use crate::grpc::CallerConnection;
use crate::metrics::RequestMetrics;

/// Concurrent requests of one machine, which has a few volumes. Without this limit, one stolen certificate
/// could block all other clients by leaving its requests unfinished.
const IN_FLIGHT_PER_AGENT_MAX: usize = 16;
/// Health and reflection. They are not observed, and must answer even when the node is overloaded.
const EXEMPT_PREFIX: &str = "/grpc.";

/// The answer of a service that tonic has generated.
type GrpcCall = BoxFuture<'static, Result<Response<tonic::body::Body>, Infallible>>;
type CallService = Box<dyn Fn(Request) -> GrpcCall + Send + Sync>;

/// The gRPC services of a port.
pub(super) struct GrpcServices {
    by_name: Vec<(&'static str, CallService)>,
    /// The number of slots for requests, and the slots.
    limit: Option<(usize, SlotPool)>,
    observer: Observer,
}

impl GrpcServices {
    /// No services yet.
    pub(super) fn new(caller: CallerKind, metrics: &RequestMetrics) -> Self {
        Self { by_name: Vec::new(), limit: None, observer: Observer { caller, metrics: metrics.clone() } }
    }

    /// Refuses requests beyond `in_flight` concurrent ones. They are not queued, so that clients try other nodes.
    pub(super) fn limited(self, in_flight: usize) -> Self {
        Self { limit: Some((in_flight, SlotPool::new(in_flight))), ..self }
    }

    /// Adds a service that tonic has generated. Those are always ready.
    pub(super) fn with<S>(mut self, service: S) -> Self
    where
        S: NamedService + Service<Request, Future = GrpcCall> + Clone + Send + Sync + 'static,
    {
        self.by_name.push((S::NAME, Box::new(move |request| service.clone().call(request))));
        self
    }

    fn slot(&self, request: &Request) -> Result<Option<PoolSlot>, Status> {
        let Some((max, slots)) = &self.limit else { return Ok(None) };
        let connection = request.extensions().get::<CallerConnection>();
        let agent = connection.map(|c| &c.certificate.identity).filter(|by| by.role == Role::Agent);
        // `UNAVAILABLE`: nothing was done, and the client may try again, here or at another node.
        slots.take(agent.map(|agent| (agent, IN_FLIGHT_PER_AGENT_MAX))).map(Some).map_err(|why| {
            Status::unavailable(match why {
                NoSlot::Full => format!("this node already works on {max} requests; use another"),
                NoSlot::ShareUsed => {
                    format!("this machine already has {IN_FLIGHT_PER_AGENT_MAX} requests in progress")
                }
            })
        })
    }

    fn call(&self, request: Request) -> GrpcCall {
        let name = request.uri().path().split('/').nth(1);
        match self.by_name.iter().find(|(known, _)| Some(*known) == name) {
            Some((_, call)) => call(request),
            None => refused(Status::unimplemented("")),
        }
    }
}

impl RequestHandler for GrpcServices {
    fn handle(&self, request: Request) -> BoxFuture<'static, Response> {
        if request.uri().path().starts_with(EXEMPT_PREFIX) {
            return self.call(request).map(|Ok(response)| response.map(Body::new)).boxed();
        }
        self.observer.observe(request, |request| {
            let (call, slot) = match self.slot(&request) {
                Ok(slot) => (self.call(request), slot),
                Err(status) => (refused(status), None),
            };
            call.map(move |Ok(response)| {
                drop(slot);
                response
            })
        })
    }
}

fn refused(status: Status) -> GrpcCall {
    std::future::ready(Ok(status.into_http())).boxed()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::sync::Semaphore;
    use tonic::Code;

    use super::*;

    const ESCROW: &str = "/strongroom.v1.EscrowService/Escrow";

    /// Two slots, an escrow service that answers when `gate` lets it, and a health service.
    fn services(gate: &Arc<Semaphore>) -> GrpcServices {
        let (gate, done) = (gate.clone(), || Ok(Response::new(tonic::body::Body::empty())));
        let escrow: CallService =
            Box::new(move |_| gate.clone().acquire_owned().map(move |_| done()).boxed());
        let health: CallService = Box::new(move |_| std::future::ready(done()).boxed());
        GrpcServices {
            by_name: vec![("strongroom.v1.EscrowService", escrow), ("grpc.health.v1.Health", health)],
            ..GrpcServices::new(CallerKind::Client, &RequestMetrics::default()).limited(2)
        }
    }

    /// Resolves to the refusal of a request, if it is refused.
    fn ask(services: &GrpcServices, path: &str) -> BoxFuture<'static, Option<Status>> {
        let answer = services.handle(Request::builder().uri(path).body(Body::empty()).unwrap());
        answer.map(|response| Status::from_header_map(response.headers())).boxed()
    }

    #[tokio::test]
    async fn past_its_limit_a_node_refuses_requests_and_still_tells_its_health() {
        let gate = Arc::new(Semaphore::new(0));
        let services = services(&gate);
        let [mut kept, mut left] = [ask(&services, ESCROW), ask(&services, ESCROW)];
        assert!((&mut kept).now_or_never().is_none() && (&mut left).now_or_never().is_none());

        let third = ask(&services, ESCROW).now_or_never().expect("refused at once, not queued").unwrap();
        assert_eq!(third.code(), Code::Unavailable);
        assert!(third.message().contains("2 requests"), "{third}");
        assert!(ask(&services, "/grpc.health.v1.Health/Check").await.is_none(), "health is exempt");

        drop(left);
        gate.add_permits(1);
        assert!(kept.await.is_none());
        for again in [ask(&services, ESCROW), ask(&services, ESCROW)] {
            assert!(again.await.is_none(), "an answer and a caller that leaves each free a slot");
        }
    }

    #[tokio::test]
    async fn a_path_without_a_known_service_is_not_implemented() {
        let services = services(&Arc::new(Semaphore::new(1)));
        for path in ["/", "*", "//Escrow", "/strongroom.v1.Escrow/Escrow", "/grpc.other/Check"] {
            assert_eq!(ask(&services, path).await.unwrap().code(), Code::Unimplemented, "{path}");
        }
    }
}
