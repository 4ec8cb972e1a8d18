//! The services on the API port and the peer port.

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use tonic::Status;
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use super::observe::{self, CallerKind, EXEMPT_PREFIX};
use super::slots::{NoSlot, SlotPool};
use crate::domain::ids::Role;
use crate::proto::DESCRIPTORS;
use crate::proto::audit_service_server::AuditServiceServer;
use crate::proto::backup_service_server::BackupServiceServer;
use crate::proto::cluster_service_server::ClusterServiceServer;
use crate::proto::compliance_service_server::ComplianceServiceServer;
use crate::proto::enrolment_service_server::EnrolmentServiceServer;
use crate::proto::escrow_service_server::EscrowServiceServer;
use crate::proto::peer::peer_service_server::PeerServiceServer;
use crate::proto::policy_service_server::PolicyServiceServer;
use crate::proto::portal_service_server::PortalServiceServer;
use crate::proto::recovery_service_server::RecoveryServiceServer;
use crate::raft::network::peers::PEER_MESSAGE_MAX_BYTES;
use crate::rpc::guard::CallerConnection;
use crate::rpc::{API_MESSAGE_MAX_BYTES, Context};

/// Concurrent requests of one machine, which has a few volumes. Without this limit, one stolen certificate
/// could block all other clients by leaving its requests unfinished.
const IN_FLIGHT_PER_AGENT_MAX: usize = 16;
/// The services that gRPC health reports on. The empty name is the node as a whole.
const HEALTH_NAMES: [&str; 10] = [
    "",
    <AuditServiceServer<Context> as NamedService>::NAME,
    <BackupServiceServer<Context> as NamedService>::NAME,
    <ClusterServiceServer<Context> as NamedService>::NAME,
    <ComplianceServiceServer<Context> as NamedService>::NAME,
    <EnrolmentServiceServer<Context> as NamedService>::NAME,
    <EscrowServiceServer<Context> as NamedService>::NAME,
    <PolicyServiceServer<Context> as NamedService>::NAME,
    <PortalServiceServer<Context> as NamedService>::NAME,
    <RecoveryServiceServer<Context> as NamedService>::NAME,
];

/// The gRPC health of the node.
pub(super) struct Health(HealthReporter);

impl Health {
    /// Reports that the node is stopping, or was removed.
    pub(super) async fn not_serving(&self) {
        self.report(ServingStatus::NotServing).await;
    }

    /// Ends all watch streams. They would never end by themselves, and the node would wait for them when it
    /// stops.
    pub(super) async fn end(mut self) {
        for name in HEALTH_NAMES {
            self.0.clear_service_status(name).await;
        }
    }

    async fn report(&self, status: ServingStatus) {
        for name in HEALTH_NAMES {
            self.0.set_service_status(name, status).await;
        }
    }
}

/// The services for clients, limited to `in_flight` concurrent requests, and the health they report.
pub(super) async fn api(context: &Context, in_flight: usize) -> (Router, Health) {
    let (reporter, health_service) = tonic_health::server::health_reporter();
    let health = Health(reporter);
    health.report(ServingStatus::Serving).await;
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .build_v1()
        .expect("the descriptors were made by this build");
    macro_rules! service {
        ($server:ident) => {
            $server::new(context.clone()).max_decoding_message_size(API_MESSAGE_MAX_BYTES)
        };
    }
    let routes = Routes::new(service!(AuditServiceServer))
        .add_service(service!(BackupServiceServer))
        .add_service(service!(ClusterServiceServer))
        .add_service(service!(ComplianceServiceServer))
        .add_service(service!(EnrolmentServiceServer))
        .add_service(service!(EscrowServiceServer))
        .add_service(service!(PolicyServiceServer))
        .add_service(service!(PortalServiceServer))
        .add_service(service!(RecoveryServiceServer))
        .add_service(health_service)
        .add_service(reflection);
    let router = limited(routes.into_axum_router(), in_flight);
    (observe::requests(router, CallerKind::Client, &context.node.options().metrics.requests), health)
}

/// The service for other nodes.
pub(super) fn peer(context: &Context) -> Router {
    let service = PeerServiceServer::new(context.clone())
        .max_decoding_message_size(PEER_MESSAGE_MAX_BYTES)
        .max_encoding_message_size(PEER_MESSAGE_MAX_BYTES);
    let router = Routes::new(service).into_axum_router();
    observe::requests(router, CallerKind::Node, &context.node.options().metrics.requests)
}

/// The limit on concurrent requests.
#[derive(Clone)]
struct RequestLimit {
    max: usize,
    slots: SlotPool,
}

/// `router` with at most `in_flight` concurrent requests. More are refused, not queued, so that clients try
/// other nodes.
fn limited(router: Router, in_flight: usize) -> Router {
    let limit = RequestLimit { max: in_flight, slots: SlotPool::new(in_flight) };
    router.layer(from_fn_with_state(limit, admit))
}

async fn admit(State(limit): State<RequestLimit>, request: Request, next: Next) -> Response {
    if request.uri().path().starts_with(EXEMPT_PREFIX) {
        return next.run(request).await;
    }
    let connection = request.extensions().get::<CallerConnection>();
    let agent = connection.map(|c| &c.certificate.identity).filter(|by| by.role == Role::Agent);
    let why = match limit.slots.take(agent.map(|agent| (agent, IN_FLIGHT_PER_AGENT_MAX))) {
        Ok(_slot) => return next.run(request).await,
        Err(NoSlot::Full) => format!("this node already works on {} requests; use another", limit.max),
        Err(NoSlot::ShareUsed) => {
            format!("this machine already has {IN_FLIGHT_PER_AGENT_MAX} requests in progress")
        }
    };
    // `UNAVAILABLE`: nothing was done, and the client may try again, here or at another node.
    Status::unavailable(why).into_http()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use axum::body::Body;
    use axum::routing::any;
    use tokio::sync::Semaphore;
    use tonic::Code;
    use tower::ServiceExt as _;

    use super::*;

    fn request(path: &str) -> Request {
        Request::builder().uri(path).body(Body::empty()).unwrap()
    }

    fn code(response: &Response) -> Option<Code> {
        Status::from_header_map(response.headers()).map(|status| status.code())
    }

    #[tokio::test]
    async fn past_its_limit_a_node_refuses_requests_and_still_tells_its_health() {
        let (gate, entered) = (Arc::new(Semaphore::new(0)), Arc::new(Semaphore::new(0)));
        let work = {
            let (gate, entered) = (gate.clone(), entered.clone());
            any(async move || {
                entered.add_permits(1);
                gate.acquire().await.unwrap().forget();
                "done"
            })
        };
        let router = Router::new()
            .route("/strongroom.v1.EscrowService/Escrow", work)
            .route("/grpc.health.v1.Health/Check", any(async || "healthy"));
        let router = limited(router, 2);
        let escrow = || router.clone().oneshot(request("/strongroom.v1.EscrowService/Escrow"));
        let under_way = [tokio::spawn(escrow()), tokio::spawn(escrow())];
        entered.acquire_many(2).await.unwrap().forget();

        let third = tokio::time::timeout(Duration::from_secs(20), escrow()).await;
        let third = third.expect("refused at once, not queued").unwrap();
        assert_eq!(code(&third), Some(Code::Unavailable));
        let message = Status::from_header_map(third.headers()).unwrap().message().to_owned();
        assert!(message.contains("2 requests"), "{message}");
        let health = router.clone().oneshot(request("/grpc.health.v1.Health/Check")).await.unwrap();
        assert_eq!(code(&health), None, "health is exempt");

        gate.add_permits(3);
        for done in under_way {
            assert_eq!(code(&done.await.unwrap().unwrap()), None);
        }
        assert_eq!(code(&escrow().await.unwrap()), None, "there is room again");
    }
}
