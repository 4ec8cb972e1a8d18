//! Calls the peer service directly, in ways that a correct node would not.

use std::sync::{Arc, OnceLock};

use futures_util::stream;
use strongroom_config::{Config, TlsFiles};
use strongroom_node::raft::Committed;
use strongroom_protocol::proto::peer::forwarded_outcome::Outcome;
use strongroom_protocol::proto::peer::{
    Announcement, CallBackRequest, DescribeRequest, DigestsRequest, Envelope, FetchSnapshotRequest,
    ForwardedChange, ForwardedCommand, ForwardedRefusal, ProposeManyRequest, ProveCustodyRequest,
    ReadIndexRequest, RelayRequest,
};
use strongroom_protocol::tls::{ExpectedPeer, Tls, TlsPaths};
use strongroom_replication::network::peers::{PeerClient, Peers};
use strongroom_replication::types::Member;
use strongroom_store::format;
use strongroom_values::ids::{ClusterId, NodeId};
use tonic::Status;

use super::TestCluster;

/// The peer service of node `to`, called with the credentials of node `from`: as who knows its data directory, or not.
pub async fn caller_as(test: &TestCluster, from: NodeId, to: NodeId, knows_directory: bool) -> PeerClient {
    caller_of(test, Arc::default(), from, to, knows_directory).await
}

/// As [`caller_as`], for a member of `cluster`, if it is filled in.
pub async fn caller_of(
    test: &TestCluster,
    cluster: Arc<OnceLock<ClusterId>>,
    from: NodeId,
    to: NodeId,
    knows_directory: bool,
) -> PeerClient {
    let layout = test.cluster.layout();
    let config = Config::load(&layout.node(from).expect("a node").config_path()).expect("a configuration");
    let TlsFiles { ca, cert, key, crl } = config.tls;
    let tls = Tls::load(TlsPaths { ca, cert, key, crl: crl.into() }).expect("its credentials");
    let peers = Peers::new(tls, cluster);
    let peer_address = layout.node(to).expect("a node").peer_address();
    let mut stranger = peers.stranger(&peer_address, ExpectedPeer::Node(to));
    if !knows_directory {
        return stranger;
    }
    let described = stranger.describe(DescribeRequest {}).await.expect("it says who it is").into_inner();
    let storage = described.storage.parse().expect("a data directory");
    peers.member(to, &Member { peer_address, storage, ..Member::default() })
}

/// Has `client` pass on one command, or what stands in its place; answers what became of it.
pub async fn propose(client: &mut PeerClient, body: Vec<u8>) -> Result<Committed, Status> {
    let command = ForwardedCommand { body: body.into(), request_id: String::new() };
    let mut outcomes =
        client.propose_many(ProposeManyRequest { commands: vec![command] }).await?.into_inner().outcomes;
    assert_eq!(outcomes.len(), 1);
    match outcomes.remove(0).outcome.expect("something became of it") {
        Outcome::Committed(body) => Ok(format::record::decode(&body).expect("an answer")),
        Outcome::Refusal(ForwardedRefusal { code, message, .. }) => Err(Status::new(code.into(), message)),
    }
}

/// Makes every members-only call of the peer service with a minimal request, and returns the answers.
pub async fn every_peer_call(client: &mut PeerClient) -> Vec<(&'static str, Result<(), Status>)> {
    vec![
        ("announce", client.announce(Announcement::default()).await.map(drop)),
        ("append", client.append(stream::pending()).await.map(drop)),
        ("call_back", client.call_back(CallBackRequest {}).await.map(drop)),
        ("vote", client.vote(Envelope::default()).await.map(drop)),
        ("pre_vote", client.pre_vote(Envelope::default()).await.map(drop)),
        ("transfer_leader", client.transfer_leader(Envelope::default()).await.map(drop)),
        ("install_snapshot", client.install_snapshot(stream::empty()).await.map(drop)),
        ("propose_many", client.propose_many(ProposeManyRequest::default()).await.map(drop)),
        ("read_index", client.read_index(ReadIndexRequest {}).await.map(drop)),
        ("change_membership", client.change_membership(ForwardedChange::default()).await.map(drop)),
        ("digests", client.digests(DigestsRequest::default()).await.map(drop)),
        ("fetch_snapshot", client.fetch_snapshot(FetchSnapshotRequest::default()).await.map(drop)),
        ("relay", client.relay(RelayRequest::default()).await.map(drop)),
        ("prove_custody", client.prove_custody(ProveCustodyRequest::default()).await.map(drop)),
    ]
}
