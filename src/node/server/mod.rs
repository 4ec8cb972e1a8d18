//! A node as a process: started from its configuration, served on its ports, drained when it stops.
//!
//! The entries that the command line calls return a boxed future. The body of an `async fn`, and all that it awaits, would be
//! compiled again in each crate that awaits it.

mod admin;
pub mod admin_http;
mod api;
mod checks;
pub mod credential;
mod duties;
mod grpc;
pub mod identity;
#[cfg(test)]
pub(crate) mod in_process;
mod notify;
mod observe;
pub mod offline;
mod port;
pub mod preflight;
pub mod recover;
pub mod restore;
mod slots;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use strongroom_config::{Config, DirectorySettings, NodeLimits, TrustedProxies};
use strongroom_domain::callers::source::{Credential, Source};
use strongroom_domain::cluster::NodeRecord;
use strongroom_domain::cluster::members::Initialize;
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::keys::KeyringRecord;
use strongroom_protocol::tls::ca::CRL_FILE;
use strongroom_protocol::tls::{RevocationFile, Tls, TlsError, TlsPaths, WebTls};
use strongroom_replication::ReplicaOptions;
use strongroom_replication::network::PeerError;
use strongroom_replication::storage::StorageOptions;
use strongroom_replication::types::Member;
use strongroom_store::directory::{DataDir, Owner};
use strongroom_store::log::LogOptions;
use strongroom_store::policy::SnapshotPolicy;
use strongroom_store::state_store::StateStoreOptions;
use strongroom_store::{StoreError, reserve};
use strongroom_util::net;
use strongroom_values::ids::{ClusterId, Identity, RequestId, Role};
use strongroom_values::mutation;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use self::admin::AdminView;
use self::checks::Checks;
use self::port::sockets::listen;
use self::port::{ADMIN_CONNECTIONS_MAX, Access, PEER_CONNECTIONS_MAX, Port, PortLimits};
use crate::backup::{BackupError, BackupKeeper};
use crate::metrics::Metrics;
use crate::notify::Notifier;
use crate::raft::admission::{kin, removed};
use crate::raft::{Node, NodeError, NodeOptions, cut_over, open_storage};
use crate::seal::{Keyring, NodeKey, SealError};
use crate::service::authority::OwnCredential;
use crate::service::custody::Guesses;
use crate::service::gate::Gate;
use crate::service::report::census::Censuses;
use crate::service::revocation::RevocationLists;
use crate::service::sessions::Sessions;
use crate::service::{NodeStreams, Service, now, settings};
use crate::telemetry;
use crate::web::{self, WebSetup};

/// Longest a stopped node waits for its last tasks: all that they wait for answers or fails within this time.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(4);
/// Longest a stop may take, not counting the wait for current requests: handing over the leadership (two of
/// the longest elections), closing connections and storage, and [`RELEASE_TIMEOUT`]. The service manager
/// kills a node that takes longer.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// The reason why a node does not start, or stopped by itself.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum ServerError {
    #[error(
        "the data directory {0} already belongs to a cluster. Start that node with `strongroom server`, or \
         set data_dir to an empty directory for a new cluster"
    )]
    AlreadyInitialized(String),
    /// A backup cannot be restored.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// Whoever holds the feature level expects to be able to roll back.
    #[error(
        "upgrade.hold_feature_level is set, but the upgrade from release 0.4.0 or earlier cannot be held. It is a \
         cut-over: once more than half of the nodes run this release, there is no way back. Nothing was \
         converted. Either install the old release again, or make a backup and remove the setting (see \
         \"Upgrade\" in the manual)"
    )]
    Held,
    #[error(
        "the node's certificate was issued to {certificate}, but the configuration describes {expected}. \
         Correct cluster and node_id in node.toml, or set tls.cert to this node's certificate"
    )]
    Identity { certificate: Identity, expected: String },
    #[error(
        "cannot open the {port} port at {address}: {source}. Check that the address belongs to this host \
         and that no other program uses the port (`ss -ltnp` lists the ports in use)"
    )]
    Listen { port: &'static str, address: SocketAddr, source: std::io::Error },
    #[error(
        "this node has no certificate. Run `strongroom setup` to create a cluster or `strongroom join \
         TOKEN` to join one, or set tls.cert"
    )]
    NoCertificate,
    /// Consensus failed.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The keyring or the node's private key cannot be used.
    #[error(transparent)]
    Seal(#[from] SealError),
    #[error(
        "an interrupted `strongroom restore` left this node's data of cluster {0} incomplete. Run \
         `strongroom restore` again to finish it"
    )]
    RecoveryUnfinished(ClusterId),
    /// Storage cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Credentials cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

/// The parts of a node that is not started yet. Its data directory is locked, and its storage still closed, or
/// open already.
struct Claimed<S = StorageOptions> {
    tls: Tls,
    directory: DataDir,
    key: NodeKey,
    options: NodeOptions,
    storage: S,
}

impl Claimed {
    /// Converts the data, if an earlier release has written it.
    async fn converted(mut self, config: &Config) -> Result<Self, ServerError> {
        if config.upgrade.hold_feature_level.is_some() && self.directory.has_earlier_format()? {
            return Err(ServerError::Held);
        }
        crate::disk::convert(&mut self.directory, &self.storage).await?;
        Ok(self)
    }
}

/// Opens the data directory and starts consensus, for `server` and `init` alike. The node serves no port yet.
async fn assemble(config: &Config) -> Result<(Node, Tls, OwnCredential), ServerError> {
    mutation::announce();
    let Claimed { tls, directory, key, options, storage } = claim(config)?.converted(config).await?;
    let storage = open_storage(config.node_id, &directory, storage, &tls).await?;
    recover::refuse_unfinished(&directory, &storage)?;
    let own = credential::own(config, &key)?;
    let node = Node::start(options, directory, storage, tls.clone(), key).await?;
    Ok((node, tls, own))
}

/// The node's credentials.
///
/// # Errors
/// [`ServerError::Tls`]; [`ServerError::Identity`] if they are those of another node.
pub fn load_tls(config: &Config) -> Result<Tls, ServerError> {
    if config.tls.is_from_cluster() {
        // A host that has no identity yet gets credentials that nobody accepts.
        let key = identity::existing(config)?.unwrap_or_else(NodeKey::generate);
        return check_is_own(config, credential::load(config, &key)?);
    }
    check_is_own(config, Tls::load(tls_paths(config))?)
}

fn check_is_own(config: &Config, tls: Tls) -> Result<Tls, ServerError> {
    let identity = tls.identity();
    if identity.cluster != config.cluster || identity.node_id() != Some(config.node_id) {
        let expected = format!("spiffe://{}/{}/{}", config.cluster, Role::Node, config.node_id);
        return Err(ServerError::Identity { certificate: identity, expected });
    }
    Ok(tls)
}

/// Loads the node's credentials and locks its data directory.
fn claim(config: &Config) -> Result<Claimed, ServerError> {
    // Files first, so that a fault in them changes nothing.
    let of_files = (!config.tls.is_from_cluster()).then(|| load_tls(config)).transpose()?;
    let (key, directory) = identity::with_directory(config, || {
        let directory = DataDir::open_or_create(&config.data_dir)?;
        directory.claim(&Owner { cluster: config.cluster.clone(), node: config.node_id })?;
        Ok(directory)
    })?;
    reserve::release_if_full(&directory)?;
    net::load(&checks::addresses_file(config));
    let tls = of_files.map_or_else(|| check_is_own(config, credential::load(config, &key)?), Ok)?;
    let metrics = Metrics::default();
    let replica = ReplicaOptions {
        id: config.node_id,
        member: member(config, &directory),
        heartbeat_ms: config.raft.heartbeat_ms,
        election_min_ms: config.raft.election_min_ms,
        election_max_ms: config.raft.election_max_ms,
        keep_entries: config.raft.keep_entries,
    };
    let options =
        NodeOptions { replica, feature_level: config.upgrade.feature_level(), metrics: metrics.clone() };
    Ok(Claimed { tls, directory, key, options, storage: storage_options(config, &metrics) })
}

fn storage_options(config: &Config, metrics: &Metrics) -> StorageOptions {
    let policy = SnapshotPolicy { floor_bytes: config.raft.snapshot_log_bytes, ..SnapshotPolicy::default() };
    let log = LogOptions { metrics: metrics.log.clone(), ..LogOptions::default() };
    let state_store = StateStoreOptions {
        metrics: metrics.machine.clone(),
        ..StateStoreOptions::staggered(config.node_id)
    };
    StorageOptions { log, machine: state_store, snapshots: policy }
}

/// The node as other members know it.
fn member(config: &Config, directory: &DataDir) -> Member {
    Member {
        peer_address: config.advertise.peer.clone(),
        api_address: config.advertise.api.clone(),
        zone: config.zone.clone(),
        storage: directory.storage(),
    }
}

/// The files with a node's credentials. Without `tls.crl`, a revocation list beside the CA counts as soon as it exists.
fn tls_paths(config: &Config) -> TlsPaths {
    let beside_ca = || RevocationFile::Optional(config.tls.ca.with_file_name(CRL_FILE));
    TlsPaths {
        ca: config.tls.ca.clone(),
        cert: config.tls.cert.clone(),
        key: config.tls.key.clone(),
        crl: config.tls.crl.clone().map_or_else(beside_ca, RevocationFile::Required),
    }
}

/// Creates a new cluster with this node as its only member, and stops the node. If it `limits_reveals`, its first policy
/// has a daily limit for each person. Otherwise it is a trial cluster.
///
/// # Errors
/// [`ServerError::AlreadyInitialized`] if the data directory belongs to a cluster, [`PeerError::Recovering`]
/// if it once did; otherwise any error that keeps the node from starting or from writing the first entry.
pub fn initialize(
    config: &Config,
    offline_recipient: String,
    limits_reveals: bool,
) -> BoxFuture<'_, Result<ClusterId, ServerError>> {
    Box::pin(async move {
        let (node, tls, _) = assemble(config).await?;
        let outcome = initialize_node(&node, &tls, config, offline_recipient, limits_reveals).await;
        node.stop().await;
        release(node).await;
        outcome
    })
}

async fn initialize_node(
    node: &Node,
    tls: &Tls,
    config: &Config,
    offline_recipient: String,
    limits_reveals: bool,
) -> Result<ClusterId, ServerError> {
    if node.cluster()?.is_some() {
        return Err(ServerError::AlreadyInitialized(config.data_dir.display().to_string()));
    }
    node.waiting().check_is_over()?;
    // The directory holds remains of another cluster, and a new one must start empty.
    if node.shortfall().is_some() {
        return Err(NodeError::from(PeerError::Recovering).into());
    }
    let keyring = Keyring::generate()?;
    let keyring =
        if config.tls.is_from_cluster() { keyring.with_authority(&config.cluster)? } else { keyring };
    // At once, so that the first profile and the first backup have it. A failed plugin fails the next step too.
    let (keyring, _) = keyring.with_roots(&[offline_recipient.to_ascii_lowercase()])?;
    let age_file = keyring.seal_to(&[node.recipient(), offline_recipient.clone()])?;
    let (options, at, cluster) = (node.options(), now(), ClusterId(Uuid::new_v4()));
    let initialize = Initialize {
        cluster,
        name: config.cluster.clone(),
        offline_recipient,
        node: NodeRecord {
            id: options.id,
            peer_address: options.member.peer_address.clone(),
            api_address: options.member.api_address.clone(),
            zone: options.member.zone.clone(),
            storage: options.member.storage,
            recipient: node.recipient(),
            admitted_at: at,
        },
        keyring: KeyringRecord { generation: 1, current_key_version: keyring.current_version(), age_file },
        limits_reveals,
        is_trial: !limits_reveals,
    };
    let command = Command {
        request: RequestId(Uuid::new_v4()),
        at,
        by: tls.identity(),
        source: Source::new(options.id, "").with(Credential::IssuedByHand),
        action: Action::Initialize(initialize),
    };
    node.membership.form_cluster().await?;
    match node.propose(&command).await?.reply {
        Reply::Done => Ok(cluster),
        Reply::Refused(refusal) => Err(NodeError::from(refusal).into()),
        other => Err(NodeError::Fatal(format!(
            "creating the cluster returned an unexpected result ({other:?}). This is a bug: report it with \
             the log"
        ))
        .into()),
    }
}

/// The signals that stop a serving node.
#[derive(Debug, Clone, Default)]
pub struct StopSignals {
    /// Hand over the leadership, finish current requests, and end.
    pub gently: CancellationToken,
    /// Cancelled after `gently`: cancel current requests.
    pub now: CancellationToken,
}

/// A node with its ports.
pub struct Server {
    service: Service,
    api: TcpListener,
    peer: TcpListener,
    admin: TcpListener,
    web: Option<(TcpListener, WebSetup)>,
    checks: Checks,
    limits: NodeLimits,
    proxies: TrustedProxies,
}

impl Server {
    /// Starts the node and binds its ports; serves nothing yet.
    pub fn start(config: &Config) -> BoxFuture<'_, Result<Self, ServerError>> {
        Self::start_with(config, None)
    }

    /// As [`Server::start`], with the domain whose accounts may sign in.
    pub fn start_with<'a>(
        config: &'a Config,
        directory: Option<&'a DirectorySettings>,
    ) -> BoxFuture<'a, Result<Self, ServerError>> {
        Box::pin(Self::bind(config, directory))
    }

    async fn bind(config: &Config, directory: Option<&DirectorySettings>) -> Result<Self, ServerError> {
        credential::check_can_serve(config)?;
        // Ports first, so that a port in use is found before the data directory is touched.
        let api = listen("api", config.listen.api)?;
        let peer = listen("peer", config.listen.peer)?;
        let admin = listen("admin", config.listen.admin)?;
        let web = match &config.web {
            Some(web) => Some((
                listen("web", web.listen)?,
                WebSetup::load(web).map_err(|mut faults| faults.remove(0).1)?.with_directory(directory)?,
            )),
            None => None,
        };
        let links = config.web.as_ref().filter(|web| web.sign_in_links);
        let starting = notify::starting(&config.data_dir);
        let (node, tls, own) = assemble(config).await?;
        drop(starting);
        let service = Service {
            help_contact: config.web.as_ref().and_then(|web| web.help_contact.clone()).unwrap_or_default(),
            group_signer: Default::default(),
            backups: BackupKeeper::new(&node, &tls, config),
            notifier: Notifier::new(config),
            censuses: Censuses::default(),
            trail_index: Default::default(),
            followed_chain: Arc::default(),
            waiting_exemptions: Arc::default(),
            gate: Gate::new(node.options().metrics.shed.clone()),
            node,
            tls,
            reveal_timeout: config.recovery.quorum_timeout(),
            draining: CancellationToken::new(),
            guesses: Guesses::default(),
            streams: NodeStreams::default(),
            sessions: Sessions::new(links.map(|web| web.advertise.as_str()))
                .needing(web.as_ref().and_then(|(_, setup)| setup.other_server()))
                .stored_in(&config.data_dir, config.node_id),
            devices: Arc::default(),
            own: Arc::new(own),
            refusals: Default::default(),
            lists: RevocationLists::new(web.as_ref().and_then(|(_, setup)| setup.device_ca.clone())),
            last_survey: Default::default(),
            plain_identity: identity::plain_file(config).map(Arc::from),
            settings: Arc::new(settings::summary(config, directory)),
        };
        let proxies = config.listen.trusted_proxies.clone();
        let checks =
            Checks::new(config, directory, web.as_ref().and_then(|(_, setup)| setup.certificate.clone()));
        Ok(Self { service, api, peer, admin, web, checks, limits: config.limits.clone(), proxies })
    }

    /// Leaves out the checks that `status.ignore` names.
    #[must_use]
    pub fn ignoring(mut self, checks: &[String]) -> Self {
        self.checks.ignored = checks.to_vec();
        self
    }

    /// The node's credentials. They follow its renewals.
    pub fn tls(&self) -> Tls {
        self.service.tls.clone()
    }

    /// The node, for tests that reach behind the ports.
    #[cfg(test)]
    pub(crate) fn node(&self) -> &Node {
        &self.service.node
    }

    /// Serves until it is to `stop`. When this returns, the node's directory and ports are free.
    ///
    /// # Errors
    /// [`ServerError::Node`] if consensus stops by itself, for example because a disk failed, or if a background duty
    /// panics.
    pub fn run(self, stop: StopSignals) -> BoxFuture<'static, Result<(), ServerError>> {
        Box::pin(self.serve(stop))
    }

    async fn serve(self, stop: StopSignals) -> Result<(), ServerError> {
        let Self { service, api, peer, admin, web, checks, limits, proxies } = self;
        let bound = |limit: u64| usize::try_from(limit).unwrap_or(Semaphore::MAX_PERMITS);
        let drain = limits.drain_timeout();
        let tls = service.tls.clone();
        let metrics = &service.node.options().metrics.connections;
        let runner = service.node.duties();
        duties::start_before_ports(&service).await;
        // The peer port first: nodes that start together need each other before they can serve clients.
        let peers = PortLimits::of(PEER_CONNECTIONS_MAX);
        let peer = Port::serve(peer, Access::Nodes(tls.clone()), peers, metrics, runner, api::peer(&service));
        let pages = admin_http::admin(AdminView::new(service.clone(), checks.portal_certificate.clone()));
        let admin =
            Port::serve(admin, Access::Anyone, PortLimits::of(ADMIN_CONNECTIONS_MAX), metrics, runner, pages);
        // A node that was removed or replaced while it was down must not take keys, or reveal those it has.
        let node = &service.node;
        tokio::join!(removed::ask_whether_removed(node), kin::look_around(node), cut_over::look_around(node));
        duties::start_for_clients(&service, &Arc::new(checks));
        let (services, health) = api::api(&service, bound(limits.max_in_flight)).await;
        let clients = PortLimits { proxies, ..PortLimits::of(bound(limits.max_connections)) };
        let devices = clients.clone().with_waiting_room();
        let api = Port::serve(api, Access::Clients(tls.clone()), devices, metrics, runner, services);
        let web = web.map(|(listener, setup)| serve_web(listener, setup, &service, clients));
        let ports = OpenPorts { api, peer, admin, web, health };
        let _ends_with_this = duties::start_after_ports(&service);
        let feeding = notify::feed_watchdog(service.node.clone());
        tracing::info!(node = service.node.options().id, "serving");
        notify::serving(service.node.options().id);

        let failed = tokio::select! {
            () = stop.gently.cancelled() => None,
            error = service.node.stopped() => Some(error),
            never = ports.report_serving(&service) => match never {},
        };
        tracing::info!("stopping");
        notify::stopping(drain + STOP_TIMEOUT);
        // If the node failed, openraft may be the one to log why, so its errors stay visible.
        let quiet = failed.is_none().then(telemetry::orderly_stop);
        ports.stop(&service, drain, &stop.now).await;
        // They hold the node, and consensus has stopped.
        drop((feeding, service.backups));
        release(service.node).await;
        drop(quiet);
        tracing::info!("stopped");
        failed.map_or(Ok(()), |error| Err(error.into()))
    }
}

/// Serves the portal and the JSON API. Their background tasks end when the node begins to stop.
fn serve_web(listener: TcpListener, setup: WebSetup, service: &Service, limits: PortLimits) -> Port {
    let tls = WebTls {
        node: service.tls.clone(),
        certificate: setup.certificate.clone(),
        device_ca: setup.device_ca.clone(),
    };
    duties::start_for_web(service, &setup);
    let metrics = &service.node.options().metrics.connections;
    Port::serve(
        listener,
        Access::Visitors(tls),
        limits,
        metrics,
        service.node.duties(),
        web::router(service.clone(), setup),
    )
}

/// The ports of a serving node.
struct OpenPorts {
    api: Port,
    peer: Port,
    admin: Port,
    web: Option<Port>,
    health: api::Health,
}

impl OpenPorts {
    /// Reports the node as not serving while it is paused, and once it is removed. It refuses requests with the reason.
    async fn report_serving(&self, service: &Service) -> Infallible {
        let (removal, mut pauses) = (service.node.removal(), service.node.succession().pauses());
        let mut has_reported = false;
        loop {
            let pause = pauses.borrow_and_update().as_ref().map(ToString::to_string);
            let removed = removal.reason().map(|why| why.to_string());
            if let Some(why) = removed.as_ref().or(pause.as_ref()) {
                self.health.not_serving().await;
                notify::not_serving(why);
                has_reported = true;
            } else if has_reported {
                self.health.serving().await;
                notify::serving(service.node.options().id);
            }
            tokio::select! {
                () = removal.noticed(), if removed.is_none() => {}
                // This cannot fail: the sender lives as long as the node.
                _ = pauses.changed() => {}
            }
        }
    }

    /// Stops with as little disturbance as possible. First the node refuses new requests, so that clients go
    /// elsewhere. Then it hands over the leadership. Then it finishes current requests, through the new
    /// leader if need be, for at most `drain` or until `now`. The peer port stays open until the node has
    /// stopped: until then it is a voter, and a follower that forwards those requests.
    async fn stop(self, service: &Service, drain: Duration, now: &CancellationToken) {
        let Self { api, peer, admin, web, health } = self;
        service.draining.cancel();
        health.not_serving().await;
        let clients = || web.iter().chain([&api]);
        let gently = async {
            // Also after a panic in a duty: only a consensus core that has ended cannot hand over.
            if service.node.running().is_ok() {
                service.node.membership.resign().await;
            }
            health.end().await;
            join_all(clients().map(|port| port.finish(drain))).await;
        };
        if now.run_until_cancelled(gently).await.is_none() {
            tracing::warn!("told to stop again: current requests are cancelled");
            join_all(clients().map(Port::cut)).await;
        }
        service.node.stop().await;
        // A leader's append stream never ends by itself.
        peer.cut().await;
        admin.cut().await;
    }
}

/// Releases `node`, which has stopped, and with it the lock of its directory.
async fn release(node: Node) {
    if tokio::time::timeout(RELEASE_TIMEOUT, node.released()).await.is_err() {
        tracing::warn!("the node is still in use after {} s", RELEASE_TIMEOUT.as_secs());
    }
}

#[cfg(test)]
mod tests;
