//! Shared code for tests of running clusters: a cluster of real processes in a temporary directory, sample keys, and
//! helpers that run the command line.
#![allow(missing_docs, clippy::unwrap_used, reason = "only tests and benchmarks use it")]

mod admin;
mod browser;
mod disk;
mod held;
mod load;
mod logs;
mod search;
mod skip;
mod terminal;

pub mod database;
pub mod fleet;
pub mod loop_disk;
pub mod network;
pub mod peers;
pub mod repository;
pub mod rows;
pub mod sample;
pub mod seeded;
pub mod steps;
pub mod support;
pub mod trail;

use std::ffi::OsStr;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use strongroom_client::{Client, Deposit};
use strongroom_local_cluster::{ClusterPlan, LocalCluster};
use strongroom_protocol::proto::{Consistency, FindRequest};
use strongroom_protocol::tls::ca::{Authority, IssueRequest};
use strongroom_protocol::tls::{ExpectedPeer, Tls, TlsPaths};
use strongroom_values::ids::{KeyId, NodeId, Role};
use strongroom_values::secrets::{SecretKind, bitlocker};
use tonic::transport::{Channel, Endpoint, Uri};
use uuid::Uuid;

pub use self::admin::*;
pub use self::browser::*;
pub use self::database::*;
pub use self::disk::*;
pub use self::held::*;
pub use self::load::*;
pub use self::search::*;
pub use self::seeded::*;
pub use self::skip::*;
pub use self::terminal::*;

/// The three voters of a test cluster.
pub const ALL: [NodeId; 3] = [1, 2, 3];
/// The other two.
pub fn others(node: NodeId) -> Vec<NodeId> {
    ALL.into_iter().filter(|id| *id != node).collect()
}

/// What a page of metrics says of one that has no labels.
pub fn metric(page: &str, name: &str) -> Option<f64> {
    let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value?.trim().parse().ok()
}

/// Longest a test waits for something that should happen soon: on a machine that is busy with much else, that is long.
pub const SOON: Duration = Duration::from_secs(120);

/// Has a stopping node wait for requests under way for longer than anybody waits for the node: if it stops by itself, it did
/// not wait for them.
pub const WAITS_LONG: &str = "[limits]\ndrain_timeout_ms = 300000\n";

/// The cases of a table that this run takes: all of them in the long run (`tests/long`), the first `few` in any other.
pub fn cases<T>(all: impl IntoIterator<Item = T>, few: usize) -> impl Iterator<Item = T> {
    let is_long = std::env::var_os("STRONGROOM_LONG").is_some();
    all.into_iter().take(if is_long { usize::MAX } else { few })
}

/// A running cluster and the directory it lives in, both gone when dropped.
pub struct TestCluster {
    pub cluster: LocalCluster,
    pub dir: tempfile::TempDir,
}

/// The program under test: the one that `STRONGROOM_PROGRAM` names, or the one that Cargo built with the running test.
pub fn program() -> PathBuf {
    std::env::var_os("STRONGROOM_PROGRAM").map(PathBuf::from).unwrap_or_else(|| {
        let test = std::env::current_exe().expect("the path of the test");
        let build =
            test.ancestors().find(|folder| folder.ends_with("build")).expect("Cargo's folder `build`");
        build.with_file_name("strongroom")
    })
}

/// A command that runs `program` without the settings of whoever runs the tests.
pub fn without_settings(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for variable in ["STRONGROOM_ENDPOINTS", "STRONGROOM_PROFILE", "STRONGROOM_OUTPUT", "STRONGROOM_ZONE"] {
        command.env_remove(variable);
    }
    // The default profile lies below it.
    command.env("XDG_CONFIG_HOME", "/nonexistent");
    command
}

/// Three voters that have applied the same state.
pub async fn three_nodes() -> TestCluster {
    three_nodes_with("").await
}

/// Three voters with more lines in their configuration.
pub async fn three_nodes_with(extra_config: &str) -> TestCluster {
    formed(&plan(extra_config)).await
}

/// Node 1 alone: enough for a test that causes no fault and does not compare replicas.
pub async fn one_node() -> TestCluster {
    formed(&ClusterPlan { nodes: 1, members: 1, ..plan("") }).await
}

/// Three voters, and nodes up to `nodes` that are prepared to be added later.
pub async fn three_of(nodes: u64, extra_config: &str) -> TestCluster {
    formed(&ClusterPlan { nodes, ..plan(extra_config) }).await
}

async fn formed(plan: &ClusterPlan) -> TestCluster {
    let mut test = laid_out(plan);
    test.cluster.form().await.expect("a cluster forms");
    test
}

/// A cluster of which nothing runs yet.
pub fn laid_out(plan: &ClusterPlan) -> TestCluster {
    laid_out_for(plan, program())
}

/// As [`laid_out`], its nodes to be run by something that runs the binary under test.
pub fn laid_out_for(plan: &ClusterPlan, program: PathBuf) -> TestCluster {
    let dir = tempfile::tempdir().expect("a directory for the test");
    let cluster = LocalCluster::open_or_create(dir.path(), plan, program).expect("a layout");
    TestCluster { cluster, dir }
}

pub fn plan(extra_config: &str) -> ClusterPlan {
    ClusterPlan {
        name: "test".parse().expect("a cluster name"),
        nodes: 3,
        members: 3,
        base_port: None,
        extra_config: extra_config.to_owned(),
    }
}

impl TestCluster {
    pub fn client(&self, profile: &str, nodes: &[NodeId]) -> Client {
        self.cluster.client(profile, nodes).expect("a client")
    }

    /// A client with a certificate of `role` and `name`, which asks only `node`.
    pub fn client_as(&self, role: Role, name: &str, node: NodeId) -> Client {
        // The CA takes one writer at a time, and tests may share this cluster.
        static ISSUING: Mutex<()> = Mutex::new(());
        let _turn = ISSUING.lock();
        let (layout, profile) = (self.cluster.layout(), format!("as-{role}-{}", name.replace('/', "-")));
        if !layout.profile(&profile).exists() {
            let authority = Authority::open(&layout.authority()).expect("the cluster's CA");
            let issued = authority.issue(IssueRequest::new(role, name)).expect("issued");
            authority.write_profile(&layout.profile(&profile), &issued).expect("written");
        }
        self.client(&profile, &[node])
    }

    pub async fn leader(&self) -> NodeId {
        let status = self.cluster.wait_for("a leader", SOON, &ALL, |status| status.leader.is_some()).await;
        status.expect("a leader").leader.expect("just seen")
    }

    /// A connection to `node` with the credentials of `profile`, for calls that [`Client`] would not make as they are.
    pub async fn channel(&self, profile: &str, node: NodeId) -> Channel {
        let layout = self.cluster.layout();
        let tls = Tls::load(TlsPaths::profile(&layout.profile(profile))).expect("credentials");
        let address = layout.node(node).expect("a node").api_address();
        let connector = tower::service_fn(move |_: Uri| {
            let (tls, address) = (tls.clone(), address.clone());
            async move {
                let tcp = tokio::net::TcpStream::connect(address).await?;
                let (stream, _) =
                    tls.connect(tcp, ExpectedPeer::AnyNode).await.map_err(std::io::Error::other)?;
                Ok::<_, std::io::Error>(hyper_util::rt::TokioIo::new(stream))
            }
        });
        Endpoint::from_static("http://node.test").connect_with_connector(connector).await.expect("connected")
    }

    /// The command line with the credentials of `profile` against `nodes`.
    pub fn strongroom(&self, profile: &str, nodes: &[NodeId], arguments: &[&str]) -> Output {
        self.strongroom_with_input(profile, nodes, arguments, "")
    }

    pub fn strongroom_with_input(
        &self,
        profile: &str,
        nodes: &[NodeId],
        arguments: &[&str],
        input: &str,
    ) -> Output {
        self.run_as(&self.cluster.layout().profile(profile), nodes, arguments, input)
    }

    /// As [`TestCluster::strongroom`] with a profile from anywhere.
    pub fn run_as(&self, profile: &Path, nodes: &[NodeId], arguments: &[&str], input: &str) -> Output {
        run(self.command(profile, nodes, arguments), input)
    }

    /// The command line as [`TestCluster::run_as`] runs it.
    pub fn command(&self, profile: &Path, nodes: &[NodeId], arguments: &[&str]) -> Command {
        let layout = self.cluster.layout();
        let endpoints: Vec<_> =
            nodes.iter().map(|id| layout.node(*id).expect("a node").api_address()).collect();
        let mut command = Command::new(program());
        command
            .args(arguments)
            .env("STRONGROOM_ENDPOINTS", endpoints.join(","))
            .env("STRONGROOM_PROFILE", profile)
            .env("STRONGROOM_OUTPUT", "json");
        command
    }
}

/// Runs a command to its end with `input` on standard input.
pub fn run(mut command: Command, input: &str) -> Output {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the command starts");
    // A command that does not read its input closes the pipe: no fault of the test.
    let _ = child.stdin.take().expect("piped").write_all(input.as_bytes());
    child.wait_with_output().expect("the command ends")
}

/// The exit code and the error document of a failed command.
pub fn failure(output: &Output) -> (i32, serde_json::Value) {
    let stderr = String::from_utf8_lossy(&output.stderr);
    let document = stderr.lines().last().and_then(|line| serde_json::from_str(line).ok());
    let document: serde_json::Value = document.unwrap_or_else(|| panic!("no error document in: {stderr}"));
    (output.status.code().expect("not killed"), document["error"].clone())
}

/// The id of the key of [`deposit`].
pub fn key(n: u64) -> KeyId {
    deposit(n).key_id.expect("given")
}

/// A BitLocker key of machine `PC-<n>`, its secret made from `n`.
pub fn deposit(n: u64) -> Deposit {
    let halves: [u16; 8] = std::array::from_fn(|group| (n.wrapping_mul(2_654_435_761) >> (group * 4)) as u16);
    Deposit {
        machine: format!("PC-{n:05}").parse().expect("a machine id"),
        volume: "C:".parse().expect("a volume id"),
        kind: SecretKind::BitlockerPassword,
        key_id: Some(KeyId(Uuid::from_u64_pair(0x5742_0000_0000_4000, 0x8000_0000_0000_0000 | n))),
        secret: bitlocker::from_halves(halves),
        package: None,
        user: Some(format!(r"CORP\user{n}").parse().expect("a user")),
        pending: false,
    }
}

/// A search for the keys of `machine`.
pub fn find_machine(machine: &str, consistency: Consistency) -> FindRequest {
    FindRequest { machine: machine.to_owned(), consistency: consistency.into(), ..FindRequest::default() }
}
