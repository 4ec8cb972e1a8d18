//! The directory of a local cluster: its contents, and how they are made.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use serde::{Deserialize, Serialize};
use strongroom_protocol::tls::ca::{Authority, FileNames, IssueRequest};
use strongroom_values::ids::{ClusterName, Invalid, NodeId, Role};

use super::LocalClusterError;

/// The machine of the profile `agent-PC-0001`.
pub const AGENT_MACHINE: &str = "PC-0001";
/// Most nodes of a local cluster.
pub const NODES_MAX: u64 = 7;
/// Distance between the ports of two nodes.
const PORTS_PER_NODE: u16 = 10;
/// The range of free ports. It is below those that Linux uses for outgoing connections, so that a restarted
/// node finds its ports free.
const PORTS_FROM: u16 = 20_000;
const PORTS_UNTIL: u16 = 32_000;
/// How many base ports are tried.
const PORT_ATTEMPTS: usize = 200;
/// Roles of people and services. Each has a profile of that name.
const PROFILES: [Role; 6] =
    [Role::Operator, Role::Officer, Role::Helpdesk, Role::HelpdeskAdvanced, Role::Auditor, Role::Importer];
/// The saved plan. It is written last, so a directory with it is complete.
const PLAN_FILE: &str = "plan.json";
const CLUSTER_FILE: &str = "cluster.json";
/// Created first, and locked while the cluster runs. It also marks the directory as ours: only then may its
/// contents be made anew.
const LOCK_FILE: &str = "dev.lock";

/// The plan of a new local cluster.
#[derive(Debug, Clone)]
pub struct ClusterPlan {
    /// The cluster's name.
    pub name: ClusterName,
    /// The number of nodes, 1 to 7.
    pub nodes: u64,
    /// How many of them form the cluster, from node 1 on. The others are prepared, but neither started nor
    /// added: that can be done later.
    pub members: u64,
    /// Port of the first node's API. The next three are its peer, admin and web ports, and the next node's ports
    /// are ten further on. `None` chooses free ports.
    pub base_port: Option<u16>,
    /// Lines to add to the configuration of every node (TOML).
    pub extra_config: String,
}

/// The ports of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ports {
    /// The API for clients.
    pub api: u16,
    /// The service for other nodes.
    pub peer: u16,
    /// Metrics and health.
    pub admin: u16,
    /// The portal and the JSON API. Clusters that release 0.1.0 made have none.
    pub web: Option<u16>,
}

/// One node: its ports and its directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodePlan {
    /// The node's id, from 1.
    pub id: NodeId,
    /// Its ports on the loopback interface.
    pub ports: Ports,
    /// Its directory.
    pub dir: PathBuf,
}

impl NodePlan {
    /// Host and port of its API.
    pub fn api_address(&self) -> String {
        loopback(self.ports.api)
    }

    /// Host and port of its peer service.
    pub fn peer_address(&self) -> String {
        loopback(self.ports.peer)
    }

    /// Host and port of its admin service.
    pub fn admin_address(&self) -> String {
        loopback(self.ports.admin)
    }

    /// Host and port of its portal.
    pub fn web_address(&self) -> Option<String> {
        self.ports.web.map(loopback)
    }

    /// Its configuration file.
    pub fn config_path(&self) -> PathBuf {
        self.dir.join("node.toml")
    }

    /// Its log file.
    pub fn log_path(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// Its data directory.
    pub fn data_path(&self) -> PathBuf {
        self.dir.join("data")
    }
}

fn loopback(port: u16) -> String {
    format!("{}:{port}", Ipv4Addr::LOCALHOST)
}

/// The part of a plan that is saved, so that a cluster reopens as it was.
#[derive(Debug, Serialize, Deserialize)]
struct SavedPlan {
    cluster: ClusterName,
    nodes: Vec<Ports>,
    /// All nodes, if absent.
    #[serde(default)]
    members: Option<u64>,
}

/// Locks the directory and the ports of a cluster.
pub(super) struct Claim {
    _lock: File,
    _ports: Vec<UdpSocket>,
}

/// The directory of a local cluster.
#[derive(Debug, Clone)]
pub struct Layout {
    /// The path of the directory.
    pub dir: PathBuf,
    /// The cluster's name.
    pub cluster: ClusterName,
    /// The nodes, by id from 1.
    pub nodes: Vec<NodePlan>,
    /// How many of them form the cluster.
    members: usize,
}

impl Layout {
    /// Opens the layout in `dir`, or creates one after `plan`. Also returns the locks.
    pub(super) fn open_or_create(dir: &Path, plan: &ClusterPlan) -> Result<(Self, Claim), LocalClusterError> {
        let (dir, lock) = claim(dir)?;
        let path = dir.join(PLAN_FILE);
        let mut reserved = None;
        if !path.exists() {
            let (ports, reservation) = choose_ports(plan)?;
            reserved = Some(reservation);
            if plan.base_port.is_some() {
                // Checked now: once they are in the plan, another base port would have no effect.
                ports.iter().try_for_each(Ports::check_free)?;
            }
            let saved = SavedPlan { cluster: plan.name.clone(), nodes: ports, members: Some(members(plan)?) };
            let layout = Self::of(&dir, &saved);
            layout.create(plan)?;
            let json = serde_json::to_vec_pretty(&saved)
                .map_err(|source| LocalClusterError::Plan { path: path.clone(), source })?;
            // Written last: otherwise the next attempt would take an incomplete directory for a complete one.
            replace(&path, &json)?;
        }
        let json = fs::read(&path).map_err(|source| file_error(&path, source))?;
        let saved: SavedPlan =
            serde_json::from_slice(&json).map_err(|source| LocalClusterError::Plan { path, source })?;
        // If another process has the ports, the start of the nodes reports it.
        let ports = reserved.or_else(|| reserve(&saved.nodes)).unwrap_or_default();
        Ok((Self::of(&dir, &saved), Claim { _lock: lock, _ports: ports }))
    }

    fn of(dir: &Path, saved: &SavedPlan) -> Self {
        let nodes = (1..).zip(&saved.nodes);
        let nodes =
            nodes.map(|(id, ports)| NodePlan { id, ports: *ports, dir: dir.join(format!("node-{id}")) });
        let nodes: Vec<_> = nodes.collect();
        let members = saved.members.and_then(|members| usize::try_from(members).ok());
        let members = members.map_or(nodes.len(), |members| members.min(nodes.len()));
        Self { dir: dir.to_owned(), cluster: saved.cluster.clone(), nodes, members }
    }

    /// The nodes that form the cluster.
    pub fn members(&self) -> &[NodePlan] {
        self.nodes.get(..self.members).unwrap_or(&self.nodes)
    }

    /// The node with `id`.
    ///
    /// # Errors
    /// [`LocalClusterError::Invalid`] if there is no such node.
    pub fn node(&self, id: NodeId) -> Result<&NodePlan, LocalClusterError> {
        let node = self.nodes.iter().find(|node| node.id == id);
        node.ok_or_else(|| {
            Invalid::new(
                "node",
                format!("There is no node {id} in this local cluster. Check the node number."),
            )
            .into()
        })
    }

    /// The directory of all profiles.
    pub fn profiles(&self) -> PathBuf {
        self.dir.join("profiles")
    }

    /// The directory of the profile `name`.
    pub fn profile(&self, name: &str) -> PathBuf {
        self.profiles().join(name)
    }

    /// The directory of the CA.
    pub fn authority(&self) -> PathBuf {
        self.dir.join("ca")
    }

    /// The path of `cluster.json`.
    pub fn cluster_file(&self) -> PathBuf {
        self.dir.join(CLUSTER_FILE)
    }

    /// The file of the offline identity that `init` makes.
    pub fn offline_identity(&self) -> PathBuf {
        self.dir.join("offline-identity.txt")
    }

    /// A file that exists once `init` has succeeded.
    pub(super) fn initialized_marker(&self) -> PathBuf {
        self.dir.join("initialized")
    }

    /// Removes the remains of an interrupted `init`.
    pub(super) fn clear_first_node(&self) -> Result<(), LocalClusterError> {
        let data = self.node(1)?.data_path();
        if data.exists() {
            fs::remove_dir_all(&data).map_err(|source| file_error(&data, source))?;
        }
        let identity = self.offline_identity();
        if identity.exists() {
            fs::remove_file(&identity).map_err(|source| file_error(&identity, source))?;
        }
        Ok(())
    }

    /// Creates the CA, certificates, profiles and configurations.
    fn create(&self, plan: &ClusterPlan) -> Result<(), LocalClusterError> {
        // Remains of an interrupted attempt are useless.
        for stale in [self.authority(), self.profiles()].iter().chain(self.nodes.iter().map(|node| &node.dir))
        {
            if stale.exists() {
                fs::remove_dir_all(stale).map_err(|source| file_error(stale, source))?;
            }
        }
        let authority = Authority::create(&self.authority(), self.cluster.clone(), None)?;
        for role in PROFILES {
            let issued = authority.issue(IssueRequest::new(role, role.as_str()))?;
            authority.write_profile(&self.profile(role.as_str()), &issued)?;
        }
        let agent = authority.issue(IssueRequest::new(Role::Agent, AGENT_MACHINE))?;
        authority.write_profile(&self.profile(&agent_profile(AGENT_MACHINE)), &agent)?;
        for node in &self.nodes {
            let issued = authority.issue(IssueRequest {
                dns: vec!["localhost".to_owned()],
                ips: vec![Ipv4Addr::LOCALHOST.into()],
                ..IssueRequest::new(Role::Node, node.id.to_string())
            })?;
            authority.write_new(&node.dir, &issued, FileNames::NODE)?;
            write(&node.config_path(), self.config(node, &plan.extra_config).as_bytes())?;
        }
        Ok(())
    }

    /// The configuration file of a node.
    fn config(&self, node: &NodePlan, extra: &str) -> String {
        let text = |path: PathBuf| toml::Value::String(path.display().to_string()).to_string();
        let NodePlan { id, dir, .. } = node;
        let (api, peer, admin) = (node.api_address(), node.peer_address(), node.admin_address());
        let (data, crl) =
            (text(node.data_path()), text(self.authority().join(strongroom_protocol::tls::ca::CRL_FILE)));
        let (ca, cert, key) = (dir.join("ca.crt"), dir.join("node.crt"), dir.join("node.key"));
        let (ca, cert, key) = (text(ca), text(cert), text(key));
        let (cluster, web) = (&self.cluster, node.web_address().unwrap_or_default());
        format!(
            "cluster = \"{cluster}\"\nnode_id = {id}\ndata_dir = {data}\nzone = \"zone-{id}\"\n\n\
             [listen]\napi = \"{api}\"\npeer = \"{peer}\"\nadmin = \"{admin}\"\n\n\
             [advertise]\napi = \"{api}\"\npeer = \"{peer}\"\n\n\
             [web]\nlisten = \"{web}\"\nsign_in_links = true\nhelp_contact = \"+1 202 555 0100\"\n\n\
             [tls]\nca = {ca}\ncert = {cert}\nkey = {key}\ncrl = {crl}\n\n{extra}"
        )
    }
}

fn agent_profile(machine: &str) -> String {
    format!("agent-{machine}")
}

fn members(plan: &ClusterPlan) -> Result<u64, LocalClusterError> {
    if (1..=plan.nodes).contains(&plan.members) {
        return Ok(plan.members);
    }
    Err(Invalid::new("members", format!("a number from 1 to {}, the number of nodes", plan.nodes)).into())
}

/// Chooses ports for the nodes of `plan`, and reserves them.
fn choose_ports(plan: &ClusterPlan) -> Result<(Vec<Ports>, Vec<UdpSocket>), LocalClusterError> {
    if !(1..=NODES_MAX).contains(&plan.nodes) {
        return Err(Invalid::new("nodes", format!("a number from 1 to {NODES_MAX}")).into());
    }
    if let Some(base) = plan.base_port {
        let too_high = || {
            Invalid::new(
                "base_port",
                "The port is too high. Each node needs ten ports from this one up, all below 65536.",
            )
        };
        let ports = ports_from(base, plan.nodes).ok_or_else(too_high)?;
        let reservation = reserve(&ports).unwrap_or_default();
        return Ok((ports, reservation));
    }
    let range = usize::from(PORTS_UNTIL - PORTS_FROM);
    // The start differs between processes, and between clusters of one process, so that parallel starts
    // rarely collide.
    static CLUSTERS: AtomicUsize = AtomicUsize::new(0);
    let number = usize::try_from(std::process::id()).unwrap_or(0) + CLUSTERS.fetch_add(7, Ordering::Relaxed);
    let start = number * usize::from(PORTS_PER_NODE) * usize::try_from(NODES_MAX).unwrap_or(1);
    for attempt in 0..PORT_ATTEMPTS {
        let offset = (start + attempt * usize::from(PORTS_PER_NODE)) % range;
        let base = u16::try_from(offset).ok().and_then(|offset| PORTS_FROM.checked_add(offset));
        if let Some(ports) = base.and_then(|base| ports_from(base, plan.nodes))
            && let Some(reservation) = reserve(&ports)
            && ports.iter().all(|ports| ports.check_free().is_ok())
        {
            return Ok((ports, reservation));
        }
    }
    Err(LocalClusterError::NoPorts)
}

/// Reserves ports of nodes that do not listen yet, or are down: binds the UDP port with the number of each
/// API port, which no node uses. `None` if another cluster has reserved one of them.
fn reserve(ports: &[Ports]) -> Option<Vec<UdpSocket>> {
    ports.iter().map(|ports| UdpSocket::bind((Ipv4Addr::LOCALHOST, ports.api)).ok()).collect()
}

fn ports_from(base: u16, nodes: u64) -> Option<Vec<Ports>> {
    let node = |position: u64| {
        let api = u16::try_from(position).ok()?.checked_mul(PORTS_PER_NODE)?.checked_add(base)?;
        (api > 0).then_some(())?;
        Some(Ports {
            api,
            peer: api.checked_add(1)?,
            admin: api.checked_add(2)?,
            web: Some(api.checked_add(3)?),
        })
    };
    (0..nodes).map(node).collect()
}

/// Creates and locks `dir`. Returns its absolute path, for use in configuration files.
///
/// # Errors
/// [`LocalClusterError::Directory`] if it cannot be used, [`LocalClusterError::Foreign`] if it has other
/// contents, [`LocalClusterError::InUse`] if another process runs its cluster.
fn claim(dir: &Path) -> Result<(PathBuf, File), LocalClusterError> {
    let unusable = |source| LocalClusterError::Directory { path: dir.to_owned(), source };
    match fs::create_dir_all(dir) {
        // There is a file of this name.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            return Err(unusable(io::ErrorKind::NotADirectory.into()));
        }
        made => made.map_err(unusable)?,
    }
    let path = dir.canonicalize().map_err(unusable)?;
    let is_ours = path.join(LOCK_FILE).exists();
    if !is_ours && fs::read_dir(&path).map_err(unusable)?.next().is_some() {
        return Err(LocalClusterError::Foreign(dir.to_owned()));
    }
    let lock = File::options().create(true).append(true).open(path.join(LOCK_FILE)).map_err(unusable)?;
    match lock.try_lock() {
        Ok(()) => Ok((path, lock)),
        Err(TryLockError::WouldBlock) => Err(LocalClusterError::InUse(dir.to_owned())),
        Err(TryLockError::Error(source)) => Err(unusable(source)),
    }
}

impl Ports {
    /// Fails if another process listens on one of them.
    pub(super) fn check_free(&self) -> Result<(), LocalClusterError> {
        let Self { api, peer, admin, web } = *self;
        let taken = [api, peer, admin].into_iter().chain(web).find(|port| !is_free(*port));
        taken.map_or(Ok(()), |port| Err(LocalClusterError::PortTaken(port)))
    }
}

fn is_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
}

pub(super) fn file_error(path: &Path, source: io::Error) -> LocalClusterError {
    LocalClusterError::File { path: path.to_owned(), source }
}

/// Writes a new file.
pub(super) fn write(path: &Path, content: &[u8]) -> Result<(), LocalClusterError> {
    fs::write(path, content).map_err(|source| file_error(path, source))
}

/// Replaces a file atomically.
pub(super) fn replace(path: &Path, content: &[u8]) -> Result<(), LocalClusterError> {
    let dir = path.parent().unwrap_or(Path::new("."));
    let written = tempfile::NamedTempFile::new_in(dir).and_then(|mut file| {
        file.write_all(content)?;
        file.persist(path).map_err(|error| error.error)
    });
    written.map(drop).map_err(|source| file_error(path, source))
}

#[cfg(test)]
mod tests {
    use strongroom_config::{Config, TlsFiles};
    use strongroom_protocol::tls::{Tls, TlsPaths};

    use super::*;

    fn plan(nodes: u64, base_port: Option<u16>) -> ClusterPlan {
        let name = "test".parse().unwrap();
        ClusterPlan { name, nodes, members: nodes, base_port, extra_config: String::new() }
    }

    #[test]
    fn nodes_that_are_no_members_are_prepared_like_the_others() {
        let dir = tempfile::tempdir().unwrap();
        let three_of_five = ClusterPlan { members: 3, ..plan(5, None) };
        let (layout, lock) = Layout::open_or_create(dir.path(), &three_of_five).unwrap();
        assert_eq!((layout.nodes.len(), layout.members().len()), (5, 3));
        assert!(Config::load(&layout.node(5).unwrap().config_path()).is_ok());
        drop(lock);
        let (again, _lock) = Layout::open_or_create(dir.path(), &plan(5, None)).unwrap();
        assert_eq!(again.members().len(), 3, "as it was made");

        for members in [0, 6] {
            let dir = tempfile::tempdir().unwrap();
            let refused = Layout::open_or_create(dir.path(), &ClusterPlan { members, ..plan(5, None) });
            assert!(matches!(refused, Err(LocalClusterError::Invalid(_))), "{members} of 5");
        }
    }

    #[test]
    fn ports_follow_the_base_port() {
        let (ports, _reservation) = choose_ports(&plan(2, Some(7_420))).unwrap();
        let expected = [(7_420, 7_421, 7_422), (7_430, 7_431, 7_432)];
        assert_eq!(
            ports,
            expected.map(|(api, peer, admin)| Ports { api, peer, admin, web: Some(admin + 1) })
        );
        assert!(choose_ports(&plan(2, Some(65_530))).is_err());
        assert!(choose_ports(&plan(2, Some(0))).is_err());
        assert!(choose_ports(&plan(0, None)).is_err());
        assert!(choose_ports(&plan(8, None)).is_err());
    }

    #[test]
    fn free_ports_are_below_those_of_outgoing_connections() {
        for Ports { api, admin, .. } in choose_ports(&plan(7, None)).unwrap().0 {
            assert!(api >= PORTS_FROM && admin < 32_768, "{api} to {admin}");
        }
    }

    #[test]
    fn clusters_that_are_made_at_one_time_share_no_port() {
        let chosen: Vec<_> = (0..30).map(|_| choose_ports(&plan(7, None)).unwrap()).collect();
        let mut ports: Vec<u16> = chosen.iter().flat_map(|(ports, _)| ports).map(|ports| ports.api).collect();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 30 * 7);
        drop(chosen);
    }

    #[test]
    fn a_directory_reopens_with_the_same_ports_and_certificates() {
        let dir = tempfile::tempdir().unwrap();
        let (first, lock) = Layout::open_or_create(dir.path(), &plan(3, None)).unwrap();
        let key = fs::read(first.profile("operator").join("client.key")).unwrap();
        drop(lock);
        let (second, _lock) = Layout::open_or_create(dir.path(), &plan(1, Some(7_420))).unwrap();
        assert_eq!(first.nodes, second.nodes);
        assert_eq!(key, fs::read(second.profile("operator").join("client.key")).unwrap());
        for profile in ["officer", "helpdesk", "helpdesk-advanced", "auditor", "importer", "agent-PC-0001"] {
            assert!(second.profile(profile).join("ca.crt").exists(), "{profile}");
        }
    }

    #[test]
    fn every_node_gets_a_configuration_that_a_server_accepts() {
        let dir = tempfile::tempdir().unwrap();
        let (layout, _lock) = Layout::open_or_create(dir.path(), &plan(3, None)).unwrap();
        for node in &layout.nodes {
            let config = Config::load(&node.config_path()).unwrap();
            assert_eq!((config.node_id, config.advertise.peer), (node.id, node.peer_address()));
            let TlsFiles { ca, cert, key, crl } = config.tls;
            Tls::load(TlsPaths { ca, cert, key, crl: crl.into() }).unwrap();
        }
    }

    #[test]
    fn a_half_made_directory_is_made_anew() {
        let dir = tempfile::tempdir().unwrap();
        let (first, lock) = Layout::open_or_create(dir.path(), &plan(1, None)).unwrap();
        fs::remove_file(first.dir.join(PLAN_FILE)).unwrap();
        drop(lock);
        Layout::open_or_create(dir.path(), &plan(2, None)).unwrap();
    }

    #[test]
    fn a_directory_with_something_else_in_it_is_left_as_it_is() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("ca")).unwrap();
        fs::write(dir.path().join("ca/ca.key"), "of somebody else").unwrap();
        let opened = Layout::open_or_create(dir.path(), &plan(1, None));
        assert!(matches!(opened, Err(LocalClusterError::Foreign(_))));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        assert_eq!(fs::read_to_string(dir.path().join("ca/ca.key")).unwrap(), "of somebody else");
    }

    #[test]
    fn a_cluster_is_run_by_one_process_at_a_time() {
        let dir = tempfile::tempdir().unwrap();
        let (_, lock) = Layout::open_or_create(dir.path(), &plan(1, None)).unwrap();
        let again = || Layout::open_or_create(dir.path(), &plan(1, None));
        assert!(matches!(again(), Err(LocalClusterError::InUse(_))));
        drop(lock);
        again().unwrap();
    }

    #[test]
    fn a_base_port_that_is_taken_is_refused_and_not_planned_with() {
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = taken.local_addr().unwrap().port();
        let dir = tempfile::tempdir().unwrap();
        let opened = Layout::open_or_create(dir.path(), &plan(1, Some(port)));
        assert!(matches!(opened, Err(LocalClusterError::PortTaken(taken)) if taken == port));
        Layout::open_or_create(dir.path(), &plan(1, None)).unwrap();
    }
}
