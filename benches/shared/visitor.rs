//! A visitor of the portal and the JSON API: one kept connection with HTTP/1.1.

use std::future::poll_fn;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::header::{CONTENT_TYPE, COOKIE, HOST, LOCATION, REFRESH, SET_COOKIE};
use http::response::Parts;
use http::{Method, Request, StatusCode};
use hyper::body::Body as _;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use strongroom_util::error::chain;
use strongroom_values::ids::NodeId;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::common::TestCluster;
use crate::trust::tcp;

/// Pause before a request is repeated.
const POLL: Duration = Duration::from_millis(20);
/// Longest wait for a node to answer in full.
const WAIT_MAX: Duration = Duration::from_secs(600);
/// This page reloads to show new requests. Any other page reloads only while it is not filled.
const ALWAYS_RELOADS: &str = "/approvals";

/// A visitor with one role, at one node.
pub struct Visitor {
    tls: TlsConnector,
    address: String,
    /// The node closes it after two minutes, and the next request makes a new one.
    connection: Option<SendRequest<String>>,
    /// The cookie of the session, which the first page begins.
    session: Option<String>,
}

/// A whole answer.
pub struct Visit {
    /// From the first request to the last byte.
    pub took: Duration,
    pub body: Vec<u8>,
}

impl Visit {
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).expect("JSON")
    }
}

impl Visitor {
    /// Connects with the first request, and shows the certificate of `profile`.
    pub fn new(test: &TestCluster, profile: &str, node: NodeId) -> Self {
        Self::of(test, profile, node, true)
    }

    /// A browser that has no certificate. Each of its handshakes is a full one.
    pub fn without_certificate(test: &TestCluster, node: NodeId) -> Self {
        Self::of(test, "helpdesk", node, false)
    }

    /// The same visitor in the same session, without a connection yet.
    pub fn unconnected(&self) -> Self {
        let (tls, address, session) = (self.tls.clone(), self.address.clone(), self.session.clone());
        Self { tls, address, connection: None, session }
    }

    fn of(test: &TestCluster, profile: &str, node: NodeId, shows_certificate: bool) -> Self {
        let layout = test.cluster.layout();
        let profile = layout.profile(profile);
        let certificates = |name: &str| {
            CertificateDer::pem_file_iter(profile.join(name))
                .expect("a file")
                .map(|one| one.expect("a certificate"))
        };
        let key = PrivateKeyDer::from_pem_file(profile.join("client.key")).expect("a key");
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates("ca.crt"));
        let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .expect("versions of TLS")
            .with_root_certificates(roots);
        let config = if shows_certificate {
            config.with_client_auth_cert(certificates("client.crt").collect(), key).expect("credentials")
        } else {
            let mut config = config.with_no_client_auth();
            config.resumption = Resumption::disabled();
            config
        };
        let address = layout.node(node).expect("a node").web_address().expect("a web port");
        Self { tls: TlsConnector::from(Arc::new(config)), address, connection: None, session: None }
    }

    /// Gets `path`. Asks again, on the same clock, while the node is away or says that it has no answer yet.
    pub async fn get(&mut self, path: &str) -> Visit {
        let began = Instant::now();
        loop {
            match self.try_get(path).await {
                Ok(body) => return Visit { took: began.elapsed(), body },
                Err(why) => assert!(began.elapsed() < WAIT_MAX, "{path}: {why}"),
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Waits until the search covers all machines.
    pub async fn wait_for_search(&mut self) {
        let began = Instant::now();
        while self.get("/api/v1/search?text=nobody").await.json()["indexing"] == true {
            assert!(began.elapsed() < WAIT_MAX, "the node has not counted the fleet");
            tokio::time::sleep(10 * POLL).await;
        }
    }

    /// The parameter `after` of a page in the middle of the list: the page that follows the first half of a
    /// sample of about a hundred machines. Also returns the last line before it.
    pub async fn middle(&mut self, sort: &str, machines: u64) -> (String, Value) {
        // Each further digit leaves a tenth of the machines, so the sample has between a hundred and a thousand.
        let zeros = "0".repeat((machines / 1_000).ilog10() as usize);
        let path = format!("/api/v1/fleet?sort={sort}&name=PC-5{zeros}*");
        let page = self.get(&path).await.json();
        let last = page["machines"].as_array().and_then(|lines| lines.last()).expect("a line");
        (page["next"].as_str().expect("a next page").to_owned(), last.clone())
    }

    async fn try_get(&mut self, path: &str) -> Result<Vec<u8>, String> {
        let (mut head, mut body) = self.request(path, None).await?;
        // A search with one match leads to its key.
        if let Some(next) = head.headers.get(LOCATION).and_then(|next| next.to_str().ok()).map(str::to_owned)
        {
            (head, body) = self.request(&next, None).await?;
        }
        match head.status {
            StatusCode::OK if head.headers.contains_key(REFRESH) && path != ALWAYS_RELOADS => {
                Err("the page reloads".to_owned())
            }
            StatusCode::OK => Ok(body),
            StatusCode::SERVICE_UNAVAILABLE => Err(String::from_utf8_lossy(&body).into_owned()),
            status => panic!("{path}: {status}: {}", String::from_utf8_lossy(&body)),
        }
    }

    /// One attempt to get `path`, or to post a `form` to it.
    pub async fn request(&mut self, path: &str, form: Option<String>) -> Result<(Parts, Vec<u8>), String> {
        let mut connection = match self.connection.take().filter(|kept| !kept.is_closed()) {
            Some(kept) => kept,
            None => self.connect().await?,
        };
        let mut request = Request::get(path).header(HOST, &self.address);
        if let Some(session) = &self.session {
            request = request.header(COOKIE, session);
        }
        if form.is_some() {
            request = request.method(Method::POST).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        }
        let request = request.body(form.unwrap_or_default()).expect("a request");
        connection.ready().await.map_err(|error| chain(&error))?;
        let (head, mut rest) =
            connection.send_request(request).await.map_err(|error| chain(&error))?.into_parts();
        let mut body = Vec::new();
        while let Some(frame) = poll_fn(|context| Pin::new(&mut rest).poll_frame(context)).await {
            if let Some(data) = frame.map_err(|error| chain(&error))?.data_ref() {
                body.extend_from_slice(data);
            }
        }
        self.connection = Some(connection);
        if let Some(cookie) = head.headers.get(SET_COOKIE).and_then(|cookie| cookie.to_str().ok()) {
            self.session = cookie.split(';').next().map(str::to_owned);
        }
        Ok((head, body))
    }

    async fn connect(&self) -> Result<SendRequest<String>, String> {
        let tcp = tcp(&self.address).await.map_err(|error| error.to_string())?;
        let name = ServerName::from(self.address.parse::<SocketAddr>().expect("an address").ip());
        let stream = self.tls.connect(name, tcp).await.map_err(|error| {
            assert!(error.kind() != ErrorKind::InvalidData, "the handshake is refused: {error}");
            error.to_string()
        })?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(|error| chain(&error))?;
        // The task ends with the sender, which also gets its errors.
        tokio::spawn(connection);
        Ok(sender)
    }
}
