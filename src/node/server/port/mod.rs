//! A port: who may connect, how many at once, and how connections end.
//!
//! A connection passes three gates. During its handshake it holds a place for handshakes, so that clients without
//! a certificate cannot displace those that are connected. Then its certificate must admit it to the port, and it
//! takes a place for connections, out of the share of its identity. Then it must send a request soon. At both
//! bounds, idle and stalled connections give way to new ones (`places`). In a crowd at the API, the newest handshakes begin first
//! (`starts`).
//!
//! A trusted proxy may name the client: before the handshake (`proxy_protocol`), or in each request (`forwarded`).

mod activity;
mod forwarded;
mod places;
mod proxy_protocol;
mod requests;
pub(super) mod sockets;
mod starts;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join3};
use hyper_util::server::conn::auto;
use strongroom_config::TrustedProxies;
use strongroom_protocol::tls::{DESK_MARK, PeerCertificate, Tls, WebTls};
use strongroom_values::ids::{Identity, Role};
use tokio::io::Interest;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower::ServiceExt as _;

use self::places::{Place, Places, Standing};
use self::proxy_protocol::ProxyHeader;
use self::starts::{Start, Starts};
use crate::metrics::{ConnectionMetrics, Label as _, PortName};
use crate::web::StaffMark;
use strongroom_duties::{Duties, Failure, report};

/// Connections of one port that are in their handshakes, or wait for a place after them.
const HANDSHAKES_MAX: usize = 1_024;
/// The same for the API, where a crowd waits for its turns. When all are taken, the desk is behind that crowd in the kernel's queue.
const WAITING_MAX: usize = 8_192;
/// Longest wait for a turn. A device that has nothing new to say waits as long.
const TURN_TIMEOUT: Duration = Duration::from_secs(30);
/// Handshakes of one port that have begun within [`STALL_TIME`], and not ended. With round trips of 100 ms, they keep a core busy.
const STARTS_MAX: usize = 128;
/// So much is read of a client's first message, which has a post-quantum key and perhaps a ticket.
const HELLO_BYTES: usize = 4_096;
/// Further sockets of one port, for evicted connections that have not closed yet.
const LEAVING_MAX: usize = 1_024;
/// A client that keeps the node waiting so long has stalled. A handshake across the world takes less.
const STALL_TIME: Duration = Duration::from_secs(1);
/// Longest a new connection may wait for a place, and then stay without a request. Clients connect when they have one.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Connections of one machine: an agent needs one.
const CONNECTIONS_PER_AGENT_MAX: usize = 16;
/// Connections of any other client: enough for an import with many workers, and far from all places.
const CONNECTIONS_PER_CLIENT_MAX: usize = 512;
/// Connections of one node: four permanent ones (replication, heartbeats, snapshots, forwarding), and one for
/// each vote request while earlier ones are still closing.
const CONNECTIONS_PER_NODE_MAX: usize = 128;
/// Connections to the peer port. Clients have places of their own: a flood of them must not cost the cluster
/// its quorum.
pub(super) const PEER_CONNECTIONS_MAX: usize = 1_024;
/// Connections to the admin port: a few probes and a scraper.
pub(super) const ADMIN_CONNECTIONS_MAX: usize = 128;
/// Pause before the next attempt to accept when the process has run out of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);
/// The rustls message for a client that closed the connection before it sent anything.
const LEFT_AT_ONCE: &str = "tls handshake eof";
/// Longest wait for cancelled tasks to end.
const CUT_TIMEOUT: Duration = Duration::from_secs(2);

/// Answers the requests of a port.
pub(super) trait RequestHandler: Send + Sync + 'static {
    fn handle(&self, request: Request) -> BoxFuture<'static, Response>;
}

impl RequestHandler for Router {
    fn handle(&self, request: Request) -> BoxFuture<'static, Response> {
        self.clone().oneshot(request).map(|Ok(response)| response).boxed()
    }
}

/// Who may connect.
pub(super) enum Access {
    /// To the admin port: anyone, without TLS.
    Anyone,
    /// To the API: clients with a certificate of the cluster.
    Clients(Tls),
    /// To the peer port: nodes of the cluster.
    Nodes(Tls),
    /// To the web port: anyone, with TLS. A certificate is optional.
    Visitors(WebTls),
}

impl Access {
    fn port(&self) -> PortName {
        match self {
            Self::Anyone => PortName::Admin,
            Self::Clients(_) => PortName::Api,
            Self::Nodes(_) => PortName::Peer,
            Self::Visitors(_) => PortName::Web,
        }
    }
}

/// The limits of a port.
#[derive(Debug, Clone)]
pub(super) struct PortLimits {
    /// Connections, of all identities together.
    pub connections: usize,
    /// Concurrent handshakes.
    pub handshakes: usize,
    /// Those of them that have just begun.
    pub starts: usize,
    /// Longest a new connection may wait for a place, and then stay without a request.
    pub first_request: Duration,
    /// How long a client may keep the node waiting before it counts as stalled.
    pub stall: Duration,
    /// The only callers that may state the address of a client.
    pub proxies: TrustedProxies,
}

impl PortLimits {
    /// The usual limits, with so many connections.
    pub(super) fn of(connections: usize) -> Self {
        Self {
            connections,
            handshakes: HANDSHAKES_MAX,
            starts: STARTS_MAX,
            first_request: FIRST_REQUEST_TIMEOUT,
            stall: STALL_TIME,
            proxies: TrustedProxies::default(),
        }
    }

    /// These limits, with places for a crowd that waits. It gets at most a quarter of the open files.
    pub(super) fn with_waiting_room(self) -> Self {
        Self { handshakes: (sockets::open_files() / 4).clamp(HANDSHAKES_MAX, WAITING_MAX), ..self }
    }
}

/// A port that serves connections until [`Port::finish`] or [`Port::cut`], or until it is dropped.
pub(super) struct Port {
    state: Arc<PortState>,
}

struct PortState {
    access: Access,
    limits: PortLimits,
    /// The metrics of all ports.
    metrics: ConnectionMetrics,
    /// One permit for each open socket, whatever its state.
    sockets: Arc<Semaphore>,
    handshakes: Places,
    starts: Starts,
    connections: Places,
    http: auto::Builder<Tasks>,
    handler: Box<dyn RequestHandler>,
    /// When cancelled, the port accepts no connections, and open ones end after their current requests.
    closing: CancellationToken,
    tasks: Tasks,
}

/// The other end of a connection.
#[derive(Clone, Copy)]
struct Remote {
    address: SocketAddr,
    /// Whether it is a trusted proxy that may name a client in each request.
    forwards: bool,
}

impl Port {
    /// Serves `handler` to the connections that come to `listener` and are admitted.
    pub(super) fn serve(
        listener: TcpListener,
        access: Access,
        limits: PortLimits,
        metrics: &ConnectionMetrics,
        duties: &Duties,
        handler: impl RequestHandler,
    ) -> Self {
        let tasks = Tasks::default();
        let places = |count| Places::new(count, limits.stall, access.port(), metrics.evicted.clone());
        let state = Arc::new(PortState {
            sockets: Arc::new(Semaphore::new(limits.handshakes + limits.connections + LEAVING_MAX)),
            handshakes: places(limits.handshakes),
            starts: Starts::new(limits.starts),
            connections: places(limits.connections),
            http: requests::http(&access, tasks.clone()),
            access,
            limits,
            metrics: metrics.clone(),
            handler: Box::new(handler),
            closing: CancellationToken::new(),
            tasks,
        });
        let name = format!("{}-port", state.access.port().as_str());
        state.tasks.spawn(duties.until(&state.tasks.cut).run(&name, state.clone().accept(listener)));
        Self { state }
    }

    /// Accepts no more connections, waits at most `limit` for current requests, and cancels the rest.
    pub(super) async fn finish(&self, limit: Duration) {
        self.state.closing.cancel();
        if !self.state.tasks.ended(limit).await {
            tracing::warn!("requests were still in progress after {limit:?}");
        }
        self.cut().await;
    }

    /// Ends every connection at once, with its requests. When this returns, all tasks of the port have ended.
    pub(super) async fn cut(&self) {
        self.state.tasks.cut.cancel();
        if !self.state.tasks.ended(CUT_TIMEOUT).await {
            tracing::warn!("connections did not end within {} s", CUT_TIMEOUT.as_secs());
        }
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        // The tasks hold the node, and must not outlive the port.
        self.state.tasks.cut.cancel();
    }
}

impl PortState {
    /// Accepts connections until the port closes, each in a task of its own.
    async fn accept(self: Arc<Self>, listener: TcpListener) {
        let accepting = async {
            loop {
                let socket = self.sockets.clone().acquire_owned().await;
                let socket = socket.expect("the semaphore is never closed");
                let accepted = listener.accept().await;
                report(accepted.as_ref().map(drop).map_err(|error| Failure::new(error.to_string())));
                match accepted {
                    Ok((tcp, address)) => {
                        let handshake = self.handshakes.take(Standing::Visitor, None).await;
                        let handshake = handshake.expect("only a share is refused");
                        let state = self.clone();
                        self.tasks.spawn(async move {
                            Box::pin(state.admit(tcp, address, handshake)).await;
                            drop(socket);
                        });
                    }
                    Err(error) => {
                        tracing::warn!(%error, "accepting a connection");
                        tokio::time::sleep(ACCEPT_RETRY).await;
                    }
                }
            }
        };
        let serving = join3(accepting, self.handshakes.serve_queue(), self.connections.serve_queue());
        self.closing.run_until_cancelled(serving).await;
    }

    /// Admits a connection or not, and serves it.
    async fn admit(&self, mut tcp: TcpStream, address: SocketAddr, handshake: Place) {
        // A failure only costs latency.
        let _ = tcp.set_nodelay(true);
        let Some(Some(remote)) = self.unless_ended(&handshake, self.remote(&mut tcp, address)).await else {
            return;
        };
        let address = remote.address;
        let tls = match &self.access {
            Access::Anyone => {
                let Some(place) = self.place(handshake, None, false, address).await else { return };
                return self.serve(tcp, remote, place, None, None).await;
            }
            Access::Clients(tls) | Access::Nodes(tls) | Access::Visitors(WebTls { node: tls, .. }) => tls,
        };
        let Some(Ok(start)) = self.unless_ended(&handshake, self.start(&tcp)).await else { return };
        let handshaking = async {
            let (stream, certificate) = match &self.access {
                Access::Visitors(web) => return web.accept(tcp).await,
                Access::Nodes(_) => tls.accept_node(tcp).await?,
                _ => tls.accept(tcp).await?,
            };
            Ok((stream, Some(certificate), None))
        };
        // Boxed, so that a connection does not keep the memory of its handshake.
        let mut handshaking = Box::pin(handshaking);
        let in_turn = async move {
            let early = timeout(STALL_TIME, &mut handshaking).await;
            drop(start);
            match early {
                Ok(accepted) => accepted,
                Err(_) => handshaking.await,
            }
        };
        let Some(accepted) = self.unless_ended(&handshake, in_turn).await else { return };
        let (stream, certificate, device) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                let error = strongroom_util::error::chain(&error);
                if error.contains(LEFT_AT_ONCE) {
                    // A client that measures the round trip, or a port check.
                    tracing::debug!(%address, error, "a connection was not used");
                } else {
                    self.metrics.handshake_failures.count(self.access.port());
                    tracing::warn!(%address, error, "a connection was refused");
                }
                return;
            }
        };
        let Some(place) = self.place(handshake, certificate.as_ref(), device.is_some(), address).await else {
            return;
        };
        let credentials = certificate.map(|certificate| (tls, certificate));
        self.serve(stream, remote, place, credentials, device).await;
    }

    /// Waits until the handshake of `tcp` may begin. Slow clients hold their turns longer, so fewer begin while the crowd or its
    /// network lags. The error says that the client has given up.
    async fn start(&self, tcp: &TcpStream) -> io::Result<Option<Start>> {
        // Browsers and members cannot say that they are urgent.
        if !matches!(self.access, Access::Clients(_)) {
            return Ok(None);
        }
        let start = tokio::select! {
            biased;
            start = timeout(TURN_TIMEOUT, self.starts.take()) => start?,
            true = is_of_desk(tcp) => return Ok(None),
        };
        match tcp.ready(Interest::READABLE).now_or_never().transpose()? {
            Some(ready) if ready.is_read_closed() => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(Some(start)),
        }
    }

    /// The result of `step`, unless the port closes or the `handshake` is evicted first.
    async fn unless_ended<F: Future>(&self, handshake: &Place, step: F) -> Option<F::Output> {
        tokio::select! {
            done = step => Some(done),
            () = handshake.activity.evicted.cancelled() => None,
            () = self.closing.cancelled() => None,
        }
    }

    /// The other end of a connection from `address`; `None` if the connection must be closed.
    async fn remote(&self, tcp: &mut TcpStream, address: SocketAddr) -> Option<Remote> {
        let proxies = &self.limits.proxies;
        if !proxies.contains(address.ip()) {
            return Some(Remote { address, forwards: false });
        }
        let reading = timeout(self.limits.first_request, proxy_protocol::read(tcp));
        match reading.await.unwrap_or_else(|late| Err(late.into())) {
            Ok(ProxyHeader::Absent) => Some(Remote { address, forwards: true }),
            // A balancer that sends a header passes TLS through, so its client writes the requests.
            Ok(ProxyHeader::Anonymous) => Some(Remote { address, forwards: false }),
            Ok(ProxyHeader::Client(address)) => {
                Some(Remote { address, forwards: proxies.contains(address.ip()) })
            }
            // A port check.
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => None,
            Err(error) => {
                self.metrics.handshake_failures.count(self.access.port());
                tracing::warn!(%address, %error, "a connection was refused: its PROXY header cannot be read");
                None
            }
        }
    }

    /// Exchanges the place of a `handshake` for that of a connection, if its identity may connect.
    async fn place(
        &self,
        handshake: Place,
        certificate: Option<&PeerCertificate>,
        is_foreign_device: bool,
        address: SocketAddr,
    ) -> Option<Place> {
        let by = certificate.map(|certificate| &certificate.identity);
        let refused = |why: &str| {
            self.metrics.refused.count(self.access.port());
            let by = by.map(ToString::to_string).unwrap_or_default();
            tracing::warn!(%address, by, "a connection was closed: {why}");
            None
        };
        // Before the first request, so that a client on the peer port never holds a place.
        if matches!(self.access, Access::Nodes(_)) && by.and_then(Identity::node_id).is_none() {
            return refused("only nodes may use this port");
        }
        let standing = match by.map(|by| by.role) {
            Some(role) if StaffMark::is_for(role) => Standing::Staff,
            Some(Role::Agent) => Standing::Device,
            None if is_foreign_device => Standing::Device,
            _ => Standing::Visitor,
        };
        // Otherwise the holder of one old token could keep out all others.
        let invited = by.filter(|_| certificate.is_some_and(PeerCertificate::is_invited));
        let invited =
            invited.map(|by| Identity { name: format!("{} {}", by.name, address.ip()), ..by.clone() });
        let share = invited.or_else(|| by.cloned()).map(|holder| {
            let max = connections_max(holder.role);
            (holder, max)
        });
        // A device may be evicted while it queues. Otherwise a crowd of them would keep the desk from its handshake.
        let _busy = (standing != Standing::Device).then(|| handshake.activity.begin());
        let taking = timeout(self.limits.first_request, self.connections.take(standing, share));
        match self.unless_ended(&handshake, taking).await? {
            Ok(Some(place)) => Some(place),
            Ok(None) => refused("this identity has too many connections"),
            Err(_) => refused("all connections of the port are busy"),
        }
    }
}

/// Whether the first message of a client says that it is of the desk. A lie gains only what every client has without a crowd.
async fn is_of_desk(tcp: &TcpStream) -> bool {
    let mut hello = vec![0; HELLO_BYTES];
    let length = tcp.peek(&mut hello).await.unwrap_or(0);
    hello[..length].windows(DESK_MARK.len()).any(|part| part == DESK_MARK)
}

/// Most connections of one identity with `role` to a port.
fn connections_max(role: Role) -> usize {
    match role {
        Role::Agent => CONNECTIONS_PER_AGENT_MAX,
        Role::Node => CONNECTIONS_PER_NODE_MAX,
        _ => CONNECTIONS_PER_CLIENT_MAX,
    }
}

/// The tasks of a port, including those that hyper starts. All of them end when `cut` is cancelled.
#[derive(Clone, Default)]
struct Tasks {
    tracker: TaskTracker,
    cut: CancellationToken,
}

impl Tasks {
    fn spawn<F>(&self, task: F)
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.tracker.spawn(self.cut.clone().run_until_cancelled_owned(task.boxed()));
    }

    /// Whether all tasks end within `limit`.
    async fn ended(&self, limit: Duration) -> bool {
        self.tracker.close();
        timeout(limit, self.tracker.wait()).await.is_ok()
    }
}

impl<F> hyper::rt::Executor<F> for Tasks
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    fn execute(&self, task: F) {
        self.spawn(task);
    }
}

#[cfg(test)]
mod tests;
