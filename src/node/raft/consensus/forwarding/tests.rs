use futures_util::future::join_all;
use strongroom_domain::callers::source::RecordedSource;
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::escrow::Escrow;
use strongroom_domain::policy::commands::SetPolicy;
use strongroom_protocol::proto::peer::peer_service_client::PeerServiceClient;
use strongroom_values::ids::{KeyId, RequestId};
use strongroom_values::sealed::{Fingerprint, Sealed};
use strongroom_values::secrets::SecretKind;
use tokio::sync::Semaphore;
use tonic::codegen::http::{Request, Response};
use uuid::Uuid;

use super::*;
use crate::metrics::{TextFormat, encode};
use crate::raft::Node;
use crate::server::in_process::{Fixture, until};

fn routine(through: NodeId, action: Action) -> Command {
    Command {
        request: RequestId(Uuid::new_v4()),
        at: crate::raft::now(),
        by: "spiffe://test/importer/import".parse().unwrap(),
        source: RecordedSource { node: through, address: "192.0.2.1:1".to_owned() }.into(),
        action,
    }
}

/// Escrows a key whose ciphertext is made up.
fn escrow(through: NodeId, number: u128) -> Command {
    let escrow = Escrow {
        key_id: KeyId(Uuid::from_u128(number)),
        key_id_given: true,
        machine: format!("PC-{number:04}").parse().unwrap(),
        volume: "C:".parse().unwrap(),
        kind: SecretKind::BitlockerPassword,
        sealed: Sealed { key_version: 1, nonce: [7; 12], ciphertext: vec![7; 71] },
        sealed_package: None,
        fingerprint: Fingerprint([number as u8; 32]),
        user: None,
    };
    routine(through, Action::Escrow(escrow))
}

/// A command that the rules refuse: an importer does not set the policy.
fn forbidden(through: NodeId) -> Command {
    routine(through, Action::SetPolicy(SetPolicy { policy: "{}".to_owned(), replaces: 0 }))
}

fn body(command: &Command) -> Bytes {
    record::encode(&command).into()
}

/// Number of `ProposeMany` calls that `node` has answered.
fn batches_answered(node: &Node) -> u64 {
    let text = encode(node.options().metrics.collect(), TextFormat::Prometheus);
    let counts = |line: &&str| {
        line.starts_with("strongroom_requests_total") && line.contains("ProposeMany") && line.contains("OK")
    };
    let line = text.lines().find(counts);
    line.and_then(|line| line.rsplit_once(' ')?.1.parse().ok()).expect("it is counted")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_of_many_callers_share_calls_and_each_gets_its_own_outcome() {
    let fixture = Fixture::new(3);
    let [first, second, third] = fixture.three().await;
    until("node 2 knows the leader", || second.node.leader_in_contact() == Some(1)).await;

    let proposed = (0..200).map(|number| {
        let node = second.node.clone();
        let command = if number % 50 == 49 { forbidden(2) } else { escrow(2, number) };
        async move { node.propose(&command).await }
    });
    for (number, outcome) in (0..).zip(join_all(proposed).await) {
        match outcome {
            Ok(Committed { reply: Reply::Refused(_), .. }) if number % 50 == 49 => {}
            Ok(Committed { reply: Reply::Escrowed(escrowed), .. }) if number % 50 != 49 => {
                assert_eq!(escrowed.key_id, KeyId(Uuid::from_u128(number)));
            }
            outcome => panic!("command {number}: {outcome:?}"),
        }
    }
    let answered = batches_answered(&first.node);
    assert!((1..100).contains(&answered), "200 commands in {answered} calls");
    for running in [first, second, third] {
        running.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_command_fails_alone_and_not_its_batch() {
    let fixture = Fixture::new(3);
    let [first, second, third] = fixture.three().await;
    until("node 2 knows the leader", || second.node.leader_in_contact() == Some(1)).await;
    let client = second.node.member_client(1).expect("a member");
    let forwarded = |body| ForwardedCommand { body, request_id: String::new() };

    let for_another = escrow(3, 1);
    let commands =
        [body(&escrow(2, 2)), Bytes::from_static(&[1, 2, 3]), body(&for_another), body(&escrow(2, 4))];
    let outcomes = propose_many(client.clone(), commands.map(forwarded).to_vec()).await.unwrap();
    let codes = outcomes.iter().map(|outcome| outcome.as_ref().map_or_else(Status::code, |_| Code::Ok));
    assert_eq!(
        codes.collect::<Vec<_>>(),
        [Code::Ok, Code::InvalidArgument, Code::PermissionDenied, Code::Ok]
    );

    let too_many = vec![forwarded(body(&escrow(2, 5))); COMMANDS_PER_GROUP_MAX + 1];
    assert_eq!(propose_many(client.clone(), too_many).await.unwrap_err().code(), Code::InvalidArgument);

    // A node that does not lead reports for each command that nothing was begun.
    let not_leading = first.node.member_client(2).expect("a member");
    let outcomes = propose_many(not_leading, vec![forwarded(body(&escrow(1, 6)))]).await.unwrap();
    let status = outcomes[0].as_ref().unwrap_err();
    assert!(status.metadata().contains_key(NOT_BEGUN_KEY), "{status:?}");
    for running in [first, second, third] {
        running.stop().await;
    }
}

/// The connection to the leader breaks in the middle of its answer.
#[tokio::test]
async fn an_answer_that_was_cut_off_leaves_the_outcome_unknown() {
    let cut_off = tower::service_fn(|_: Request<tonic::body::Body>| async {
        // A frame that announces ten bytes, uncompressed, and contains three.
        let frame = [0, 0, 0, 0, 10, 1, 2, 3];
        let answer = Response::builder().header("content-type", "application/grpc");
        Ok::<_, std::convert::Infallible>(answer.body(axum::body::Body::from(frame.to_vec())).unwrap())
    });
    let status =
        PeerServiceClient::new(cut_off).propose_many(ProposeManyRequest::default()).await.unwrap_err();
    assert_eq!(status.code(), Code::Internal, "the code that tonic reports: {status}");
    assert!(matches!(attempt(Err(call_error(status))), Attempt::Unknown));
    let refused = Status::resource_exhausted("overloaded");
    assert!(matches!(attempt(Err(refused)), Attempt::Refused(_)), "nothing was written");
}

/// A refusal by the leader means that nothing was done, so a damaged answer must not look like one.
#[test]
fn an_answer_that_cannot_be_read_leaves_the_outcome_unknown() {
    let garbled = ForwardedOutcome {
        outcome: Some(forwarded_outcome::Outcome::Committed(Bytes::from_static(&[1, 2, 3]))),
    };
    for outcome in [garbled, ForwardedOutcome { outcome: None }] {
        assert_eq!(decode_outcome(outcome).unwrap_err().code(), Code::Unknown);
    }
    for status in [Status::internal("unexpected EOF"), Status::resource_exhausted("too long")] {
        assert_eq!(call_error(status).code(), Code::Unknown);
    }
    let refused = Status::permission_denied("removed");
    assert_eq!(call_error(refused).code(), Code::PermissionDenied);
    for refused in [Status::internal("a row is damaged"), not_begun(Code::Unavailable, "it does not lead")] {
        let outcome = decode_outcome(told(Err(refused.clone()))).unwrap_err();
        assert_eq!((outcome.code(), outcome.message()), (refused.code(), refused.message()));
        let is_not_begun = |status: &Status| status.metadata().contains_key(NOT_BEGUN_KEY);
        assert_eq!(is_not_begun(&outcome), is_not_begun(&refused));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_for_a_node_that_is_no_member_is_not_sent_and_each_leader_has_its_own_queue() {
    let fixture = Fixture::new(3);
    let [first, second, third] = fixture.three().await;
    let forwarding = &second.node.core.forwarding;
    let permit = Arc::new(Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap());
    let status = forwarding.commit(9, body(&escrow(2, 1)), permit, Batching::WhenBusy).await.unwrap_err();
    assert!(status.metadata().contains_key(NOT_BEGUN_KEY), "{status:?}");

    let to_first = forwarding.queue_for(1);
    assert!(Arc::ptr_eq(&to_first, &forwarding.queue_for(1)));
    assert!(!Arc::ptr_eq(&to_first, &forwarding.queue_for(3)));
    for running in [first, second, third] {
        running.stop().await;
    }
}
