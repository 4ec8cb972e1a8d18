//! Audit trails that break off in scripted ways.

use std::pin::Pin;
use std::sync::{Arc, Mutex};

use futures_util::{Stream, StreamExt as _};
use strongroom_protocol::proto::audit_service_server::{AuditService, AuditServiceServer};
use strongroom_protocol::proto::{
    AuditLine, EvidenceResponse, ForgetReceiverRequest, ForgottenReceiver, ReceiverTests,
    TestReceiversRequest,
};
use strongroom_values::ids::Role;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use super::super::CALL_TIMEOUT;
use super::super::tests::{client_of, unused_methods};
use super::*;

/// The last record of the trail. A page has two records.
const HEAD: u64 = 9;

/// The premature end of a stream.
#[derive(Debug, Clone, Copy)]
enum Break {
    /// After so many pages, with an error.
    Refused(usize),
    /// After so many pages, without an error.
    Silent(usize),
}

/// A node whose first streams break off, each as scripted. Further ones are complete.
#[derive(Clone)]
struct Trail {
    breaks: Arc<Mutex<Vec<Break>>>,
    asked: Arc<Mutex<Vec<ReadAuditRequest>>>,
}

/// The complete stream for `request`.
fn parts(request: &ReadAuditRequest) -> Vec<Result<AuditPart, Status>> {
    let to = if request.to == 0 { HEAD } else { request.to };
    let freshness = Some(strongroom_protocol::proto::Freshness { applied: 77, ..Default::default() });
    let mut parts = vec![Part::Begin(AuditBegin { freshness, head: HEAD, ..Default::default() })];
    let mut numbers: Vec<u64> = (request.after + 1..=to).collect();
    if request.newest_first {
        numbers.reverse();
    }
    for pair in numbers.chunks(2) {
        let last = pair[pair.len() - 1];
        let records = pair.iter().map(|seq| AuditLine { seq: *seq, ..Default::default() }).collect();
        let reached = if request.newest_first { last - 1 } else { last };
        parts.push(Part::Page(AuditPage { records, reached, truncated: false }));
    }
    parts.into_iter().map(|part| Ok(AuditPart { part: Some(part) })).collect()
}

#[tonic::async_trait]
impl AuditService for Trail {
    type TestReceiversStream = futures_util::stream::Empty<Result<ReceiverTests, Status>>;

    async fn test_receivers(
        &self,
        _: Request<TestReceiversRequest>,
    ) -> Result<Response<Self::TestReceiversStream>, Status> {
        Err(Status::unimplemented("not used"))
    }

    async fn forget_receiver(
        &self,
        _: Request<ForgetReceiverRequest>,
    ) -> Result<Response<ForgottenReceiver>, Status> {
        Err(Status::unimplemented("not used"))
    }

    type ReadStream = Pin<Box<dyn Stream<Item = Result<AuditPart, Status>> + Send>>;

    async fn read(&self, request: Request<ReadAuditRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let request = request.into_inner();
        let mut parts = parts(&request);
        self.asked.lock().unwrap().push(request);
        let mut breaks = self.breaks.lock().unwrap();
        if !breaks.is_empty() {
            match breaks.remove(0) {
                Break::Refused(pages) => {
                    parts.truncate(pages + 1);
                    parts.push(Err(Status::unavailable("this node is stopping; use another")));
                }
                Break::Silent(pages) => parts.truncate(pages + 1),
            }
        }
        Ok(Response::new(tokio_stream::iter(parts).boxed()))
    }

    type EvidenceStream = futures_util::stream::Empty<Result<EvidenceResponse, Status>>;

    async fn evidence(&self, _: Request<EvidenceRequest>) -> Result<Response<Self::EvidenceStream>, Status> {
        Err(Status::unimplemented("not needed here"))
    }

    unused_methods! {
        checkpoints(CheckpointsRequest) -> CheckpointsResponse;
    }
}

/// The record numbers that a client reads from such a node, and its requests.
async fn read(
    breaks: Vec<Break>,
    request: ReadAuditRequest,
) -> (Result<Vec<u64>, ClientError>, Vec<ReadAuditRequest>) {
    let trail = Trail { breaks: Arc::new(Mutex::new(breaks)), asked: Arc::default() };
    let routes = Routes::new(AuditServiceServer::new(trail.clone()));
    let (client, _node) = client_of(routes, Role::Auditor, CALL_TIMEOUT).await;
    let numbers = async {
        let mut trail = client.read_audit(&request).await?;
        let mut numbers = Vec::new();
        while let Some(page) = trail.next().await? {
            numbers.extend(page.records.iter().map(|record| record.seq));
        }
        Ok(numbers)
    };
    let numbers = numbers.await;
    let asked = trail.asked.lock().unwrap().clone();
    (numbers, asked)
}

#[tokio::test]
async fn a_broken_stream_continues_where_it_broke() {
    for newest_first in [false, true] {
        let breaks = vec![Break::Refused(1), Break::Silent(2)];
        let request = ReadAuditRequest { newest_first, ..Default::default() };
        let (numbers, asked) = read(breaks, request).await;
        let mut expected: Vec<u64> = (1..=HEAD).collect();
        if newest_first {
            expected.reverse();
        }
        assert_eq!(numbers.unwrap(), expected);
        let windows: Vec<(u64, u64)> = asked.iter().map(|request| (request.after, request.to)).collect();
        let expected = if newest_first { [(0, 0), (0, 7), (0, 3)] } else { [(0, 0), (2, 9), (6, 9)] };
        assert_eq!(windows, expected);
        // The next node must have at least the state of the first one.
        assert_eq!(asked[1].min_index, 77);
    }
}

#[tokio::test]
async fn a_stream_that_ends_early_is_an_error() {
    for breaks in [vec![Break::Silent(0)], vec![Break::Silent(2), Break::Silent(0)]] {
        let (numbers, _) = read(breaks.clone(), ReadAuditRequest::default()).await;
        let error = numbers.unwrap_err();
        assert!(matches!(error, ClientError::Unavailable { .. }), "{breaks:?}: {error}");
        assert!(error.to_string().contains("ended before it was complete"), "{error}");
    }
}
