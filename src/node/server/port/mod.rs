//! A port: who may connect, how many at once, and how connections end.
//!
//! A connection passes three gates. During its handshake it holds one of a few slots for handshakes, so that
//! clients without a certificate cannot block those that are connected. Then its certificate must admit it to
//! the port, and it takes one of the port's slots, out of the share of its identity. Then it must send a
//! request soon.
//!
//! A trusted proxy may name the client: before the handshake (`proxy_protocol`), or in each request (`forwarded`).

mod forwarded;
mod proxy_protocol;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use strongroom_config::TrustedProxies;
use strongroom_domain::values::ids::{Identity, Role};
use strongroom_protocol::tls::{ForeignDevice, PeerCertificate, Tls, WebTls};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower::ServiceExt as _;

use self::proxy_protocol::ProxyHeader;
use super::slots::{NoSlot, PoolSlot, SlotPool};
use crate::duties::{Duties, Failure, report};
use crate::grpc::CallerConnection;
use crate::metrics::{ConnectionMetrics, Label as _, OpenConnection, PortName};
use crate::web::{LongAnswer, WebConnection};

/// Concurrent handshakes on one port; more connections wait to be accepted. Enough for hundreds of new ones a
/// second.
const HANDSHAKES_MAX: usize = 256;
/// Longest a new connection may stay without a request. Clients connect when they have one.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Connections of one machine: an agent needs one.
const CONNECTIONS_PER_AGENT_MAX: usize = 16;
/// Connections of any other client: enough for an import with many workers, and far from all slots.
const CONNECTIONS_PER_CLIENT_MAX: usize = 512;
/// Connections of one node: four permanent ones (replication, heartbeats, snapshots, forwarding), and one for
/// each vote request while earlier ones are still closing.
const CONNECTIONS_PER_NODE_MAX: usize = 128;
/// Connections to the peer port. Clients have slots of their own: a flood of them must not cost the cluster
/// its quorum.
pub(super) const PEER_CONNECTIONS_MAX: usize = 1_024;
/// Connections to the admin port: a few probes and a scraper.
pub(super) const ADMIN_CONNECTIONS_MAX: usize = 128;
/// Concurrent requests on one connection; more wait at the client.
const STREAMS_PER_CONNECTION_MAX: u32 = 1_024;
/// A silent client is pinged this often, and disconnected if it does not answer within the same time.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Longest an HTTP/1 client may take to send the head of its next request.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
/// After this time a connection to the web port ends with its current request. Otherwise a stranger who reads no
/// answers could hold a slot for ever.
const WEB_CONNECTION_LIFETIME: Duration = Duration::from_secs(120);
/// Longest that a [`LongAnswer`], such as a download, may go on after that.
const LONG_ANSWER_TIMEOUT: Duration = Duration::from_secs(3_600);
/// One in so many slots of the web port is kept for clients with a certificate.
const WEB_RESERVED_SHARE: usize = 4;
/// Flow-control window of a stream from another node: several appends or snapshot chunks in flight. With the
/// protocol's default, a stream could carry only 64 KiB per round trip.
const PEER_STREAM_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// Flow-control window of a connection from another node, over all its streams.
const PEER_CONNECTION_WINDOW_BYTES: u32 = 8 * 1024 * 1024;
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
    /// Longest a new connection may stay without a request.
    pub first_request: Duration,
    /// The only callers that may state the address of a client.
    pub proxies: TrustedProxies,
}

impl PortLimits {
    /// The usual limits, with so many connections.
    pub(super) fn of(connections: usize) -> Self {
        Self {
            connections,
            handshakes: HANDSHAKES_MAX,
            first_request: FIRST_REQUEST_TIMEOUT,
            proxies: TrustedProxies::default(),
        }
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
    slots: SlotPool,
    handshakes: Arc<Semaphore>,
    http: auto::Builder<Tasks>,
    handler: Box<dyn RequestHandler>,
    /// When cancelled, the port accepts no connections, and open ones end after their current requests.
    closing: CancellationToken,
    tasks: Tasks,
}

/// The slot of a connection, free again when it is dropped.
struct ConnectionSlot {
    _slot: PoolSlot,
    _counted: OpenConnection,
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
        let state = Arc::new(PortState {
            slots: SlotPool::new(limits.connections),
            handshakes: Arc::new(Semaphore::new(limits.handshakes)),
            http: http(&access, tasks.clone()),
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
                let handshake = self.handshakes.clone().acquire_owned().await;
                let handshake = handshake.expect("the semaphore is never closed");
                let accepted = listener.accept().await;
                report(accepted.as_ref().map(drop).map_err(|error| Failure::new(error.to_string())));
                match accepted {
                    Ok((tcp, address)) => self.tasks.spawn(self.clone().admit(tcp, address, handshake)),
                    Err(error) => {
                        tracing::warn!(%error, "accepting a connection");
                        tokio::time::sleep(ACCEPT_RETRY).await;
                    }
                }
            }
        };
        self.closing.run_until_cancelled(accepting).await;
    }

    /// Admits a connection or not, and serves it.
    async fn admit(
        self: Arc<Self>,
        mut tcp: TcpStream,
        address: SocketAddr,
        handshake: OwnedSemaphorePermit,
    ) {
        // A failure only costs latency.
        let _ = tcp.set_nodelay(true);
        let Some(remote) = self.remote(&mut tcp, address).await else { return };
        let address = remote.address;
        let tls = match &self.access {
            Access::Anyone => {
                let Some(slot) = self.slot(None, address) else { return };
                drop(handshake);
                return self.serve(tcp, remote, slot, None, None).await;
            }
            Access::Clients(tls) | Access::Nodes(tls) | Access::Visitors(WebTls { node: tls, .. }) => tls,
        };
        let handshaking = async {
            let (stream, certificate) = match &self.access {
                Access::Visitors(web) => return web.accept(tcp).await,
                Access::Nodes(_) => tls.accept_node(tcp).await?,
                _ => tls.accept(tcp).await?,
            };
            Ok((stream, Some(certificate), None))
        };
        // Boxed, so that a connection does not keep the memory of its handshake.
        let Some(accepted) = self.closing.run_until_cancelled(Box::pin(handshaking)).await else { return };
        drop(handshake);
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
        let Some(slot) = self.slot(certificate.as_ref(), address) else { return };
        let credentials = certificate.map(|certificate| (tls, certificate));
        self.serve(stream, remote, slot, credentials, device).await;
    }

    /// The other end of a connection from `address`; `None` if the connection must be closed.
    async fn remote(&self, tcp: &mut TcpStream, address: SocketAddr) -> Option<Remote> {
        let proxies = &self.limits.proxies;
        if !proxies.contains(address.ip()) {
            return Some(Remote { address, forwards: false });
        }
        let reading = tokio::time::timeout(self.limits.first_request, proxy_protocol::read(tcp));
        match self.closing.run_until_cancelled(reading).await?.unwrap_or_else(|late| Err(late.into())) {
            Ok(ProxyHeader::Absent) => Some(Remote { address, forwards: true }),
            // A balancer that sends a header passes TLS through, so its client writes the requests.
            Ok(ProxyHeader::Anonymous) => Some(Remote { address, forwards: false }),
            Ok(ProxyHeader::Client(address)) => {
                Some(Remote { address, forwards: proxies.contains(address.ip()) })
            }
            // A port check.
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => None,
            Err(error) => {
                self.metrics.handshake_failures.count(self.access.port());
                tracing::warn!(%address, %error, "a connection was refused: its PROXY header cannot be read");
                None
            }
        }
    }

    /// A slot for a connection, if its identity may connect and a slot is free.
    fn slot(&self, certificate: Option<&PeerCertificate>, address: SocketAddr) -> Option<ConnectionSlot> {
        let by = certificate.map(|certificate| &certificate.identity);
        let refused = |why: &str| {
            self.metrics.refused.count(self.access.port());
            let by = by.map(ToString::to_string).unwrap_or_default();
            tracing::warn!(%address, by, "a connection was closed: {why}");
            None
        };
        // Before the first request, so that a client on the peer port never holds a slot.
        if matches!(self.access, Access::Nodes(_)) && by.and_then(Identity::node_id).is_none() {
            return refused("only nodes may use this port");
        }
        let is_stranger = matches!(self.access, Access::Visitors(_)) && by.is_none();
        if is_stranger && self.slots.free() <= self.limits.connections / WEB_RESERVED_SHARE {
            return refused("the port has too many connections without a certificate");
        }
        // Otherwise the holder of one old token could keep out all others.
        let invited = by.filter(|_| certificate.is_some_and(PeerCertificate::is_invited));
        let invited =
            invited.map(|by| Identity { name: format!("{} {}", by.name, address.ip()), ..by.clone() });
        match self
            .slots
            .take(invited.as_ref().or(by).map(|identity| (identity, connections_max(identity.role))))
        {
            Ok(_slot) => Some(ConnectionSlot { _slot, _counted: self.metrics.open(self.access.port()) }),
            Err(NoSlot::Full) => refused("the port has too many connections"),
            Err(NoSlot::ShareUsed) => refused("this identity has too many connections"),
        }
    }

    /// Serves the requests of a connection. If a request finds that the certificate has expired or been
    /// revoked, its handler refuses it, and the connection closes: the client may have a newer certificate by
    /// now.
    async fn serve<I>(
        &self,
        io: I,
        Remote { address, forwards }: Remote,
        slot: ConnectionSlot,
        credentials: Option<(&Tls, PeerCertificate)>,
        device: Option<ForeignDevice>,
    ) where
        I: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let requested = Arc::new(Notify::new());
        let expired = credentials.as_ref().map(|(_, own)| own.dismissal().clone()).unwrap_or_default();
        let is_web = matches!(self.access, Access::Visitors(_));
        // A client certificate shows that no proxy has ended TLS, so none has written a header.
        let forwards = forwards && credentials.is_none() && device.is_none();
        let long_answer = LongAnswer::default();
        let service = hyper::service::service_fn({
            let (requested, expired, long_answer) = (requested.clone(), expired.clone(), long_answer.clone());
            move |mut request: hyper::Request<Incoming>| {
                requested.notify_one();
                if credentials.as_ref().is_some_and(|(tls, certificate)| tls.check(certificate).is_err()) {
                    expired.notify_one();
                }
                let certificate = credentials.as_ref().map(|(_, certificate)| certificate.clone());
                if is_web {
                    request.extensions_mut().insert(long_answer.clone());
                    let device = device.clone();
                    let address = if forwards {
                        forwarded::client(request.headers(), address, &self.limits.proxies)
                    } else {
                        address
                    };
                    request.extensions_mut().insert(WebConnection { certificate, device, address });
                } else if let Some(certificate) = certificate {
                    request.extensions_mut().insert(CallerConnection { certificate, address });
                }
                self.handler.handle(request.map(Body::new)).map(Ok::<_, Infallible>)
            }
        });
        let mut connection = std::pin::pin!(self.http.serve_connection(TokioIo::new(io), service));
        let silence = async {
            match tokio::time::timeout(self.limits.first_request, requested.notified()).await {
                Ok(()) => std::future::pending().await,
                Err(_) => tracing::debug!(%address, "a connection without a request was closed"),
            }
        };
        let served = tokio::select! {
            served = connection.as_mut() => served,
            () = silence => return,
            () = tokio::time::sleep(WEB_CONNECTION_LIFETIME), if is_web => {
                connection.as_mut().graceful_shutdown();
                let grace = if long_answer.is_announced() { LONG_ANSWER_TIMEOUT } else { HEAD_TIMEOUT };
                tokio::time::timeout(grace, connection).await.unwrap_or(Ok(()))
            }
            () = self.closing.cancelled() => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
            () = expired.notified() => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        drop(slot);
        if let Err(error) = served {
            tracing::debug!(%address, error = strongroom_util::error::chain(&*error), "a connection ended");
        }
    }
}

/// Most connections of one identity with `role` to a port.
fn connections_max(role: Role) -> usize {
    match role {
        Role::Agent => CONNECTIONS_PER_AGENT_MAX,
        Role::Node => CONNECTIONS_PER_NODE_MAX,
        _ => CONNECTIONS_PER_CLIENT_MAX,
    }
}

/// The HTTP settings of a port.
fn http(access: &Access, tasks: Tasks) -> auto::Builder<Tasks> {
    let mut http = auto::Builder::new(tasks);
    // Without a timer, hyper ignores the timeout.
    http.http1().timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT);
    http.http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_PER_CONNECTION_MAX)
        .keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_INTERVAL);
    match access {
        Access::Anyone => http,
        Access::Clients(_) => {
            http.http2().auto_date_header(false);
            http
        }
        // One request at a time, so the limits on connections also bound the requests, and idle browsers leave.
        Access::Visitors(_) => http.http1_only(),
        Access::Nodes(_) => {
            http.http2()
                .initial_stream_window_size(PEER_STREAM_WINDOW_BYTES)
                .initial_connection_window_size(PEER_CONNECTION_WINDOW_BYTES);
            http.http2_only()
        }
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
        tokio::time::timeout(limit, self.tracker.wait()).await.is_ok()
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
