//! Three nodes of etcd with TLS on all ports. The settings are the defaults, except that gRPC has a port of its own, where a
//! put is cheapest, and that the database may grow.
//!
//! The few fields that are needed of its protocol are numbered as in etcd's API documentation.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use strongroom_protocol::tls::Tls;
use strongroom_protocol::tls::ca::FileNames;
use tempfile::TempDir;
use tonic::transport::Channel;

use crate::echo::unary;
use crate::load::Client;
use crate::payload::{self, Case, Records};
use crate::process::{Process, command, free_ports, run};
use crate::trust::{Trust, channel};

/// How to install it.
pub const INSTALL: &str = "put etcd 3.5.8 or later into the search path";
/// The option that takes HTTP off the port of gRPC.
const HTTP_URLS: &str = "--listen-client-http-urls";
/// The default of 2 GiB does not hold the records of a million escrows.
const QUOTA_BYTES: u64 = 8 << 30;

const NAMES: [&str; 3] = ["node1", "node2", "node3"];
const PUT: &str = "/etcdserverpb.KV/Put";
const TXN: &str = "/etcdserverpb.KV/Txn";
/// Most puts in a transaction, by default.
const TXN_PUTS: usize = 128;
const STATUS: &str = "/etcdserverpb.Maintenance/Status";

/// A running cluster; it ends when dropped.
pub struct Etcd {
    pub case: Case,
    version: String,
    nodes: Vec<Node>,
    /// Positions of the nodes, the leader's first.
    order: Vec<usize>,
    tls: Tls,
    writes: Arc<AtomicU64>,
    _dir: TempDir,
}

struct Node {
    process: Process,
    client_address: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// The puts of write number `n`.
fn puts(case: Case, n: u64) -> Vec<PutRequest> {
    let put = |key: String, value: &[u8]| PutRequest { key: key.into(), value: value.to_vec() };
    if case == Case::SmallWrite {
        let (key, value) = payload::key_and_value(n);
        return vec![PutRequest { key: key.into(), value }];
    }
    let Records { key_id, computer, user, fingerprint, sequence } = Records::of(n);
    vec![
        put(format!("k/{key_id}"), Records::KEY),
        put(format!("c/{computer}"), Records::COMPUTER),
        put(format!("a/{sequence:012}"), Records::AUDIT),
        put(format!("ck/{computer}/{key_id}"), &[]),
        put(format!("uc/{user}/{computer}"), &[]),
        PutRequest { key: [b"f/", &*fingerprint].concat(), value: key_id.into() },
    ]
}

#[derive(Clone, PartialEq, prost::Message)]
struct TxnRequest {
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RequestOp {
    #[prost(message, required, tag = "2")]
    request_put: PutRequest,
}

/// The answer to a put or a transaction. Its fields are not needed.
#[derive(Clone, PartialEq, prost::Message)]
struct PutResponse {}

#[derive(Clone, PartialEq, prost::Message)]
struct StatusRequest {}

#[derive(Clone, PartialEq, prost::Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ResponseHeader {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}

impl Etcd {
    /// Starts a cluster of `program`.
    pub async fn start(program: &Path, case: Case, trust: &Trust, dir: TempDir) -> Self {
        let program = program.canonicalize().expect("an etcd program");
        let mut asked = command(&program, None);
        asked.arg("--version");
        let version = run(asked).await.lines().next().unwrap_or_default().replace(" Version:", "");

        let mut help = command(&program, None);
        let help = help.arg("--help").output().await.expect("it has run before");
        let has_fast_port =
            [help.stdout, help.stderr].iter().any(|text| String::from_utf8_lossy(text).contains(HTTP_URLS));
        assert!(has_fast_port, "{version} lacks {HTTP_URLS}, without which it is slower: {INSTALL}");

        trust.write(&dir.path().join("tls"));
        let ports: [u16; 9] = free_ports();
        let (ports, _) = ports.as_chunks::<3>();
        let members: Vec<_> =
            NAMES.iter().zip(ports).map(|(name, [_, _, peer])| format!("{name}={}", url(*peer))).collect();
        let mut nodes = Vec::new();
        for (name, ports @ [client, ..]) in NAMES.into_iter().zip(ports) {
            let mut server = command(&program, None);
            server.current_dir(dir.path()).args(arguments(name, &members.join(","), *ports));
            let process = Process::spawn(server, dir.path().join(format!("{name}.log")));
            nodes.push(Node { process, client_address: format!("127.0.0.1:{client}") });
        }
        let tls = trust.tls(FileNames::CLIENT);
        let order = order(&mut nodes, &tls).await;
        Self { case, version, nodes, order, tls, writes: Arc::default(), _dir: dir }
    }

    pub fn version(&self) -> &str {
        &self.version
    }

    pub fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(|node| node.process.pid()).collect()
    }

    /// Connected clients: the first at the leader, the next ones at the other nodes in turn.
    pub async fn clients(&self, count: usize) -> Vec<EtcdClient> {
        let mut clients = Vec::new();
        for node in self.order.iter().cycle().take(count) {
            let channel = channel(&self.tls, &self.nodes[*node].client_address).await.expect("connected");
            clients.push(EtcdClient { channel, case: self.case, writes: self.writes.clone() });
        }
        clients
    }

    /// Writes in large transactions until it holds so many keys.
    pub async fn fill(&self, keys: u64) {
        let at_once = TXN_PUTS / puts(self.case, 0).len();
        let fill = async |client: EtcdClient| {
            while self.writes.load(Ordering::Relaxed) < keys {
                client.send((0..at_once).flat_map(|_| client.next_puts()).collect()).await.expect("put");
            }
        };
        futures_util::future::join_all(self.clients(16).await.into_iter().map(fill)).await;
    }
}

fn url(port: u16) -> String {
    format!("https://127.0.0.1:{port}")
}

/// The command line of a node.
fn arguments(name: &str, members: &str, ports: [u16; 3]) -> Vec<String> {
    let [client, http, peer] = ports.map(url);
    let tls = ["", "peer-"].iter().flat_map(|prefix| {
        [
            format!("--{prefix}cert-file=tls/node.crt"),
            format!("--{prefix}key-file=tls/node.key"),
            format!("--{prefix}trusted-ca-file=tls/ca.crt"),
            format!("--{prefix}client-cert-auth"),
        ]
    });
    let others = [
        format!("--name={name}"),
        format!("--data-dir={name}"),
        format!("--listen-client-urls={client}"),
        format!("--advertise-client-urls={client}"),
        format!("{HTTP_URLS}={http}"),
        format!("--quota-backend-bytes={QUOTA_BYTES}"),
        format!("--listen-peer-urls={peer}"),
        format!("--initial-advertise-peer-urls={peer}"),
        format!("--initial-cluster={members}"),
        "--initial-cluster-state=new".to_owned(),
        "--logger=zap".to_owned(),
        "--log-outputs=stderr".to_owned(),
    ];
    tls.chain(others).collect()
}

/// Waits until all nodes follow a leader. Returns their positions, the leader's first.
async fn order(nodes: &mut [Node], tls: &Tls) -> Vec<usize> {
    let mut leader = 0;
    for (position, Node { process, client_address }) in nodes.iter_mut().enumerate() {
        process.wait_for("a leader of etcd", async || status(tls, client_address).await.is_some()).await;
        let (member, leads) = status(tls, client_address).await.expect("just seen");
        if member == leads {
            leader = position;
        }
    }
    let others = (0..nodes.len()).filter(|position| *position != leader);
    std::iter::once(leader).chain(others).collect()
}

/// The ids of a node and of its leader; `None` before it has one.
async fn status(tls: &Tls, address: &str) -> Option<(u64, u64)> {
    let channel = channel(tls, address).await.ok()?;
    let status: StatusResponse = unary(&channel, STATUS, StatusRequest {}).await.ok()?;
    let member = status.header?.member_id;
    (status.leader != 0).then_some((member, status.leader))
}

pub struct EtcdClient {
    channel: Channel,
    case: Case,
    writes: Arc<AtomicU64>,
}

impl EtcdClient {
    fn next_puts(&self) -> Vec<PutRequest> {
        puts(self.case, self.writes.fetch_add(1, Ordering::Relaxed))
    }

    /// Sends one put as it is, and several in a transaction.
    async fn send(&self, puts: Vec<PutRequest>) -> Result<PutResponse, String> {
        match <[PutRequest; 1]>::try_from(puts) {
            Ok([put]) => unary(&self.channel, PUT, put).await,
            Err(puts) => {
                let success = puts.into_iter().map(|request_put| RequestOp { request_put }).collect();
                unary(&self.channel, TXN, TxnRequest { success }).await
            }
        }
    }
}

impl Client for EtcdClient {
    async fn request(&mut self) -> Result<(), String> {
        self.send(self.next_puts()).await.map(drop)
    }
}
