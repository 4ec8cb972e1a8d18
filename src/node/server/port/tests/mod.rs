//! Ports on real sockets, with freshly issued certificates.

use std::sync::atomic::{AtomicUsize, Ordering};

use axum::routing::get;
use strongroom_protocol::tls::ExpectedPeer;
use strongroom_protocol::tls::testing::TestCa;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::client::TlsStream;

use super::requests::PEER_STREAM_WINDOW_BYTES;
use super::*;
use crate::grpc::CallerConnection;

mod giving_way;

/// Longer than any step of these tests takes.
const PATIENCE: Duration = Duration::from_secs(120);
/// A timeout that never ends anything here.
const NEVER: Duration = Duration::from_secs(3_600);
/// The start of an HTTP/2 connection (RFC 9113 §3.4): the preface and an empty SETTINGS frame.
const HTTP2_BEGINS: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

type Stream = TlsStream<TcpStream>;

struct TestPort {
    port: Port,
    address: SocketAddr,
}

async fn serve(access: Access, limits: PortLimits, router: Router) -> TestPort {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    TestPort {
        port: Port::serve(
            listener,
            access,
            limits,
            &ConnectionMetrics::default(),
            &Duties::default(),
            router,
        ),
        address,
    }
}

fn hello() -> Router {
    Router::new().route("/", get(async || "hello"))
}

fn limits(connections: usize) -> PortLimits {
    PortLimits { handshakes: 4, first_request: NEVER, stall: NEVER, ..PortLimits::of(connections) }
}

impl TestPort {
    async fn connect(&self, tls: &Tls) -> Stream {
        let tcp = TcpStream::connect(self.address).await.unwrap();
        tls.connect(tcp, ExpectedPeer::AnyNode).await.unwrap().0
    }

    /// A connection that was admitted: it has had an answer.
    async fn admitted(&self, tls: &Tls) -> Option<Stream> {
        let mut stream = self.connect(tls).await;
        request(&mut stream).await.then_some(stream)
    }

    fn free_slots(&self) -> usize {
        self.port.state.connections.free()
    }

    async fn wait_for(&self, what: &str, holds: impl Fn(&Self) -> bool) {
        let deadline = tokio::time::Instant::now() + PATIENCE;
        while !holds(self) {
            assert!(tokio::time::Instant::now() < deadline, "{what}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

/// Sends a request. Returns whether there was an answer.
async fn request(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> bool {
    let asking = async {
        stream.write_all(b"GET / HTTP/1.1\r\nhost: node\r\n\r\n").await?;
        let mut answer = Vec::new();
        while !answer.ends_with(b"hello") {
            if stream.read_buf(&mut answer).await? == 0 {
                return Err(std::io::ErrorKind::UnexpectedEof.into());
            }
        }
        std::io::Result::Ok(())
    };
    tokio::time::timeout(PATIENCE, asking).await.expect("an answer or an end").is_ok()
}

/// Waits until the port has closed the connection.
async fn closed(stream: &mut (impl AsyncRead + Unpin)) {
    let mut rest = Vec::new();
    // A connection that closes without a TLS close_notify is an error, but closed too.
    let read = tokio::time::timeout(PATIENCE, stream.read_to_end(&mut rest));
    let _ = read.await.expect("the connection is closed");
}

#[tokio::test]
async fn the_peer_port_closes_connections_of_clients_before_their_first_request() {
    let ca = TestCa::new("acme");
    let served = serve(Access::Nodes(ca.tls(Role::Node, "1")), limits(2), hello()).await;
    for (role, name) in [(Role::Agent, "PC-0001"), (Role::Operator, "desk"), (Role::Importer, "import")] {
        let tls = ca.tls(role, name);
        for _ in 0..3 {
            closed(&mut served.connect(&tls).await).await;
        }
    }
    assert_eq!(served.free_slots(), 2);
    let mut node = served.connect(&ca.tls(Role::Node, "2")).await;
    node.write_all(HTTP2_BEGINS).await.unwrap();
    assert_ne!(node.read_u8().await.ok(), None, "a node is answered");
}

/// The server's SETTINGS come first (RFC 9113 §3.4); 0x4 is SETTINGS_INITIAL_WINDOW_SIZE (§6.5.2).
#[tokio::test]
async fn nodes_get_a_larger_flow_control_window_than_the_default() {
    let ca = TestCa::new("acme");
    let served = serve(Access::Nodes(ca.tls(Role::Node, "1")), limits(2), hello()).await;
    let mut node = served.connect(&ca.tls(Role::Node, "2")).await;
    node.write_all(HTTP2_BEGINS).await.unwrap();
    let mut head = [0; 9];
    node.read_exact(&mut head).await.unwrap();
    assert_eq!(head[3], 4, "SETTINGS");
    let mut settings = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
    node.read_exact(&mut settings).await.unwrap();
    let mut wanted = vec![0, 4];
    wanted.extend(PEER_STREAM_WINDOW_BYTES.to_be_bytes());
    assert!(settings.chunks(6).any(|setting| setting == wanted), "{settings:?}");
}

#[tokio::test]
async fn a_connection_without_a_request_is_closed_and_frees_its_slot() {
    let ca = TestCa::new("acme");
    let limits = PortLimits { first_request: Duration::from_millis(100), ..limits(8) };
    let served = serve(Access::Clients(ca.tls(Role::Node, "1")), limits, hello()).await;
    let client = ca.tls(Role::Auditor, "desk");
    let mut active = served.admitted(&client).await.expect("admitted");
    // Nothing at all, half a preface, and an HTTP/2 connection without a request.
    for begins in [&b""[..], &HTTP2_BEGINS[..7], HTTP2_BEGINS] {
        let mut silent = served.connect(&client).await;
        silent.write_all(begins).await.unwrap();
        silent.flush().await.unwrap();
        closed(&mut silent).await;
    }
    served.wait_for("their slots are free", |served| served.free_slots() == 7).await;
    assert!(request(&mut active).await, "a connection that had a request stays open");
}

#[tokio::test]
async fn an_identity_gets_no_more_than_its_share_of_the_slots() {
    let ca = TestCa::new("acme");
    let served = serve(Access::Clients(ca.tls(Role::Node, "1")), limits(64), hello()).await;
    let (greedy, other) = (ca.tls(Role::Agent, "PC-0001"), ca.tls(Role::Agent, "PC-0002"));
    let mut held = Vec::new();
    for _ in 0..CONNECTIONS_PER_AGENT_MAX {
        held.push(served.admitted(&greedy).await.expect("within its share"));
    }
    assert!(served.admitted(&greedy).await.is_none(), "beyond its share");
    assert!(served.admitted(&other).await.is_some(), "another has a share of its own");
    drop(held.pop());
    let freed = 64 - (CONNECTIONS_PER_AGENT_MAX - 1);
    served.wait_for("the slot is free again", |served| served.free_slots() >= freed).await;
    assert!(served.admitted(&greedy).await.is_some(), "one slot is free again");
}

#[tokio::test]
async fn stalled_handshakes_take_no_slot_and_delay_others_only_until_their_timeout() {
    let ca = TestCa::new("acme");
    let tls = ca.tls(Role::Node, "1").with_handshake_timeout(Duration::from_millis(500));
    let served = serve(Access::Clients(tls), PortLimits { handshakes: 2, ..limits(4) }, hello()).await;
    let client = ca.tls(Role::Auditor, "desk");
    let mut before = served.admitted(&client).await.expect("admitted");
    let more = [served.admitted(&client).await, served.admitted(&client).await];
    assert!(more.iter().all(Option::is_some), "a handshake that is done makes room for the next");
    let mut silent = Vec::new();
    for _ in 0..4 {
        silent.push(TcpStream::connect(served.address).await.unwrap());
    }
    assert!(request(&mut before).await, "open connections are served");
    assert_eq!(served.free_slots(), 1, "a handshake holds no slot");
    assert!(served.admitted(&client).await.is_some(), "others get in when the deadline has passed");
}

#[tokio::test]
async fn finishing_answers_current_requests_and_leaves_no_task_behind() {
    let ca = TestCa::new("acme");
    let (entered, gate) = (Arc::new(AtomicUsize::new(0)), Arc::new(Semaphore::new(0)));
    let router = {
        let (entered, gate) = (entered.clone(), gate.clone());
        Router::new().route(
            "/",
            get(async move || {
                entered.fetch_add(1, Ordering::SeqCst);
                let _ = gate.acquire().await;
                "hello"
            }),
        )
    };
    let served = serve(Access::Clients(ca.tls(Role::Node, "1")), limits(8), router).await;
    let client = ca.tls(Role::Auditor, "desk");
    let (mut answered, mut idle) = (served.connect(&client).await, served.connect(&client).await);
    let asking = tokio::spawn(async move { request(&mut answered).await });
    served.wait_for("the request is in progress", |_| entered.load(Ordering::SeqCst) == 1).await;

    let finishing = served.port.finish(PATIENCE);
    let finished = async {
        closed(&mut idle).await;
        gate.add_permits(1);
        asking.await.unwrap()
    };
    let ((), was_answered) = tokio::join!(finishing, finished);
    assert!(was_answered, "a current request is answered");
    assert!(TcpStream::connect(served.address).await.is_err(), "no connection is accepted any more");
    drop(served);
    assert_eq!(Arc::strong_count(&gate), 1, "nothing is left behind");
}

#[tokio::test]
async fn cutting_does_not_wait_for_current_requests() {
    let ca = TestCa::new("acme");
    let entered = Arc::new(AtomicUsize::new(0));
    let router = {
        let entered = entered.clone();
        Router::new().route(
            "/",
            get(async move || {
                entered.fetch_add(1, Ordering::SeqCst);
                std::future::pending::<&str>().await
            }),
        )
    };
    let served = serve(Access::Clients(ca.tls(Role::Node, "1")), limits(8), router).await;
    let mut endless = served.connect(&ca.tls(Role::Auditor, "desk")).await;
    endless.write_all(b"GET / HTTP/1.1\r\nhost: node\r\n\r\n").await.unwrap();
    served.wait_for("the request is in progress", |_| entered.load(Ordering::SeqCst) == 1).await;
    tokio::time::timeout(CUT_TIMEOUT, served.port.cut()).await.expect("at once");
    closed(&mut endless).await;
    drop(served);
    assert_eq!(Arc::strong_count(&entered), 1, "nothing is left behind");
}

/// An API port that trusts `proxy`, and answers with the address of the caller.
async fn behind(ca: &TestCa, proxy: &str, first_request: Duration) -> TestPort {
    let tell =
        async |request: Request| request.extensions().get::<CallerConnection>().unwrap().address.to_string();
    let limits = PortLimits { proxies: TrustedProxies::parse(&[proxy]).unwrap(), first_request, ..limits(8) };
    serve(Access::Clients(ca.tls(Role::Node, "1")), limits, Router::new().route("/", get(tell))).await
}

#[tokio::test]
async fn only_a_trusted_proxy_names_the_client() {
    let ca = TestCa::new("acme");
    let header = "PROXY TCP4 192.0.2.7 192.0.2.1 4000 7420\r\n";
    for (proxy, header, expected) in [
        ("127.0.0.1", header, Some("192.0.2.7:4000")),
        ("127.0.0.1", "", Some("127.0.0.1:")),
        ("127.0.0.1", "PROXY UNKNOWN\r\n", Some("127.0.0.1:")),
        ("127.0.0.1", "PROXY nonsense\r\n", None),
        ("192.0.2.1", header, None),
    ] {
        let served = behind(&ca, proxy, NEVER).await;
        let mut tcp = TcpStream::connect(served.address).await.unwrap();
        tcp.write_all(header.as_bytes()).await.unwrap();
        let connected = ca.tls(Role::Auditor, "desk").connect(tcp, ExpectedPeer::AnyNode).await;
        assert_eq!(connected.is_ok(), expected.is_some(), "{proxy} {header}");
        if let (Ok((mut stream, _)), Some(expected)) = (connected, expected) {
            stream.write_all(b"GET / HTTP/1.0\r\nx-forwarded-for: 198.51.100.6\r\n\r\n").await.unwrap();
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await.unwrap();
            assert!(answer.contains(expected), "{answer}");
        }
    }
}

#[tokio::test]
async fn a_proxy_header_that_does_not_end_is_given_up() {
    let served = behind(&TestCa::new("acme"), "127.0.0.1", Duration::from_millis(50)).await;
    let mut tcp = TcpStream::connect(served.address).await.unwrap();
    tcp.write_all(b"PROXY TCP4").await.unwrap();
    tokio::time::timeout(PATIENCE, tcp.read_u8()).await.expect("the connection is closed").unwrap_err();
}
