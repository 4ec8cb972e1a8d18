//! A cluster of real node processes on this machine: for `dev`, `demo`, tests and benches.
//!
//! A cluster lives in one directory: a CA, a profile for each role, and a directory for each node with its
//! configuration, certificate, data and log. The nodes are processes of a given program. They form the
//! cluster by `init` and `member add`, over mutual TLS, like anywhere else. A node that dies stays dead until
//! [`LocalCluster::start`]: scripts kill nodes on purpose.

mod layout;
mod process;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::Serialize;
use strongroom_client::{Client, ClientError, ClientOptions, EndpointAddress, Preference};
use strongroom_protocol::proto::StatusResponse;
use strongroom_protocol::tls::{Tls, TlsError, TlsPaths};
use strongroom_values::ids::{Invalid, NodeId};
use tokio::time::{Instant, sleep};

use self::layout::Claim;
pub use self::layout::{AGENT_MACHINE, ClusterPlan, Layout, NODES_MAX, NodePlan, Ports};
use self::process::NodeProcess;

/// The environment variable that makes `init` create a cluster without a limit on reveals, because in a local cluster one
/// profile makes all requests.
pub const NO_REVEAL_LIMIT_VARIABLE: &str = "STRONGROOM_NO_REVEAL_LIMIT";
/// Longest time until a started node answers.
pub const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest time until a new node has caught up, or a cluster has formed.
pub const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest time in which a node may stop by itself; after that it is killed.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// Pause between two checks of a condition.
const POLL: Duration = Duration::from_millis(20);
/// Pause between two checks for nodes that have ended.
const WATCH_POLL: Duration = Duration::from_millis(50);
/// Bound of a status call while waiting.
const STATUS_TIMEOUT: Duration = Duration::from_secs(8);

/// An error of a local cluster.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum LocalClusterError {
    /// A node answered with an error.
    #[error("{0}")]
    Client(#[from] ClientError),
    /// The given directory cannot be used.
    #[error(
        "cannot use the directory {} for the local cluster: {source}. Check the path and its permissions",
        path.display()
    )]
    Directory { path: PathBuf, source: io::Error },
    /// A file or directory could not be used.
    #[error("cannot access {}: {source}. Check its permissions and the free disk space", path.display())]
    File { path: PathBuf, source: io::Error },
    /// The given directory has contents and is no local cluster. Nothing was changed.
    #[error("the directory {} is not empty and does not contain a local cluster", .0.display())]
    Foreign(PathBuf),
    #[error("another process is already running the local cluster in {}", .0.display())]
    InUse(PathBuf),
    /// The plan is invalid.
    #[error("{0}")]
    Invalid(#[from] Invalid),
    #[error("the local cluster timed out after {} seconds while waiting for {what}. This usually means that \
        the machine is overloaded, so try again. The file node-N/log in the cluster's folder has details", within.as_secs())]
    Late { what: String, within: Duration },
    #[error(
        "no free ports were found on 127.0.0.1. Stop other local clusters, or choose ports with --base-port"
    )]
    NoPorts,
    #[error("node {node} exited unexpectedly ({how}). Its log, {}, ends with:\n{tail}", log.display())]
    NodeEnded { node: NodeId, how: String, log: PathBuf, tail: String },
    #[error("the local cluster's file {} is damaged ({source}). Use a new, empty directory", path.display())]
    Plan { path: PathBuf, source: serde_json::Error },
    #[error("port {0} on 127.0.0.1 is in use by another process")]
    PortTaken(u16),
    /// Certificates could not be made or read.
    #[error("{0}")]
    Tls(#[from] TlsError),
}

/// A cluster of processes on this machine. Dropping it kills the running nodes.
pub struct LocalCluster {
    layout: Layout,
    program: PathBuf,
    nodes: Vec<Option<NodeProcess>>,
    /// Locks the directory and the ports: two processes with the same nodes would fight over them.
    _claim: Claim,
}

/// `cluster.json`, which tells scripts how to drive the cluster.
#[derive(Serialize)]
struct ClusterFile {
    cluster: String,
    nodes: Vec<ClusterFileNode>,
    profiles: PathBuf,
}

#[derive(Serialize)]
struct ClusterFileNode {
    id: NodeId,
    /// The id of its process, when the file was written.
    pid: u32,
    api: String,
    peer: String,
    admin: String,
    web: Option<String>,
    /// `strongroom server --config` with it restarts the node.
    config: PathBuf,
    log: PathBuf,
}

/// Adds the node at `address`. Repeats this after temporary errors: on a busy machine, a new node is slow to
/// answer.
async fn add(operator: &Client, address: &str) -> Result<(), ClientError> {
    let began = Instant::now();
    loop {
        let added = async {
            let mut change = operator.add_member(address, false).await?;
            while change.next().await?.is_some() {}
            Ok(())
        };
        match added.await {
            Err(ClientError::Temporary(_)) if began.elapsed() < SETTLE_TIMEOUT => sleep(POLL).await,
            ended => return ended,
        }
    }
}

impl LocalCluster {
    /// The cluster in `dir`, or a new one after `plan`. Its nodes will be processes of `program`, a
    /// `strongroom` binary. Nothing runs yet.
    pub fn open_or_create(
        dir: &Path,
        plan: &ClusterPlan,
        program: PathBuf,
    ) -> Result<Self, LocalClusterError> {
        let (layout, claim) = Layout::open_or_create(dir, plan)?;
        let nodes = layout.nodes.iter().map(|_| None).collect();
        Ok(Self { layout, program, nodes, _claim: claim })
    }

    /// The paths and ports of the cluster.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Starts the members of the plan, and waits until all of them are voters with the same state under one
    /// leader. If there is no cluster yet, forms it: `init` on node 1, `member add` for the others. Nodes
    /// that are only prepared stay as they are.
    pub async fn form(&mut self) -> Result<(), LocalClusterError> {
        let ids: Vec<NodeId> = self.layout.members().iter().map(|node| node.id).collect();
        self.layout.members().iter().try_for_each(|node| node.ports.check_free())?;
        let marker = self.layout.initialized_marker();
        if !marker.exists() {
            // Remains of an interrupted `init`: nobody was told about that cluster.
            self.layout.clear_first_node()?;
            process::initialize(&self.program, &self.layout).await?;
            layout::write(&marker, b"")?;
        }
        for id in &ids {
            self.start(*id).await?;
        }
        let operator = self.client("operator", &[1])?;
        let members =
            self.wait_for("a leader", SETTLE_TIMEOUT, &[1], |status| status.leader.is_some()).await?;
        for node in self.layout.members() {
            let is_voter =
                |member: &strongroom_protocol::proto::NodeStatus| member.id == node.id && member.voter;
            if !members.nodes.iter().any(is_voter) {
                add(&operator, &node.peer_address()).await?;
            }
        }
        self.wait_settled(&ids).await?;
        Ok(())
    }

    /// Starts a node and waits until its admin port answers.
    ///
    /// # Errors
    /// [`LocalClusterError::PortTaken`] if the node runs already, or another process uses its ports;
    /// [`LocalClusterError::NodeEnded`] if it ends; [`LocalClusterError::Late`] if it does neither.
    pub async fn start(&mut self, id: NodeId) -> Result<(), LocalClusterError> {
        let plan = self.layout.node(id)?.clone();
        // A process that already listens there would be mistaken for the node.
        plan.ports.check_free()?;
        let process = NodeProcess::spawn(&self.program, &plan)?;
        let slot = self.slot(id)?;
        let process = slot.insert(process);
        let deadline = Instant::now() + START_TIMEOUT;
        while !process::is_live(&plan.admin_address()).await {
            process.check_running()?;
            if Instant::now() >= deadline {
                return Err(LocalClusterError::Late {
                    what: format!("the start of node {id}"),
                    within: START_TIMEOUT,
                });
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Kills a node with SIGKILL, as a power cut would, and waits until its process is gone.
    pub async fn kill(&mut self, id: NodeId) -> Result<(), LocalClusterError> {
        match self.slot(id)?.take() {
            Some(process) => process.kill().await,
            None => Ok(()),
        }
    }

    /// Asks a node to stop, and waits until it has. Kills it after [`STOP_TIMEOUT`]. Returns whether it
    /// stopped by itself with success.
    pub async fn stop(&mut self, id: NodeId) -> Result<bool, LocalClusterError> {
        match self.slot(id)?.take() {
            Some(process) => process.stop(STOP_TIMEOUT).await,
            None => Ok(true),
        }
    }

    /// Stops all nodes at once. Returns whether all of them stopped by themselves with success.
    pub async fn stop_all(&mut self) -> Result<bool, LocalClusterError> {
        let running: Vec<NodeProcess> = self.nodes.iter_mut().filter_map(Option::take).collect();
        let stopping = running.into_iter().map(|process| process.stop(STOP_TIMEOUT));
        let stopped = futures_util::future::join_all(stopping).await;
        stopped.into_iter().try_fold(true, |all, stopped| Ok(all && stopped?))
    }

    /// Waits until a running node ends, and returns its id and exit status. This also reaps the process:
    /// otherwise a killed one would stay in the process table.
    pub async fn ended(&mut self) -> (NodeId, String) {
        loop {
            for (plan, slot) in self.layout.nodes.iter().zip(&mut self.nodes) {
                if let Some(how) = slot.as_mut().and_then(NodeProcess::ended) {
                    *slot = None;
                    return (plan.id, how);
                }
            }
            sleep(WATCH_POLL).await;
        }
    }

    /// The process id of a node, if it was started here and not stopped since.
    pub fn pid(&self, id: NodeId) -> Option<u32> {
        let position = self.layout.nodes.iter().position(|node| node.id == id)?;
        self.nodes.get(position)?.as_ref().map(NodeProcess::pid)
    }

    /// A client with the credentials of `profile`, for the given nodes in this order.
    pub fn client(&self, profile: &str, nodes: &[NodeId]) -> Result<Client, LocalClusterError> {
        self.client_within(profile, nodes, strongroom_client::CALL_TIMEOUT)
    }

    /// As [`LocalCluster::client`] with another bound on each call.
    pub fn client_within(
        &self,
        profile: &str,
        nodes: &[NodeId],
        timeout: Duration,
    ) -> Result<Client, LocalClusterError> {
        let tls = Tls::load(TlsPaths::profile(&self.layout.profile(profile)))?;
        let endpoints = nodes.iter().map(|id| Ok(self.layout.node(*id)?.api_address().parse()?));
        let endpoints: Vec<EndpointAddress> = endpoints.collect::<Result<_, LocalClusterError>>()?;
        let options = ClientOptions { timeout, preference: Preference::AsGiven, ..ClientOptions::default() };
        Ok(Client::new(endpoints, tls, options)?)
    }

    /// Waits until the status from one of `nodes` meets `condition`, and returns it.
    ///
    /// # Errors
    /// [`LocalClusterError::Late`] if that takes longer than `within`.
    pub async fn wait_for(
        &self,
        what: &str,
        within: Duration,
        nodes: &[NodeId],
        condition: impl Fn(&StatusResponse) -> bool,
    ) -> Result<StatusResponse, LocalClusterError> {
        let client = self.client_within("operator", nodes, STATUS_TIMEOUT)?;
        let deadline = Instant::now() + within;
        loop {
            match client.status().await {
                Ok(status) if condition(&status) => return Ok(status),
                Err(error @ (ClientError::Denied(_) | ClientError::Refused { .. })) => {
                    return Err(error.into());
                }
                _ if Instant::now() >= deadline => {
                    return Err(LocalClusterError::Late { what: what.to_owned(), within });
                }
                _ => sleep(POLL).await,
            }
        }
    }

    /// Waits until `nodes` are reachable voters under a leader, with the same applied index and digest.
    pub async fn wait_settled(&self, nodes: &[NodeId]) -> Result<StatusResponse, LocalClusterError> {
        let vote =
            |status: &StatusResponse| status.nodes.iter().all(|node| node.voter || !nodes.contains(&node.id));
        self.wait_for_agreement(nodes, vote).await
    }

    /// As [`LocalCluster::wait_settled`], but `nodes` may include learners.
    pub async fn wait_agreed(&self, nodes: &[NodeId]) -> Result<StatusResponse, LocalClusterError> {
        self.wait_for_agreement(nodes, |_| true).await
    }

    async fn wait_for_agreement(
        &self,
        nodes: &[NodeId],
        condition: impl Fn(&StatusResponse) -> bool,
    ) -> Result<StatusResponse, LocalClusterError> {
        let diverged = AtomicBool::new(false);
        let agreed = self.wait_for("agreement of all nodes", SETTLE_TIMEOUT, nodes, |status| {
            diverged.store(have_diverged(status, nodes), Ordering::Relaxed);
            agree(status, nodes) && condition(status)
        });
        match agreed.await {
            // The gate searches for these words: unlike a slow machine, this earns no second attempt.
            Err(LocalClusterError::Late { what, within }) if diverged.load(Ordering::Relaxed) => {
                Err(LocalClusterError::Late { what: format!("{what} (the replicas have diverged)"), within })
            }
            agreed => agreed,
        }
    }

    /// Writes `cluster.json` atomically, because scripts wait for it to appear.
    pub fn write_cluster_file(&self) -> Result<(), LocalClusterError> {
        let nodes = self.layout.nodes.iter().map(|node| ClusterFileNode {
            id: node.id,
            pid: self.pid(node.id).unwrap_or(0),
            api: node.api_address(),
            peer: node.peer_address(),
            admin: node.admin_address(),
            web: node.web_address(),
            config: node.config_path(),
            log: node.log_path(),
        });
        let file = ClusterFile {
            cluster: self.layout.cluster.to_string(),
            nodes: nodes.collect(),
            profiles: self.layout.profiles(),
        };
        let path = self.layout.cluster_file();
        let json = serde_json::to_vec_pretty(&file)
            .map_err(|error| LocalClusterError::File { path: path.clone(), source: error.into() })?;
        layout::replace(&path, &json)
    }

    /// Removes `cluster.json`: the cluster is down.
    pub fn remove_cluster_file(&self) -> Result<(), LocalClusterError> {
        let path = self.layout.cluster_file();
        match std::fs::remove_file(&path) {
            Err(source) if source.kind() != io::ErrorKind::NotFound => Err(layout::file_error(&path, source)),
            _ => Ok(()),
        }
    }

    fn slot(&mut self, id: NodeId) -> Result<&mut Option<NodeProcess>, LocalClusterError> {
        let position = self.layout.nodes.iter().position(|node| node.id == id);
        position.and_then(|position| self.nodes.get_mut(position)).ok_or_else(|| {
            Invalid::new(
                "node",
                format!("There is no node {id} in this local cluster. Check the node number."),
            )
            .into()
        })
    }
}

/// Whether `nodes` are reachable members under a leader, with the same applied index and digest.
fn agree(status: &StatusResponse, nodes: &[NodeId]) -> bool {
    let mut asked = status.nodes.iter().filter(|node| nodes.contains(&node.id));
    let Some(first) = asked.clone().next() else { return false };
    status.leader.is_some()
        && asked.clone().count() == nodes.len()
        && asked.all(|node| {
            node.reachable
                && !node.digest.is_empty()
                && (node.applied, &node.digest) == (first.applied, &first.digest)
        })
}

/// Whether one of `nodes` is quarantined, or two have different digests at the same index.
fn have_diverged(status: &StatusResponse, nodes: &[NodeId]) -> bool {
    let asked = || status.nodes.iter().filter(|node| nodes.contains(&node.id) && !node.digest.is_empty());
    asked().any(|one| {
        !one.quarantine.is_empty()
            || asked().any(|other| one.applied == other.applied && one.digest != other.digest)
    })
}

#[cfg(test)]
mod tests {
    use strongroom_protocol::proto::NodeStatus;

    use super::*;

    #[test]
    fn a_node_that_lags_or_is_away_has_not_diverged() {
        let beside_node_1 = |applied, digest: &str| {
            let node = |id, applied, digest: &str| NodeStatus {
                id,
                applied,
                digest: digest.into(),
                ..Default::default()
            };
            let nodes = vec![node(1, 7, "aa"), node(2, applied, digest)];
            have_diverged(&StatusResponse { nodes, ..Default::default() }, &[1, 2])
        };
        assert!(!beside_node_1(7, "aa") && !beside_node_1(6, "bb") && !beside_node_1(7, ""));
        assert!(beside_node_1(7, "bb"));
    }
}
