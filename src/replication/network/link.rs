//! A connection to another node that reconnects when it breaks or its certificates are outdated.
//!
//! A connection verifies both certificates only once, when it is opened, and may then live for a year.
//! It is therefore replaced as soon as this node's own TLS files change (a new certificate, other CAs
//! or revocations) or the peer's certificate expires. Requests in progress finish on the old
//! connection. Without this, a node with a renewed certificate would be refused on its old connections
//! once its first certificate expires. A connection to a member is also replaced when that member has moved.

use std::collections::BTreeMap;
use std::error::Error;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use strongroom_protocol::tls::{ExpectedPeer, PeerCertificate, Tls, TlsError};
use strongroom_util::error::root;
use strongroom_util::mutex::lock;
use strongroom_util::net;
use strongroom_util::opaque::OpaqueArc;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::Service;

use super::routes::Routes;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A peer that does not answer a ping within this time is disconnected. This detects a stopped process or a
/// cut cable, which TCP would notice only after minutes.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between two checks whether a long-lived stream must move to a new connection.
const OUTDATED_POLL: Duration = Duration::from_secs(1);
/// Minimum interval between two log lines about the same failure.
const FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of remembered failures. Beyond it, all are forgotten, and may be logged again.
const FAILURES_MAX: usize = 64;

/// A connection to one node. Clones share it.
pub struct Link {
    shared: OpaqueArc<LinkState>,
    /// The channel for the next call, once `poll_ready` has been called.
    ready: Option<Channel>,
}

struct LinkState {
    tls: Tls,
    address: String,
    /// They may name another address for the expected node.
    routes: Routes,
    expected: ExpectedPeer,
    failures: FailureLog,
    current: Mutex<VerifiedChannel>,
}

/// A channel that connects at its first call.
#[derive(Clone)]
struct VerifiedChannel {
    channel: Channel,
    address: String,
    /// The peer's certificate, once it is connected.
    server: Arc<Mutex<Option<PeerCertificate>>>,
}

impl Link {
    /// Creates a link to the node `expected` at `address`. Connects at the first call.
    pub fn new(tls: Tls, address: &str, expected: ExpectedPeer, failures: FailureLog) -> Self {
        Self::routed(tls, address, Routes::default(), expected, failures)
    }

    /// As [`Link::new`], but the link follows the node wherever `routes` say that it has moved.
    pub(super) fn routed(
        tls: Tls,
        address: &str,
        routes: Routes,
        expected: ExpectedPeer,
        failures: FailureLog,
    ) -> Self {
        let current = Mutex::new(VerifiedChannel::new(&tls, address, expected));
        let shared = LinkState { tls, address: address.to_owned(), routes, expected, failures, current };
        Self { shared: OpaqueArc::new(shared), ready: None }
    }

    /// Logs a refusal by the node, unless the same one was logged recently. Connection failures
    /// were already logged by the call.
    pub fn refused(&self, answer: &tonic::Status) {
        if answer.source().is_none() {
            self.shared.failures.log(
                &self.shared.address(),
                "a node refuses requests",
                answer.message().to_owned(),
            );
        }
    }

    /// The certificate at the other end, once the link is connected.
    pub fn server(&self) -> Option<PeerCertificate> {
        lock(&lock(&self.shared.current).server).clone()
    }

    /// Resolves when the current connection is outdated, so that a long-lived stream can be reopened.
    pub fn outdated(&self) -> impl Future<Output = ()> + Send + 'static + use<> {
        let (shared, connection) = (self.shared.clone(), self.shared.current());
        async move {
            while !shared.is_outdated(&connection) {
                tokio::time::sleep(OUTDATED_POLL).await;
            }
        }
    }
}

impl Clone for Link {
    /// Each clone must call `poll_ready` itself.
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone(), ready: None }
    }
}

impl Service<http::Request<Body>> for Link {
    type Response = http::Response<Body>;
    type Error = tonic::transport::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.ready.get_or_insert_with(|| self.shared.current().channel).poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let mut channel = self.ready.take().unwrap_or_else(|| self.shared.current().channel);
        let (answer, shared) = (channel.call(request), self.shared.clone());
        Box::pin(async move {
            let answer = answer.await;
            if let Err(error) = &answer {
                // If a certificate was refused, the log says by whom and why.
                let why = TlsError::refusal(error).unwrap_or_else(|| root(error).to_string());
                shared.failures.log(&shared.address(), "cannot connect to a node", why);
            }
            answer
        })
    }
}

impl LinkState {
    /// The current connection. Opens a new one if it is outdated.
    fn current(&self) -> VerifiedChannel {
        let mut current = lock(&self.current);
        if self.is_outdated(&current) {
            *current = VerifiedChannel::new(&self.tls, &self.address(), self.expected);
        }
        current.clone()
    }

    fn address(&self) -> String {
        match self.expected {
            ExpectedPeer::Node(id) => self.routes.address(id, &self.address),
            _ => self.address.clone(),
        }
    }

    fn is_outdated(&self, connection: &VerifiedChannel) -> bool {
        connection.address != self.address()
            || lock(&connection.server).as_ref().is_some_and(|server| !self.tls.is_current(server))
    }
}

impl VerifiedChannel {
    fn new(tls: &Tls, address: &str, expected: ExpectedPeer) -> Self {
        let server: Arc<Mutex<Option<PeerCertificate>>> = Arc::default();
        let (tls, dialed, answered) = (tls.clone(), address.to_owned(), server.clone());
        let connector = tower::service_fn(move |_: Uri| {
            let (tls, address, answered) = (tls.clone(), dialed.clone(), answered.clone());
            async move {
                // With half of the time, so that a slow lookup is not logged as a slow node.
                let found = net::resolve(&address, CONNECT_TIMEOUT / 2).await?;
                let tcp = found.connect().await?;
                tcp.set_nodelay(true)?;
                let (stream, server) = tls.connect(tcp, expected).await.map_err(io::Error::other)?;
                *lock(&answered) = Some(server);
                Ok::<_, io::Error>(TokioIo::new(stream))
            }
        });
        // The connector knows the address. This URI only provides the HTTP/2 authority.
        let channel = Endpoint::from_static("http://peer.strongroom")
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(true)
            .connect_with_connector_lazy(connector);
        Self { channel, address: address.to_owned(), server }
    }
}

/// Recently logged failures, by address and reason. A link that cannot connect
/// retries several times a second.
#[derive(Clone, Default)]
pub struct FailureLog {
    logged: Arc<Mutex<BTreeMap<(String, String), Instant>>>,
    is_silent: bool,
}

impl FailureLog {
    /// One that logs nothing.
    pub(super) fn silent() -> Self {
        Self { is_silent: true, ..Self::default() }
    }

    /// Logs a failure at `address`, unless the same one was logged recently.
    fn log(&self, address: &str, what: &str, why: String) {
        let mut logged = lock(&self.logged);
        let key = (address.to_owned(), why);
        if self.is_silent || logged.get(&key).is_some_and(|at| at.elapsed() < FAILURE_LOG_INTERVAL) {
            return;
        }
        tracing::warn!(address, why = key.1, "{what}");
        if logged.len() >= FAILURES_MAX {
            logged.clear();
        }
        logged.insert(key, Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use hyper_util::rt::TokioExecutor;
    use hyper_util::server::conn::auto;
    use strongroom_protocol::tls::ca::{FileNames, IssueRequest, Selector, Validity};
    use strongroom_protocol::tls::testing::TestCa;
    use strongroom_values::ids::Role;
    use tokio::net::TcpListener;
    use tokio::sync::mpsc;
    use tower::ServiceExt as _;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(20);

    /// Serves `node`, and sends the serial number of each client certificate. Never closes a connection.
    async fn serve(node: Tls) -> (String, mpsc::UnboundedReceiver<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (sender, serials) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                let (stream, peer) = node.accept_node(tcp).await.unwrap();
                sender.send(peer.serial).unwrap();
                let empty = tower::service_fn(|_: http::Request<_>| async {
                    Ok::<_, std::convert::Infallible>(http::Response::new(Body::empty()))
                });
                let service = hyper_util::service::TowerToHyperService::new(empty);
                tokio::spawn(async move {
                    // The test expects the client to close the connection.
                    let http = auto::Builder::new(TokioExecutor::new()).http2_only();
                    drop(http.serve_connection(TokioIo::new(stream), service).await);
                });
            }
        });
        (address, serials)
    }

    async fn call(link: &Link) {
        let request = http::Request::new(Body::empty());
        let answer = tokio::time::timeout(PATIENCE, link.clone().oneshot(request)).await.expect("in time");
        answer.unwrap();
    }

    #[tokio::test]
    async fn a_node_with_a_renewed_certificate_opens_a_new_connection() {
        let ca = TestCa::new("acme");
        let (paths, issued) = ca.profile(IssueRequest::new(Role::Node, "2"));
        let caller = Tls::load(paths.clone()).unwrap();
        let (address, mut serials) = serve(ca.tls(Role::Node, "1")).await;
        let link = Link::new(caller.clone(), &address, ExpectedPeer::Node(1), FailureLog::default());
        call(&link).await;
        call(&link).await;
        assert_eq!(serials.recv().await.unwrap(), issued.record.serial);
        assert!(serials.try_recv().is_err(), "one connection is kept");

        let outdated = link.outdated();
        let renewed = ca.authority.renew(&Selector::Identity(caller.identity()), None).unwrap();
        ca.authority.replace(paths.cert.parent().unwrap(), &renewed, FileNames::CLIENT).unwrap();
        assert!(caller.reload().unwrap());
        tokio::time::timeout(PATIENCE, outdated).await.expect("a stream that stays moves on");
        call(&link).await;
        call(&link).await;
        assert_eq!(serials.recv().await.unwrap(), renewed.record.serial);
        assert!(serials.try_recv().is_err(), "one new connection is enough");
    }

    #[tokio::test]
    async fn a_stream_moves_on_when_the_certificate_of_its_peer_expires() {
        let ca = TestCa::new("acme");
        let now = strongroom_protocol::clock::unix_now();
        let validity = Some(Validity::Between { not_before: now - 60, not_after: now + 3 });
        let (paths, _) = ca.profile(IssueRequest { validity, ..IssueRequest::new(Role::Node, "1") });
        let (address, mut serials) = serve(Tls::load(paths).unwrap()).await;
        let caller = ca.tls(Role::Node, "2");
        let link = Link::new(caller.clone(), &address, ExpectedPeer::Node(1), FailureLog::default());
        call(&link).await;
        serials.recv().await.unwrap();
        tokio::time::timeout(PATIENCE, link.outdated()).await.expect("the expiry is noticed");
        assert!(strongroom_protocol::clock::unix_now() > now + 3, "not before it expires");
        assert_eq!(caller.generation(), 0, "nothing was reloaded");
    }
}
