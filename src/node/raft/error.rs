//! The errors of a node: from a request to the cluster until its answer.

use std::time::Duration;

use strongroom_domain::callers::denial::Denial;
use strongroom_domain::search::find::LookupError;
use strongroom_domain::state::StateError;
use strongroom_duties::Failure;
use strongroom_protocol::wording;
use strongroom_replication::ReplicaError;
use strongroom_replication::network::PeerError;
use strongroom_replication::sequencer::WriteError;
use strongroom_store::StoreError;
use strongroom_store::format::FormatError;
use strongroom_store::quarantine::Quarantine;
use strongroom_util::error::chain;
use strongroom_values::ids::{Invalid, NodeId};
use strongroom_values::refusal::Refusal;

use super::admission::clock_skew::Skew;
use super::membership::{Obstacle, Refused};
use super::stop_reason::StopReason;
use crate::disk::journal::JournalError;
use crate::seal::SealError;

/// A failure of the replicated service.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// This replica did not apply an index within the time allowed.
    #[error(
        "this node has not caught up with the cluster yet (it has applied {applied} of {wanted} changes). \
         Try again in a moment, or use another node"
    )]
    Behind {
        /// Last applied index.
        applied: u64,
        /// Required index.
        wanted: u64,
    },
    /// A membership change was refused.
    #[error(transparent)]
    Change(#[from] Refused),
    /// This node's clock is too wrong to stamp commands.
    #[error(
        "this node does not accept changes: {0}. Correct the time on its host, and check its time \
         synchronisation (NTP)"
    )]
    Clock(Skew),
    /// The leader refused the request. Nothing was written.
    #[error("the cluster's leader refused the request, and nothing was changed: {0}")]
    Declined(String),
    /// A rule of the domain denies the command of a person, such as one that waits for a second person.
    #[error(transparent)]
    Denied(Denial),
    /// The cluster refuses this node: it is not a member, or no longer, or its certificate is revoked.
    #[error("the cluster refuses this node: {0}")]
    Excluded(String),
    /// This node waits for the [cut-over](super::cut_over).
    #[error("{0}")]
    Upgrading(String),
    /// The consensus core has stopped. The node must be restarted.
    #[error(
        "this node is out of service: {0}. Use another node. Unless this node was stopped on purpose, check \
         its log and restart it (`journalctl -u strongroom`, then `systemctl restart strongroom`)"
    )]
    Fatal(String),
    /// The journal of reveals refused or failed to store an entry.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The keyring cannot be opened or used.
    #[error("{0}")]
    Keyring(#[from] SealError),
    /// Only the leader can do this. Contains the leader, if it is known.
    #[error(
        "this node is not the leader of the cluster (the leader is {}). Try again in a few seconds. If the \
         error persists, run `strongroom status`, and start or reconnect the nodes that are offline",
        .0.map_or_else(|| "unknown".to_owned(), |id| format!("node {id}"))
    )]
    NotLeader(Option<NodeId>),
    /// This node does not belong to a cluster yet.
    #[error("this node has not joined a cluster yet")]
    NoCluster,
    /// The request is malformed.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// No majority of the voters has free disk space, and this command can wait. Contains the
    /// full nodes. Nothing was written.
    #[error(
        "the cluster cannot save changes, because too many voting nodes are out of disk space (full: {})",
        full_text(.0)
    )]
    DiskFull(Vec<NodeId>),
    /// No majority answered within the time allowed. Nothing was written.
    #[error("the cluster has no quorum: a majority of its voting nodes did not answer within {:.1} seconds. Run \
         `strongroom status`, and start or reconnect the nodes that are offline", .0.as_secs_f64())]
    NoQuorum(Duration),
    /// Too many requests are in progress. Nothing was started.
    #[error("this node is overloaded: it has reached the limit of {limit} for {what}. Try again later")]
    Overloaded {
        /// What there is too much of.
        what: &'static str,
        /// The limit, in readers or KiB of requests.
        limit: usize,
    },
    /// The domain refused a command that this node proposed itself, or refused a command before it was in the
    /// log. Other refusals are replies, not errors.
    #[error("{}", wording::message(.0))]
    Refused(Refusal),
    /// This node is quarantined because its state differs from that of the others.
    #[error(
        "this node is quarantined: {0}. Use another node while this one repairs itself, and check its disk \
         and memory"
    )]
    Quarantined(Quarantine),
    /// A message of a peer is invalid or incomplete.
    #[error(transparent)]
    Peer(#[from] PeerError),
    /// This node's replica cannot be read.
    #[error(transparent)]
    State(#[from] StateError),
    /// This node cannot start or go on.
    #[error(transparent)]
    Stopped(#[from] StopReason),
    /// This node's storage failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// No majority confirmed a write within the time allowed. It may still take effect. Repeating it
    /// with the same request id is safe.
    #[error("no quorum (a majority of the voting nodes) confirmed the change within {:.1} seconds, so it may or \
         may not have been saved. Run `strongroom status` to see which nodes are offline", .0.as_secs_f64())]
    Unconfirmed(Duration),
}

fn full_text(full: &[NodeId]) -> String {
    full.iter().map(|node| format!("node {node}")).collect::<Vec<_>>().join(", ")
}

// Not derived, which would make the refusal the error's source and show its text twice.
impl From<Refusal> for NodeError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<ReplicaError> for NodeError {
    fn from(error: ReplicaError) -> Self {
        match error {
            ReplicaError::Excluded(why) => Self::Excluded(why),
            ReplicaError::Fatal(why) => Self::Fatal(why),
            ReplicaError::Peer(error) => Self::Peer(error),
            ReplicaError::Store(error) => Self::Store(error),
        }
    }
}

impl NodeError {
    /// The error of a write that has `waited` so long.
    pub(crate) fn of_write(error: WriteError, waited: Duration) -> Self {
        match error {
            WriteError::Discarded => Self::Unconfirmed(waited),
            WriteError::Failed(why) => Self::Fatal(why),
            WriteError::Undecidable(why) => StateError(why.into()).into(),
            WriteError::NotLeader(leader) => Self::NotLeader(leader),
        }
    }

    /// The error for store work that panicked, or that was cancelled because the node is stopping.
    pub(super) fn cut_off(why: std::io::Error) -> Self {
        Self::Fatal(format!("a database read was interrupted: {why}"))
    }
}

impl From<&NodeError> for Failure {
    fn from(error: &NodeError) -> Self {
        let is_excused = match error {
            // These pass by themselves, or the status has a warning for their cause.
            NodeError::Behind { .. }
            | NodeError::Clock(_)
            | NodeError::Declined(_)
            | NodeError::DiskFull(_)
            | NodeError::Excluded(_)
            | NodeError::Upgrading(_)
            | NodeError::NoCluster
            | NodeError::NoQuorum(_)
            | NodeError::NotLeader(_)
            | NodeError::Overloaded { .. }
            | NodeError::Peer(PeerError::Recovering)
            | NodeError::Quarantined(_)
            | NodeError::Stopped(_)
            | NodeError::Store(
                StoreError::Abandoned | StoreError::Busy | StoreError::Closed | StoreError::Crowded,
            )
            | NodeError::Unconfirmed(_) => true,
            NodeError::Change(refused) => matches!(refused.obstacle, Obstacle::Unavailable),
            NodeError::Denied(_)
            | NodeError::Fatal(_)
            | NodeError::Invalid(_)
            | NodeError::Journal(_)
            | NodeError::Keyring(_)
            | NodeError::Peer(_)
            | NodeError::Refused(_)
            | NodeError::State(_)
            | NodeError::Store(_) => false,
        };
        if is_excused { Self::excused(chain(error)) } else { Self::new(chain(error)) }
    }
}

impl From<NodeError> for Failure {
    fn from(error: NodeError) -> Self {
        Self::from(&error)
    }
}

impl From<FormatError> for NodeError {
    fn from(error: FormatError) -> Self {
        Self::Peer(error.into())
    }
}

impl From<LookupError> for NodeError {
    fn from(error: LookupError) -> Self {
        match error {
            LookupError::Invalid(invalid) => Self::Invalid(invalid),
            LookupError::State(error) => Self::State(error),
        }
    }
}
