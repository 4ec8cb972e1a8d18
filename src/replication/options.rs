//! The identity and timing of a node, and openraft's configuration derived from them.

use strongroom_values::ids::{ClusterName, NodeId};

use crate::ReplicaError;
use crate::types::Member;

/// Identity, addresses and timing of a node.
#[derive(Debug, Clone)]
pub struct ReplicaOptions {
    /// Node id.
    pub id: NodeId,
    /// Addresses and data directory, as the other members know them.
    pub member: Member,
    /// Milliseconds between heartbeats.
    pub heartbeat_ms: u64,
    /// Minimum election timeout in milliseconds.
    pub election_min_ms: u64,
    /// Maximum election timeout in milliseconds.
    pub election_max_ms: u64,
    /// Log entries kept before a snapshot, so that a slightly lagging follower needs no snapshot.
    pub keep_entries: u64,
}

impl ReplicaOptions {
    /// Configures openraft for a node of `cluster`.
    ///
    /// # Errors
    /// [`ReplicaError::Fatal`] if the timing values contradict each other.
    pub fn consensus(&self, cluster: &ClusterName) -> Result<openraft::Config, ReplicaError> {
        let config = openraft::Config {
            cluster_name: cluster.to_string(),
            heartbeat_interval: self.heartbeat_ms,
            election_timeout_min: self.election_min_ms,
            election_timeout_max: self.election_max_ms,
            // Without pre-vote, a node that returns from a partition would depose a working leader.
            enable_pre_vote: Some(true),
            // Otherwise a leader that restarts stands for election at once: without a pre-vote, and even if it
            // is recovering or quarantined.
            enable_leader_restore: Some(false),
            max_in_snapshot_log_to_keep: self.keep_entries,
            // Snapshots are triggered by size, not by number of entries: see `replica::log_trimming`.
            snapshot_policy: openraft::SnapshotPolicy::Never,
            ..Default::default()
        };
        config.validate().map_err(crate::error::fatal)
    }
}
