//! Who gives way when a port is full.

use axum::body::{Body, Bytes};
use axum::routing::post;
use futures_util::stream;

use super::*;

/// A HEADERS frame with `GET https://node/` that ends stream 1 (RFC 9113 §6.2, RFC 7541 appendix A).
const HTTP2_REQUEST: &[u8] = b"\0\0\x09\x01\x05\0\0\0\x01\x82\x87\x84\x01\x04node";
const DATA: u8 = 0;
const GOAWAY: u8 = 7;

/// Limits under which every wait for a client is a stall.
fn impatient(connections: usize) -> PortLimits {
    PortLimits { stall: Duration::ZERO, ..limits(connections) }
}

/// `/` answers at once, `/slow` when `gate` lets it, `/upload` after its body, and `/endless` for ever.
fn pages(gate: &Arc<Semaphore>) -> Router {
    let gate = gate.clone();
    let slow = async move || {
        gate.acquire().await.unwrap().forget();
        "hello"
    };
    let endless = async || {
        let part = Ok::<_, std::convert::Infallible>(Bytes::from_static(&[0; 4_096]));
        Body::from_stream(stream::repeat(part))
    };
    hello()
        .route("/slow", get(slow))
        .route("/upload", post(async |_: Bytes| "hello"))
        .route("/endless", get(endless))
}

fn shut() -> Arc<Semaphore> {
    Arc::new(Semaphore::new(0))
}

impl TestPort {
    async fn sending(&self, bytes: &[u8]) -> TcpStream {
        let mut tcp = TcpStream::connect(self.address).await.unwrap();
        tcp.write_all(bytes).await.unwrap();
        tcp
    }

    /// A connection without TLS that has had an answer.
    async fn visited(&self) -> TcpStream {
        let mut tcp = self.sending(b"").await;
        assert!(request(&mut tcp).await, "a newcomer gets in");
        tcp
    }

    /// A connection whose request waits at the gate.
    async fn busy(&self, tls: &Tls) -> Stream {
        let mut stream = self.admitted(tls).await.expect("admitted");
        let idle = self.port.state.connections.in_lull();
        stream.write_all(b"GET /slow HTTP/1.1\r\nhost: node\r\n\r\n").await.unwrap();
        self.wait_for("it is busy", |served| served.port.state.connections.in_lull() < idle).await;
        stream
    }

    fn evicted(&self) -> u64 {
        self.port.state.metrics.evicted.counted(self.port.state.access.port())
    }
}

async fn answered(stream: &mut Stream) {
    let mut answer = Vec::new();
    while !answer.ends_with(b"hello") {
        let read = tokio::time::timeout(PATIENCE, stream.read_buf(&mut answer)).await.expect("an answer");
        assert_ne!(read.unwrap(), 0, "the connection is open");
    }
}

/// The payload of the next HTTP/2 frame of that `kind`.
async fn frame(stream: &mut Stream, kind: u8) -> Vec<u8> {
    loop {
        let mut head = [0; 9];
        tokio::time::timeout(PATIENCE, stream.read_exact(&mut head)).await.expect("a frame").unwrap();
        let mut payload = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
        stream.read_exact(&mut payload).await.unwrap();
        if head[3] == kind {
            return payload;
        }
    }
}

#[tokio::test]
async fn the_connection_that_is_idle_longest_gives_way() {
    let served = serve(Access::Anyone, limits(2), hello()).await;
    let (mut first, mut second) = (served.visited().await, served.visited().await);
    assert!(request(&mut first).await);
    let _third = served.visited().await;
    closed(&mut second).await;
    assert!(request(&mut first).await);
    assert_eq!(served.evicted(), 1);
}

#[tokio::test]
async fn a_crowd_that_keeps_its_connections_holds_no_more_sockets_than_places() {
    let served = serve(Access::Anyone, limits(4), hello()).await;
    let mut crowd = Vec::new();
    for _ in 0..50 {
        crowd.push(served.visited().await);
    }
    for early in &mut crowd[..46] {
        closed(early).await;
    }
    assert_eq!(served.evicted(), 46);
    // Of the sockets for handshakes, one is kept for the next connection.
    let unused = LEAVING_MAX + served.port.state.limits.handshakes - 1;
    served.wait_for("4 are open", |served| served.port.state.sockets.available_permits() == unused).await;
}

#[tokio::test]
async fn connections_that_stall_before_or_in_the_handshake_give_way() {
    let ca = TestCa::new("acme");
    let node = ca.tls(Role::Node, "1").with_handshake_timeout(NEVER);
    // Nothing, and the start of a ClientHello.
    for begins in [&b""[..], &b"\x16\x03\x01\x02\x00\x01"[..]] {
        for access in [Access::Clients(node.clone()), Access::Nodes(node.clone())] {
            let served = serve(access, PortLimits { handshakes: 2, ..impatient(2) }, hello()).await;
            let mut stalled = Vec::new();
            for _ in 0..5 {
                stalled.push(served.sending(begins).await);
            }
            let mut newcomer = served.connect(&ca.tls(Role::Node, "2")).await;
            newcomer.write_all(&[HTTP2_BEGINS, HTTP2_REQUEST].concat()).await.unwrap();
            assert_eq!(frame(&mut newcomer, DATA).await, b"hello");
            for early in &mut stalled[..4] {
                closed(early).await;
            }
            assert_eq!(served.evicted(), 4);
        }
    }
}

#[tokio::test]
async fn no_handshake_begins_for_a_client_that_has_left_and_a_stalled_one_gives_up_its_turn() {
    let ca = TestCa::new("acme");
    let node = ca.tls(Role::Node, "1").with_handshake_timeout(NEVER);
    let served = serve(Access::Clients(node), PortLimits { starts: 1, ..limits(4) }, hello()).await;
    let _stalled = served.sending(b"\x16\x03\x01\x02\x00\x01").await;
    served.wait_for("it has the turn", |served| served.port.state.starts.free() == 0).await;
    // A handshake would answer this with an alert.
    let mut gone = std::net::TcpStream::connect(served.address).unwrap();
    io::Write::write_all(&mut gone, b"no handshake").unwrap();
    gone.shutdown(std::net::Shutdown::Write).unwrap();
    gone.set_nonblocking(true).unwrap();
    let answer = TcpStream::from_std(gone).unwrap().read_u8().await;
    assert!(answer.is_err(), "{answer:?}");
    assert!(served.admitted(&ca.tls(Role::Auditor, "desk")).await.is_some());
}

#[tokio::test]
async fn the_handshake_of_the_desk_needs_no_turn() {
    let ca = TestCa::new("acme");
    let access = Access::Clients(ca.tls(Role::Node, "1"));
    let served = serve(access, PortLimits { starts: 0, ..limits(4) }, hello()).await;
    let (device, desk) = (ca.tls(Role::Agent, "PC-1"), ca.tls(Role::Helpdesk, "ada"));
    tokio::select! {
        biased;
        _ = served.admitted(&device) => panic!("a device has had no turn"),
        admitted = served.admitted(&desk) => assert!(admitted.is_some()),
    }
}

#[tokio::test]
async fn a_connection_that_stalls_in_a_head_a_body_or_an_answer_gives_way() {
    for (begins, is_answered) in [
        ("", false),
        ("GET / HTTP/1.1\r\nhost: no", false),
        ("POST /upload HTTP/1.1\r\nhost: node\r\nexpect: 100-continue\r\ncontent-length: 9\r\n\r\n", true),
        ("GET /endless HTTP/1.1\r\nhost: node\r\n\r\n", true),
    ] {
        let served = serve(Access::Anyone, impatient(1), pages(&shut())).await;
        let mut stalled = served.sending(begins.as_bytes()).await;
        if is_answered {
            stalled.read_u8().await.unwrap();
        }
        served.wait_for("it has the place", |served| served.free_slots() == 0).await;
        let _newcomer = served.visited().await;
        closed(&mut stalled).await;
        assert_eq!(served.evicted(), 1, "{begins}");
    }
}

#[tokio::test]
async fn a_client_that_is_only_slow_keeps_its_place() {
    let served = serve(Access::Anyone, limits(1), hello()).await;
    let mut slow = served.sending(b"").await;
    served.wait_for("it has the place", |served| served.free_slots() == 0).await;
    let mut newcomer = served.sending(b"").await;
    served.wait_for("the newcomer queues", |served| served.port.state.connections.queued() == 1).await;
    assert!(request(&mut slow).await);
    assert!(request(&mut newcomer).await);
}

#[tokio::test]
async fn a_busy_connection_survives_and_staff_get_its_place_before_devices() {
    let (ca, gate) = (TestCa::new("acme"), shut());
    let served = serve(Access::Clients(ca.tls(Role::Node, "1")), limits(1), pages(&gate)).await;
    let queued = |served: &TestPort| served.port.state.connections.queued();
    let mut busy = served.busy(&ca.tls(Role::Agent, "PC-0001")).await;
    let mut device = served.connect(&ca.tls(Role::Agent, "PC-0002")).await;
    served.wait_for("the device queues", |served| queued(served) == 1).await;
    let mut desk = served.connect(&ca.tls(Role::Helpdesk, "desk")).await;
    served.wait_for("the desk queues", |served| queued(served) == 2).await;
    assert_eq!(served.evicted(), 0);

    gate.add_permits(1);
    answered(&mut busy).await;
    assert!(request(&mut desk).await);
    assert_eq!(queued(&served), 1, "the device still waits");
    drop(desk);
    assert!(request(&mut device).await);
}

#[tokio::test]
async fn a_busy_connection_survives_however_long_it_takes() {
    let (ca, gate) = (TestCa::new("acme"), shut());
    let served = serve(Access::Clients(ca.tls(Role::Node, "1")), impatient(2), pages(&gate)).await;
    let mut busy = served.busy(&ca.tls(Role::Agent, "PC-0001")).await;
    let (desk, mut kept) = (ca.tls(Role::Helpdesk, "desk"), Vec::new());
    for _ in 0..3 {
        kept.push(served.admitted(&desk).await.expect("admitted"));
    }
    gate.add_permits(1);
    answered(&mut busy).await;
    assert!(request(&mut busy).await);
}

#[tokio::test]
async fn staff_and_members_stay_while_a_device_can_go() {
    let ca = TestCa::new("acme");
    let served = serve(Access::Clients(ca.tls(Role::Node, "1")), impatient(3), hello()).await;
    let mut desk = served.admitted(&ca.tls(Role::Helpdesk, "desk")).await.expect("admitted");
    let mut member = served.admitted(&ca.tls(Role::Node, "2")).await.expect("admitted");
    let (device, mut kept) = (ca.tls(Role::Agent, "PC-0001"), Vec::new());
    for _ in 0..4 {
        kept.push(served.admitted(&device).await.expect("admitted"));
    }
    assert_eq!(served.evicted(), 3);
    assert!(request(&mut desk).await && request(&mut member).await);
}

#[tokio::test]
async fn beyond_its_share_an_identity_displaces_only_itself() {
    let ca = TestCa::new("acme");
    let served = serve(Access::Clients(ca.tls(Role::Node, "1")), impatient(64), hello()).await;
    let mut other = served.admitted(&ca.tls(Role::Agent, "PC-0002")).await.expect("admitted");
    let (greedy, mut kept) = (ca.tls(Role::Agent, "PC-0001"), Vec::new());
    for _ in 0..=CONNECTIONS_PER_AGENT_MAX {
        kept.push(served.admitted(&greedy).await.expect("admitted"));
    }
    closed(&mut kept[0]).await;
    assert!(request(&mut other).await);
}

#[tokio::test]
async fn an_idle_grpc_client_is_told_to_go_and_is_closed_if_it_does_not() {
    let ca = TestCa::new("acme");
    let served = serve(Access::Clients(ca.tls(Role::Node, "1")), limits(1), hello()).await;
    let mut idle = served.connect(&ca.tls(Role::Agent, "PC-0001")).await;
    idle.write_all(&[HTTP2_BEGINS, HTTP2_REQUEST].concat()).await.unwrap();
    assert_eq!(frame(&mut idle, DATA).await, b"hello");
    let _desk = served.admitted(&ca.tls(Role::Helpdesk, "desk")).await.expect("admitted");
    assert_eq!(frame(&mut idle, GOAWAY).await[4..8], [0; 4], "NO_ERROR");
    closed(&mut idle).await;
}
