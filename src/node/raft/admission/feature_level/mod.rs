//! Raises the replicated feature level once every member supports a higher one.
//!
//! A level says which row formats all members can read. The leader raises it, and asks learners too, because they store
//! the same rows. A member that does not answer holds the level back, since it may return with an older release. That
//! only delays the newer formats, and `status` names the member; one that is gone for good should be removed anyway.
//!
//! Nodes that join later must support the level (see [`membership`](crate::raft::membership)). A node refuses
//! to start if its own replica is at a level that it does not support: it might misread a row.

use std::fmt;
use std::time::Duration;

use futures_util::future::join_all;
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::state::features::FeatureLevel;
use strongroom_duties::{Failure, report};
use strongroom_replication::network::peers::describe;
use strongroom_values::ids::NodeId;
use tokio::time::{Instant, timeout_at};

use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::{StopReason, unexpected};

/// Between two rounds in which the leader asks the members.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// Longest that a member may take to answer.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(1);

/// A member that keeps the cluster from using the row formats of a newer release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeldBack {
    /// The member.
    pub node: NodeId,
    /// The highest level that it supports; `None` if it did not answer.
    pub supports: Option<FeatureLevel>,
}

impl fmt::Display for HeldBack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.supports {
            Some(level) => write!(
                f,
                "node {} supports only feature level {level}. Upgrade it, or remove its setting \
                 upgrade.hold_feature_level",
                self.node
            ),
            None => write!(
                f,
                "node {} does not answer, so its version is unknown. Start it, or remove it from the cluster",
                self.node
            ),
        }
    }
}

/// The members that keep a cluster at `level`; empty unless another member supports more. `members` lists
/// every member with the level that it supports, if it answered.
pub fn held_back(level: FeatureLevel, members: &[(NodeId, Option<FeatureLevel>)]) -> Vec<HeldBack> {
    let supports_more = |supports: Option<FeatureLevel>| supports.is_some_and(|supports| supports > level);
    if !members.iter().any(|(_, supports)| supports_more(*supports)) {
        return Vec::new();
    }
    let holders = members.iter().filter(|(_, supports)| !supports_more(*supports));
    holders.map(|(node, supports)| HeldBack { node: *node, supports: *supports }).collect()
}

/// Checks that a node that supports levels up to `supported` may run on a replica at `level`.
///
/// # Errors
/// [`StopReason::FeatureLevel`].
pub(crate) fn check(level: FeatureLevel, supported: FeatureLevel) -> Result<(), NodeError> {
    if level <= supported { Ok(()) } else { Err(StopReason::FeatureLevel { level, supported }.into()) }
}

/// Raises the level while this node leads: at once when it becomes the leader, and then whenever
/// every member supports more.
pub(in crate::raft) async fn watch(consensus: Consensus) {
    let mut leader = consensus.leader_changes();
    let (mut holders, mut is_reported) = (Vec::new(), false);
    loop {
        let was_leader = *leader.borrow_and_update() == Some(consensus.options().id);
        let checked = if was_leader { raise_if_supported(&consensus).await } else { Ok(Vec::new()) };
        report(checked.as_ref().map(drop).map_err(Failure::from));
        if let Some(current) = checked.ok().filter(|current| *current != holders) {
            for held in &current {
                tracing::debug!("the feature level is not raised: {held}");
            }
            holders = current;
        }
        is_reported = is_reported || report_if_left_behind(&consensus);
        let next = Instant::now() + CHECK_EVERY;
        loop {
            match timeout_at(next, leader.changed()).await {
                Err(_) => break,
                Ok(Err(_)) => return,
                Ok(Ok(())) if !was_leader && consensus.leads() => break,
                Ok(Ok(())) => {}
            }
        }
    }
}

/// As the leader: raises the level as far as every member supports it, and returns the members
/// that hold it back.
async fn raise_if_supported(consensus: &Consensus) -> Result<Vec<HeldBack>, NodeError> {
    let (level, supported) = (consensus.feature_level()?, consensus.options().feature_level);
    if level >= supported || consensus.cluster()?.is_none() {
        return Ok(Vec::new());
    }
    // A node that is just being added may be registered, but is not among the members asked below.
    let Some(_no_change) = consensus.background_turn() else { return Ok(Vec::new()) };
    let own = consensus.options().id;
    let ask = |id| async move {
        (id, if id == own { Some(supported) } else { level_supported_by(consensus, id).await })
    };
    let members = join_all(consensus.members().into_keys().map(ask)).await;
    let holders = held_back(level, &members);
    let common = members.iter().filter_map(|(_, supports)| *supports).min();
    if let Some(common) = common.filter(|common| holders.is_empty() && *common > level) {
        raise(consensus, common).await?;
    }
    Ok(holders)
}

/// Raises the feature level to `level`. The caller must know that every member supports it.
///
/// # Errors
/// As [`Consensus::propose`]; [`NodeError::Refused`].
async fn raise(consensus: &Consensus, level: FeatureLevel) -> Result<(), NodeError> {
    let command = consensus.own_command(Action::RaiseFeatureLevel(level));
    match consensus.propose(&command).await?.reply {
        Reply::FeatureLevel(now) => {
            tracing::info!(level = now.0, "the feature level is raised");
            Ok(())
        }
        other => Err(unexpected(other)),
    }
}

/// Asks member `id` for the level that it supports; `None` if it does not answer.
async fn level_supported_by(consensus: &Consensus, id: NodeId) -> Option<FeatureLevel> {
    let mut client = consensus.member_client(id)?;
    let described = describe(&mut client, DESCRIBE_TIMEOUT).await.ok()?;
    Some(FeatureLevel(described.status?.feature_level))
}

/// Logs an error if the cluster reached a level that this node does not support while the node was down. The
/// node can still follow, but will not start again. Returns whether that is so.
fn report_if_left_behind(consensus: &Consensus) -> bool {
    let unsupported =
        consensus.feature_level().and_then(|level| check(level, consensus.options().feature_level)).err();
    if let Some(error @ NodeError::Stopped(_)) = &unsupported {
        tracing::error!(%error, "this node will not start again");
    }
    unsupported.is_some()
}

#[cfg(test)]
mod tests;
