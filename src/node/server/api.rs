//! The services on the API port and the peer port.

use strongroom_protocol::proto::DESCRIPTORS;
use strongroom_protocol::proto::access_service_server::AccessServiceServer;
use strongroom_protocol::proto::audit_service_server::AuditServiceServer;
use strongroom_protocol::proto::backup_service_server::BackupServiceServer;
use strongroom_protocol::proto::cluster_service_server::ClusterServiceServer;
use strongroom_protocol::proto::compliance_service_server::ComplianceServiceServer;
use strongroom_protocol::proto::correction_service_server::CorrectionServiceServer;
use strongroom_protocol::proto::enrolment_service_server::EnrolmentServiceServer;
use strongroom_protocol::proto::escrow_service_server::EscrowServiceServer;
use strongroom_protocol::proto::invitation_service_server::InvitationServiceServer;
use strongroom_protocol::proto::keyring_service_server::KeyringServiceServer;
use strongroom_protocol::proto::peer::peer_service_server::PeerServiceServer;
use strongroom_protocol::proto::policy_service_server::PolicyServiceServer;
use strongroom_protocol::proto::portal_service_server::PortalServiceServer;
use strongroom_protocol::proto::recovery_service_server::RecoveryServiceServer;
use tonic::server::NamedService;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use super::grpc::GrpcServices;
use super::observe::CallerKind;
use crate::service::{API_MESSAGE_MAX_BYTES, Service};
use strongroom_replication::network::peers::PEER_MESSAGE_MAX_BYTES;

/// The services that gRPC health reports on. The empty name is the node as a whole.
const HEALTH_NAMES: [&str; 14] = [
    "",
    <AccessServiceServer<Service> as NamedService>::NAME,
    <AuditServiceServer<Service> as NamedService>::NAME,
    <BackupServiceServer<Service> as NamedService>::NAME,
    <ClusterServiceServer<Service> as NamedService>::NAME,
    <ComplianceServiceServer<Service> as NamedService>::NAME,
    <CorrectionServiceServer<Service> as NamedService>::NAME,
    <EnrolmentServiceServer<Service> as NamedService>::NAME,
    <EscrowServiceServer<Service> as NamedService>::NAME,
    <InvitationServiceServer<Service> as NamedService>::NAME,
    <KeyringServiceServer<Service> as NamedService>::NAME,
    <PolicyServiceServer<Service> as NamedService>::NAME,
    <PortalServiceServer<Service> as NamedService>::NAME,
    <RecoveryServiceServer<Service> as NamedService>::NAME,
];

/// The gRPC health of the node.
pub(super) struct Health(HealthReporter);

impl Health {
    /// Reports that the node serves.
    pub(super) async fn serving(&self) {
        self.report(ServingStatus::Serving).await;
    }

    /// Reports that the node is stopping, was removed or is paused.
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

/// The services for clients, and the health they report. People and routine work each get `in_flight` slots.
pub(super) async fn api(service: &Service, in_flight: usize) -> (GrpcServices, Health) {
    let (reporter, health_service) = tonic_health::server::health_reporter();
    let health = Health(reporter);
    health.serving().await;
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .build_v1()
        .expect("the descriptors were made by this build");
    macro_rules! service {
        ($server:ident) => {
            $server::new(service.clone()).max_decoding_message_size(API_MESSAGE_MAX_BYTES)
        };
    }
    let services = GrpcServices::new(CallerKind::Client, &service.node.options().metrics.requests)
        .limited(in_flight, service.gate.clone())
        .with(service!(AccessServiceServer))
        .with(service!(CorrectionServiceServer))
        .with(service!(AuditServiceServer))
        .with(service!(BackupServiceServer))
        .with(service!(ClusterServiceServer))
        .with(service!(ComplianceServiceServer))
        .with(service!(EnrolmentServiceServer))
        .with(service!(EscrowServiceServer))
        .with(service!(InvitationServiceServer))
        .with(service!(KeyringServiceServer))
        .with(service!(PolicyServiceServer))
        .with(service!(PortalServiceServer))
        .with(service!(RecoveryServiceServer))
        .with(health_service)
        .with(reflection);
    (services, health)
}

/// The service for other nodes.
pub(super) fn peer(service: &Service) -> GrpcServices {
    let peer = PeerServiceServer::new(service.clone())
        .max_decoding_message_size(PEER_MESSAGE_MAX_BYTES)
        .max_encoding_message_size(PEER_MESSAGE_MAX_BYTES);
    GrpcServices::new(CallerKind::Node, &service.node.options().metrics.requests).with(peer)
}
