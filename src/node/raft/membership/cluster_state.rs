//! Gathers the state of the cluster that a plan depends on.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use strongroom_domain::cluster;
use strongroom_domain::state::features;
use strongroom_replication::network::peers::describe;
use strongroom_values::ids::NodeId;

use super::super::error::NodeError;
use super::Membership;
use super::candidate::NodeRegister;
use super::plan::{ClusterState, MemberHealth, MemberIds};

/// Longest a member may take to answer.
const REACH_TIMEOUT: Duration = Duration::from_secs(2);

impl Membership {
    /// The members as this node knows them, with the voters of both halves of a joint configuration.
    pub(super) fn member_ids(&self) -> MemberIds {
        let metrics = self.consensus.metrics();
        let config = &metrics.membership_config;
        MemberIds {
            voters: config.voter_ids().collect(),
            learners: config.membership().non_write_voter_ids().collect(),
            leader: metrics.current_leader,
        }
    }

    /// Gathers everything that a plan depends on. First confirms with a majority that this node leads,
    /// because a replaced leader may have an old view.
    ///
    /// # Errors
    /// [`NodeError::NoQuorum`], [`NodeError::NotLeader`], [`NodeError::Behind`].
    pub(super) async fn cluster_state(&self) -> Result<ClusterState, NodeError> {
        self.consensus.confirm_and_apply().await?;
        let members = self.member_ids();
        // Read before the members are asked, so that a slow answer does not look like lag.
        let last_log = self.consensus.metrics().last_log_index.unwrap_or(0);
        let ids: Vec<NodeId> = members.voters.iter().chain(&members.learners).copied().collect();
        let answers = join_all(ids.iter().map(|id| self.member_health(*id))).await;
        let metrics = self.consensus.metrics();
        let Some(replication) = &metrics.replication else {
            return Err(NodeError::NotLeader(metrics.current_leader));
        };
        let health = ids.iter().zip(answers).map(|(id, (health, applied))| {
            let matched = replication.get(id).copied().flatten().map_or(0, |matched| matched.index);
            // A new leader assumes that every other log is empty, and learns step by step how far it matches.
            // Applied entries were committed, so at least those match.
            let lag = if *id == self.consensus.options().id {
                0
            } else {
                last_log.saturating_sub(matched.max(applied))
            };
            (*id, MemberHealth { lag, unapplied: last_log.saturating_sub(applied), ..health })
        });
        let health: BTreeMap<NodeId, MemberHealth> = health.collect();
        let register = self.register()?;
        Ok(ClusterState {
            members,
            health,
            registered: register.nodes.iter().map(|node| node.id).collect(),
            departed: register.departed.iter().map(|node| node.id).collect(),
        })
    }

    /// Reads what this replica knows about nodes.
    ///
    /// # Errors
    /// [`NodeError::NoCluster`], [`NodeError::State`].
    pub(super) fn register(&self) -> Result<NodeRegister, NodeError> {
        let view = self.consensus.view()?;
        Ok(NodeRegister {
            cluster: cluster::cluster(&view)?.ok_or(NodeError::NoCluster)?.id,
            level: features::feature_level(&view)?,
            nodes: cluster::nodes(&view)?,
            departed: cluster::departed(&view)?,
        })
    }

    /// Asks member `id` for its health and its applied index.
    pub(in crate::raft) async fn member_health(&self, id: NodeId) -> (MemberHealth, u64) {
        let own = self.consensus.options();
        if id == own.id {
            let health = MemberHealth { reachable: true, ..MemberHealth::default() };
            return (health, self.consensus.applied());
        }
        let Some(mut client) = self.consensus.member_client(id) else { return Default::default() };
        let Ok(described) = describe(&mut client, REACH_TIMEOUT).await else { return Default::default() };
        let status = described.status.unwrap_or_default();
        let health = MemberHealth {
            reachable: true,
            draining: status.draining
                || status.frozen
                || !status.quarantine.is_empty()
                || !status.clock_fault.is_empty(),
            in_doubt: !status.doubt.is_empty(),
            ..MemberHealth::default()
        };
        (health, status.applied)
    }
}
