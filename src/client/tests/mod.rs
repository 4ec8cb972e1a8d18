//! The client against nodes of our own making: real connections and certificates, answers by script.

use strongroom_protocol::tls::RevocationFile;
use strongroom_protocol::tls::ca::{IssueRequest, Selector};
use strongroom_protocol::tls::testing::TestCa;
use strongroom_values::ids::Role;
use strongroom_values::secrets::SecretKind;
use tokio::net::TcpListener;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tonic::service::Routes;

use self::scripted::{NodeScript, ScriptedNode, serve_routes};
use super::*;

mod scripted;

const CLUSTER: &str = "test";

/// Methods that a test does not need, as `async_trait` would expand them.
macro_rules! unused_methods {
    ($($method:ident($request:ident) -> $response:ident;)+) => { $(
        fn $method<'life0, 'async_trait>(
            &'life0 self,
            _: tonic::Request<strongroom_protocol::proto::$request>,
        ) -> std::pin::Pin<
            Box<
                dyn Future<Output = Result<tonic::Response<strongroom_protocol::proto::$response>, tonic::Status>>
                    + Send
                    + 'async_trait,
            >,
        >
        where
            'life0: 'async_trait,
            Self: 'async_trait,
        {
            Box::pin(async { Err(tonic::Status::unimplemented("not needed here")) })
        }
    )+ };
}
pub(super) use unused_methods;

fn client(ca: &TestCa, endpoints: &[&ScriptedNode]) -> Client {
    client_with(ca, endpoints, in_order(CALL_TIMEOUT))
}

fn client_with(ca: &TestCa, endpoints: &[&ScriptedNode], options: ClientOptions) -> Client {
    let endpoints = endpoints.iter().map(|node| node.address.to_string().parse().unwrap()).collect();
    Client::new(endpoints, ca.tls(Role::Importer, "import"), options).unwrap()
}

/// A client in `role`, and the node that serves `routes` to it until it is dropped.
pub(super) async fn client_of(
    routes: Routes,
    role: Role,
    timeout: Duration,
) -> (Client, AbortOnDropHandle<()>) {
    let ca = TestCa::new(CLUSTER);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoints = vec![listener.local_addr().unwrap().to_string().parse().unwrap()];
    let node = tokio::spawn(serve_routes(listener, ca.tls(Role::Node, "1"), routes));
    let client = Client::new(endpoints, ca.tls(role, "caller"), in_order(timeout)).unwrap();
    (client, AbortOnDropHandle::new(node))
}

fn in_order(timeout: Duration) -> ClientOptions {
    ClientOptions { zone: None, timeout, preference: Preference::AsGiven }
}

fn deposit() -> Deposit {
    Deposit {
        machine: "PC-0001".parse().unwrap(),
        volume: "C:".parse().unwrap(),
        kind: SecretKind::Generic,
        key_id: None,
        secret: Secret::from("not shown".to_owned()),
        package: None,
        user: None,
        pending: false,
    }
}

#[tokio::test]
async fn a_busy_node_is_not_asked_again_before_the_time_that_it_names() {
    let ca = TestCa::new(CLUSTER);
    let mut shed = Status::resource_exhausted("busy");
    shed.metadata_mut().insert(strongroom_protocol::metadata::RETRY_AFTER_KEY, "60".parse().unwrap());
    let busy = ScriptedNode::start(ca.tls(Role::Node, "1"), vec![shed.clone(), shed]).await;
    // A minute is more than the call has.
    let error = client(&ca, &[&busy]).escrow(&deposit()).await.unwrap_err();
    assert!(matches!(error, ClientError::Unavailable { rounds: 1, reached: true, .. }), "{error:?}");
    assert_eq!(busy.seen().len(), 1);

    let good = ScriptedNode::start(ca.tls(Role::Node, "2"), vec![]).await;
    client(&ca, &[&busy, &good]).escrow(&deposit()).await.expect("another node is asked at once");
}

#[tokio::test]
async fn a_call_falls_over_to_the_next_endpoint_with_the_same_request_id() {
    let ca = TestCa::new(CLUSTER);
    let gone = ScriptedNode::gone().await;
    let busy = ScriptedNode::start(ca.tls(Role::Node, "1"), vec![Status::unavailable("no quorum")]).await;
    let good = ScriptedNode::start(ca.tls(Role::Node, "2"), vec![]).await;
    let client = client(&ca, &[&gone, &busy, &good]);
    let receipt = client.escrow(&deposit()).await.unwrap();
    assert_eq!(receipt.machine.as_str(), "PC-0001");
    assert_eq!(busy.seen(), good.seen());

    // Failed endpoints rank last now: the next call goes straight to the good one.
    client.escrow(&deposit()).await.unwrap();
    assert_eq!((busy.seen().len(), good.seen().len()), (1, 2));
    assert_ne!(good.seen()[0], good.seen()[1], "another call is another request");
}

#[tokio::test]
async fn a_client_keeps_no_connection_to_an_endpoint_that_it_has_only_compared() {
    let ca = TestCa::new(CLUSTER);
    let used = ScriptedNode::start(ca.tls(Role::Node, "1"), vec![]).await;
    let spare = ScriptedNode::start(ca.tls(Role::Node, "2"), vec![]).await;
    let (ended, has_ended) = tokio::sync::oneshot::channel();
    let relay = ScriptedNode::run("127.0.0.1:0", NodeScript::default(), async move |listener| {
        let (mut caller, _) = listener.accept().await.unwrap();
        let mut node = tokio::net::TcpStream::connect(spare.address).await.unwrap();
        drop(tokio::io::copy_bidirectional(&mut caller, &mut node).await);
        ended.send(spare.seen()).unwrap();
    })
    .await;
    let client = client(&ca, &[&used, &relay]);
    client.escrow(&deposit()).await.unwrap();
    assert!(tokio::time::timeout(CALL_TIMEOUT, has_ended).await.unwrap().unwrap().is_empty());
    client.escrow(&deposit()).await.unwrap();
    assert_eq!(used.seen().len(), 2);
}

#[tokio::test]
async fn a_temporary_answer_is_asked_again_until_it_is_another() {
    let ca = TestCa::new(CLUSTER);
    let answers = vec![Status::unavailable("electing"), Status::deadline_exceeded("electing")];
    let node = ScriptedNode::start(ca.tls(Role::Node, "1"), answers).await;
    client(&ca, &[&node]).escrow(&deposit()).await.unwrap();
    let seen = node.seen();
    assert_eq!(seen.len(), 3);
    assert!(seen.iter().all(|id| id == &seen[0]), "one call has one request id");
}

/// A Kubernetes Service or a load balancer chooses a node for each connection.
#[tokio::test]
async fn behind_one_address_another_node_is_asked_if_the_first_does_not_serve() {
    let ca = TestCa::new(CLUSTER);
    let waits =
        ScriptedNode::start(ca.tls(Role::Node, "1"), vec![Status::unavailable("no cluster yet"); 99]).await;
    let serves = ScriptedNode::start(ca.tls(Role::Node, "2"), vec![]).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string().parse().unwrap();
    let behind = [waits.address, serves.address];
    tokio::spawn(async move {
        for node in behind.into_iter().cycle() {
            let (mut caller, _) = listener.accept().await.unwrap();
            let mut node = tokio::net::TcpStream::connect(node).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut caller, &mut node).await });
        }
    });
    let client =
        Client::new(vec![address], ca.tls(Role::Importer, "import"), in_order(CALL_TIMEOUT)).unwrap();
    client.escrow(&deposit()).await.unwrap();
    assert_eq!((waits.seen().len(), serves.seen().len()), (1, 1));
}

#[tokio::test]
async fn a_client_that_waits_for_its_turn_needs_one_connection_to_a_slow_node() {
    let ca = TestCa::new(CLUSTER);
    let (gone, node) =
        (ScriptedNode::gone().await, ScriptedNode::start(ca.tls(Role::Node, "1"), vec![]).await);
    let line = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoints = [gone.address, line.local_addr().unwrap()].map(|own| own.to_string().parse().unwrap());
    let behind = node.address;
    tokio::spawn(async move {
        let (mut caller, _) = line.accept().await.unwrap();
        drop(line);
        tokio::time::sleep(connection::CONNECT_TIMEOUT + Duration::from_millis(200)).await;
        let mut node = tokio::net::TcpStream::connect(behind).await.unwrap();
        tokio::io::copy_bidirectional(&mut caller, &mut node).await
    });
    let client =
        Client::new(endpoints.into(), ca.tls(Role::Importer, "import"), in_order(CALL_TIMEOUT)).unwrap();
    client.wait_for_turn().await;
    client.escrow(&deposit()).await.unwrap();
    assert_eq!(node.seen().len(), 1);
}

#[tokio::test]
async fn the_largest_answer_to_a_lookup_is_taken() {
    let ca = TestCa::new(CLUSTER);
    let node = ScriptedNode::start(ca.tls(Role::Node, "1"), vec![]).await;
    let found = client(&ca, &[&node]).find(&proto::FindRequest::default()).await;
    assert_eq!(found.unwrap().keys.len(), scripted::FOUND_KEYS);
}

#[tokio::test]
async fn a_definite_answer_is_never_asked_for_twice() {
    let ca = TestCa::new(CLUSTER);
    let other = ScriptedNode::start(ca.tls(Role::Node, "2"), vec![]).await;
    for answer in [
        Status::invalid_argument("x"),
        Status::not_found("x"),
        Status::permission_denied("x"),
        Status::already_exists("x"),
        Status::failed_precondition("x"),
    ] {
        let node = ScriptedNode::start(ca.tls(Role::Node, "1"), vec![answer.clone()]).await;
        let error = client(&ca, &[&node, &other]).escrow(&deposit()).await.unwrap_err();
        assert_eq!(error.to_string(), "x", "{answer}");
        assert_eq!((node.seen().len(), other.seen().len()), (1, 0), "{answer}");
    }
}

#[tokio::test]
async fn a_failure_is_the_answer_only_if_all_nodes_fail() {
    let ca = TestCa::new(CLUSTER);
    let failing =
        async |id| ScriptedNode::start(ca.tls(Role::Node, id), vec![Status::internal("damaged"); 9]).await;
    let (damaged, other) = (failing("1").await, failing("2").await);
    let good = ScriptedNode::start(ca.tls(Role::Node, "3"), vec![]).await;
    client(&ca, &[&damaged, &good]).escrow(&deposit()).await.unwrap();
    assert_eq!(damaged.seen(), good.seen(), "the same request");

    let error = client(&ca, &[&damaged, &other]).escrow(&deposit()).await.unwrap_err();
    assert!(matches!(error, ClientError::Failed(_)), "{error}");
    assert_eq!((damaged.seen().len(), other.seen().len()), (2, 1), "waiting does not help");

    let gone = ScriptedNode::gone().await;
    let client = client_with(&ca, &[&damaged, &gone], in_order(Duration::from_secs(1)));
    let error = client.escrow(&deposit()).await.unwrap_err();
    assert!(matches!(error, ClientError::Unavailable { .. }), "the other may have it: {error}");
    assert!(error.to_string().contains("damaged"), "{error}");
}

#[tokio::test]
async fn a_refusal_without_a_quorum_counts_only_if_no_other_node_answers() {
    let ca = TestCa::new(CLUSTER);
    let mut degraded = Status::not_found("x");
    degraded.metadata_mut().insert(strongroom_protocol::metadata::DEGRADED_KEY, "true".parse().unwrap());
    let alone = ScriptedNode::start(ca.tls(Role::Node, "1"), vec![degraded.clone(), degraded]).await;
    let good = ScriptedNode::start(ca.tls(Role::Node, "2"), vec![]).await;
    client(&ca, &[&alone, &good]).escrow(&deposit()).await.unwrap();
    assert_eq!(alone.seen(), good.seen(), "the same request");

    let gone = ScriptedNode::gone().await;
    let client = client(&ca, &[&alone, &gone]);
    let error = client.escrow(&deposit()).await.unwrap_err();
    assert!(matches!(error, ClientError::NotFound(_)), "{error}");
    assert_eq!(alone.seen().len(), 2, "waiting does not help");
}

#[tokio::test]
async fn without_an_answer_a_call_ends_within_its_time() {
    let ca = TestCa::new(CLUSTER);
    let (gone, silent) = (ScriptedNode::gone().await, ScriptedNode::silent().await);
    let timeout = Duration::from_secs(1);
    let started = Instant::now();
    let options = ClientOptions { timeout, ..ClientOptions::default() };
    let error = client_with(&ca, &[&gone, &silent], options).escrow(&deposit()).await.unwrap_err();
    let took = started.elapsed();
    assert!(took < 60 * timeout, "{took:?}");
    let ClientError::Unavailable { troubles, .. } = &error else { panic!("{error}") };
    assert_eq!(troubles.len(), 2, "{error}");
}

#[tokio::test]
async fn a_node_that_hangs_costs_a_call_one_attempt() {
    let ca = TestCa::new(CLUSTER);
    let silent = ScriptedNode::silent().await;
    let good = ScriptedNode::start(ca.tls(Role::Node, "1"), vec![]).await;
    client(&ca, &[&silent, &good]).escrow(&deposit()).await.unwrap();
    assert_eq!(good.seen().len(), 1);
}

#[tokio::test]
async fn the_status_of_a_node_without_a_cluster_is_used_only_if_no_other_node_answers() {
    let ca = TestCa::new(CLUSTER);
    let outsider = ScriptedNode::start(ca.tls(Role::Node, "1"), vec![]).await;
    let member = ScriptedNode::start(ca.tls(Role::Node, "2"), vec![]).await;
    member.script.members.lock().unwrap().push(proto::NodeStatus::default());
    let status = client(&ca, &[&outsider, &member]).status().await.unwrap();
    assert_eq!(status.cluster, CLUSTER);

    let gone = ScriptedNode::gone().await;
    let status =
        client_with(&ca, &[&gone, &outsider], in_order(Duration::from_secs(1))).status().await.unwrap();
    assert!(status.cluster.is_empty() && status.answered_by == 1);
}

#[tokio::test]
async fn a_client_asks_the_node_of_its_own_zone() {
    let ca = TestCa::new(CLUSTER);
    let nodes = [
        ScriptedNode::start(ca.tls(Role::Node, "1"), vec![]).await,
        ScriptedNode::start(ca.tls(Role::Node, "2"), vec![]).await,
    ];
    let zones = ["east", "west"];
    let member = |(node, zone): (&ScriptedNode, &str)| proto::NodeStatus {
        api_address: node.address.to_string(),
        zone: zone.into(),
        ..Default::default()
    };
    let members: Vec<_> = nodes.iter().zip(zones).map(member).collect();
    nodes.iter().for_each(|node| *node.script.members.lock().unwrap() = members.clone());
    for (own, zone) in nodes.iter().zip(zones) {
        let before = own.seen().len();
        let options = ClientOptions { zone: Some(zone.into()), ..ClientOptions::default() };
        let client = client_with(&ca, &[&nodes[0], &nodes[1]], options);
        for _ in 0..3 {
            client.escrow(&deposit()).await.unwrap();
        }
        assert_eq!(own.seen().len(), before + 3, "{zone}");
    }
}

#[tokio::test]
async fn a_lost_connection_is_made_anew() {
    let ca = TestCa::new(CLUSTER);
    let first = ScriptedNode::start(ca.tls(Role::Node, "1"), vec![]).await;
    let client = client(&ca, &[&first]);
    client.escrow(&deposit()).await.unwrap();
    first.stop().await;
    let again = ScriptedNode::start_at(ca.tls(Role::Node, "1"), vec![], &first.address.to_string()).await;
    client.escrow(&deposit()).await.unwrap();
    assert_eq!(again.seen().len(), 1);
}

#[tokio::test]
async fn a_refused_certificate_is_told_apart_from_a_node_that_is_away() {
    let ca = TestCa::new(CLUSTER);
    let (paths, issued) = ca.profile(IssueRequest::new(Role::Importer, "leaver"));
    ca.authority.revoke(&Selector::Serial(issued.record.serial)).unwrap();
    let (mut node, _) = ca.profile(IssueRequest::new(Role::Node, "1"));
    node.crl = RevocationFile::Required(ca.authority.revocation_list_path());
    let node = ScriptedNode::start(Tls::load(node).unwrap(), vec![]).await;
    let endpoints = vec![node.address.to_string().parse().unwrap()];
    let patient = 20 * CALL_TIMEOUT;
    let client = Client::new(endpoints, Tls::load(paths).unwrap(), in_order(patient)).unwrap();
    let started = Instant::now();
    let error = client.escrow(&deposit()).await.unwrap_err();
    assert!(matches!(error, ClientError::Refused { .. }), "{error}");
    let revoked = ": the server refused this client's certificate: it is revoked. Ask a Strongroom \
                   administrator for a new invitation, enrolment key or certificate";
    assert!(error.to_string().ends_with(revoked), "{error}");
    assert!(started.elapsed() < patient / 2, "a refusal is not waited out");
}

#[tokio::test]
async fn a_membership_change_whose_node_goes_away_is_to_be_asked_for_again() {
    let ca = TestCa::new(CLUSTER);
    let node = ScriptedNode::start(ca.tls(Role::Node, "1"), vec![]).await;
    let client = client(&ca, &[&node]);
    let mut change = client.change_membership(&proto::MembershipChange::default()).await.unwrap();
    drop(node);
    let error = change.next().await.unwrap_err();
    assert!(matches!(error, ClientError::Unavailable { reached: true, .. }), "{error:?}");
    assert!(error.to_string().contains("the connection was lost"), "{error}");
    assert!(error.request_id().is_some(), "the logs of other nodes may hold it");
}

#[tokio::test]
async fn a_server_of_another_authority_is_refused_and_gets_no_secret() {
    let (ca, stranger) = (TestCa::new(CLUSTER), TestCa::new(CLUSTER));
    let node = ScriptedNode::start(stranger.tls(Role::Node, "1"), vec![]).await;
    let error = client(&ca, &[&node]).escrow(&deposit()).await.unwrap_err();
    assert!(matches!(error, ClientError::Refused { .. }), "{error}");
    assert!(error.to_string().contains("the server is not trusted"), "{error}");
    assert_eq!(node.seen().len(), 0);
}

#[tokio::test]
async fn a_refusal_at_one_node_does_not_keep_another_from_answering() {
    let (ca, stranger) = (TestCa::new(CLUSTER), TestCa::new(CLUSTER));
    let wrong = ScriptedNode::start(stranger.tls(Role::Node, "1"), vec![]).await;
    let good = ScriptedNode::start(ca.tls(Role::Node, "1"), vec![]).await;
    client(&ca, &[&wrong, &good]).escrow(&deposit()).await.unwrap();
}

#[tokio::test]
async fn a_refusal_at_one_node_is_the_answer_only_if_the_others_stay_without_a_leader() {
    let (ca, stranger) = (TestCa::new(CLUSTER), TestCa::new(CLUSTER));
    let wrong = ScriptedNode::start(stranger.tls(Role::Node, "1"), vec![]).await;
    let electing =
        |rounds| ScriptedNode::start(ca.tls(Role::Node, "1"), vec![Status::unavailable(""); rounds]);
    client(&ca, &[&wrong, &electing(2).await]).escrow(&deposit()).await.unwrap();
    let hasty = in_order(Duration::from_secs(1));
    let error = client_with(&ca, &[&wrong, &electing(99).await], hasty).escrow(&deposit()).await.unwrap_err();
    assert!(matches!(error, ClientError::Refused { .. }), "{error}");
}

#[tokio::test]
async fn a_client_is_given_one_to_sixteen_endpoints() {
    let ca = TestCa::new(CLUSTER);
    for count in [0, ENDPOINTS_MAX + 1] {
        let endpoints = vec!["localhost:1".parse().unwrap(); count];
        let client = Client::new(endpoints, ca.tls(Role::Importer, "import"), ClientOptions::default());
        assert!(matches!(client.err(), Some(ClientError::Endpoints { given }) if given == count));
    }
}
