//! Clients of the peer services of other nodes, each over a [`Link`].
//!
//! Both sides verify whom they talk to. With mutual TLS, this node accepts only a certificate of the
//! intended node. Every call also names the cluster and the data directory it is meant for, and a
//! node refuses calls meant for others.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, OnceLock};
use std::time::Duration;

use strongroom_protocol::metadata::{REQUEST_ID_KEY, TraceId};
use strongroom_protocol::proto::peer::peer_service_client::PeerServiceClient;
use strongroom_protocol::proto::peer::{Acknowledged, DescribeRequest, DescribeResponse};
use strongroom_protocol::tls::{ExpectedPeer, PeerCertificate, Tls};
use strongroom_store::decision::RECORD_MAX_BYTES;
use strongroom_store::watermark::LogWatermark;
use strongroom_util::mutex::lock;
use strongroom_util::net;
use strongroom_values::ids::{ClusterId, Identity, NodeId};
use tokio::time::timeout;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Response, Status};
use uuid::Uuid;

use super::link::{FailureLog, Link};
use super::routes::Routes;
use crate::types::Member;

/// Header with the cluster that a call is meant for. Nodes of other clusters refuse it.
pub const CLUSTER_HEADER: &str = "strongroom-cluster";
/// Header with the data directory that a call is meant for. A node with another one refuses the call. Without
/// this header, a node only describes itself.
///
/// Releases whose log holds commands have another name for it. So their nodes and ours exchange nothing but descriptions.
pub const STORAGE_HEADER: &str = "strongroom-replica";
/// Header with the [`process`] that calls.
pub const PROCESS_HEADER: &str = "strongroom-process";

/// Drawn at every start, so that two processes on copies of one data directory can be told apart.
pub fn process() -> &'static str {
    static PROCESS: LazyLock<String> = LazyLock::new(|| Uuid::new_v4().to_string());
    &PROCESS
}

/// Largest message from a peer. An append contains one entry of any size, or several with up to
/// [`READ_MAX_BYTES`](crate::storage::log_store::READ_MAX_BYTES). The rest is for what surrounds them.
pub const PEER_MESSAGE_MAX_BYTES: usize = RECORD_MAX_BYTES + 1024 * 1024;
/// A client of one peer. Its calls name the intended data directory and cluster.
pub type PeerClient = PeerServiceClient<InterceptedService<Link, Addressee>>;

/// Connects to the other nodes. Clones share the connections.
#[derive(Clone)]
pub struct Peers {
    tls: Tls,
    cluster: Arc<OnceLock<ClusterId>>,
    shared_clients: Arc<Mutex<BTreeMap<NodeId, (Member, PeerClient)>>>,
    progress: Arc<Mutex<BTreeMap<NodeId, Arc<PeerProgress>>>>,
    routes: Routes,
    failures: FailureLog,
}

/// How far one member has come with what this node sends it.
#[derive(Debug, Default)]
pub struct PeerProgress {
    sent: AtomicU64,
    /// How far it has acknowledged the log to this node as the leader.
    ///
    /// Within a term, a follower never loses entries that it acknowledged, unless its disk was
    /// reset to an earlier state, for example from an image. The follower cannot notice that by
    /// itself, so every append stream tells it.
    acknowledged: Mutex<LogWatermark>,
}

impl PeerProgress {
    /// Bytes of log and snapshots sent since this process started.
    pub fn bytes_sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    pub(super) fn add_sent(&self, bytes: usize) {
        self.sent.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn acknowledged(&self) -> Option<Acknowledged> {
        let LogWatermark { term, index } = *lock(&self.acknowledged);
        (term > 0).then_some(Acknowledged { term, index })
    }

    pub(super) fn has_acknowledged(&self, watermark: LogWatermark) {
        let mut current = lock(&self.acknowledged);
        *current = watermark.max(*current);
    }
}

impl Peers {
    /// Connects with `tls`. `cluster` is filled once this node belongs to a cluster.
    pub fn new(tls: Tls, cluster: Arc<OnceLock<ClusterId>>) -> Self {
        Self {
            tls,
            cluster,
            shared_clients: Arc::default(),
            progress: Arc::default(),
            routes: Routes::default(),
            failures: FailureLog::default(),
        }
    }

    /// This node's credentials.
    pub fn tls(&self) -> &Tls {
        &self.tls
    }

    /// This node's identity.
    pub fn identity(&self) -> Identity {
        self.tls.identity()
    }

    /// The shared client of member `id`, for short calls: votes, forwarded commands, status requests.
    pub fn control(&self, id: NodeId, member: &Member) -> PeerClient {
        let mut clients = lock(&self.shared_clients);
        match clients.get(&id) {
            Some((current, client)) if current == member => client.clone(),
            _ => {
                let client = self.member(id, member);
                clients.insert(id, (member.clone(), client.clone()));
                client
            }
        }
    }

    /// How far member `id` has come.
    pub fn progress(&self, id: NodeId) -> Arc<PeerProgress> {
        lock(&self.progress).entry(id).or_default().clone()
    }

    /// A new client of member `id` with its own connection. Connects at the first call.
    pub fn member(&self, id: NodeId, member: &Member) -> PeerClient {
        self.member_link(id, member).1
    }

    /// As [`Peers::member`], but also returns the connection.
    pub fn member_link(&self, id: NodeId, member: &Member) -> (Link, PeerClient) {
        let addressee = Addressee { cluster: self.cluster.clone(), storage: Some(member.storage) };
        let (tls, routes, failures) = (self.tls.clone(), self.routes.clone(), self.failures.clone());
        let link = Link::routed(tls, &member.peer_address, routes, ExpectedPeer::Node(id), failures);
        (link.clone(), client(link, addressee))
    }

    /// The address at which this node calls member `id`.
    pub fn address(&self, id: NodeId, member: &Member) -> String {
        self.routes.address(id, &member.peer_address)
    }

    /// Has every client of member `id` call `address`. The caller must have checked that the member runs there and
    /// nowhere else. Otherwise two processes could vote under one id.
    pub fn reroute(&self, id: NodeId, member: &Member, address: &str) {
        self.routes.set(id, &member.peer_address, address);
    }

    /// A client that looks for member `id` at `address`. Failures are not logged.
    pub fn member_at(&self, id: NodeId, member: &Member, address: &str) -> PeerClient {
        let link = Link::new(self.tls.clone(), address, ExpectedPeer::Node(id), FailureLog::silent());
        client(link, Addressee { cluster: self.cluster.clone(), storage: Some(member.storage) })
    }

    /// A client of the node at `address`, which need not be a member. The node only describes
    /// itself and refuses all other calls.
    pub fn stranger(&self, address: &str, expected: ExpectedPeer) -> PeerClient {
        let addressee = Addressee { cluster: Arc::default(), storage: None };
        client(self.link(address, expected), addressee)
    }

    /// As [`Peers::stranger`], for an address where a node is not expected: failures are not logged. The function
    /// returns the certificate of the node that has answered.
    pub fn whoever_is_at(&self, address: &str) -> (PeerClient, impl Fn() -> Option<PeerCertificate> + use<>) {
        let link =
            Link::new(self.tls.reaching_related(), address, ExpectedPeer::AnyNode, FailureLog::silent());
        (client(link.clone(), Addressee { cluster: Arc::default(), storage: None }), move || link.server())
    }

    fn link(&self, address: &str, expected: ExpectedPeer) -> Link {
        Link::new(self.tls.clone(), address, expected, self.failures.clone())
    }
}

/// Asks a node to describe itself.
///
/// # Errors
/// The status of the failed call; `DEADLINE_EXCEEDED` if there is no answer within `limit`.
pub async fn describe(client: &mut PeerClient, limit: Duration) -> Result<DescribeResponse, Status> {
    match timeout(limit, client.describe(DescribeRequest {})).await {
        Ok(answer) => answer.map(Response::into_inner),
        Err(_) => Err(Status::deadline_exceeded(format!(
            "the node did not answer within {} seconds",
            limit.as_secs()
        ))),
    }
}

/// As [`describe`], for a single question to `address`. Its name may be new to this process, so the lookup does not
/// count towards `limit`.
pub async fn describe_at(
    address: &str,
    client: &mut PeerClient,
    limit: Duration,
) -> Result<DescribeResponse, Status> {
    net::resolve(address, net::LOOKUP_TIMEOUT)
        .await
        .map_err(|error| Status::unavailable(error.to_string()))?;
    describe(client, limit).await
}

fn client(link: Link, addressee: Addressee) -> PeerClient {
    PeerServiceClient::with_interceptor(link, addressee)
        .max_decoding_message_size(PEER_MESSAGE_MAX_BYTES)
        .max_encoding_message_size(PEER_MESSAGE_MAX_BYTES)
}

/// Adds headers to each call: the intended cluster and data directory, this process, and the request id.
#[derive(Clone)]
pub struct Addressee {
    cluster: Arc<OnceLock<ClusterId>>,
    storage: Option<Uuid>,
}

impl Interceptor for Addressee {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(cluster) = self.cluster.get() {
            request.metadata_mut().insert(CLUSTER_HEADER, ascii(cluster.0));
        }
        if let Some(storage) = self.storage {
            request.metadata_mut().insert(STORAGE_HEADER, ascii(storage));
        }
        request.metadata_mut().insert(PROCESS_HEADER, MetadataValue::from_static(process()));
        if let Some(id) = TraceId::current().and_then(|id| id.as_str().parse().ok()) {
            request.metadata_mut().insert(REQUEST_ID_KEY, id);
        }
        Ok(request)
    }
}

fn ascii(id: Uuid) -> MetadataValue<Ascii> {
    id.to_string().parse().expect("a UUID is ASCII")
}
