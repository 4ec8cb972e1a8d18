//! Streams that break off in scripted ways.

use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use futures_util::stream;
use strongroom_protocol::proto::escrow_service_server::{EscrowService, EscrowServiceServer};
use strongroom_protocol::proto::{EscrowManyResponse, KeptRecord, RefusedRecord};
use strongroom_values::ids::Role;
use strongroom_values::secret::Secret;
use strongroom_values::secrets::SecretKind;
use tonic::Request;
use tonic::service::Routes;

use super::super::Deposit;
use super::super::tests::{client_of, unused_methods};
use super::*;

/// How a stream ends.
#[derive(Debug, Clone)]
enum Script {
    /// Answers so many records one by one, then ends without an error.
    Silent(usize),
    /// Answers so many records, then fails with this code.
    Refused(usize, Code),
    /// Answers all records, message by message.
    Whole,
}

/// A node that takes a script for each stream, and the last one for all further streams.
#[derive(Clone)]
struct Scripted {
    scripts: Arc<Mutex<Vec<Script>>>,
    /// The request ids of each stream.
    seen: Arc<Mutex<Vec<Vec<String>>>>,
    /// The streams that the client has closed, and not broken off.
    closed: Arc<AtomicUsize>,
}

fn answer_to(record: &strongroom_protocol::proto::EscrowRequest) -> EscrowManyAnswer {
    let answer = if record.machine == "PC-13" {
        let field = "machine".to_owned();
        Answer::Refused(RefusedRecord { code: Code::InvalidArgument.into(), field, message: "no".to_owned() })
    } else {
        let (key_id, fingerprint) = (Uuid::new_v4().to_string(), "ab".repeat(32));
        Answer::Kept(KeptRecord { key_id, fingerprint, index: 7, ..KeptRecord::default() })
    };
    EscrowManyAnswer { answer: Some(answer) }
}

#[tonic::async_trait]
impl EscrowService for Scripted {
    type EscrowManyStream = Pin<Box<dyn Stream<Item = Result<EscrowManyResponse, Status>> + Send>>;

    async fn escrow_many(
        &self,
        request: Request<Streaming<EscrowManyRequest>>,
    ) -> Result<Response<Self::EscrowManyStream>, Status> {
        let mut scripts = self.scripts.lock().unwrap();
        let script = if scripts.len() > 1 { scripts.remove(0) } else { scripts[0].clone() };
        let number = {
            let mut seen = self.seen.lock().unwrap();
            seen.push(Vec::new());
            seen.len() - 1
        };
        let (seen, mut records) = (self.seen.clone(), request.into_inner());
        let (closed, (answers, answered)) = (self.closed.clone(), mpsc::channel(1));
        tokio::spawn(async move {
            let mut left = match script {
                Script::Silent(count) | Script::Refused(count, _) => count,
                Script::Whole => usize::MAX,
            };
            while let Ok(message) = records.message().await {
                let Some(message) = message else {
                    closed.fetch_add(1, Ordering::SeqCst);
                    return;
                };
                let ids = message.records.iter().map(|record| record.request_id.clone());
                seen.lock().unwrap()[number].extend(ids);
                let known: Vec<_> = message.records.iter().take(left).map(answer_to).collect();
                left -= known.len();
                if !known.is_empty() {
                    let _ =
                        answers.send(Ok(EscrowManyResponse { answers: known, ..Default::default() })).await;
                }
                if left == 0 {
                    if let Script::Refused(_, code) = script {
                        let _ = answers.send(Err(Status::new(code, "said the node"))).await;
                    }
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(answered))))
    }

    unused_methods! {
        confirm_key(ConfirmKeyRequest) -> ConfirmKeyResponse;
        escrow(EscrowRequest) -> EscrowResponse;
        import_machines(ImportMachinesRequest) -> ImportMachinesResponse;
        rotation(RotationRequest) -> RotationResponse;
        salvage(SalvageRequest) -> SalvageResponse;
        salvage_changes(SalvageChangesRequest) -> SalvageChangesResponse;
        salvage_keyring(SalvageKeyringRequest) -> SalvageKeyringResponse;
    }
}

fn deposit(n: usize) -> Deposit {
    Deposit {
        machine: format!("PC-{n}").parse().unwrap(),
        volume: "C:".parse().unwrap(),
        kind: SecretKind::Generic,
        key_id: None,
        secret: Secret::from("not shown".to_owned()),
        package: None,
        user: None,
        pending: false,
    }
}

/// Longer than any of these tests takes.
const PATIENT: Duration = Duration::from_secs(120);

/// Escrows `count` records. Returns the error, the answered records, and the request ids of each stream.
async fn send(
    scripts: Vec<Script>,
    count: usize,
    timeout: Duration,
) -> (Option<ClientError>, Vec<usize>, Vec<Vec<String>>) {
    let node =
        Scripted { scripts: Arc::new(Mutex::new(scripts)), seen: Arc::default(), closed: Arc::default() };
    let routes = Routes::new(EscrowServiceServer::new(node.clone()));
    let (client, _node) = client_of(routes, Role::Importer, timeout).await;
    let mut answered = Vec::new();
    // The client never reads further ahead than documented.
    let (given, taken) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let deposits = stream::iter(0..count).map(|n| {
        given.fetch_add(1, Ordering::SeqCst);
        (n, deposit(n))
    });
    let ended = client
        .escrow_many(deposits, |n, answer| {
            let ahead = given.load(Ordering::SeqCst) - taken.fetch_add(1, Ordering::SeqCst);
            assert!(ahead <= UNANSWERED_MAX, "{ahead} ahead");
            assert_eq!(matches!(answer, BulkAnswer::Refused(_)), n == 13);
            answered.push(n);
        })
        .await;
    let seen = node.seen.lock().unwrap().clone();
    (ended.err(), answered, seen)
}

#[tokio::test]
async fn every_record_is_answered_once_and_in_order_wherever_streams_break() {
    for scripts in [
        vec![Script::Whole],
        vec![Script::Silent(1), Script::Silent(70), Script::Whole],
        vec![Script::Refused(100, Code::Unavailable), Script::Silent(64), Script::Silent(1), Script::Whole],
        // Without a single answer, the same endpoint is asked again, as for any call.
        vec![Script::Refused(0, Code::Unavailable), Script::Silent(0), Script::Whole],
    ] {
        let streams = scripts.len();
        let (error, answered, seen) = send(scripts.clone(), 5_000, PATIENT).await;
        assert!(error.is_none(), "{scripts:?}: {error:?}");
        assert_eq!(answered, (0..5_000).collect::<Vec<_>>(), "{scripts:?}");
        assert_eq!(seen.len(), streams);
        // Exactly the unanswered records are sent again, with the same ids.
        let mut first = 0;
        for ((script, stream), next) in scripts.iter().zip(&seen).zip(seen.iter().skip(1)) {
            let (Script::Silent(count) | Script::Refused(count, _)) = script else { continue };
            first += count;
            assert_eq!(stream.get(*count).unwrap_or(&next[0]), &next[0], "record {first}");
        }
    }
}

#[tokio::test]
async fn a_finished_import_closes_its_stream_before_it_returns() {
    let scripts = Arc::new(Mutex::new(vec![Script::Whole]));
    let node = Scripted { scripts, seen: Arc::default(), closed: Arc::default() };
    let routes = Routes::new(EscrowServiceServer::new(node.clone()));
    let (client, _node) = client_of(routes, Role::Importer, PATIENT).await;
    client.escrow_many(stream::iter([((), deposit(1))]), |(), _| ()).await.unwrap();
    assert_eq!(node.closed.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn a_definite_error_ends_the_import_and_earlier_answers_stand() {
    let (error, answered, seen) =
        send(vec![Script::Refused(66, Code::PermissionDenied)], 5_000, PATIENT).await;
    assert!(matches!(error, Some(ClientError::Denied(_))), "{error:?}");
    assert_eq!((answered.len(), seen.len()), (66, 1));
    assert!(error.unwrap().request_id().is_some());

    let (error, answered, _) =
        send(vec![Script::Refused(0, Code::Unavailable)], 10, Duration::from_secs(2)).await;
    assert!(matches!(error, Some(ClientError::Unavailable { .. })), "{error:?}");
    assert_eq!(answered, [0; 0]);
}

#[tokio::test]
async fn without_records_no_node_is_contacted() {
    let (error, answered, seen) = send(vec![Script::Whole], 0, PATIENT).await;
    assert!(error.is_none() && answered.is_empty() && seen.is_empty());
}
