//! Reports the state of this node and its view of the other members, for `status` and the metrics.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, ServerState};
use strongroom_store::digest::Digest;
use strongroom_values::ids::NodeId;

use super::node::Node;
use strongroom_replication::storage::HeldLog;

/// The Raft state of this node.
#[derive(Debug, Clone)]
pub struct Vitals {
    /// `leader`, `follower`, `candidate`, `learner` or `stopped`.
    pub role: &'static str,
    /// The current term.
    pub term: u64,
    /// The leader, if one is in contact.
    pub leader: Option<NodeId>,
    /// Index of the last log entry.
    pub last_log: u64,
    /// Term of the last log entry.
    pub last_log_term: u64,
    /// Index up to which the log is known to be committed.
    pub committed: u64,
    /// The digest of the state, with the index that is applied.
    pub digest: Digest,
    /// Index up to which the log is purged.
    pub purged: u64,
    /// Index that the newest snapshot covers.
    pub snapshot: u64,
}

/// How fresh the data of this node is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Freshness {
    /// Index that this node has applied.
    pub applied: u64,
    /// The current term.
    pub term: u64,
    /// Whether a leader is in contact.
    pub leader_known: bool,
    /// Time since a quorum was last known to be in contact; `None` if there was none since this node started.
    pub quorum_age: Option<Duration>,
}

/// This node's view of another member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerView {
    /// Id of the member.
    pub id: NodeId,
    /// How many log entries the member lacks; `None` unless this node is the leader.
    pub lag: Option<u64>,
    /// Time since the last message from the member; `None` if there was none since this node started.
    pub last_contact: Option<Duration>,
}

impl Node {
    /// How fresh this replica is. Data that is read after this call is at least as fresh.
    pub fn freshness(&self) -> Freshness {
        // This must be a statement of its own. The borrow is a read lock, and `leader_in_contact`
        // below takes another one on the same watch. While the first is held, that deadlocks with
        // a writer that waits in between.
        let term = self.raft().server_metrics().borrow_watched().vote.leader_id.term;
        Freshness {
            applied: self.applied(),
            term,
            leader_known: self.leader_in_contact().is_some(),
            quorum_age: self.quorum_age(),
        }
    }

    /// The Raft state of this node.
    pub fn vitals(&self) -> Vitals {
        let metrics = self.metrics();
        Vitals {
            role: match metrics.state {
                ServerState::Leader if self.leader_in_contact().is_some() => "leader",
                // A leader without a quorum may have been replaced already.
                ServerState::Candidate | ServerState::Leader => "candidate",
                ServerState::Follower => "follower",
                ServerState::Learner => "learner",
                ServerState::Shutdown => "stopped",
            },
            term: metrics.current_term,
            leader: self.leader_in_contact(),
            last_log: metrics.last_log_index.unwrap_or(0),
            last_log_term: self.storage().last_log_term(),
            committed: metrics.local_committed.map_or(0, |id| id.index),
            digest: self.storage().state_store.digest(),
            purged: metrics.purged.map_or(0, |id| id.index),
            snapshot: metrics.snapshot.map_or(0, |id| id.index),
        }
    }

    /// The log that a quarantined node keeps for its repair. `None` for a healthy node, and if the log is
    /// broken, which stops the node by itself.
    pub fn held_log(&self) -> Option<HeldLog> {
        self.storage().held_log().ok().flatten()
    }

    /// This node's view of the other members.
    pub fn peers(&self) -> Vec<PeerView> {
        let metrics = self.metrics();
        let last_log = metrics.last_log_index.unwrap_or(0);
        let others = metrics.membership_config.nodes().map(|(id, _)| *id).filter(|id| *id != metrics.id);
        others
            .map(|id| {
                let matched = metrics.replication.as_ref().and_then(|matched| matched.get(&id).copied());
                let matched = matched.map(|matched| matched.map_or(0, |log_id| log_id.index));
                let acknowledged =
                    metrics.heartbeat.as_ref().and_then(|heard| heard.get(&id).copied().flatten());
                let acknowledged = acknowledged.map(|heard| heard.elapsed());
                // A member that no longer catches up may have less than the leader believes.
                let missing = self.maintenance.divergence.missing(id);
                PeerView {
                    id,
                    lag: matched.map(|matched| last_log.saturating_sub(matched).max(missing)),
                    last_contact: [self.last_contact(id), acknowledged].into_iter().flatten().min(),
                }
            })
            .collect()
    }
}
