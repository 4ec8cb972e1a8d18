//! Finds out whether a cluster still counts this host as a member, before `setup` makes a new one on it.
//!
//! A reinstalled host remembers nothing. But the other members keep calling its peer port, so it listens there for a moment.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::host::conflict;
use crate::Failure;

/// A leader calls ten times a second, and a node without a leader twice.
const LISTEN_FOR: Duration = Duration::from_millis(1_500);
/// A node speaks as soon as it is connected. A caller that does not must not hide the next one.
const HELLO_TIMEOUT: Duration = Duration::from_millis(200);
/// Most bytes that are read of a caller's first message.
const HELLO_MAX_BYTES: usize = 4_096;
/// The extension of a TLS hello that offers HTTP/2 and nothing else, as a node does (RFC 7301). Port scanners and
/// browsers offer more, or none.
const ONLY_HTTP_2: &[u8] = b"\x00\x10\x00\x05\x00\x03\x02h2";

/// Refuses if a node calls the peer port at `socket`.
pub(super) async fn check_none(socket: SocketAddr) -> Result<(), Failure> {
    let listener = TcpListener::bind(socket).await;
    let listener = listener.map_err(|error| {
        Failure::failed(format!(
            "cannot listen on {socket}: {error}. Stop the program that uses the port, or give --base-port \
             PORT"
        ))
    })?;
    let Ok(Some(caller)) = timeout(LISTEN_FOR, first_node(listener)).await else { return Ok(()) };
    Err(conflict(format!(
        "the node at {caller} still treats this host as a member of its cluster, and `setup` would create a \
         second, empty cluster"
    ))
    .with_hint(
        "to rejoin, run `strongroom status` and `strongroom member invite --replace ID --as-node` as root \
         on that node, and then `strongroom join` here. To create a separate cluster, give --ignore-callers",
    ))
}

async fn first_node(listener: TcpListener) -> Option<IpAddr> {
    loop {
        let (stream, from) = listener.accept().await.ok()?;
        if timeout(HELLO_TIMEOUT, is_node(stream)).await == Ok(true) {
            return Some(from.ip());
        }
    }
}

async fn is_node(mut stream: TcpStream) -> bool {
    let mut hello = Vec::new();
    while hello.len() < HELLO_MAX_BYTES && stream.read_buf(&mut hello).await.is_ok_and(|read| read > 0) {
        if hello.windows(ONLY_HTTP_2.len()).any(|part| part == ONLY_HTTP_2) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[tokio::test]
    async fn a_monitoring_check_is_no_node() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        for sent in
            [&b""[..], b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01\x00\x10\x00\x0e\x00\x0c\x02h2\x08http/1.1"]
        {
            TcpStream::connect(listener.local_addr().unwrap()).await.unwrap().write_all(sent).await.unwrap();
            assert!(!is_node(listener.accept().await.unwrap().0).await);
        }
    }
}
