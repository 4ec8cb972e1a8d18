//! Answers the Raft messages of other members.
//!
//! The connection has proved the caller's identity. This module compares it with the node named in the
//! message, so that no node can stand for election or lead in another's name.

use std::collections::VecDeque;
use std::future::ready;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest};
use strongroom_protocol::proto::peer::{Envelope, SnapshotChunk, snapshot_chunk};
use strongroom_store::format;
use strongroom_store::watermark::LogWatermark;
use strongroom_util::opaque::OpaqueArc;
use strongroom_values::ids::NodeId;
use strongroom_values::mutation::Mutation;

use super::Replica;
use crate::ReplicaError;
use crate::error::fatal;
use crate::network::peers::PEER_MESSAGE_MAX_BYTES;
use crate::network::wire::{AppendAnswer, Candidacy};
use crate::network::{PeerError, SnapshotHeader, envelope};
use crate::storage::state_machine::snapshot_of;
use crate::types::{TypeConfig, Vote};

impl Replica {
    /// Checks that a call addressed to `cluster` and `storage` is meant for this node. `None` matches any.
    ///
    /// # Errors
    /// A sentence that explains the mismatch.
    pub fn check_addressee(&self, cluster: Option<&str>, storage: Option<&str>) -> Result<(), String> {
        let own_storage = self.core.options.member.storage.to_string();
        let storage = storage.filter(|_| !Mutation::IgnoreStorageId.is_active());
        if let Some(wanted) = storage.filter(|wanted| *wanted != own_storage) {
            return Err(format!(
                "the disk of node {} was replaced or wiped: its data directory has the ID {own_storage}, \
                 but the cluster expects {wanted}. Remove the node, and add its host again as a new node",
                self.core.options.id
            ));
        }
        match (cluster, self.core.cluster.get()) {
            (Some(wanted), Some(own)) if wanted != own.to_string() => Err(format!(
                "this node belongs to cluster {own}, but the request is for cluster {wanted}. Check \
                     whether a node of that cluster used to have this address"
            )),
            _ => Ok(()),
        }
    }

    /// Checks that this node takes part in Raft.
    ///
    /// # Errors
    /// [`ReplicaError::Excluded`].
    pub fn check_takes_part(&self) -> Result<(), ReplicaError> {
        self.participation().exclusion().map_or(Ok(()), |why| Err(ReplicaError::Excluded(why)))
    }

    /// Processes a stream of appends from `caller` and answers each, in order.
    pub fn append<S>(
        &self,
        caller: NodeId,
        frames: S,
    ) -> impl Stream<Item = Result<Envelope, ReplicaError>> + Send + 'static
    where
        S: Stream<Item = Envelope> + Send + 'static,
    {
        // The quorum age sent with each append, until its answer is ready. Answers
        // come in the order of the appends.
        let quorum_ages = Arc::new(Mutex::new(VecDeque::new()));
        let sent_ages = quorum_ages.clone();
        let weak = OpaqueArc::downgrade(&self.core);
        // The leader that has shown that it has this node's history: see `fork::confirms`.
        let mut confirmed = None;
        // A refused append ends the stream with an error, so that the leader pauses before it opens another.
        let (refuse, refusal) = std::sync::mpsc::channel();
        let requests = frames
            .map(move |frame| {
                let mut request: AppendEntriesRequest<TypeConfig> =
                    format::decode_within::<_, PEER_MESSAGE_MAX_BYTES>(&frame.body)?;
                check_sender(caller, &request.vote)?;
                if let Some(core) = weak.upgrade() {
                    let replica = Self { core };
                    replica.check_takes_part()?;
                    let acknowledged = frame
                        .acknowledged
                        .map(|watermark| LogWatermark { term: watermark.term, index: watermark.index });
                    replica.check_append(&request, acknowledged)?;
                    if confirmed == Some(request.vote) || replica.is_confirmed_by(&request)? {
                        confirmed = Some(request.vote);
                    } else {
                        request.leader_commit = None;
                    }
                }
                sent_ages.lock().unwrap_or_else(PoisonError::into_inner).push_back(frame.quorum_age_ms);
                Ok::<_, ReplicaError>(request)
            })
            .map(move |request| request.map_err(|error| drop(refuse.send(error))))
            .take_while(|request| ready(request.is_ok()))
            .filter_map(|request| ready(request.ok()));
        let refusal = stream::once(async move { refusal.try_recv().ok() }).filter_map(move |error| {
            // These last, and were logged when they began.
            if let Some(error) = error.as_ref().filter(|error| !matches!(error, ReplicaError::Excluded(_))) {
                tracing::error!(%error, caller, "an append is refused");
            }
            ready(error.map(Err))
        });
        let (quorum, contacts) = (self.core.quorum.clone(), self.core.contacts.clone());
        let answers = self.core.raft.stream_append(requests).map(move |answer| {
            let answer = answer.map_err(fatal)?;
            let age = quorum_ages.lock().unwrap_or_else(PoisonError::into_inner).pop_front().flatten();
            if answer.is_ok() {
                contacts.heard(caller);
            }
            // Only a leader that this node accepts may report a quorum.
            if let (Ok(_), Some(age)) = (&answer, age) {
                quorum.record(Duration::from_millis(age));
            }
            Ok(envelope(&AppendAnswer::from(answer)))
        });
        answers.chain(refusal)
    }

    /// Answers a vote request from `caller`.
    ///
    /// # Errors
    /// [`ReplicaError::Peer`], [`ReplicaError::Fatal`].
    pub async fn vote(&self, caller: NodeId, request: &[u8]) -> Result<Envelope, ReplicaError> {
        self.check_votes()?;
        let request: Candidacy = format::decode(request)?;
        check_sender(caller, &request.vote)?;
        self.check_history_of_candidate(caller, request.last_log_id.as_ref())?;
        self.core.disk_loss.new_term.take().await;
        let own = self.core.raft.with_raft_state(|state| *state.vote_ref()).await.map_err(fatal)?;
        let answer = self.core.raft.vote(request.into_vote(own)).await.map_err(fatal)?;
        Ok(envelope(&answer))
    }

    /// Answers whether this node would vote for `caller`.
    ///
    /// # Errors
    /// As [`Replica::vote`].
    pub async fn pre_vote(&self, caller: NodeId, request: &[u8]) -> Result<Envelope, ReplicaError> {
        self.check_votes()?;
        let request: Candidacy = format::decode(request)?;
        check_sender(caller, &request.vote)?;
        self.check_history_of_candidate(caller, request.last_log_id.as_ref())?;
        let answer = self.core.raft.pre_vote(request.into_pre_vote()).await.map_err(fatal)?;
        Ok(envelope(&answer))
    }

    /// Takes over the leadership from `caller`, if the request names this node.
    ///
    /// # Errors
    /// As [`Replica::vote`].
    pub async fn transfer_leader(&self, caller: NodeId, request: &[u8]) -> Result<Envelope, ReplicaError> {
        self.check_votes()?;
        let request: TransferLeaderRequest<TypeConfig> = format::decode(request)?;
        check_sender(caller, request.from_leader())?;
        let answer = self.core.raft.handle_transfer_leader(request).await;
        Ok(envelope(&answer.map_err(fatal)?))
    }

    /// Receives a snapshot from `caller` and installs it. The old state stays until the whole file
    /// has arrived and its hash matches.
    ///
    /// # Errors
    /// [`PeerError::Transfer`] or [`ReplicaError::Store`] if the file does not arrive whole;
    /// [`ReplicaError::Fatal`] if it cannot be installed.
    pub async fn install_snapshot<S, E>(
        &self,
        caller: NodeId,
        mut chunks: S,
    ) -> Result<Envelope, ReplicaError>
    where
        S: Stream<Item = Result<SnapshotChunk, E>> + Send + Unpin,
        E: std::fmt::Display,
    {
        let transfer_error = |why: &str| ReplicaError::from(PeerError::Transfer(why.to_owned()));
        let first = chunks.next().await.ok_or_else(|| transfer_error("the transfer is empty"))?;
        let Ok(SnapshotChunk { part: Some(snapshot_chunk::Part::Header(header)) }) = first else {
            return Err(transfer_error("the transfer does not begin with a header"));
        };
        let header: SnapshotHeader = format::decode(&header)?;
        check_sender(caller, &header.vote)?;
        self.check_follows(header.vote.leader_id.term)?;
        let mut receiver =
            self.core.storage.state_store.snapshots().receive(header.bytes, header.sha256).await?;
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|error| transfer_error(&error.to_string()))?;
            let Some(snapshot_chunk::Part::Data(data)) = chunk.part else {
                return Err(transfer_error("the transfer has a second header"));
            };
            receiver.write(&data).await?;
        }
        // The position comes from the file itself, whose hash was checked, not from the header.
        let file = receiver.finish().await?;
        self.check_history(&header.vote, file.position())?;
        let snapshot = snapshot_of(file).map_err(|error| transfer_error(&error.to_string()))?;
        let answer = self.core.raft.install_full_snapshot(header.vote, snapshot).await;
        Ok(envelope(&answer.map_err(fatal)?))
    }
}

/// Checks that `caller` is the candidate or leader named in `vote`.
fn check_sender(caller: NodeId, vote: &Vote) -> Result<(), ReplicaError> {
    let named = vote.leader_id.voted_for;
    if named == caller { Ok(()) } else { Err(PeerError::Imposter { caller, named }.into()) }
}
