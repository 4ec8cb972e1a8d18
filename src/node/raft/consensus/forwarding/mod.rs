//! Forwards commands from this node's clients to the leader, and commits commands that
//! other nodes forward to this one.
//!
//! Commands are forwarded in batches, except urgent ones: see `group_commit`.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use strongroom_domain::dispatch::Command;
use strongroom_duties::Duties;
use strongroom_protocol::metadata::{NOT_BEGUN_KEY, TraceId};
use strongroom_protocol::proto::peer::{
    ForwardedCommand, ForwardedOutcome, ForwardedRefusal, ProposeManyRequest, forwarded_outcome,
};
use strongroom_protocol::proto::status_text;
use strongroom_replication::group_commit::{Batching, COMMANDS_PER_GROUP_MAX, GroupCommit, MemoryPermit};
use strongroom_replication::network::PeerError;
use strongroom_replication::network::peers::{PeerClient, Peers};
use strongroom_replication::replica::member_client;
use strongroom_replication::types::Raft;
use strongroom_store::format::record;
use strongroom_util::mutex::lock;
use strongroom_values::ids::NodeId;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::Consensus;
use super::leader::{Attempt, COMMAND_MAX_BYTES, Committed, PROPOSE_TIMEOUT, Proposal};
use crate::raft::error::NodeError;

/// A command that another node forwarded.
pub struct Forwarded {
    command: Command,
    encoded: Bytes,
}

impl Forwarded {
    /// Decodes a command.
    ///
    /// # Errors
    /// [`PeerError::Decode`], [`PeerError::TooLarge`].
    pub fn decode(encoded: Bytes) -> Result<Self, NodeError> {
        if encoded.len() > COMMAND_MAX_BYTES {
            return Err(PeerError::TooLarge { bytes: encoded.len(), limit: COMMAND_MAX_BYTES }.into());
        }
        Ok(Self { command: record::decode(&encoded)?, encoded })
    }

    /// The node that took the command from its client, according to the command.
    pub fn source(&self) -> NodeId {
        self.command.source.node
    }
}

impl Consensus {
    /// Commits a command that a peer forwarded to this node as the leader.
    ///
    /// # Errors
    /// [`NodeError::NotLeader`] if this node does not lead, [`NodeError::NoQuorum`] if it
    /// has lost contact with the majority: nothing was written. [`NodeError::Unconfirmed`]
    /// if the command may still take effect.
    pub async fn commit_forwarded(&self, forwarded: Forwarded) -> Result<Committed, NodeError> {
        let Forwarded { command, encoded } = forwarded;
        let (kind, source, is_routine) =
            (command.action.kind(), command.source.node, command.action.is_routine());
        let permit = self.memory_permit(encoded.len())?;
        let batching = if is_routine { Batching::Always } else { Batching::Never };
        let proposal = Proposal { command: Arc::new(command), encoded, batching, permit };
        let committed = timeout(PROPOSE_TIMEOUT, self.commit(proposal)).await;
        let committed = committed.map_err(|_| NodeError::Unconfirmed(PROPOSE_TIMEOUT))??;
        let index = committed.position.index;
        // Routine commands are too many for one line each.
        if is_routine {
            tracing::debug!(index, kind, source, "committed for another node");
        } else {
            tracing::info!(index, kind, source, "committed for another node");
        }
        Ok(committed)
    }

    /// Forwards a proposal to `leader`.
    pub(super) async fn forward(&self, leader: NodeId, proposal: Proposal) -> Attempt<Committed> {
        let Proposal { encoded, batching, permit, .. } = proposal;
        attempt(self.core.forwarding.commit(leader, encoded, permit, batching).await)
    }
}

/// Interprets the leader's answer to a forwarded command.
fn attempt(outcome: ForwardingOutcome) -> Attempt<Committed> {
    match outcome {
        Ok(committed) => Attempt::Done(committed),
        // The leader may have failed after it has appended the entry.
        Err(status) if status.code() == Code::Internal => {
            tracing::debug!(
                status = status_text(&status),
                "the cluster's leader gave no valid answer to a forwarded request"
            );
            Attempt::Unknown
        }
        Err(status) => refused_or(status, Attempt::Unknown),
    }
}

/// Returns the leader's refusal if `status` is one, and `otherwise` if the call failed on the way.
pub(super) fn refused_or<T>(status: Status, otherwise: Attempt<T>) -> Attempt<T> {
    match status.code() {
        Code::FailedPrecondition
        | Code::Internal
        | Code::InvalidArgument
        | Code::PermissionDenied
        | Code::ResourceExhausted => Attempt::Refused(status),
        _ if status.metadata().contains_key(NOT_BEGUN_KEY) => Attempt::NotBegun,
        _ => {
            tracing::debug!(
                status = status_text(&status),
                "the cluster's leader gave no valid answer to a forwarded request"
            );
            otherwise
        }
    }
}

/// What became of one forwarded command: committed, refused by the leader, or lost with the call.
type ForwardingOutcome = Result<Committed, Status>;
type LeaderQueue = GroupCommit<ForwardedCommand, ForwardingOutcome>;

/// Sends commands to the leader.
pub(in crate::raft) struct Forwarding {
    duties: Duties,
    raft: Raft,
    peers: Peers,
    /// The last leader and the commands for it. A new leader gets a queue of its own; otherwise its commands
    /// would wait for the answers of an old one that has fallen silent.
    current: Mutex<Option<(NodeId, Arc<LeaderQueue>)>>,
}

impl Forwarding {
    /// Forwards to members of `raft`, over connections of `peers`.
    pub fn new(duties: Duties, raft: Raft, peers: Peers) -> Self {
        Self { duties, raft, peers, current: Mutex::default() }
    }

    /// Has `leader` commit an encoded command.
    ///
    /// # Errors
    /// The leader's refusal of this command, or the failure of the call.
    async fn commit(
        &self,
        leader: NodeId,
        body: Bytes,
        permit: MemoryPermit,
        batching: Batching,
    ) -> ForwardingOutcome {
        let request_id = TraceId::current().map_or_else(String::new, |id| id.to_string());
        let command = ForwardedCommand { body, request_id };
        let outcome = self.queue_for(leader).submit(command, permit, batching).await;
        outcome.unwrap_or_else(|| {
            Err(Status::unavailable("the cluster's leader did not answer the forwarded request. Try again"))
        })
    }

    fn queue_for(&self, leader: NodeId) -> Arc<LeaderQueue> {
        let mut current = lock(&self.current);
        match &*current {
            Some((last, queue)) if *last == leader => queue.clone(),
            _ => {
                let queue = Arc::new(self.new_queue(leader));
                *current = Some((leader, queue.clone()));
                queue
            }
        }
    }

    fn new_queue(&self, leader: NodeId) -> LeaderQueue {
        let (raft, peers) = (self.raft.clone(), self.peers.clone());
        GroupCommit::new(&self.duties, "forwarding", move |commands| {
            let client = member_client(&raft, &peers, leader);
            async move {
                let count = commands.len();
                let outcomes = match client {
                    Some(client) => propose_many(client, commands).await,
                    None => Err(not_begun(
                        Code::Unavailable,
                        "this node does not know the address of the cluster's leader yet. Try again in a \
                         moment",
                    )),
                };
                outcomes.unwrap_or_else(|status| vec![Err(status); count])
            }
        })
    }
}

async fn propose_many(
    mut client: PeerClient,
    commands: Vec<ForwardedCommand>,
) -> Result<Vec<ForwardingOutcome>, Status> {
    let mut request = tonic::Request::new(ProposeManyRequest { commands });
    request.set_timeout(PROPOSE_TIMEOUT);
    let answer = client.propose_many(request).await.map_err(call_error)?;
    Ok(answer.into_inner().outcomes.into_iter().map(decode_outcome).collect())
}

/// Converts the error of a whole call. The leader reports refusals per command, so these two codes were
/// produced at this end, for example because the answer was damaged. As the error of a command they
/// would mean that nothing was done.
fn call_error(status: Status) -> Status {
    match status.code() {
        Code::Internal | Code::ResourceExhausted => Status::unknown(status.message()),
        _ => status,
    }
}

fn not_begun(code: Code, why: impl Into<String>) -> Status {
    let mut status = Status::new(code, why);
    status.metadata_mut().insert(NOT_BEGUN_KEY, "true".parse().expect("it is ASCII"));
    status
}

/// Decodes a committed command.
///
/// # Errors
/// [`Code::Unknown`]: the leader did something, but its answer cannot be read.
fn decode_committed(body: &[u8]) -> ForwardingOutcome {
    record::decode(body).map_err(|error| {
        Status::unknown(format!(
            "the answer of the cluster's leader cannot be read: {error}. Check that all nodes run compatible \
         releases"
        ))
    })
}

fn decode_outcome(outcome: ForwardedOutcome) -> ForwardingOutcome {
    match outcome.outcome {
        Some(forwarded_outcome::Outcome::Committed(body)) => decode_committed(&body),
        Some(forwarded_outcome::Outcome::Refusal(ForwardedRefusal { code, message, not_begun: true })) => {
            Err(not_begun(Code::from(code), message))
        }
        Some(forwarded_outcome::Outcome::Refusal(ForwardedRefusal { code, message, .. })) => {
            Err(Status::new(Code::from(code), message))
        }
        None => Err(Status::unknown(
            "the cluster's leader did not say whether the change was saved. Check that all nodes run \
             compatible releases",
        )),
    }
}

/// Encodes the outcome of a command for the node that forwarded it.
pub fn told(outcome: ForwardingOutcome) -> ForwardedOutcome {
    let outcome = match outcome {
        Ok(committed) => forwarded_outcome::Outcome::Committed(record::encode(&committed).into()),
        Err(status) => forwarded_outcome::Outcome::Refusal(ForwardedRefusal {
            code: status.code().into(),
            message: status.message().to_owned(),
            not_begun: status.metadata().contains_key(NOT_BEGUN_KEY),
        }),
    };
    ForwardedOutcome { outcome: Some(outcome) }
}

/// Refuses a call with more commands than a node sends at once.
///
/// # Errors
/// [`Code::InvalidArgument`].
pub fn check_size(request: &ProposeManyRequest) -> Result<(), Status> {
    match request.commands.len() {
        0..=COMMANDS_PER_GROUP_MAX => Ok(()),
        count => Err(Status::invalid_argument(format!(
            "another node forwarded {count} requests in one call, and the limit is \
             {COMMANDS_PER_GROUP_MAX}. Check that all nodes run compatible releases"
        ))),
    }
}

#[cfg(test)]
mod tests;
