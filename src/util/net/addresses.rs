//! Connects to whichever address of a name answers first, as RFC 8305 describes.
//!
//! An address may be silent: a firewall passes only IPv4, or round-robin DNS lists a host that is down. Waiting for it
//! would use up the caller's time limit, so the next attempt starts beside it.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::net::TcpStream;
use tokio::time::sleep;

/// The longest head start of an attempt over the next one.
const HEAD_START_MAX: Duration = Duration::from_millis(250);
/// All attempts start within this time, which is half of the shortest limit that callers have for connecting.
const ALL_STARTED_WITHIN: Duration = Duration::from_secs(1);

/// The socket addresses of one name, in the order in which to try them.
#[derive(Debug, Clone)]
pub struct Addresses(Vec<SocketAddr>);

impl Addresses {
    /// Alternates between IPv6 and IPv4, because often a whole family is blocked. Otherwise keeps the resolver's order.
    pub(super) fn new(found: Vec<SocketAddr>) -> Self {
        let mut counts = [0, 0];
        let mut ranked = Vec::from_iter(found.into_iter().map(|address| {
            let count = &mut counts[usize::from(address.is_ipv6())];
            *count += 1;
            (*count, address)
        }));
        ranked.sort_by_key(|(rank, _)| *rank);
        Self(ranked.into_iter().map(|(_, address)| address).collect())
    }

    /// Returns the first connection that succeeds, and abandons the other attempts. The caller limits the time.
    ///
    /// # Errors
    /// The error of the last attempt, once all have failed.
    pub async fn connect(&self) -> io::Result<TcpStream> {
        let count = u32::try_from(self.0.len()).unwrap_or(u32::MAX);
        let head_start = HEAD_START_MAX.min(ALL_STARTED_WITHIN / count.max(1));
        let (mut waiting, mut attempts) = (self.0.iter().copied(), FuturesUnordered::new());
        let mut last_error = io::ErrorKind::AddrNotAvailable.into();
        loop {
            attempts.extend(waiting.next().map(TcpStream::connect));
            tokio::select! {
                ended = attempts.next() => match ended {
                    Some(Ok(stream)) => return Ok(stream),
                    Some(Err(error)) => last_error = error,
                    None => return Err(last_error),
                },
                () = sleep(head_start), if waiting.len() > 0 => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;
    use tokio::time::timeout;

    use super::*;

    /// Shorter than the two minutes after which Linux gives up on a silent address.
    const SOON: Duration = Duration::from_secs(60);

    /// A port that is bound and refuses connections.
    fn refusing() -> TcpSocket {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        socket
    }

    /// Linux drops the packets for a port whose queue of connections is full.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn silent_and_refusing_addresses_do_not_hide_one_that_answers() {
        let (silent, refusing, working) =
            (refusing().listen(0).unwrap(), refusing(), refusing().listen(8).unwrap());
        let [silent_at, working_at] = [&silent, &working].map(|port| port.local_addr().unwrap());
        let mut queued = Vec::new();
        while let Ok(stream) = timeout(HEAD_START_MAX, TcpStream::connect(silent_at)).await {
            queued.push(stream.unwrap());
        }
        let found = [vec![silent_at, refusing.local_addr().unwrap()], vec![silent_at; 20], vec![working_at]];
        let stream =
            timeout(SOON, Addresses::new(found.concat()).connect()).await.expect("it is not held up");
        assert_eq!(stream.unwrap().peer_addr().unwrap(), working_at);
    }

    #[tokio::test]
    async fn if_all_addresses_refuse_the_error_says_so() {
        let ports = [refusing(), refusing()];
        let found = Addresses::new(ports.iter().map(|port| port.local_addr().unwrap()).collect());
        let refused = timeout(SOON, found.connect()).await.expect("it ends").unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    }

    #[test]
    fn the_families_alternate_and_keep_their_order() {
        let parsed = |all: [&str; 5]| all.map(|address| address.parse::<SocketAddr>().unwrap()).to_vec();
        let found = parsed(["[::3]:1", "[::2]:1", "[::1]:1", "127.0.0.2:1", "127.0.0.1:1"]);
        let ordered = parsed(["[::3]:1", "127.0.0.2:1", "[::2]:1", "127.0.0.1:1", "[::1]:1"]);
        assert_eq!(Addresses::new(found).0, ordered);
    }
}
