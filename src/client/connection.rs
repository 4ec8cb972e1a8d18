//! Dialling a node: TCP, our own TLS, HTTP/2.
//!
//! TLS ends here and not in tonic, for two reasons: a refused certificate can be told apart from a node that
//! is away, and each connection is used once. The call that meets a lost connection notices it and dials
//! anew.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use strongroom_protocol::metadata::USER_AGENT;
use strongroom_protocol::tls::{ExpectedPeer, PeerCertificate, Tls, TlsError};
use strongroom_util::error::without_number;
use strongroom_util::net;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;

use crate::error::SERVER_NOT_TRUSTED;

/// Longest time for TCP, TLS and HTTP/2 together.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest wait for the TCP handshake that measures an endpoint. Slower endpoints rank last.
const MEASURE_TIMEOUT: Duration = Duration::from_millis(500);
/// How often a connection with calls in flight is probed.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// How long a probe may stay unanswered until the connection counts as lost.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a connection could not be made.
#[derive(Debug, thiserror::Error)]
pub(super) enum DialError {
    /// The node is not there, or does not answer.
    #[error("{}", without_number(.0))]
    Away(#[source] io::Error),
    /// The HTTP/2 handshake failed.
    #[error("the server did not start an HTTP/2 connection, so this may not be a node's API port: {0}")]
    Http(#[source] tonic::transport::Error),
    /// The time was up.
    #[error("the connection attempt timed out after {} s", CONNECT_TIMEOUT.as_secs())]
    Slow,
    /// One end refused the other's certificate, or TLS failed.
    #[error("{0}")]
    Tls(#[source] TlsError),
}

/// Connects to `address` as the identity in `tls`, within `time`. Also returns the certificate of the node.
pub(super) async fn dial(
    address: &str,
    tls: &Tls,
    time: Duration,
) -> Result<(Channel, PeerCertificate), DialError> {
    timeout(time, async {
        // With half of the time, so that a slow lookup is not reported as a slow node.
        let found = net::resolve(address, time / 2).await.map_err(DialError::Away)?;
        let tcp = timeout(CONNECT_TIMEOUT, found.connect()).await;
        let tcp = tcp.map_err(|_| DialError::Slow)?.map_err(DialError::Away)?;
        // Requests are small and callers wait for them: Nagle's algorithm would delay them.
        tcp.set_nodelay(true).map_err(DialError::Away)?;
        let (stream, server) = tls.connect(tcp, ExpectedPeer::AnyNode).await.map_err(DialError::Tls)?;
        let fault = Arc::<OnceLock<String>>::default();
        let mut only = Some(TokioIo::new(Watched { stream, fault: fault.clone() }));
        let once = tower::service_fn(move |_| {
            let why = fault.get().map_or("not connected", String::as_str);
            std::future::ready(only.take().ok_or_else(|| io::Error::new(io::ErrorKind::NotConnected, why)))
        });
        // Plain `http`, because tonic gets a stream that is already decrypted.
        let channel = tonic::transport::Endpoint::from_shared(format!("http://{address}"))
            .and_then(|endpoint| endpoint.user_agent(USER_AGENT))
            .map_err(DialError::Http)?
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .connect_with_connector(once)
            .await
            .map_err(DialError::Http)?;
        Ok((channel, server))
    })
    .await
    .unwrap_or(Err(DialError::Slow))
}

/// The round-trip time to `address`, measured by a TCP handshake. `None` if it does not answer in time.
pub(super) async fn round_trip(address: &str) -> Option<Duration> {
    let found = net::resolve(address, MEASURE_TIMEOUT).await.ok()?;
    let started = Instant::now();
    match timeout(MEASURE_TIMEOUT, found.connect()).await {
        Ok(Ok(_)) => Some(started.elapsed()),
        _ => None,
    }
}

/// The text of a refused certificate, if that is what `error` is about. Other errors may pass with another
/// attempt.
pub(super) fn refusal(error: &(dyn Error + 'static)) -> Option<String> {
    if let Some(DialError::Tls(peer @ TlsError::Peer(_))) = error.downcast_ref() {
        return Some(format!("{SERVER_NOT_TRUSTED}: {peer}"));
    }
    TlsError::refusal_by_peer(error)
}

/// A stream that remembers why a read failed. A node's refusal of our certificate may arrive before the first call, which
/// would then learn only that the connection is gone.
struct Watched<S> {
    stream: S,
    fault: Arc<OnceLock<String>>,
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        if let Poll::Ready(Err(error)) = &read {
            self.fault.get_or_init(|| without_number(error));
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
