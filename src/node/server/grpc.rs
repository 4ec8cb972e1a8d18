//! The way of a gRPC request from its port to its service: it is observed, takes a slot, and is handed over by the name
//! in its path. A general router with layers would copy and box the request at each of these steps.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use strongroom_values::ids::{Identity, Role};
use tokio::time::sleep;
use tonic::Status;
use tonic::server::NamedService;
use tower::Service;

use super::observe::{CallerKind, Observer};
use super::port::RequestHandler;
use super::slots::{NoSlot, PoolSlot, SlotPool};
use crate::grpc::CallerConnection;
use crate::metrics::RequestMetrics;
use crate::service::gate::{Gate, is_routine};

/// Concurrent requests of one machine, which has a few volumes. Without this limit, one stolen certificate
/// could block all other clients by leaving its requests unfinished.
const IN_FLIGHT_PER_AGENT_MAX: usize = 16;
/// Health and reflection. They are not observed, and must answer even when the node is overloaded.
const EXEMPT_PREFIX: &str = "/grpc.";
/// The header that says how long the caller waits.
const TIMEOUT_KEY: &str = "grpc-timeout";

/// The answer of a service that tonic has generated.
type GrpcCall = BoxFuture<'static, Result<Response<tonic::body::Body>, Infallible>>;
type CallService = Box<dyn Fn(Request) -> GrpcCall + Send + Sync>;

/// The gRPC services of a port.
pub(super) struct GrpcServices {
    by_name: Vec<(&'static str, CallService)>,
    limit: Option<RequestSlots>,
    observer: Observer,
}

/// Slots for requests in progress. People have their own, which no crowd of devices can take.
struct RequestSlots {
    /// The size of each pool.
    max: usize,
    of_people: SlotPool,
    of_routine: SlotPool,
    gate: Gate,
}

impl GrpcServices {
    /// No services yet.
    pub(super) fn new(caller: CallerKind, metrics: &RequestMetrics) -> Self {
        Self { by_name: Vec::new(), limit: None, observer: Observer { caller, metrics: metrics.clone() } }
    }

    /// Refuses requests beyond `max` of people, and beyond as many routine ones, which include those that wait at `gate`.
    pub(super) fn limited(self, max: usize, gate: Gate) -> Self {
        let slots = RequestSlots { max, of_people: SlotPool::new(max), of_routine: SlotPool::new(max), gate };
        Self { limit: Some(slots), ..self }
    }

    /// Adds a service that tonic has generated. Those are always ready.
    pub(super) fn with<S>(mut self, service: S) -> Self
    where
        S: NamedService + Service<Request, Future = GrpcCall> + Clone + Send + Sync + 'static,
    {
        self.by_name.push((S::NAME, Box::new(move |request| service.clone().call(request))));
        self
    }

    /// A slot for a request of `by`, among those for routine work or those of people.
    fn slot(&self, by: Option<&Identity>, is_routine: bool) -> Result<Option<PoolSlot>, Status> {
        let Some(RequestSlots { max, of_people, of_routine, gate }) = &self.limit else { return Ok(None) };
        let slots = if is_routine { of_routine } else { of_people };
        let agent = by.filter(|by| by.role == Role::Agent);
        // Nothing was done, and the client may try again, here or at another node.
        slots.take(agent.map(|agent| (agent, IN_FLIGHT_PER_AGENT_MAX))).map(Some).map_err(|why| match why {
            NoSlot::Full if is_routine => gate.refuse().into(),
            NoSlot::Full => Status::unavailable(format!(
                "this node is busy: it has reached its limit of {max} concurrent requests. Try again, or \
                 use another node"
            )),
            NoSlot::ShareUsed => Status::unavailable(format!(
                "this computer already has {IN_FLIGHT_PER_AGENT_MAX} requests in progress, which is the \
                 limit. Try again when they have finished"
            )),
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
            let certificate = request.extensions().get::<CallerConnection>().map(|c| &c.certificate);
            // A person who redeems an invitation has the role of a device until then.
            let routine = certificate.is_some_and(|c| is_routine(c.identity.role) && !c.is_invited());
            let timeout = request.headers().get(TIMEOUT_KEY).filter(|_| routine);
            let patience = timeout.and_then(|timeout| patience(timeout.to_str().ok()?));
            let (call, slot) = match self.slot(certificate.map(|c| &c.identity), routine) {
                Ok(slot) => (within(patience, self.call(request)), slot),
                Err(status) => (refused(status), None),
            };
            call.map(move |Ok(response)| {
                drop(slot);
                response
            })
        })
    }
}

/// The time in a [`TIMEOUT_KEY`] header: a number and a unit. `None` if it is malformed.
fn patience(timeout: &str) -> Option<Duration> {
    let (number, unit) = timeout.split_at_checked(timeout.len().checked_sub(1)?)?;
    let unit = match unit {
        "H" => Duration::from_secs(3_600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(number.parse().ok()?)
}

/// Drops `call` once its caller's `patience` is over. The caller's own cancellation may come late, or never.
fn within(patience: Option<Duration>, call: GrpcCall) -> GrpcCall {
    let Some(patience) = patience else { return call };
    let over = sleep(patience);
    Box::pin(async move {
        tokio::select! {
            // The deadline comes first, so that a turn that comes too late is not used.
            biased;
            () = over => Ok(Status::deadline_exceeded("the request timed out before the node could answer. \
                Try again, or allow more time with --timeout").into_http()),
            answer = call => answer,
        }
    })
}

fn refused(status: Status) -> GrpcCall {
    std::future::ready(Ok(status.into_http())).boxed()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use strongroom_protocol::metadata::RETRY_AFTER_KEY;
    use tokio::sync::Semaphore;
    use tonic::Code;

    use super::*;
    use crate::metrics::Counters;

    const ESCROW: &str = "/strongroom.v1.EscrowService/Escrow";

    /// Two slots, an escrow service that answers when `gate` lets it, and a health service.
    fn services(gate: &Arc<Semaphore>) -> GrpcServices {
        let (gate, done) = (gate.clone(), || Ok(Response::new(tonic::body::Body::empty())));
        let escrow: CallService =
            Box::new(move |_| gate.clone().acquire_owned().map(move |_| done()).boxed());
        let health: CallService = Box::new(move |_| std::future::ready(done()).boxed());
        GrpcServices {
            by_name: vec![("strongroom.v1.EscrowService", escrow), ("grpc.health.v1.Health", health)],
            ..GrpcServices::new(CallerKind::Client, &RequestMetrics::default())
                .limited(2, Gate::new(Counters::default()))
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
        assert!(third.message().contains("limit of 2 concurrent requests"), "{third}");
        assert!(ask(&services, "/grpc.health.v1.Health/Check").await.is_none(), "health is exempt");

        drop(left);
        gate.add_permits(1);
        assert!(kept.await.is_none());
        for again in [ask(&services, ESCROW), ask(&services, ESCROW)] {
            assert!(again.await.is_none(), "an answer and a caller that leaves each free a slot");
        }
    }

    #[test]
    fn devices_cannot_take_the_slots_of_people() {
        let services = services(&Arc::new(Semaphore::new(0)));
        let device: Identity = "spiffe://test/agent/PC-1".parse().unwrap();
        let taken = [services.slot(Some(&device), true), services.slot(Some(&device), true)];
        assert!(taken.iter().all(Result::is_ok));
        let Err(refusal) = services.slot(Some(&device), true) else { panic!("there are only two slots") };
        assert_eq!(refusal.code(), Code::ResourceExhausted);
        assert!(refusal.metadata().contains_key(RETRY_AFTER_KEY), "{refusal:?}");
        assert!(services.slot(None, false).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn no_work_is_begun_after_the_deadline_of_its_caller() {
        let work = async { Ok(Status::internal("the work was done").into_http()) };
        let call = within(patience("2500m"), work.boxed());
        sleep(Duration::from_secs(3)).await;
        let Ok(response) = call.await;
        assert_eq!(Status::from_header_map(response.headers()).unwrap().code(), Code::DeadlineExceeded);
    }

    #[test]
    fn a_timeout_is_a_number_and_a_unit() {
        for (text, millis) in [("1H", 3_600_000), ("2M", 120_000), ("4S", 4_000), ("3000000u", 3_000)] {
            assert_eq!(patience(text), Some(Duration::from_millis(millis)), "{text}");
        }
        for malformed in ["", "S", "4", "4s", "-4S", "4é", "99999999999H"] {
            assert_eq!(patience(malformed), None, "{malformed}");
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
