//! Settles membership changes that were interrupted because their leader died.
//!
//! The leader regularly checks the configuration and the records of removed nodes. These two determine
//! what is left to do: a change whose decisive step was committed is completed, any other is undone (see
//! the description of `membership`).

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::ServerState;
use strongroom_domain::cluster;
use strongroom_duties::Next;
use strongroom_values::ids::NodeId;
use tokio::time::{Instant, sleep};

use super::plan::{ResolvedChange, plan};
use super::refused::Refused;
use super::{Membership, SETTLE_TIMEOUT};
use crate::raft::error::NodeError;

/// Shortest pause between two checks for interrupted changes.
const CHECK_PAUSE: Duration = Duration::from_millis(500);
/// Interval between two checks while a new change waits for an earlier one.
const WAIT_POLL: Duration = Duration::from_millis(50);

/// The remaining step of an interrupted change.
#[derive(Debug, Clone, PartialEq, Eq)]
enum UnfinishedChange {
    /// Leave the joint configuration for its newer half.
    CompleteJoint {
        /// Keep nodes that lose their vote as learners.
        retain: bool,
    },
    /// Leave the joint configuration for its older half, these voters.
    RevertJoint(BTreeSet<NodeId>),
    /// Remove this node from the configuration. Its removal was recorded.
    Remove(NodeId),
    /// Hand the leadership to a voter. The leader completed a change that took its own vote.
    HandOver,
}

/// Finds the remaining step of an interrupted change, if there is one. `halves` and `learners` are the
/// configuration, and `departed` the nodes whose removal was recorded.
fn unfinished_change(
    leader: NodeId,
    halves: &[BTreeSet<NodeId>],
    learners: &BTreeSet<NodeId>,
    departed: &BTreeSet<NodeId>,
) -> Option<UnfinishedChange> {
    if let [old, .., new] = halves {
        let leaving: BTreeSet<NodeId> = old.difference(new).copied().collect();
        let joining = new.difference(old).next().is_some();
        // The removal is recorded before the configuration changes (remove), or while it is joint (replace).
        let is_decided = !leaving.is_empty() && leaving.is_subset(departed);
        return Some(if is_decided {
            UnfinishedChange::CompleteJoint { retain: false }
        } else if !leaving.is_empty() && joining {
            UnfinishedChange::RevertJoint(old.clone())
        } else {
            UnfinishedChange::CompleteJoint { retain: true }
        });
    }
    // Comes first, because the other steps need a leader that stays. A leader that is not even
    // a learner steps down by itself.
    if learners.contains(&leader) {
        return Some(UnfinishedChange::HandOver);
    }
    let members = halves.iter().flatten().chain(learners);
    members.copied().find(|node| departed.contains(node)).map(UnfinishedChange::Remove)
}

impl Membership {
    /// Settles interrupted changes whenever this node leads. Never returns.
    pub(super) async fn run_settling(self) {
        let step = || async {
            self.settle().await.inspect_err(
                |error| tracing::warn!(%error, "an interrupted membership change cannot be settled yet"),
            )
        };
        self.consensus.on_change(CHECK_PAUSE).repeat(step).await;
    }

    /// Waits until earlier changes are settled and this replica has applied them,
    /// so that a new change can begin.
    ///
    /// # Errors
    /// [`NodeError::Change`] or [`NodeError::Behind`] if that takes too long;
    /// [`NodeError::NoQuorum`], [`NodeError::NotLeader`].
    pub(super) async fn wait_until_settled(&self) -> Result<(), NodeError> {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        loop {
            self.consensus.running()?;
            if self.consensus.is_settled() {
                // Entries of earlier leaders must be applied first. Otherwise a node that one of them
                // admitted would look as if its log came from another cluster.
                match self.consensus.confirm_and_apply().await {
                    Err(NodeError::Behind { .. }) if Instant::now() < deadline => continue,
                    outcome => return outcome,
                }
            }
            if let Err(error) = self.settle_now().await {
                tracing::warn!(%error, "an interrupted membership change cannot be settled yet");
            }
            if Instant::now() >= deadline {
                return Err(Refused::conflict(
                    "an earlier membership change is not complete, because a majority of the voting nodes \
                     has not confirmed it yet",
                    "bring the offline nodes back (see `strongroom status`). The earlier change then \
                     completes automatically",
                )
                .into());
            }
            sleep(WAIT_POLL).await;
        }
    }

    async fn settle(&self) -> Result<Next, NodeError> {
        if self.consensus.metrics().state != ServerState::Leader || self.unfinished_change()?.is_none() {
            return Ok(Next::AsUsual);
        }
        // An operator's change in progress is not interrupted.
        if let Some(_guard) = self.consensus.background_turn() {
            self.settle_now().await?;
        }
        Ok(Next::After(CHECK_PAUSE))
    }

    fn unfinished_change(&self) -> Result<Option<UnfinishedChange>, NodeError> {
        let departed = cluster::departed(&self.consensus.view()?)?.into_iter().map(|node| node.id).collect();
        let (leader, learners) = (self.consensus.options().id, self.member_ids().learners);
        Ok(unfinished_change(leader, &self.consensus.halves(), &learners, &departed))
    }

    /// Settles an interrupted change. The caller holds the membership lock.
    async fn settle_now(&self) -> Result<(), NodeError> {
        self.refuse_in_quarantine()?;
        // First apply everything that earlier leaders committed and everything that this one has
        // appended. A recorded removal that still waits for its majority decides whether to
        // complete or to undo the change.
        self.consensus.confirm_and_apply().await?;
        self.consensus.wait_applied(self.consensus.metrics().last_log_index.unwrap_or(0)).await?;
        let Some(unfinished) = self.unfinished_change()? else { return Ok(()) };
        tracing::info!(?unfinished, "settling an interrupted membership change");
        match unfinished {
            UnfinishedChange::CompleteJoint { retain } => self.complete_joint(retain).await,
            UnfinishedChange::RevertJoint(voters) => self.revert_joint(voters).await,
            UnfinishedChange::HandOver => {
                let plan = plan(&self.cluster_state().await?, ResolvedChange::Transfer(None), true)?;
                match plan.after.leader {
                    Some(successor) => self.hand_over_to(successor).await,
                    None => Ok(()),
                }
            }
            UnfinishedChange::Remove(node) => {
                // Planned again, because the cluster may have changed since the removal began. Without a
                // majority in each half, the joint configuration would stop all writes.
                let plan = plan(&self.cluster_state().await?, ResolvedChange::Remove(node), true)?;
                match plan.hand_over {
                    // The removed node itself was elected before it was out.
                    Some(successor) => self.hand_over_to(successor).await,
                    None => self.remove_from_configuration(node).await,
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::UnfinishedChange::{CompleteJoint, HandOver, Remove, RevertJoint};
    use super::*;

    #[test]
    fn the_configuration_and_the_recorded_removals_determine_what_is_left_to_do() {
        let (three, four, lost) = (&[1, 2, 3][..], &[1, 2, 4][..], &[2, 3][..]);
        // The leader, the voters, the learners, the nodes whose removal was recorded, and what is left to do.
        type Row<'a> = (NodeId, &'a [&'a [NodeId]], &'a [NodeId], &'a [NodeId], Option<UnfinishedChange>);
        let table: [(&str, Row<'_>); 16] = [
            ("a promotion", (1, &[&[1, 2], three], &[], &[], Some(CompleteJoint { retain: true }))),
            ("a demotion", (1, &[three, &[1, 2]], &[], &[], Some(CompleteJoint { retain: true }))),
            ("a removal", (1, &[three, &[1, 2]], &[], &[3], Some(CompleteJoint { retain: false }))),
            ("a removal that was only recorded", (1, &[three], &[], &[3], Some(Remove(3)))),
            ("the removal of a learner", (1, &[&[1, 2]], &[3], &[3], Some(Remove(3)))),
            ("a node that is already out", (1, &[&[1, 2]], &[], &[3], None)),
            ("a replacement", (1, &[three, four], &[], &[], Some(RevertJoint([1, 2, 3].into())))),
            ("its recorded removal", (1, &[three, four], &[], &[3], Some(CompleteJoint { retain: false }))),
            ("another removal", (1, &[three, four], &[], &[9], Some(RevertJoint([1, 2, 3].into())))),
            ("a leader that lost its vote", (1, &[lost], &[1, 4], &[], Some(HandOver))),
            ("it hands over before anything else", (1, &[lost], &[1, 4], &[4], Some(HandOver))),
            ("the next leader continues", (2, &[lost], &[1, 4], &[4], Some(Remove(4)))),
            (
                "the joint phase ends first",
                (1, &[three, lost], &[], &[], Some(CompleteJoint { retain: true })),
            ),
            ("a leader that is no member steps down by itself", (1, &[lost], &[4], &[], None)),
            ("a settled configuration", (1, &[three], &[4], &[9], None)),
            ("no cluster yet", (1, &[], &[], &[], None)),
        ];
        let set = |nodes: &[NodeId]| nodes.iter().copied().collect::<BTreeSet<_>>();
        for (what, (leader, halves, learners, departed, left)) in table {
            let halves: Vec<_> = halves.iter().map(|half| set(half)).collect();
            assert_eq!(unfinished_change(leader, &halves, &set(learners), &set(departed)), left, "{what}");
        }
    }
}
