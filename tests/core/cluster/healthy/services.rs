//! What a node tells balancers and monitoring systems.

use super::shared_cluster;

/// gRPC health and reflection, for balancers and people with grpcurl; and the admin port, which needs no certificate.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_reports_its_health_and_its_services() {
    use tonic_health::pb::health_check_response::ServingStatus;
    use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
    use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

    let test = shared_cluster().await;
    let channel = test.channel("auditor", 1).await;
    let mut health = tonic_health::pb::health_client::HealthClient::new(channel.clone());
    let service = "strongroom.v1.RecoveryService".to_owned();
    let answer = health.check(tonic_health::pb::HealthCheckRequest { service }).await.expect("healthy");
    assert_eq!(answer.into_inner().status, ServingStatus::Serving as i32);

    let mut reflection =
        tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient::new(channel);
    let list = tonic_reflection::pb::v1::ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let mut answers =
        reflection.server_reflection_info(tokio_stream::iter([list])).await.expect("answers").into_inner();
    let answer = answers.message().await.expect("an answer").expect("one").message_response;
    let Some(MessageResponse::ListServicesResponse(list)) = answer else { panic!("{answer:?}") };
    let services: Vec<_> = list.service.into_iter().map(|service| service.name).collect();
    for service in ["ClusterService", "EscrowService", "RecoveryService"] {
        assert!(services.contains(&format!("strongroom.v1.{service}")), "{services:?}");
    }
    assert!(
        !services.iter().any(|service| service.contains("PeerService")),
        "nobody explores the peer service"
    );

    for (path, says) in [("/livez", ""), ("/readyz", "ready"), ("/metrics", "strongroom_raft_applied_index")]
    {
        let (code, body) = test.page(1, path).await;
        assert!(code == 200 && body.contains(says), "{path}: {code} {body}");
    }
}
