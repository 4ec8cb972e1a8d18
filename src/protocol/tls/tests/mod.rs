//! Handshakes over real connections on loopback, with certificates made on the spot.

mod cluster;
mod company;
mod computers;
mod files;
mod handshake;
mod lists;
mod outbound;
mod reload;
mod resumption;
mod roots;

use std::path::Path;
use std::time::Duration;

use strongroom_values::ids::Role;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};

use super::ca::{FileNames, IssueRequest, Issued, Validity};
use super::testing::TestCa;
use super::*;

/// Longer than any of these steps takes. A test fails if it waits longer.
const PATIENCE: Duration = Duration::from_secs(20);

/// The result of a connection at both ends.
struct Handshake {
    server: Result<PeerCertificate, TlsError>,
    client: Result<(client::TlsStream<TcpStream>, PeerCertificate), TlsError>,
    /// The error of the client's first read, if its handshake was done.
    first_read: Option<std::io::Error>,
}

impl Handshake {
    /// The server's verdict on the client.
    fn server_fault(self) -> CertificateFault {
        match self.server {
            Err(TlsError::Peer(fault)) => fault,
            other => panic!("the server should have refused the client's certificate: {other:?}"),
        }
    }

    /// The message that a refused client gets.
    fn told(&self) -> String {
        let error = self.first_read.as_ref().expect("the client's first read fails");
        TlsError::refusal_by_peer(error).unwrap_or_else(|| panic!("not recognised as a refusal: {error:?}"))
    }
}

/// Connects over loopback. The client sends at once, as HTTP/2 does, and then reads.
async fn connect(server: &Tls, client: &Tls, expected: ExpectedPeer) -> Handshake {
    let (at_server, at_client) = loopback().await;
    let serve = async {
        let (stream, peer) = server.accept(at_server).await?;
        drop(stream);
        Ok(peer)
    };
    let call = async {
        let (mut stream, peer) = match client.connect(at_client, expected).await {
            Ok(connected) => connected,
            Err(error) => return (Err(error), None),
        };
        let sent = stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
        let flushed = match sent {
            Ok(()) => stream.flush().await,
            failed => failed,
        };
        let read = match flushed {
            Ok(()) => stream.read_u8().await.map(drop),
            failed => failed,
        };
        // After a refusal the server waits until the client hangs up.
        stream.get_mut().0.shutdown().await.ok();
        (Ok((stream, peer)), read.err())
    };
    let both = Box::pin(async { tokio::join!(serve, call) });
    let (server, (client, first_read)) = tokio::time::timeout(PATIENCE, both).await.expect("in time");
    Handshake { server, client, first_read }
}

async fn loopback() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap());
    let (accepted, connected) = tokio::join!(listener.accept(), client);
    (accepted.unwrap().0, connected.unwrap())
}

/// How many problems of these credentials contain `words`.
fn problems_with(tls: &Tls, words: &str) -> usize {
    tls.problems().iter().filter(|problem| problem.text.contains(words)).count()
}

fn write(path: &Path, content: &[u8]) {
    std::fs::write(path, content).unwrap();
}
