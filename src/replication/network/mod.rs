//! Implements openraft's network on the peer service.
//!
//! Appends to a peer go through one pipelined stream. Snapshots go in chunks over a connection of their own.

pub mod contacts;
mod error;
pub mod fetch;
pub mod link;
pub mod peers;
pub mod round_trips;
mod routes;
pub(crate) mod wire;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use strongroom_protocol::proto::peer::{Envelope, SnapshotChunk, snapshot_chunk};
use strongroom_store::format;
use strongroom_store::quarantine::QuarantineNote;
use strongroom_store::snapshot::SnapshotFile;
use strongroom_store::watermark::LogWatermark;
use strongroom_values::ids::NodeId;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tonic::Code;

pub use self::error::PeerError;
use self::link::Link;
use self::peers::{PeerClient, PeerProgress, Peers};
use self::wire::{AppendAnswer, Candidacy};
use super::disk_loss::terms::NewTerm;
use super::types::{Member, Snapshot, TypeConfig, Vote};
use crate::quorum::QuorumClock;
use crate::replica::Participation;

/// Bytes of a snapshot sent in one message.
const SNAPSHOT_CHUNK_BYTES: usize = 256 * 1024;
/// Longest a peer may take to accept an append stream. The stream then lives as long as the leadership.
const STREAM_SETUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest wait for a vote or a handover after openraft's own limit, which is the shortest election timeout. openraft
/// counts a late vote while its election runs, and a distant voter needs a round trip, a call back and a sync.
const LATE_ANSWER_GRACE: Duration = Duration::from_secs(1);

/// Longest a follower waits to learn that entries are committed. If further entries follow within this time,
/// they carry the news, which saves a message and its answer.
const COMMIT_UPDATE_DELAY: Duration = Duration::from_millis(2);

/// Precedes the bytes of a snapshot that a peer has requested.
#[derive(Serialize, Deserialize)]
pub struct OfferHeader {
    /// Length of the snapshot file.
    pub bytes: u64,
    /// SHA-256 of the snapshot file.
    pub sha256: [u8; 32],
}

/// Precedes the bytes of a snapshot that the leader sends.
#[derive(Serialize, Deserialize)]
pub struct SnapshotHeader {
    /// The leader's vote.
    pub vote: Vote,
    /// Length of the snapshot file.
    pub bytes: u64,
    /// SHA-256 of the snapshot file.
    pub sha256: [u8; 32],
}

/// Creates a [`Peer`] for each member.
pub struct Network {
    peers: Peers,
    quorum: QuorumClock,
    quarantine: QuarantineNote,
    new_term: NewTerm,
    participation: Arc<dyn Participation>,
    stop: CancellationToken,
}

impl Network {
    /// Sends appends with the age of `quorum`, sends no snapshot while in `quarantine`, and requests no
    /// vote before `new_term` is taken.
    ///
    /// It also requests no vote while this node is a clone. Voters check that too, but one that has just started may not
    /// reach the original in time, and would then elect the clone without the entries that the original has committed.
    pub(super) fn new(
        peers: Peers,
        quorum: QuorumClock,
        quarantine: QuarantineNote,
        new_term: NewTerm,
        participation: Arc<dyn Participation>,
    ) -> Self {
        Self { peers, quorum, quarantine, new_term, participation, stop: CancellationToken::new() }
    }

    /// Ends all append streams at `stop`. openraft waits for their answers even after its shutdown, and keeps the
    /// storage open meanwhile.
    pub(super) fn until(self, stop: CancellationToken) -> Self {
        Self { stop, ..self }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: NodeId, node: &Member) -> Peer {
        let (link, data) = self.peers.member_link(target, node);
        Peer {
            control: self.peers.control(target, node),
            data,
            link,
            progress: self.peers.progress(target),
            quorum: self.quorum.clone(),
            quarantine: self.quarantine.clone(),
            new_term: self.new_term.clone(),
            participation: self.participation.clone(),
            stop: self.stop.clone(),
        }
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Member) -> Peer {
        let peer = self.new_client(target, node).await;
        Peer { data: peer.control.clone(), ..peer }
    }
}

/// Sends Raft messages to one member. openraft creates separate instances for replication, heartbeats and
/// snapshots. Replication and snapshots each have their own connection, so they never delay a heartbeat. Votes and
/// heartbeats use a shared connection that stays open. Between distant sites a TLS handshake takes longer than the
/// election timeout, so the voters would depose a new leader before they heard from it.
pub struct Peer {
    control: PeerClient,
    data: PeerClient,
    /// The connection for replication or snapshots.
    link: Link,
    progress: Arc<PeerProgress>,
    quorum: QuorumClock,
    quarantine: QuarantineNote,
    new_term: NewTerm,
    participation: Arc<dyn Participation>,
    stop: CancellationToken,
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let mut answers = self.stream_append(stream::iter([request]), option).await?;
        let closed = || NetworkError::from_string("the peer closed the append stream without an answer");
        answers.next().await.ok_or_else(closed)?
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let (quorum, progress, sent) = (self.quorum.clone(), self.progress.clone(), self.progress.clone());
        // Sent with the first request of the stream only.
        let mut initial_watermark = progress.acknowledged();
        // The stream would live as long as the leadership. When its connection is outdated, it ends before
        // the next request, and openraft opens another.
        let mut requests = requests.take_until(Box::pin(self.link.outdated()));
        let frame = move |request: AppendEntriesRequest<TypeConfig>| {
            let body = format::encode(&request);
            // Heartbeats do not count as progress.
            if !request.entries.is_empty() {
                sent.add_sent(body.len());
            }
            let quorum_age_ms = quorum.age().map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
            Envelope { body: body.into(), quorum_age_ms, acknowledged: initial_watermark.take() }
        };
        Box::pin(async move {
            // A stream without requests needs no connection.
            let Some(first) = requests.next().await else {
                return Ok(Box::pin(stream::empty()) as BoxStream<'s, _>);
            };
            let term = first.vote.leader_id.term;
            let frames = stream::iter([first]).chain(merge_commit_updates(requests)).map(frame);
            let link = self.link.clone();
            let opening = within(STREAM_SETUP_TIMEOUT, &link, self.data.append(frames));
            let opened = self.stop.run_until_cancelled(opening).await;
            let answers = opened.ok_or_else(|| Unreachable::from_string("this node is stopping"))??;
            // Answers have no timeout. The keepalive detects a lost peer, and a busy one would answer a
            // repeated request no sooner.
            let answers = answers.into_inner().take_until(self.stop.cancelled());
            let new_term = &self.new_term;
            let results = answers.map(move |answer| {
                let answer = answer.map_err(|status| rpc_error(&link, &status));
                let answer = decode::<AppendAnswer>(&answer?.body)?.into_result();
                if let Ok(Some(matched)) = &answer {
                    progress.has_acknowledged(LogWatermark { term, index: matched.index });
                    // A node that started as the only voter leads without having asked for a vote. If it
                    // took its new term at a handover, it would depose its successor.
                    new_term.heard_of_a_leader();
                }
                Ok(answer)
            });
            Ok(Box::pin(results) as BoxStream<'s, _>)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        if self.participation.is_clone() {
            return Err(Unreachable::from_string("this node is a clone, so it requests no votes").into());
        }
        if self.new_term.take().await {
            let why = "this node stands for election again, in a new term";
            return Err(Unreachable::from_string(why).into());
        }
        let call = self.control.vote(envelope(&Candidacy::from(request)));
        let answer = within(option.hard_ttl() + LATE_ANSWER_GRACE, &self.link, call).await?;
        decode(&answer.into_inner().body)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let call = self.control.pre_vote(envelope(&Candidacy::from(request)));
        let answer = within(option.hard_ttl() + LATE_ANSWER_GRACE, &self.link, call).await?;
        decode(&answer.into_inner().body)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        if self.quarantine.current().is_some() {
            // The follower would install a wrong state. openraft retries after a pause.
            let why = "this node is quarantined and sends its state to nobody";
            return Err(StreamingError::from(RPCError::from(Unreachable::<TypeConfig>::from_string(why))));
        }
        let chunks = snapshot_chunks(vote, snapshot, self.progress.clone());
        tokio::select! {
            closed = cancel => Err(closed.into()),
            // Limited by the keepalive of the connection, not by a timeout: a large snapshot
            // over a slow line may take long.
            answer = self.data.install_snapshot(chunks) => {
                let answer = answer.map_err(|status| StreamingError::from(rpc_error(&self.link, &status)))?;
                Ok(decode(&answer.into_inner().body)?)
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let call = self.control.transfer_leader(envelope(&request));
        let answer = within(option.hard_ttl() + LATE_ANSWER_GRACE, &self.link, call).await?;
        decode(&answer.into_inner().body)
    }
}

/// Drops a request without entries if another request follows within [`COMMIT_UPDATE_DELAY`]: the later
/// one carries the same information.
fn merge_commit_updates<S>(requests: S) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin,
{
    stream::unfold(requests.fuse(), |mut requests| async move {
        let mut request = requests.next().await?;
        let deadline = Instant::now() + COMMIT_UPDATE_DELAY;
        while request.entries.is_empty()
            && let Ok(Some(next)) = timeout_at(deadline, requests.next()).await
        {
            request = next;
        }
        Some((request, requests))
    })
}

/// The messages that send a snapshot to a follower. Counts the bytes.
fn snapshot_chunks(
    vote: Vote,
    snapshot: Snapshot,
    progress: Arc<PeerProgress>,
) -> impl Stream<Item = SnapshotChunk> + Send + 'static {
    let file = snapshot.snapshot;
    let header = SnapshotHeader { vote, bytes: file.bytes(), sha256: file.sha256() };
    file_chunks(format::encode(&header), file).inspect(move |chunk| {
        if let Some(snapshot_chunk::Part::Data(data)) = &chunk.part {
            progress.add_sent(data.len());
        }
    })
}

/// A header, followed by the bytes of a file. A read error ends the stream early, which the
/// receiver detects by length and hash.
pub fn file_chunks(
    header: Vec<u8>,
    file: SnapshotFile,
) -> impl Stream<Item = SnapshotChunk> + Send + 'static {
    let header = SnapshotChunk { part: Some(snapshot_chunk::Part::Header(header.into())) };
    let data = stream::unfold((file, 0), |(file, offset)| async move {
        match file.chunk(offset, SNAPSHOT_CHUNK_BYTES).await {
            Ok(chunk) if chunk.is_empty() => None,
            Ok(chunk) => {
                let next = offset + chunk.len() as u64;
                Some((SnapshotChunk { part: Some(snapshot_chunk::Part::Data(chunk)) }, (file, next)))
            }
            Err(error) => {
                tracing::error!(%error, "reading a snapshot to send");
                None
            }
        }
    });
    stream::once(async { header }).chain(data)
}

/// Encodes a message for a peer.
pub fn envelope<T: Serialize>(message: &T) -> Envelope {
    Envelope { body: format::encode(message).into(), ..Envelope::default() }
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, RPCError<TypeConfig>> {
    format::decode(body).map_err(|error| NetworkError::new(&error).into())
}

async fn within<T>(
    limit: Duration,
    link: &Link,
    call: impl Future<Output = Result<T, tonic::Status>>,
) -> Result<T, RPCError<TypeConfig>> {
    match tokio::time::timeout(limit, call).await {
        Ok(answer) => answer.map_err(|status| rpc_error(link, &status)),
        Err(_) => Err(Unreachable::from_string(format!("no answer within {} ms", limit.as_millis())).into()),
    }
}

/// Converts the error of a call. After `Unreachable`, openraft pauses before it tries again; after any
/// other error it retries immediately.
fn rpc_error(link: &Link, status: &tonic::Status) -> RPCError<TypeConfig> {
    link.refused(status);
    match status.code() {
        Code::Unavailable
        | Code::PermissionDenied
        | Code::Unauthenticated
        | Code::FailedPrecondition
        | Code::Unknown => Unreachable::new(status).into(),
        _ => NetworkError::new(status).into(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::OnceLock;

    use openraft::Entry;
    use openraft::entry::EntryPayload;
    use strongroom_protocol::tls::testing::TestCa;
    use strongroom_values::ids::{LogPosition, Role};
    use tokio::net::TcpListener;
    use tokio::sync::mpsc;
    use tokio_stream::wrappers::UnboundedReceiverStream;
    use uuid::Uuid;

    use super::*;
    use crate::storage::log_store::log_id;

    fn request(committed: u64, entries: &[u64]) -> AppendEntriesRequest<TypeConfig> {
        let log_id = |index| log_id(LogPosition { term: 1, index });
        let entry = |index: &u64| Entry { log_id: log_id(*index), payload: EntryPayload::Blank };
        AppendEntriesRequest {
            vote: Vote::new(1, 1),
            prev_log_id: None,
            leader_commit: Some(log_id(committed)),
            entries: entries.iter().map(entry).collect(),
        }
    }

    /// The commit index and the number of entries of the next message.
    async fn next<S>(messages: &mut S) -> Option<(u64, usize)>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
    {
        let message =
            tokio::time::timeout(Duration::from_secs(20), messages.next()).await.expect("in time")?;
        Some((message.leader_commit.map_or(0, |committed| committed.index), message.entries.len()))
    }

    #[tokio::test]
    async fn a_commit_update_travels_with_entries_that_follow_soon_or_else_alone() {
        let (send, requests) = mpsc::unbounded_channel();
        let mut messages = Box::pin(merge_commit_updates(UnboundedReceiverStream::new(requests)));
        let send = move |committed, entries: &[u64]| send.send(request(committed, entries)).unwrap();
        send(1, &[]);
        send(2, &[]);
        send(3, &[4]);
        send(3, &[5]);
        assert_eq!(next(&mut messages).await, Some((3, 1)));
        assert_eq!(next(&mut messages).await, Some((3, 1)));
        // Further entries may still follow.
        send(5, &[]);
        assert_eq!(next(&mut messages).await, Some((5, 0)));
        send(6, &[]);
        drop(send);
        assert_eq!(next(&mut messages).await, Some((6, 0)));
        assert_eq!(next(&mut messages).await, None);
    }

    struct IsClone(bool);

    impl Participation for IsClone {
        fn may_lead(&self) -> bool {
            true
        }

        fn exclusion(&self) -> Option<String> {
            None
        }

        fn is_clone(&self) -> bool {
            self.0
        }
    }

    async fn peer_at(peer_address: String, participation: IsClone) -> Peer {
        let participation = Arc::new(participation);
        let peers = Peers::new(TestCa::new("acme").tls(Role::Node, "1"), Arc::new(OnceLock::new()));
        let dir = tempfile::tempdir().unwrap();
        let note = QuarantineNote::open(&dir.path().join("quarantine.json")).unwrap();
        let mut network =
            Network::new(peers, QuorumClock::default(), note, NewTerm::default(), participation);
        let member =
            Member { peer_address, api_address: String::new(), zone: String::new(), storage: Uuid::nil() };
        network.new_client(2, &member).await
    }

    #[tokio::test]
    async fn a_node_that_knows_it_is_a_clone_requests_no_vote() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut peer = peer_at(listener.local_addr().unwrap().to_string(), IsClone(true)).await;
        let request = VoteRequest::new(Vote::new(1, 1), None);
        let error = peer.vote(request, RPCOption::new(Duration::from_secs(1))).await.unwrap_err();
        assert!(error.to_string().contains("is a clone"), "{error}");
    }

    #[tokio::test]
    async fn an_append_stream_asks_for_its_first_request_before_it_dials() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let peer_address = listener.local_addr().unwrap().to_string();
        let (asked, mut order) = mpsc::unbounded_channel();
        let dialed = asked.clone();
        // The listener never completes a TLS handshake, so no connection can cause a request.
        tokio::spawn(async move {
            let connection = listener.accept().await.unwrap();
            dialed.send("dialed").unwrap();
            std::future::pending::<()>().await;
            drop(connection);
        });

        let mut peer = peer_at(peer_address, IsClone(false)).await;
        let requests = stream::once(async move {
            asked.send("asked").unwrap();
            AppendEntriesRequest {
                vote: Vote::new(1, 1),
                prev_log_id: None,
                leader_commit: None,
                entries: Vec::new(),
            }
        });
        let option = RPCOption::new(Duration::from_secs(1));
        tokio::spawn(async move { drop(peer.stream_append(Box::pin(requests), option).await) });
        assert_eq!(order.recv().await, Some("asked"));
        assert_eq!(order.recv().await, Some("dialed"));
    }
}
