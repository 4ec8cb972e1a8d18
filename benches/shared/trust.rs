//! Certificates for the other systems, from a CA like those of our clusters: the same kind of keys, and the
//! same TLS 1.3 on the client's side.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use hyper_util::rt::TokioIo;
use strongroom_protocol::tls::ca::{Authority, FileNames, IssueRequest, Issued};
use strongroom_protocol::tls::{ExpectedPeer, Tls, TlsPaths};
use strongroom_util::error::chain;
use strongroom_values::ids::Role;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint, Uri};

/// The name of the clients.
pub const CLIENT: &str = "bench";

/// A CA, with the certificates of a server and a client. Servers also use theirs towards each other.
pub struct Trust {
    authority: Authority,
    server: Issued,
    client: Issued,
    dir: TempDir,
}

impl Trust {
    pub fn new(dir: TempDir) -> Self {
        let cluster = CLIENT.parse().expect("a cluster name");
        let authority = Authority::create(&dir.path().join("ca"), cluster, None).expect("a CA");
        let mut server = IssueRequest::new(Role::Node, "1");
        server.ips.push(IpAddr::V4(Ipv4Addr::LOCALHOST));
        let server = authority.issue(server).expect("a certificate");
        let client = authority.issue(IssueRequest::new(Role::Importer, CLIENT)).expect("a certificate");
        let trust = Self { authority, server, client, dir };
        trust.write(&trust.dir.path().join("files"));
        trust
    }

    /// Writes `ca.crt`, `node.crt` and `node.key`, and `client.crt` and `client.key` to `dir`.
    pub fn write(&self, dir: &Path) {
        for (issued, names) in [(&self.server, FileNames::NODE), (&self.client, FileNames::CLIENT)] {
            self.authority.replace(dir, issued, names).expect("files");
        }
    }

    /// The credentials of the client or the server in this process.
    pub fn tls(&self, names: FileNames) -> Tls {
        Tls::load(self.paths(names)).expect("credentials")
    }

    /// The files of those credentials.
    pub fn paths(&self, names: FileNames) -> TlsPaths {
        TlsPaths::in_directory(&self.dir.path().join("files"), names)
    }
}

/// A connection to `address` without Nagle's algorithm, which would delay small requests.
pub async fn tcp(address: &str) -> std::io::Result<TcpStream> {
    let tcp = TcpStream::connect(address).await?;
    tcp.set_nodelay(true)?;
    Ok(tcp)
}

/// HTTP/2 over TLS to `address`, like our own client's.
pub async fn channel(tls: &Tls, address: &str) -> Result<Channel, String> {
    let (tls, address) = (tls.clone(), address.to_owned());
    let connector = tower::service_fn(move |_: Uri| {
        let (tls, address) = (tls.clone(), address.clone());
        async move {
            let tcp = tcp(&address).await?;
            let (stream, _) = tls.connect(tcp, ExpectedPeer::AnyNode).await.map_err(std::io::Error::other)?;
            Ok::<_, std::io::Error>(TokioIo::new(stream))
        }
    });
    let endpoint = Endpoint::from_static("http://node.test");
    endpoint.connect_with_connector(connector).await.map_err(|error| chain(&error))
}
