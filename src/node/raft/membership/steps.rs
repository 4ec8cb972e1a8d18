//! Makes a planned change, step by step, at the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::errors::{ClientWriteError, RaftError};
use openraft::{ChangeMembers, EntryPayload};
use strongroom_values::ids::NodeId;
use tokio::time::timeout;

use super::super::error::NodeError;
use super::candidate::Candidate;
use super::plan::{ResolvedChange, plan};
use super::refused::{REPEAT_HINT, Refused};
use super::{ChangeContext, Membership, PreparedChange, report_step};
use crate::raft::consensus::fatal;
use strongroom_replication::types::{Member, Raft, TypeConfig};

/// Longest a configuration change waits for a majority. It may still be committed later.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);

impl Membership {
    /// Makes a planned change.
    pub(super) async fn carry_out(
        &self,
        prepared: &PreparedChange,
        context: &ChangeContext,
    ) -> Result<(), NodeError> {
        let PreparedChange { change, any_voter_count, plan: planned, candidate, subject } = prepared;
        let candidate = candidate.as_ref();
        if planned.is_done {
            return self.update_address(candidate, context).await;
        }
        let term = self.consensus.metrics().current_term;
        match *change {
            ResolvedChange::Add { node, learner } => {
                self.add_learner(node, candidate, context).await?;
                if learner {
                    return Ok(());
                }
                // The cluster may have changed while the node was catching up.
                plan(&self.cluster_state().await?, ResolvedChange::Promote(node), *any_voter_count)?;
                report_step(context, "changing", node);
                self.promote(node).await
            }
            ResolvedChange::Demote(node) => {
                report_step(context, "changing", node);
                let demoted = ChangeMembers::RemoveVoters(BTreeSet::from([node]));
                self.reconfigure(|raft| async move { raft.change_membership(demoted, true).await }).await
            }
            ResolvedChange::Promote(node) => {
                report_step(context, "changing", node);
                self.promote(node).await
            }
            ResolvedChange::Remove(node) => {
                self.record_removal(node, term, context).await?;
                report_step(context, "removed", node);
                self.remove_from_configuration(node).await
            }
            ResolvedChange::Replace { old, new, .. } => {
                self.add_learner(new, candidate, context).await?;
                let replace = ResolvedChange::Replace { old, new, joins: false };
                plan(&self.cluster_state().await?, replace, *any_voter_count)?;
                report_step(context, "changing", new);
                self.replace(old, new, term, context).await
            }
            ResolvedChange::Transfer(_) => self.hand_over_to(*subject).await,
        }
    }

    /// Makes `node` a learner, if it is not one yet, and waits until it has caught up.
    async fn add_learner(
        &self,
        node: NodeId,
        candidate: Option<&Candidate>,
        context: &ChangeContext,
    ) -> Result<(), NodeError> {
        if let Some(candidate) = candidate {
            self.admit(candidate, context).await?;
            report_step(context, "admitted", node);
            let member = candidate.member.clone();
            match self.consensus.members().remove(&node) {
                Some((current, _)) if current == member => {}
                Some(_) => self.set_address(node, member).await?,
                None => {
                    self.reconfigure(|raft| async move { raft.add_learner(node, member, false).await })
                        .await?
                }
            }
        }
        self.catch_up(node, context).await
    }

    /// Updates the address of a member whose data directory is now served elsewhere.
    async fn update_address(
        &self,
        candidate: Option<&Candidate>,
        context: &ChangeContext,
    ) -> Result<(), NodeError> {
        let Some(candidate) = candidate else { return Ok(()) };
        match self.consensus.members().remove(&candidate.id) {
            Some((current, _)) if current != candidate.member => {
                self.admit(candidate, context).await?;
                self.set_address(candidate.id, candidate.member.clone()).await
            }
            _ => Ok(()),
        }
    }

    /// Sets the address of a member. The caller must have checked the identity and the data directory of the
    /// node at that address. Otherwise two nodes could vote under one id.
    pub(super) async fn set_address(&self, node: NodeId, member: Member) -> Result<(), NodeError> {
        let moved = ChangeMembers::SetNodes(BTreeMap::from([(node, member)]));
        self.reconfigure(|raft| async move { raft.change_membership(moved, true).await }).await
    }

    async fn promote(&self, node: NodeId) -> Result<(), NodeError> {
        let promoted = ChangeMembers::AddVoterIds(BTreeSet::from([node]));
        self.reconfigure(|raft| async move { raft.change_membership(promoted, true).await }).await
    }

    /// Removes a node from the configuration, if it is still there.
    pub(super) async fn remove_from_configuration(&self, node: NodeId) -> Result<(), NodeError> {
        let (is_voter, ids) = match self.consensus.members().get(&node) {
            None => return Ok(()),
            Some((_, is_voter)) => (*is_voter, BTreeSet::from([node])),
        };
        let change =
            if is_voter { ChangeMembers::RemoveVoters(ids) } else { ChangeMembers::RemoveNodes(ids) };
        self.reconfigure(|raft| async move { raft.change_membership(change, false).await }).await
    }

    /// Replaces `old` with `new` in one joint change. Records the removal of `old`
    /// while the configuration is joint.
    async fn replace(
        &self,
        old: NodeId,
        new: NodeId,
        term: u64,
        context: &ChangeContext,
    ) -> Result<(), NodeError> {
        let members = self.member_ids();
        if !members.voters.contains(&old) {
            self.record_removal(old, term, context).await?;
            report_step(context, "removed", old);
            return self.remove_from_configuration(old).await;
        }
        let mut voters = members.voters.clone();
        voters.remove(&old);
        voters.insert(new);
        self.enter_joint(voters).await?;
        match self.record_removal(old, term, context).await {
            Ok(()) => {}
            // The record was refused for good, so the old voters stay.
            Err(error @ (NodeError::Refused(_) | NodeError::Keyring(_) | NodeError::Change(_))) => {
                tracing::warn!(%error, old, new, "undoing the replacement of a member");
                self.revert_joint(members.voters).await?;
                return Err(error);
            }
            // The record may still be committed. The next leader settles the change accordingly.
            Err(error) => return Err(error),
        }
        report_step(context, "removed", old);
        self.complete_joint(false).await
    }

    /// Enters the joint configuration of the current voters and `voters`, without leaving it again.
    pub(super) async fn enter_joint(&self, voters: BTreeSet<NodeId>) -> Result<(), NodeError> {
        let metrics = self.consensus.metrics();
        let config = metrics.membership_config.membership();
        let mut halves = config.get_joint_config().clone();
        halves.push(voters);
        let nodes: BTreeMap<NodeId, Member> = config.nodes().map(|(id, node)| (*id, node.clone())).collect();
        let joint = openraft::Membership::new(halves, nodes).map_err(fatal)?;
        self.reconfigure(|raft| async move { raft.append_membership(joint, EntryPayload::Blank, []).await })
            .await
    }

    /// Leaves a joint configuration for its newer half. With `retain`, nodes
    /// that lose their vote stay learners.
    pub(super) async fn complete_joint(&self, retain: bool) -> Result<(), NodeError> {
        let no_change = ChangeMembers::AddVoterIds(BTreeSet::new());
        self.reconfigure(|raft| async move { raft.change_membership(no_change, retain).await }).await
    }

    /// Leaves a joint configuration for `voters`, its older half.
    pub(super) async fn revert_joint(&self, voters: BTreeSet<NodeId>) -> Result<(), NodeError> {
        let old_voters = ChangeMembers::ReplaceAllVoters(voters);
        self.reconfigure(|raft| async move { raft.change_membership(old_voters, true).await }).await
    }

    /// Makes one configuration change and waits for a majority. Writes continue meanwhile.
    async fn reconfigure<F, Fut, T>(&self, change: F) -> Result<(), NodeError>
    where
        F: FnOnce(Raft) -> Fut,
        Fut: Future<Output = Result<T, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>>,
    {
        let result = timeout(STEP_TIMEOUT, change(self.consensus.raft().clone())).await;
        match result.map_err(|_| NodeError::Unconfirmed(STEP_TIMEOUT))? {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => {
                Err(NodeError::NotLeader(to.leader_id))
            }
            Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(_))) => {
                Err(NodeError::Unconfirmed(STEP_TIMEOUT))
            }
            Err(RaftError::APIError(error)) => Err(Refused::unavailable(
                format!("the cluster's membership cannot be changed at the moment: {error}"),
                REPEAT_HINT,
            )
            .into()),
            Err(RaftError::Fatal(error)) => Err(fatal(error)),
        }
    }
}
