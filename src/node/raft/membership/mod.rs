//! Changes the members of the cluster, and its leader.
//!
//! Every change is first planned ([`plan`]) from the state of the cluster (`cluster_state`) and of the node
//! that is to join (`candidate`). A dry run ends there. The leader then makes the change in steps (`steps`),
//! one change at a time. If it crashes between two steps, the change can be completed or repeated:
//!
//! - *Add*: register the node and seal the keyring to it, in one command. Make it a learner, wait until it
//!   has caught up (`catch_up`), and make it a voter. A crash leaves a registered node or a learner. Running
//!   the same command again continues from there.
//! - *Remove*: record the removal and rotate the data key, in one command. Then take the node out of the
//!   configuration. If the leader dies in between, the next one finds the record, with the operator's name,
//!   and completes the removal (`settle`). In the opposite order, a crash would leave a node outside the
//!   configuration that still has the keyring, and that looks just like a newly admitted node.
//! - *Replace*: make the new node a learner and wait until it has caught up. Enter the joint configuration of
//!   old and new voters, record the removal of the old node and rotate the data key, and leave the joint
//!   configuration. That record is decisive: if the leader dies before it, the next one returns to the old
//!   voters, otherwise it continues to the new ones.
//! - *Demote*, *promote*: one entry.
//!
//! A member that has moved needs no operator: it announces its addresses (`announce`), and the others follow (`moves`).
//! Nor does one whose identity was replaced (`new_identity`).
//!
//! If a change takes the leader's vote, the leader first hands over, and the new leader makes the change.

mod announce;
mod candidate;
mod catch_up;
mod cluster_state;
mod journals;
mod keys;
mod leadership;
mod lock;
mod moves;
mod new_identity;
pub mod plan;
mod refused;
mod settle;
mod steps;

use std::fmt;
use std::time::Duration;

use strongroom_domain::callers::source::Source;
use strongroom_protocol::proto::{self, MemberProgress};
use strongroom_values::ids::{Identity, NodeId, Timestamp};
use tokio::sync::mpsc;
use tokio::time::timeout;

use self::candidate::Candidate;
pub(super) use self::lock::{BackgroundGuard, MembershipLock};
pub use self::plan::failure_tolerance;
use self::plan::{ChangePlan, MemberIds, ResolvedChange};
pub use self::refused::{Obstacle, Refused};
use super::consensus::Consensus;
use super::error::NodeError;

/// Most progress messages that a slow caller may leave unread. Beyond it, messages
/// about intermediate steps are dropped.
pub const PROGRESS_MAX: usize = 64;
/// Longest a change waits for a slow caller to accept a message that must not be dropped.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest a change waits until an earlier one is settled: one whose leader died, or whose caller has gone.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);

/// A request to change the members or the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The change itself.
    pub kind: ChangeKind,
    /// Only report what the change would do.
    pub dry_run: bool,
    /// Allow fewer than three voters, or more than five.
    pub any_voter_count: bool,
}

/// The kinds of change that an operator can request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChangeKind {
    /// Add a node.
    Add {
        /// Host and port of its peer service.
        peer_address: String,
        /// Keep it a learner instead of making it a voter.
        learner: bool,
    },
    /// Make a voter a learner.
    Demote {
        /// The voter.
        node: NodeId,
    },
    /// Make a learner that has caught up a voter.
    Promote {
        /// The learner.
        node: NodeId,
    },
    /// Remove a member for good.
    Remove {
        /// The member.
        node: NodeId,
    },
    /// Add one node and remove another, in one joint change.
    Replace {
        /// The member to remove.
        old: NodeId,
        /// Its replacement.
        new: Replacement,
    },
    /// Transfer the leadership.
    Transfer {
        /// The next leader. If it is `None`, the voter that lags least is chosen.
        to: Option<NodeId>,
    },
}

/// The node that replaces a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Replacement {
    /// A new node, by the address of its peer service.
    Added(String),
    /// An existing learner.
    Learner(NodeId),
}

/// The origin of a change, and the channel for its progress.
#[derive(Debug, Clone)]
pub struct ChangeContext {
    /// The operator.
    pub by: Identity,
    /// Where the request came from.
    pub source: Source,
    /// When the request was made.
    pub at: Timestamp,
    /// Receives a message for each step.
    pub progress: mpsc::Sender<MemberProgress>,
}

/// Changes the members and the leader. Clones share one lock.
#[derive(Clone)]
pub struct Membership {
    consensus: Consensus,
    objections: moves::Objections,
    empty_journals: journals::EmptyJournals,
}

/// A change that was planned and can be made.
struct PreparedChange {
    change: ResolvedChange,
    any_voter_count: bool,
    plan: ChangePlan,
    /// The node that is to join, if there is one.
    candidate: Option<Candidate>,
    /// The node that the change is mainly about: the new node of a replacement,
    /// the next leader of a transfer.
    subject: NodeId,
}

impl Membership {
    /// Starts a task that settles changes whose leader died.
    pub(super) fn start(consensus: &Consensus) -> Self {
        let membership = Self {
            consensus: consensus.clone(),
            objections: moves::Objections::default(),
            empty_journals: journals::EmptyJournals::default(),
        };
        consensus.duties().start("membership-settling", membership.clone().run_settling());
        membership
    }

    /// Makes a change. With `dry_run`, only reports what it would do.
    ///
    /// # Errors
    /// - [`NodeError::NotLeader`] if this node does not lead, or has just handed over so that the change can
    ///   be made. Nothing was changed; ask the new leader.
    /// - [`NodeError::Change`] with what to do instead.
    /// - Otherwise as [`Consensus::propose`].
    pub async fn change(&self, change: &Change, context: &ChangeContext) -> Result<(), NodeError> {
        let leader = self.consensus.leader();
        if leader != Some(self.consensus.options().id) {
            return Err(NodeError::NotLeader(leader));
        }
        self.refuse_in_quarantine()?;
        let _guard = self.consensus.membership_lock().operator(&context.progress).await?;
        self.wait_until_settled().await?;
        let prepared = self.prepare(change).await?;
        let PreparedChange { plan, subject, .. } = &prepared;
        if change.dry_run {
            report(context, "planned", *subject, plan, &plan.after).await;
            return Ok(());
        }
        tracing::info!(
            by = %context.by, change = ?change.kind, before = %plan.before, after = %plan.after,
            "changing the membership"
        );
        if let Some(successor) = plan.hand_over {
            self.hand_over_to(successor).await?;
            return Err(NodeError::NotLeader(Some(successor)));
        }
        report(context, "planned", *subject, plan, &plan.after).await;
        self.carry_out(&prepared, context).await.map_err(interrupted)?;
        let now = self.member_ids();
        tracing::info!(by = %context.by, change = ?change.kind, %now, "changed the membership");
        report(context, "done", *subject, plan, &now).await;
        Ok(())
    }

    /// A quarantined node may have a wrong list of registered and removed nodes, and
    /// would seal the keyring to them.
    fn refuse_in_quarantine(&self) -> Result<(), NodeError> {
        self.consensus.quarantine().map_or(Ok(()), |why| Err(NodeError::Quarantined(why)))
    }

    /// Asks the nodes at the addresses of a change who they are, and plans the change.
    async fn prepare(&self, requested: &Change) -> Result<PreparedChange, NodeError> {
        let mut candidate = None;
        let change = match &requested.kind {
            ChangeKind::Add { peer_address, learner } => {
                let node = candidate.insert(self.candidate(peer_address).await?).id;
                ResolvedChange::Add { node, learner: *learner }
            }
            ChangeKind::Demote { node } => ResolvedChange::Demote(*node),
            ChangeKind::Promote { node } => ResolvedChange::Promote(*node),
            ChangeKind::Remove { node } => ResolvedChange::Remove(*node),
            ChangeKind::Replace { old, new: Replacement::Learner(new) } => {
                ResolvedChange::Replace { old: *old, new: *new, joins: false }
            }
            ChangeKind::Replace { old, new: Replacement::Added(peer_address) } => {
                let new = candidate.insert(self.candidate(peer_address).await?).id;
                ResolvedChange::Replace { old: *old, new, joins: true }
            }
            ChangeKind::Transfer { to } => ResolvedChange::Transfer(*to),
        };
        let any_voter_count = requested.any_voter_count;
        let plan = plan::plan(&self.cluster_state().await?, change, any_voter_count)?;
        let subject = match change {
            ResolvedChange::Add { node, .. }
            | ResolvedChange::Demote(node)
            | ResolvedChange::Promote(node)
            | ResolvedChange::Remove(node) => node,
            ResolvedChange::Replace { new, .. } => new,
            ResolvedChange::Transfer(to) => plan.after.leader.or(to).unwrap_or_default(),
        };
        Ok(PreparedChange { change, any_voter_count, plan, candidate, subject })
    }
}

/// Converts the error of a change that has begun. If the leadership moved or no majority answered, the caller
/// must repeat the command; nobody else does.
fn interrupted(error: NodeError) -> NodeError {
    match error {
        NodeError::NotLeader(_)
        | NodeError::NoQuorum(_)
        | NodeError::Unconfirmed(_)
        | NodeError::Overloaded { .. }
        | NodeError::Behind { .. } => Refused::interrupted(error).into(),
        error => error,
    }
}

/// Sends the caller a message that must not be dropped. Waits for a slow
/// caller, but not for one that has gone.
async fn report(context: &ChangeContext, step: &str, node: NodeId, plan: &ChangePlan, after: &MemberIds) {
    let message = MemberProgress {
        step: step.to_owned(),
        node,
        before: Some(members_message(&plan.before)),
        after: Some(members_message(after)),
        warnings: plan.warnings.clone(),
        ..MemberProgress::default()
    };
    let _ = timeout(REPORT_TIMEOUT, context.progress.send(message)).await;
}

/// Sends the caller a message about an intermediate step, unless too many are unread.
fn report_step(context: &ChangeContext, step: &str, node: NodeId) {
    let message = MemberProgress { step: step.to_owned(), node, ..MemberProgress::default() };
    let _ = context.progress.try_send(message);
}

fn members_message(members: &MemberIds) -> proto::Members {
    proto::Members {
        voters: members.voters.iter().copied().collect(),
        learners: members.learners.iter().copied().collect(),
        quorum: u32::try_from(members.quorum()).unwrap_or(u32::MAX),
        failure_tolerance: failure_tolerance(members.voters.len()),
        leader: members.leader,
    }
}

impl fmt::Display for MemberIds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { voters, learners, leader } = self;
        write!(f, "voters {}; learners {}; leader ", plan::ids(voters), plan::ids(learners))?;
        match leader {
            Some(leader) => write!(f, "{leader}"),
            None => f.write_str("none"),
        }
    }
}

#[cfg(test)]
mod tests;
