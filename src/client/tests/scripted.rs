//! Nodes that answer by script.

use std::net::SocketAddr;
use std::sync::Mutex;

use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use strongroom_protocol::proto::cluster_service_server::{ClusterService, ClusterServiceServer};
use strongroom_protocol::proto::escrow_service_server::{EscrowService, EscrowServiceServer};
use strongroom_protocol::proto::recovery_service_server::{RecoveryService, RecoveryServiceServer};
use strongroom_values::ids::{USER_PART_MAX_BYTES, VOLUME_ID_MAX_BYTES};
use tokio::task::JoinSet;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::{Request, Response, Streaming};
use uuid::Uuid;

use super::*;

/// The keys in an answer to a lookup, which is then larger than tonic accepts by default.
pub(super) const FOUND_KEYS: usize = 1_000;

/// The answers of a node.
#[derive(Clone, Default)]
pub(super) struct NodeScript {
    /// The members that it reports.
    pub members: Arc<Mutex<Vec<proto::NodeStatus>>>,
    /// The answers to escrows: one error after the other, then success.
    answers: Arc<Mutex<Vec<Status>>>,
    /// The request ids of escrows.
    seen: Arc<Mutex<Vec<String>>>,
}

#[tonic::async_trait]
impl EscrowService for NodeScript {
    async fn escrow(
        &self,
        request: Request<proto::EscrowRequest>,
    ) -> Result<Response<proto::EscrowResponse>, Status> {
        let request = request.into_inner();
        self.seen.lock().unwrap().push(request.request_id);
        let mut answers = self.answers.lock().unwrap();
        if !answers.is_empty() {
            return Err(answers.remove(0));
        }
        let receipt = proto::Receipt {
            cluster: Uuid::new_v4().to_string(),
            cluster_name: CLUSTER.into(),
            machine: request.machine,
            volume: request.volume,
            key_id: Uuid::new_v4().to_string(),
            fingerprint: "00".repeat(32),
            node: format!("spiffe://{CLUSTER}/node/1"),
            ..proto::Receipt::default()
        };
        Ok(Response::new(proto::EscrowResponse { receipt: Some(receipt), waiting_users: None }))
    }

    unused_methods! {
        confirm_key(ConfirmKeyRequest) -> ConfirmKeyResponse;
        import_machines(ImportMachinesRequest) -> ImportMachinesResponse;
        rotation(RotationRequest) -> RotationResponse;
        salvage(SalvageRequest) -> SalvageResponse;
        salvage_changes(SalvageChangesRequest) -> SalvageChangesResponse;
        salvage_keyring(SalvageKeyringRequest) -> SalvageKeyringResponse;
    }

    type EscrowManyStream = futures_util::stream::Empty<Result<proto::EscrowManyResponse, Status>>;

    async fn escrow_many(
        &self,
        _: Request<Streaming<proto::EscrowManyRequest>>,
    ) -> Result<Response<Self::EscrowManyStream>, Status> {
        Err(Status::unimplemented("not asked for here"))
    }
}

/// A thousand keys of machines with as many users as are kept, and names as long as they may be.
#[tonic::async_trait]
impl RecoveryService for NodeScript {
    async fn find(&self, _: Request<proto::FindRequest>) -> Result<Response<proto::FindResponse>, Status> {
        let part = "n".repeat(USER_PART_MAX_BYTES);
        let users = vec![format!("{part}\\{part}"); 64];
        let key = proto::Key { volume: "v".repeat(VOLUME_ID_MAX_BYTES), users, ..Default::default() };
        Ok(Response::new(proto::FindResponse { keys: vec![key; FOUND_KEYS], ..Default::default() }))
    }

    unused_methods! {
        ask_many(AskManyRequest) -> AskManyResponse;
        custody(CustodyRequest) -> CustodyResponse;
        escalate(RecoverRequest) -> RecoverResponse;
        recover(RecoverRequest) -> RecoverResponse;
        reveal_many(RevealManyRequest) -> RevealManyResponse;
        search(SearchRequest) -> SearchResponse;
    }
}

#[tonic::async_trait]
impl ClusterService for NodeScript {
    async fn status(
        &self,
        _: Request<proto::StatusRequest>,
    ) -> Result<Response<proto::StatusResponse>, Status> {
        let nodes = self.members.lock().unwrap().clone();
        // Without members it belongs to no cluster.
        let cluster = if nodes.is_empty() { String::new() } else { CLUSTER.to_owned() };
        let status = proto::StatusResponse { cluster, answered_by: 1, nodes, ..Default::default() };
        Ok(Response::new(status))
    }

    async fn rotate_keyring(
        &self,
        _: Request<proto::RotateKeyringRequest>,
    ) -> Result<Response<proto::RotateKeyringResponse>, Status> {
        Ok(Response::new(proto::RotateKeyringResponse { key_version: 2 }))
    }

    unused_methods! {
        locate_member(LocateMemberRequest) -> LocateMemberResponse;
        origin(OriginRequest) -> ClusterOrigin;
    }

    type ChangeMembershipStream = futures_util::stream::Pending<Result<proto::MemberProgress, Status>>;

    async fn change_membership(
        &self,
        _: Request<proto::MembershipChange>,
    ) -> Result<Response<Self::ChangeMembershipStream>, Status> {
        Ok(Response::new(futures_util::stream::pending()))
    }
}

/// A node that serves its script until it is dropped.
pub(super) struct ScriptedNode {
    pub address: SocketAddr,
    pub script: NodeScript,
    stop: CancellationToken,
    _serving: DropGuard,
}

impl ScriptedNode {
    pub async fn start(tls: Tls, answers: Vec<Status>) -> Self {
        Self::start_at(tls, answers, "127.0.0.1:0").await
    }

    pub async fn start_at(tls: Tls, answers: Vec<Status>, address: &str) -> Self {
        let script = NodeScript { answers: Arc::new(Mutex::new(answers)), ..NodeScript::default() };
        Self::run(address, script.clone(), |listener| serve(listener, tls, script)).await
    }

    pub async fn run<F>(address: &str, script: NodeScript, serve: impl FnOnce(TcpListener) -> F) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let listener = TcpListener::bind(address).await.unwrap();
        let address = listener.local_addr().unwrap();
        let stop = CancellationToken::new();
        tokio::spawn(stop.clone().run_until_cancelled_owned(serve(listener)));
        Self { address, script, _serving: stop.clone().drop_guard(), stop }
    }

    /// Answers nothing: accepts connections and leaves them.
    pub async fn silent() -> Self {
        let hold = async |listener: TcpListener| {
            let mut held = Vec::new();
            while let Ok(accepted) = listener.accept().await {
                held.push(accepted);
            }
        };
        Self::run("127.0.0.1:0", NodeScript::default(), hold).await
    }

    /// A port nobody listens on.
    pub async fn gone() -> Self {
        let node = Self::silent().await;
        node.stop().await;
        node
    }

    /// Stops, and waits until nobody listens any more.
    pub async fn stop(&self) {
        self.stop.cancel();
        while tokio::net::TcpStream::connect(self.address).await.is_ok() {
            tokio::task::yield_now().await;
        }
    }

    pub fn seen(&self) -> Vec<String> {
        self.script.seen.lock().unwrap().clone()
    }
}

async fn serve(listener: TcpListener, tls: Tls, script: NodeScript) {
    let routes = Routes::new(EscrowServiceServer::new(script.clone()))
        .add_service(RecoveryServiceServer::new(script.clone()))
        .add_service(ClusterServiceServer::new(script));
    serve_routes(listener, tls, routes).await;
}

pub(super) async fn serve_routes(listener: TcpListener, tls: Tls, routes: Routes) {
    let router = routes.into_axum_router();
    let mut connections = JoinSet::new();
    while let Ok((tcp, _)) = listener.accept().await {
        let (tls, service) = (tls.clone(), TowerToHyperService::new(router.clone()));
        connections.spawn(async move {
            let Ok((stream, _)) = tls.accept(tcp).await else { return };
            let _ = auto::Builder::new(TokioExecutor::new())
                .serve_connection(TokioIo::new(stream), service)
                .await;
        });
    }
}
