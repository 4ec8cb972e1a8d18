//! A small HTTP client: one request on a connection of its own, with bounds on time and size. It follows no
//! redirects.

use std::io;
use std::path::Path;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::http::header::{HOST, USER_AGENT};
use axum::http::{HeaderValue, Response, Uri, request};
use data_encoding::BASE64;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, TryFutureExt as _};
use hyper::client::conn::http1;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use strongroom_config::provider_url;
use strongroom_protocol::tls::{TlsError, read_private};
use strongroom_util::error::chain;
use strongroom_util::net;
use strongroom_util::task::spawn;
use strongroom_values::text::Utf8;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_util::either::Either;
use tokio_util::task::AbortOnDropHandle;
use tower::ServiceExt as _;
use zeroize::Zeroizing;

/// Longest time from the first attempt to connect to the end of the answer.
const TIMEOUT: Duration = Duration::from_secs(8);
/// Largest body of an answer. A set of keys with their certificates has some ten kilobytes.
const ANSWER_MAX_BYTES: usize = 1024 * 1024;

/// An HTTP proxy. It gets a `CONNECT` request, so TLS still ends at the server.
#[derive(Clone)]
pub(crate) struct OutboundProxy {
    url: Uri,
    /// The value of `Proxy-Authorization`.
    authorization: Option<HeaderValue>,
}

/// Sends `request` with `body`, and returns the answer, whatever its status.
///
/// # Errors
/// The URL is [not safe](provider_url), the server cannot be reached or trusted, or a bound is exceeded.
pub fn send(
    tls: &TlsConnector,
    request: request::Builder,
    body: String,
) -> BoxFuture<'_, io::Result<Response<Bytes>>> {
    send_through(None, tls, request, body)
}

/// As [`send`], through `proxy`. A URL without TLS is on this machine, and never takes the proxy.
pub(crate) fn send_through(
    proxy: Option<OutboundProxy>,
    tls: &TlsConnector,
    request: request::Builder,
    body: String,
) -> BoxFuture<'_, io::Result<Response<Bytes>>> {
    Box::pin(async move {
        let url = provider_url(&request.uri_ref().map(ToString::to_string).unwrap_or_default())
            .map_err(io::Error::other)?;
        let proxy = proxy.filter(|_| is_https(&url));
        let first_hop = proxy.as_ref().map_or(&url, |proxy| &proxy.url);
        let found = net::resolve(&address_of(first_hop), net::LOOKUP_TIMEOUT).await?;
        let call = async {
            let tcp = match proxy {
                Some(proxy) => proxy.tunnel(found, url.clone()).await?,
                None => found.connect().await?,
            };
            exchange(tcp, tls, &url, request, body).await
        };
        let late = |_| {
            io::Error::new(
                io::ErrorKind::TimedOut,
                format!(
                    "the server did not answer within {} seconds. Check its address and the firewall",
                    TIMEOUT.as_secs()
                ),
            )
        };
        tokio::time::timeout(TIMEOUT, call).await.map_err(late)?
    })
}

fn is_https(url: &Uri) -> bool {
    url.scheme_str() == Some("https")
}

fn address_of(url: &Uri) -> String {
    net::address(
        url.host().unwrap_or_default(),
        url.port_u16().unwrap_or(if is_https(url) { 443 } else { 80 }),
    )
}

async fn exchange(
    tcp: TcpStream,
    tls: &TlsConnector,
    url: &Uri,
    request: request::Builder,
    body: String,
) -> io::Result<Response<Bytes>> {
    let stream = if is_https(url) {
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        Either::Left(tls.connect(name, tcp).await?)
    } else {
        Either::Right(tcp)
    };
    let request = request
        .uri(url.path_and_query().map_or("/", |path| path.as_str()))
        .header(HOST, url.authority().map_or("", |authority| authority.as_str()))
        .header(USER_AGENT, strongroom_protocol::metadata::USER_AGENT);
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(Box::new(stream))).await.map_err(io::Error::other)?;
    // An error of the connection also fails the request.
    let _connection = AbortOnDropHandle::new(spawn(async { drop(connection.await) }));
    let answer = sender.send_request(request.body(body).map_err(io::Error::other)?).await;
    let (head, body) = answer.map_err(io::Error::other)?.into_parts();
    Ok(Response::from_parts(
        head,
        to_bytes(Body::new(body), ANSWER_MAX_BYTES).await.map_err(io::Error::other)?,
    ))
}

impl OutboundProxy {
    /// The proxy at `url`, if there is one, with the user and the password in `secret_file`.
    pub(crate) fn load(
        url: Option<&str>,
        secret_file: Option<&Path>,
    ) -> Result<Option<Self>, Box<dyn std::error::Error>> {
        let Some(url) = url else { return Ok(None) };
        let authorization = read_secret(secret_file)?
            .map(|secret| format!("Basic {}", BASE64.encode(secret.as_bytes())).parse());
        Ok(Some(Self { url: url.parse()?, authorization: authorization.transpose()? }))
    }

    /// Connects to the proxy at the `found` addresses, and through it to `server`.
    fn tunnel(self, found: net::Addresses, server: Uri) -> BoxFuture<'static, io::Result<TcpStream>> {
        let connect = tower::service_fn(move |_: Uri| {
            let found = found.clone();
            async move { found.connect().await.map(TokioIo::new) }.boxed()
        });
        let mut tunnel = Tunnel::new(self.url.clone(), connect);
        if let Some(authorization) = self.authorization {
            tunnel = tunnel.with_auth(authorization);
        }
        let opened = tunnel.oneshot(server).map_ok(TokioIo::into_inner);
        opened
            .map_err(move |error| {
                io::Error::other(format!(
                    "could not connect through the proxy {}: {}",
                    self.url,
                    chain(&error)
                ))
            })
            .boxed()
    }
}

/// The secret for another service or for a proxy. It is read for each use, so a new one needs no restart.
pub(crate) fn read_secret(file: Option<&Path>) -> Result<Option<Zeroizing<String>>, TlsError> {
    let Some(path) = file else { return Ok(None) };
    let text =
        std::io::read_to_string(Utf8::new(&read_private(path)?[..])).map(Zeroizing::new).unwrap_or_default();
    match text.trim() {
        "" => Err(TlsError::Unusable {
            path: path.to_owned(),
            what: "the file is empty or is not text. Put the password or token into it".to_owned(),
        }),
        secret => Ok(Some(Zeroizing::new(secret.to_owned()))),
    }
}
