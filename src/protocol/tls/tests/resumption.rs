use rustls::HandshakeKind::{self, Full, Resumed};

use super::ca::Selector;
use super::reload::node_with_list;
use super::*;

/// The port of a node. Its address stays, because a client files its tickets by the address.
struct TestPort {
    listener: TcpListener,
    node: Tls,
    is_for_nodes: bool,
}

impl TestPort {
    async fn api(node: &Tls) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        Self { listener, node: node.clone(), is_for_nodes: false }
    }

    /// The kind of the handshake and the client, as the node sees them. Or the fault, and whether the client was told.
    async fn visit(
        &self,
        client: &Tls,
    ) -> Result<(HandshakeKind, PeerCertificate), (CertificateFault, bool)> {
        let serve = async {
            let (node, tcp) = (&self.node, self.listener.accept().await.unwrap().0);
            let (mut stream, peer) =
                if self.is_for_nodes { node.accept_node(tcp).await? } else { node.accept(tcp).await? };
            stream.write_all(b"!").await.unwrap();
            stream.flush().await.unwrap();
            Ok((stream.get_ref().1.handshake_kind().unwrap(), peer))
        };
        let call = async {
            let tcp = TcpStream::connect(self.listener.local_addr().unwrap()).await.unwrap();
            let (mut stream, server) = client.connect(tcp, ExpectedPeer::AnyNode).await.unwrap();
            assert_eq!(server.identity, self.node.identity());
            // The ticket comes before the first byte.
            stream.read_u8().await.err().and_then(|error| TlsError::refusal_by_peer(&error))
        };
        let both = Box::pin(async { tokio::join!(serve, call) });
        let (served, told) = tokio::time::timeout(PATIENCE, both).await.expect("in time");
        served.map_err(|error| match error {
            TlsError::Peer(fault) => (fault, told.is_some()),
            other => panic!("{other}"),
        })
    }

    async fn kinds<const N: usize>(&self, client: &Tls) -> [HandshakeKind; N] {
        let mut kinds = [Full; N];
        for kind in &mut kinds {
            let (seen, peer) = self.visit(client).await.unwrap();
            assert_eq!(peer.identity, client.identity());
            *kind = seen;
        }
        kinds
    }
}

#[tokio::test]
async fn each_client_resumes_its_own_session_at_each_node() {
    let ca = TestCa::new("acme");
    let one = TestPort::api(&ca.tls(Role::Node, "1")).await;
    let two = TestPort::api(&ca.tls(Role::Node, "2")).await;
    let clients = [ca.tls(Role::Agent, "PC-0001"), ca.tls(Role::Agent, "PC-0002")];
    for expected in [Full, Resumed, Resumed] {
        for (port, client) in [&one, &two].into_iter().flat_map(|port| clients.iter().map(move |c| (port, c)))
        {
            assert_eq!(port.kinds(client).await, [expected]);
        }
    }
}

#[tokio::test]
async fn a_ticket_does_not_outlive_a_revocation() {
    let ca = TestCa::new("acme");
    let port = TestPort::api(&node_with_list(&ca).1).await;
    let (paths, issued) = ca.profile(IssueRequest::new(Role::Agent, "PC-0001"));
    let (client, other) = (Tls::load(paths).unwrap(), ca.tls(Role::Agent, "PC-0002"));
    assert_eq!(port.kinds(&other).await, [Full, Resumed]);
    assert_eq!(port.kinds(&client).await, [Full, Resumed]);
    let (_, live) = port.visit(&client).await.unwrap();

    ca.authority.revoke(&Selector::Serial(issued.record.serial)).unwrap();
    assert!(port.node.reload().unwrap());
    assert_eq!(port.visit(&client).await.unwrap_err(), (CertificateFault::Revoked, true));
    assert!(matches!(port.node.check(&live), Err(TlsError::Peer(CertificateFault::Revoked))));
    assert_eq!(port.kinds(&other).await, [Full, Resumed]);
}

#[tokio::test]
async fn a_ticket_does_not_outlive_its_certificate() {
    let (ca, now) = (TestCa::new("acme"), unix_now());
    let port = TestPort::api(&ca.tls(Role::Node, "1")).await;
    let validity = Some(Validity::Between { not_before: now - 60, not_after: now + 10 });
    let (paths, _) = ca.profile(IssueRequest { validity, ..IssueRequest::new(Role::Agent, "PC-0001") });
    let client = Tls::load(paths).unwrap();
    assert_eq!(port.kinds(&client).await, [Full, Full], "our client does not try so late");

    // Another client may try.
    let mut credentials =
        Arc::into_inner(client.shared.current.swap(port.node.shared.current.load_full())).unwrap();
    credentials.own.expires_at = u64::MAX;
    client.shared.current.store(credentials.into());
    assert_eq!(port.kinds(&client).await, [Full, Resumed]);
    while unix_now() <= now + 10 {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(matches!(port.visit(&client).await, Err((CertificateFault::Expired { .. }, _))));
    assert!(matches!(port.visit(&client).await, Err((CertificateFault::Expired { .. }, true))), "told next");
}

#[tokio::test]
async fn the_peer_port_resumes_nothing() {
    let ca = TestCa::new("acme");
    let port = TestPort { is_for_nodes: true, ..TestPort::api(&ca.tls(Role::Node, "1")).await };
    assert_eq!(port.kinds(&ca.tls(Role::Node, "2")).await, [Full, Full]);
}

#[tokio::test]
async fn loading_again_keeps_the_sessions_until_the_files_change() {
    let ca = TestCa::new("acme");
    let port = TestPort::api(&ca.tls(Role::Node, "1")).await;
    let (paths, _) = ca.profile(IssueRequest::new(Role::Agent, "PC-0001"));
    let first = Tls::load(paths.clone()).unwrap();
    assert_eq!(port.kinds(&first).await, [Full]);
    assert_eq!(port.kinds(&first.load_again(paths.clone()).unwrap()).await, [Resumed]);

    let renewed = ca.authority.renew(&Selector::Identity(first.identity()), None).unwrap();
    ca.authority.replace(paths.cert.parent().unwrap(), &renewed, FileNames::CLIENT).unwrap();
    let (kind, peer) = port.visit(&first.load_again(paths).unwrap()).await.unwrap();
    assert_eq!((kind, peer.serial), (Full, renewed.record.serial));
}
