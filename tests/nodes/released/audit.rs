//! The command line reads the audit trail of a later release, and never reports a valid record as "altered".

use std::fs;
use std::sync::{Arc, Mutex};

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use strongroom_protocol::proto::audit_part::Part;
use strongroom_protocol::proto::audit_service_server::{AuditService, AuditServiceServer};
use strongroom_protocol::proto::*;
use strongroom_protocol::signed::checkpoint::Checkpoint;
use strongroom_protocol::tls::ca::FileNames;
use strongroom_protocol::tls::{Tls, TlsPaths};
use strongroom_trail::ChainHead;
use strongroom_values::ids::{ClusterId, Timestamp};
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Response, Status};

use crate::common::*;

/// A node of a later release, whose events this one does not know.
#[derive(Clone)]
struct LaterNode {
    tls: Tls,
    trail: Arc<Mutex<(Vec<AuditLine>, ChainHead)>>,
}

impl LaterNode {
    /// Adds a record, hashed as `docs/reference/formats.md` says.
    fn record(&self, event: &str) {
        let (lines, head) = &mut *self.trail.lock().expect("no panic under it");
        let (seq, previous) = (head.sequence + 1, HEXLOWER.encode(&head.hash));
        let text = format!(
            r#"{{"type":"record","seq":{seq},"event":"{event}","subject":"s1","previous_hash":"{previous}""#
        );
        let hash = digest(&SHA256, text.as_bytes());
        lines.push(AuditLine {
            seq,
            line: format!(r#"{text},"hash":"{}"}}"#, HEXLOWER.encode(hash.as_ref())),
            ..Default::default()
        });
        *head = ChainHead { sequence: seq, hash: hash.as_ref().try_into().expect("32 bytes") };
    }

    async fn serve(self, listener: TcpListener) {
        while let Ok((tcp, _)) = listener.accept().await {
            let (tls, service) = (self.tls.clone(), AuditServiceServer::new(self.clone()));
            tokio::spawn(async move {
                let Ok((stream, _)) = tls.accept(tcp).await else { return };
                let http = auto::Builder::new(TokioExecutor::new());
                let _ = http.serve_connection(TokioIo::new(stream), TowerToHyperService::new(service)).await;
            });
        }
    }
}

#[tonic::async_trait]
impl AuditService for LaterNode {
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

    type ReadStream = BoxStream<'static, Result<AuditPart, Status>>;

    async fn read(&self, request: Request<ReadAuditRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let (lines, head) = self.trail.lock().expect("no panic under it").clone();
        let (cluster, now) = (ClusterId(uuid::Uuid::nil()), Timestamp(self.tls.not_before() * 1_000));
        let checkpoint = Checkpoint::sign(head, Default::default(), cluster, now, &self.tls).expect("signed");
        let begin = AuditBegin { head: head.sequence, checkpoint: checkpoint.render(), ..Default::default() };
        let records = lines[request.get_ref().after as usize..].to_vec();
        let page = AuditPage { records, reached: head.sequence, truncated: false };
        let parts = [Part::Begin(begin), Part::Page(page)].map(|part| Ok(AuditPart { part: Some(part) }));
        Ok(Response::new(stream::iter(parts).boxed()))
    }

    type EvidenceStream = BoxStream<'static, Result<EvidenceResponse, Status>>;

    async fn evidence(&self, _: Request<EvidenceRequest>) -> Result<Response<Self::EvidenceStream>, Status> {
        Err(Status::unimplemented("not needed here"))
    }

    async fn checkpoints(
        &self,
        _: Request<CheckpointsRequest>,
    ) -> Result<Response<CheckpointsResponse>, Status> {
        Ok(Response::new(CheckpointsResponse::default()))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_of_unknown_events_are_exported_and_verified() {
    let test = laid_out(&plan(""));
    let place = test.cluster.layout().node(1).expect("a node");
    let files = TlsPaths::in_directory(place.config_path().parent().expect("a folder"), FileNames::NODE);
    let node = LaterNode { tls: Tls::load(files).expect("credentials"), trail: Arc::default() };
    let listener = TcpListener::bind(place.api_address()).await.expect("its port");
    let _serving = AbortOnDropHandle::new(tokio::spawn(node.clone().serve(listener)));
    let path = test.dir.path().join("audit.jsonl");
    let file = path.to_str().expect("text");
    let audit = |arguments: &[&str]| test.strongroom("auditor", &[1], &[&["audit"], arguments].concat());

    // The second export continues a file that ends with an unknown record.
    for (event, head) in [("machine-sold", 1), ("machine-bought", 2)] {
        node.record(event);
        for arguments in [&["export", "--append", file][..], &["verify", file], &["verify"]] {
            let output = audit(arguments);
            assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
            let result: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
            assert_eq!(result["head"], head, "{arguments:?}");
        }
    }

    let export = fs::read_to_string(&path).expect("an export");
    let without_first: String = export.split_inclusive('\n').filter(|line| !line.contains("sold")).collect();
    for (forged, found) in [(export.replace("sold", "lent"), "altered"), (without_first, "deleted")] {
        fs::write(&path, forged).expect("written");
        let (code, error) = failure(&audit(&["verify", file]));
        let message = error["message"].as_str().expect("a message");
        assert!(code == 1 && message.starts_with(&format!("record 1: {found}")), "{error}");
    }
}
