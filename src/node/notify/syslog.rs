//! Syslog messages (RFC 5424) over TLS (RFC 5425).
//!
//! The protocol has no acknowledgement, and a write succeeds even if the receiver is dead. So a batch has a connection
//! of its own, and counts as delivered only if the receiver keeps that open for a while and closes it after we do. A
//! receiver that ends with unread data resets the connection instead.

use std::io::{self, ErrorKind};
use std::time::Duration;

use rustls::pki_types::ServerName;
use strongroom_config::HostAndPort;
use strongroom_util::net;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::Sender;
use super::message::Message;

/// How long the receiver must outlive the last message, to move it from its memory to its disk. It also has this long
/// to refuse our certificate, which TLS 1.3 does only after our handshake is complete.
const SETTLE: Duration = Duration::from_secs(1);
/// The facility "log audit".
const FACILITY: u8 = 13;
const WARNING: u8 = 4;
const INFORMATIONAL: u8 = 6;

pub(super) struct Syslog {
    server: HostAndPort,
    tls: TlsConnector,
    sender: Sender,
}

impl Syslog {
    pub fn new(server: HostAndPort, tls: TlsConnector, sender: Sender) -> Self {
        Self { server, tls, sender }
    }

    pub async fn send(&self, messages: &[Message]) -> io::Result<()> {
        let (host, port) = &self.server;
        let name = ServerName::try_from(host.clone()).map_err(io::Error::other)?;
        let mut stream = self.tls.connect(name, net::connect(&net::address(host, *port)).await?).await?;
        for message in messages {
            stream.write_all(frame(&self.sender, message).as_bytes()).await?;
        }
        stream.flush().await?;
        if let Ok(early) = timeout(SETTLE, closed(&mut stream)).await {
            return early
                .and(Err(io::Error::other("the syslog server closed the connection early; check that it accepts the client certificate in `cert`")));
        }
        stream.shutdown().await?;
        closed(&mut stream).await
    }
}

/// Waits for the end of the connection. rsyslog closes it without TLS's alert.
async fn closed(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
    match stream.read(&mut [0]).await {
        Ok(0) => Ok(()),
        Ok(_) => Err(io::Error::other(
            "the server sent a reply, which syslog servers never do; check the host and port in `url`",
        )),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(()),
        Err(error) => Err(error),
    }
}

/// The header has no text of users, and JSON has no line breaks.
pub(super) fn frame(sender: &Sender, message: &Message) -> String {
    let priority = FACILITY * 8 + if message.is_denied { WARNING } else { INFORMATIONAL };
    let Message { at, event, line, .. } = message;
    let text = format!("<{priority}>1 {at} {} strongroom - {event:.32} - {line}", sender.cluster);
    format!("{} {text}", text.len())
}
