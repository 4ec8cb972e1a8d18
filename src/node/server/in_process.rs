//! Nodes in this process, for tests that must reach behind the ports.

use std::path::PathBuf;
use std::time::Duration;

use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject as _;
use strongroom_client::Client;
use strongroom_config::Config;
use strongroom_domain::callers::source::Source;
use strongroom_local_cluster::{ClusterPlan, LocalCluster};
use strongroom_protocol::tls::ca::{Authority, FileNames, Selector};
use strongroom_protocol::tls::{Tls, TlsPaths};
use strongroom_values::ids::NodeId;
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::raft::membership::{Change, ChangeContext, ChangeKind, PROGRESS_MAX};
use crate::raft::{Node, NodeError};
use crate::server::{Server, ServerError, StopSignals, initialize};
use crate::service::Service;
use crate::service::gate::Gate;

/// Longest a test waits for a condition.
pub(crate) const DEADLINE: Duration = Duration::from_secs(120);
pub(crate) const POLL: Duration = Duration::from_millis(20);

/// A node that serves in this process.
pub(crate) struct Running {
    pub(crate) node: Node,
    pub(crate) gate: Gate,
    pub(crate) service: Service,
    stop: StopSignals,
    ended: JoinHandle<Result<(), ServerError>>,
}

impl Running {
    pub(crate) async fn start(config: &Config) -> Result<Self, ServerError> {
        let server = Server::start(config).await?;
        let (node, stop) = (server.node().clone(), StopSignals::default());
        let (gate, service) = (server.service.gate.clone(), server.service.clone());
        Ok(Self { node, gate, service, ended: tokio::spawn(server.run(stop.clone())), stop })
    }

    /// Waits until the node stops by itself.
    pub(crate) async fn ended(self) -> Result<(), ServerError> {
        drop((self.node, self.service));
        tokio::time::timeout(DEADLINE, self.ended).await.expect("the node stops").expect("ran")
    }

    pub(crate) async fn stop(self) {
        // Its directory is locked as long as anything holds the node.
        drop((self.node, self.service));
        self.stop.gently.cancel();
        self.ended.await.expect("ran").expect("stopped");
    }
}

pub(crate) struct Fixture {
    layout: LocalCluster,
    _dir: TempDir,
}

impl Fixture {
    pub(crate) fn new(nodes: u64) -> Self {
        Self::configured(nodes, "")
    }

    /// With `extra_config` in every configuration.
    pub(crate) fn configured(nodes: u64, extra_config: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let plan = ClusterPlan {
            name: "test".parse().unwrap(),
            nodes,
            members: nodes,
            base_port: None,
            extra_config: extra_config.to_owned(),
        };
        // An empty path: no process is started from this layout.
        let layout = LocalCluster::open_or_create(dir.path(), &plan, PathBuf::new()).unwrap();
        Self { layout, _dir: dir }
    }

    pub(crate) fn config(&self, id: NodeId) -> Config {
        Config::load(&self.layout.layout().node(id).unwrap().config_path()).unwrap()
    }

    /// A client with a profile of the layout.
    pub(crate) fn client(&self, profile: &str, nodes: &[NodeId]) -> Client {
        self.layout.client(profile, nodes).unwrap()
    }

    /// Revokes a profile of the layout, and returns the CA's new list (DER). No node gets it.
    pub(crate) fn revoke(&self, profile: &str) -> Vec<u8> {
        let layout = self.layout.layout();
        let own = Tls::load(TlsPaths::in_directory(&layout.profile(profile), FileNames::CLIENT)).unwrap();
        let copy = tempfile::tempdir().unwrap();
        for file in std::fs::read_dir(layout.authority()).unwrap().map(Result::unwrap) {
            std::fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
        }
        let authority = Authority::open(copy.path()).unwrap();
        authority.revoke(&Selector::Serial(own.serial())).unwrap();
        CertificateRevocationListDer::from_pem_file(authority.revocation_list_path()).unwrap().to_vec()
    }

    pub(crate) async fn initialize(&self, id: NodeId) {
        let (_, recipient) = crate::seal::offline_identity();
        initialize(&self.config(id), recipient, false).await.unwrap();
        // On a busy host, the lock may outlast that call for a moment.
        let lock = self.config(id).data_dir.join("log/LOCK");
        until("the log is free", || std::fs::File::open(&lock).unwrap().try_lock().is_ok()).await;
    }

    pub(crate) async fn serve(&self, id: NodeId) -> Running {
        Running::start(&self.config(id)).await.unwrap()
    }

    /// Nodes 1 to 3 as voters, led by node 1.
    pub(crate) async fn three(&self) -> [Running; 3] {
        self.initialize(1).await;
        let nodes = [self.serve(1).await, self.serve(2).await, self.serve(3).await];
        let first = &nodes[0].node;
        until("node 1 leads", || first.leader() == Some(1)).await;
        for id in [2, 3] {
            let outcome = add(first, &self.config(id).advertise.peer).await;
            outcome.unwrap_or_else(|error| panic!("adding node {id}: {error}"));
        }
        for Running { node, .. } in &nodes {
            until("it knows the voters", || node.voters() == [1, 2, 3] && node.is_settled()).await;
        }
        nodes
    }
}

pub(crate) async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + DEADLINE;
    while !holds() {
        assert!(Instant::now() < deadline, "it never came to be that {what}");
        sleep(POLL).await;
    }
}

pub(crate) async fn add(leader: &Node, address: &str) -> Result<(), NodeError> {
    change(leader, ChangeKind::Add { peer_address: address.to_owned(), learner: false }).await
}

pub(crate) async fn change(leader: &Node, kind: ChangeKind) -> Result<(), NodeError> {
    let change = Change { kind, dry_run: false, any_voter_count: true };
    let (progress, _listening) = mpsc::channel(PROGRESS_MAX);
    let order = ChangeContext {
        by: "spiffe://test/operator/ops".parse().unwrap(),
        source: Source::new(leader.options().id, "192.0.2.1:1"),
        at: crate::raft::now(),
        progress,
    };
    leader.membership.change(&change, &order).await
}
