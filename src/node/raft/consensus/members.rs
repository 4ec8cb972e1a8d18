//! The members, as the replicated state registers them.

use std::collections::BTreeSet;

use strongroom_domain::cluster::{self, NodeRecord};
use strongroom_replication::network::peers::PeerClient;
use strongroom_replication::types::Member;
use strongroom_values::ids::NodeId;

use super::Consensus;
use crate::raft::error::NodeError;
use crate::raft::membership::{BackgroundGuard, failure_tolerance};

impl Consensus {
    /// Number of voters that may fail before writes stop. In a joint
    /// configuration, the less tolerant half counts.
    pub fn failure_tolerance(&self) -> u32 {
        self.halves().iter().map(|half| failure_tolerance(half.len())).min().unwrap_or(0)
    }

    /// Prevents membership changes while the leader does short background work. `None` while an
    /// operator's change is in progress.
    pub(in crate::raft) fn background_turn(&self) -> Option<BackgroundGuard<'_>> {
        self.core.membership_lock.background()
    }

    /// The other registered nodes that were not removed, with their clients. It reads the replica's register,
    /// because just after a start openraft has not published the configuration yet.
    ///
    /// # Errors
    /// [`NodeError::State`] if the replica cannot be read.
    pub(in crate::raft) fn registered_others(&self) -> Result<Vec<(NodeId, PeerClient)>, NodeError> {
        // Also sets the cluster that calls are addressed to.
        if self.cluster()?.is_none() {
            return Ok(Vec::new());
        }
        let others = self.registered_members()?.into_iter().filter(|(id, _)| *id != self.options().id);
        Ok(others.map(|(id, member)| (id, self.peer_clients().control(id, &member))).collect())
    }

    /// The registered nodes that were not removed. Their addresses are those of the configuration, if it has them.
    pub(in crate::raft) fn registered_members(&self) -> Result<Vec<(NodeId, Member)>, NodeError> {
        let view = self.view()?;
        let departed: BTreeSet<NodeId> = cluster::departed(&view)?.iter().map(|node| node.id).collect();
        let mut configured = self.members();
        let member = |NodeRecord { id, peer_address, api_address, zone, storage, .. }| {
            let current =
                configured.remove(&id).map(|(member, _)| member).filter(|member| member.storage == storage);
            (id, current.unwrap_or(Member { peer_address, api_address, zone, storage }))
        };
        Ok(cluster::nodes(&view)?
            .into_iter()
            .filter(|node| !departed.contains(&node.id))
            .map(member)
            .collect())
    }
}
