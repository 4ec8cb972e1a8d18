//! Plans a membership change: checks that it is safe and works out the resulting members.
//!
//! [`plan`] is a pure function, so a dry run and the real change cannot differ, and each check
//! can be tested. The caller gathers a [`ClusterState`] first. A change that takes long is
//! planned again before its decisive step.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_values::ids::NodeId;

use super::refused::Refused;

/// Minimum number of voters. A smaller cluster does not tolerate any failure.
pub const VOTERS_MIN: usize = 3;
/// Maximum number of voters. Each additional one makes every write slower.
pub const VOTERS_MAX: usize = 5;
/// A node is caught up if it has at most this many entries still to receive, and to apply.
/// Under load there are always some.
pub const LAG_MAX_ENTRIES: u64 = 256;

/// Explains [`MemberHealth::draining`] in error texts.
const DRAINING: &str = "shutting down, quarantined or frozen for a backup, or its clock is wrong";

/// The members of the cluster and its leader.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberIds {
    /// Members that vote.
    pub voters: BTreeSet<NodeId>,
    /// Members that receive the log but do not vote.
    pub learners: BTreeSet<NodeId>,
    /// The leader, if it is known.
    pub leader: Option<NodeId>,
}

impl MemberIds {
    /// Number of voters that make a majority.
    pub fn quorum(&self) -> usize {
        quorum(self.voters.len())
    }

    fn contains(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.learners.contains(&node)
    }
}

/// Number of nodes that make a majority of `voters`.
pub fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// Whether `present` contains a majority of each half of a configuration. Only a joint configuration has two.
pub fn is_quorum(halves: &[BTreeSet<NodeId>], present: &BTreeSet<NodeId>) -> bool {
    !halves.is_empty() && halves.iter().all(|half| half.intersection(present).count() >= quorum(half.len()))
}

/// Number of voters that may fail before writes stop: `n - (n / 2 + 1)`.
pub fn failure_tolerance(voters: usize) -> u32 {
    u32::try_from(voters.saturating_sub(quorum(voters))).unwrap_or(u32::MAX)
}

/// The health of a member, as the leader sees it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MemberHealth {
    /// The member answers.
    pub reachable: bool,
    /// Log entries that the member has still to receive. Until then it confirms no new ones.
    pub lag: u64,
    /// Log entries that the member has still to apply. Until then it can neither serve reads nor lead.
    pub unapplied: u64,
    /// The member cannot take the leadership: it is stopping, in quarantine, frozen, or its clock is wrong.
    pub draining: bool,
    /// The member's log has lost entries. It does not vote until it has them again,
    /// whatever the leader believes it has.
    pub in_doubt: bool,
}

impl MemberHealth {
    /// Whether the member counts towards a majority. One that lags confirms no new entries for a while.
    fn can_confirm(self) -> bool {
        self.reachable && self.lag <= LAG_MAX_ENTRIES && !self.in_doubt
    }

    /// Whether the member may lead. A leader that has still to apply entries blocks all requests.
    fn may_lead(self) -> bool {
        self.can_confirm() && self.unapplied <= LAG_MAX_ENTRIES && self.accepts_leadership()
    }

    /// Whether the member would accept the leadership, however far it lags.
    pub(in crate::raft) fn accepts_leadership(self) -> bool {
        self.reachable && !self.draining && !self.in_doubt
    }
}

/// Everything that a plan depends on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterState {
    /// The members. The leader is the node that plans.
    pub members: MemberIds,
    /// The health of each member. A missing member does not answer.
    pub health: BTreeMap<NodeId, MemberHealth>,
    /// Every node that was ever admitted.
    pub registered: BTreeSet<NodeId>,
    /// Nodes that were removed.
    pub departed: BTreeSet<NodeId>,
}

/// A requested change, with each address replaced by the id of the node that answers there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResolvedChange {
    /// Add a node that was found fit to join.
    Add {
        /// The new node.
        node: NodeId,
        /// Keep it a learner.
        learner: bool,
    },
    /// Make a voter a learner.
    Demote(NodeId),
    /// Make a learner a voter.
    Promote(NodeId),
    /// Remove a node for good.
    Remove(NodeId),
    /// Replace a member with another node.
    Replace {
        /// The member to remove.
        old: NodeId,
        /// Its replacement.
        new: NodeId,
        /// The replacement is a new node that was found fit to join. Otherwise it must be a learner.
        joins: bool,
    },
    /// Transfer the leadership: to this node, or to the most suitable one.
    Transfer(Option<NodeId>),
}

/// The result of planning a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangePlan {
    /// The members now.
    pub before: MemberIds,
    /// The members after the change.
    pub after: MemberIds,
    /// Warnings that do not forbid the change.
    pub warnings: Vec<String>,
    /// The cluster already is as requested.
    pub is_done: bool,
    /// The change takes the leader's vote. The leader first hands over to this
    /// voter, which then makes the change.
    pub hand_over: Option<NodeId>,
}

/// Plans a change.
///
/// # Errors
/// [`Refused`], with what to do instead.
pub fn plan(
    cluster: &ClusterState,
    change: ResolvedChange,
    any_voter_count: bool,
) -> Result<ChangePlan, Refused> {
    let before = cluster.members.clone();
    let Some(mut after) = members_after(cluster, change)? else {
        let warnings = vec![format!("there is nothing to change: {}", why_done(change))];
        return Ok(ChangePlan { after: before.clone(), before, warnings, is_done: true, hand_over: None });
    };
    let removed = match change {
        ResolvedChange::Remove(node) | ResolvedChange::Replace { old: node, .. } => Some(node),
        _ => None,
    };
    let mut warnings = Vec::new();
    if before.voters != after.voters {
        check_count(before.voters.len(), after.voters.len(), any_voter_count)?;
        check_quorum(cluster, &before.voters, "before the change", removed)?;
        check_quorum(cluster, &after.voters, "after the change", removed)?;
        if after.voters.len().is_multiple_of(2) {
            warnings.push(format!(
                "{} voting nodes tolerate no more failures than {}, so an odd number is better",
                after.voters.len(),
                after.voters.len() - 1
            ));
        }
    }
    let mut hand_over = None;
    if let Some(leader) = before.leader.filter(|leader| !after.voters.contains(leader)) {
        let successor = successor(cluster, |node| node != leader && after.voters.contains(&node));
        hand_over = Some(successor.ok_or_else(|| no_successor(cluster))?);
        after.leader = hand_over;
    }
    Ok(ChangePlan { before, after, warnings, is_done: false, hand_over })
}

fn why_done(change: ResolvedChange) -> String {
    match change {
        ResolvedChange::Add { node, learner: true } | ResolvedChange::Demote(node) => {
            format!("node {node} is already a learner")
        }
        ResolvedChange::Add { node, .. } | ResolvedChange::Promote(node) => {
            format!("node {node} is already a voting node")
        }
        ResolvedChange::Remove(node) => format!("node {node} was already removed"),
        ResolvedChange::Replace { old, new, .. } => {
            format!("node {old} was already removed, and node {new} is a member")
        }
        ResolvedChange::Transfer(to) => format!("node {} is already the leader", to.unwrap_or_default()),
    }
}

/// The members after `change`, or `None` if the cluster already is as requested. Checks only what is
/// particular to this kind of change.
fn members_after(cluster: &ClusterState, change: ResolvedChange) -> Result<Option<MemberIds>, Refused> {
    match change {
        ResolvedChange::Add { node, learner } => add(cluster, node, learner),
        ResolvedChange::Demote(node) => demote(cluster, node),
        ResolvedChange::Promote(node) => promote(cluster, node),
        ResolvedChange::Remove(node) => remove(cluster, node),
        ResolvedChange::Replace { old, new, joins } => replace(cluster, old, new, joins),
        ResolvedChange::Transfer(to) => transfer(cluster, to),
    }
}

fn add(cluster: &ClusterState, node: NodeId, learner: bool) -> Result<Option<MemberIds>, Refused> {
    let mut members = cluster.members.clone();
    if members.voters.contains(&node) {
        return if learner {
            Err(Refused::conflict(
                format!("node {node} is already a voting node, so it cannot be added as a learner"),
                format!("to make it a learner, run `strongroom member demote {node}`"),
            ))
        } else {
            Ok(None)
        };
    }
    if learner {
        return Ok(members.learners.insert(node).then_some(members));
    }
    members.learners.remove(&node);
    members.voters.insert(node);
    Ok(Some(members))
}

fn demote(cluster: &ClusterState, node: NodeId) -> Result<Option<MemberIds>, Refused> {
    check_member(cluster, node)?;
    let mut members = cluster.members.clone();
    if !members.voters.remove(&node) {
        return Ok(None);
    }
    members.learners.insert(node);
    Ok(Some(members))
}

fn promote(cluster: &ClusterState, node: NodeId) -> Result<Option<MemberIds>, Refused> {
    check_member(cluster, node)?;
    let mut members = cluster.members.clone();
    if members.voters.contains(&node) {
        return Ok(None);
    }
    if cluster.departed.contains(&node) {
        return Err(Refused::conflict(
            format!("node {node} is being removed from the cluster"),
            "add a new node with `strongroom member invite` or `strongroom member add`",
        ));
    }
    check_caught_up(cluster, node)?;
    members.learners.remove(&node);
    members.voters.insert(node);
    Ok(Some(members))
}

fn remove(cluster: &ClusterState, node: NodeId) -> Result<Option<MemberIds>, Refused> {
    let mut members = cluster.members.clone();
    if !members.contains(node) {
        return if cluster.departed.contains(&node) {
            Ok(None)
        } else if cluster.registered.contains(&node) {
            // The node was admitted but never became a member. It has the keyring, so
            // its removal must be recorded.
            Ok(Some(members))
        } else {
            Err(not_a_member(cluster, node))
        };
    }
    members.voters.remove(&node);
    members.learners.remove(&node);
    Ok(Some(members))
}

fn replace(
    cluster: &ClusterState,
    old: NodeId,
    new: NodeId,
    joins: bool,
) -> Result<Option<MemberIds>, Refused> {
    let mut members = cluster.members.clone();
    if old == new {
        return Err(Refused::conflict(
            format!("node {old} cannot replace itself"),
            "specify a different node, with an unused node_id and an empty data directory",
        ));
    }
    if !members.contains(old) {
        return if cluster.departed.contains(&old) && members.voters.contains(&new) {
            Ok(None)
        } else if cluster.departed.contains(&old) && members.learners.contains(&new) {
            Err(Refused::conflict(
                format!(
                    "node {old} was already removed, and node {new} is a learner (a node that does not vote)"
                ),
                format!("to make it a voting node, run `strongroom member promote {new}`"),
            ))
        } else if cluster.departed.contains(&old) {
            Err(Refused::conflict(
                format!("node {old} was already removed, so it cannot be replaced"),
                "add the new node with `strongroom member invite` or `strongroom member add`",
            ))
        } else if cluster.registered.contains(&old) {
            Err(Refused::conflict(
                format!("node {old} cannot be replaced, because it never finished joining the cluster"),
                format!(
                    "run `strongroom member remove {old}`, then add the new node with `strongroom member \
                     invite` or `strongroom member add`"
                ),
            ))
        } else {
            Err(not_a_member(cluster, old))
        };
    }
    if members.voters.contains(&new) {
        return Err(Refused::conflict(
            format!("node {new} is already a voting node, so it cannot replace another node"),
            format!(
                "specify a new node or a learner. To only remove node {old}, run `strongroom member remove \
                 {old}`"
            ),
        ));
    }
    if !joins && !members.learners.contains(&new) {
        return Err(not_a_member(cluster, new));
    }
    if cluster.departed.contains(&new) {
        return Err(Refused::conflict(
            format!("node {new} is being removed from the cluster"),
            "specify another node as the replacement",
        ));
    }
    if members.voters.remove(&old) {
        members.learners.remove(&new);
        members.voters.insert(new);
    } else {
        members.learners.remove(&old);
        members.learners.insert(new);
    }
    Ok(Some(members))
}

fn transfer(cluster: &ClusterState, to: Option<NodeId>) -> Result<Option<MemberIds>, Refused> {
    let mut members = cluster.members.clone();
    let successor = match to {
        Some(to) if members.leader == Some(to) => return Ok(None),
        Some(to) => {
            check_can_lead(cluster, to)?;
            to
        }
        None => {
            successor(cluster, |node| Some(node) != members.leader).ok_or_else(|| no_successor(cluster))?
        }
    };
    members.leader = Some(successor);
    Ok(Some(members))
}

fn check_can_lead(cluster: &ClusterState, node: NodeId) -> Result<(), Refused> {
    check_member(cluster, node)?;
    if !cluster.members.voters.contains(&node) {
        return Err(Refused::conflict(
            format!(
                "node {node} is a learner (a node that does not vote), and a learner cannot lead the cluster"
            ),
            format!("run `strongroom member promote {node}` first, or specify a voting node"),
        ));
    }
    check_caught_up(cluster, node)?;
    if cluster.departed.contains(&node) {
        return Err(Refused::conflict(
            format!("node {node} is being removed from the cluster"),
            "specify another voting node",
        ));
    }
    if health(cluster, node).draining {
        return Err(Refused::conflict(
            format!("node {node} cannot become the leader: it is {DRAINING}"),
            "specify another voting node. `strongroom status` shows what is wrong with this one",
        ));
    }
    Ok(())
}

fn check_member(cluster: &ClusterState, node: NodeId) -> Result<(), Refused> {
    if cluster.members.contains(node) { Ok(()) } else { Err(not_a_member(cluster, node)) }
}

fn not_a_member(cluster: &ClusterState, node: NodeId) -> Refused {
    Refused::not_found(
        format!(
            "node {node} is not a member of the cluster. The voting nodes are {}",
            ids(&cluster.members.voters)
        ),
        "run `strongroom member list` to see the IDs of all nodes",
    )
}

fn health(cluster: &ClusterState, node: NodeId) -> MemberHealth {
    cluster.health.get(&node).copied().unwrap_or_default()
}

fn check_caught_up(cluster: &ClusterState, node: NodeId) -> Result<(), Refused> {
    let MemberHealth { reachable, lag, unapplied, in_doubt, .. } = health(cluster, node);
    let lags = |entries: u64, action: &str| {
        Refused::conflict(
            format!(
                "node {node} lags behind the cluster: it has {entries} changes still to {action}, and at \
                 most {LAG_MAX_ENTRIES} are allowed"
            ),
            "wait until `strongroom status` shows that the node has caught up. If it does not, check its log",
        )
    };
    if lag > LAG_MAX_ENTRIES {
        return Err(lags(lag, "receive"));
    }
    // Checked before `unapplied`, which only the node itself can report.
    if !reachable {
        return Err(Refused::conflict(
            format!("node {node} cannot be reached"),
            "start the node or restore its network connection, then try again",
        ));
    }
    if in_doubt {
        return Err(Refused::conflict(
            format!("node {node} has lost recent data and does not vote until it has caught up"),
            "wait until `strongroom status` no longer warns about it",
        ));
    }
    if unapplied > LAG_MAX_ENTRIES {
        return Err(lags(unapplied, "apply"));
    }
    Ok(())
}

/// Chooses the next leader: the voter that lags least, among those that are able to lead and `eligible`.
fn successor(cluster: &ClusterState, eligible: impl Fn(NodeId) -> bool) -> Option<NodeId> {
    let voters = cluster.members.voters.iter().copied();
    let candidates = voters.filter(|node| {
        eligible(*node) && health(cluster, *node).may_lead() && !cluster.departed.contains(node)
    });
    candidates.min_by_key(|node| (health(cluster, *node).lag, health(cluster, *node).unapplied))
}

fn no_successor(cluster: &ClusterState) -> Refused {
    Refused::conflict(
        format!(
            "no other voting node can become the leader{}",
            problems(cluster, &cluster.members.voters, MemberHealth::may_lead)
        ),
        "first bring another voting node back online, or add one",
    )
}

fn check_count(before: usize, after: usize, any_voter_count: bool) -> Result<(), Refused> {
    if after == 0 {
        return Err(Refused::conflict(
            "the last voting node cannot be removed or demoted, because the cluster's data would be lost",
            "add another voting node first, or replace this one with `strongroom member invite --replace`",
        ));
    }
    if any_voter_count {
        return Ok(());
    }
    // A change towards the allowed range is always allowed, otherwise a cluster could never get there.
    if after < VOTERS_MIN && after < before {
        return Err(Refused::conflict(
            format!(
                "the number of voting nodes would drop to {after}, and with fewer than {VOTERS_MIN} the \
                 cluster cannot tolerate the failure of a node"
            ),
            "to replace a node, use `strongroom member invite --replace` or `strongroom member replace`. To \
             continue anyway, add --any-voter-count",
        ));
    }
    if after > VOTERS_MAX && after > before {
        return Err(Refused::conflict(
            format!(
                "the cluster would have {after} voting nodes, and more than {VOTERS_MAX} only make writes \
                 slower"
            ),
            "use the node as a learner (--learner), which has all data but does not vote. To continue \
             anyway, add --any-voter-count",
        ));
    }
    Ok(())
}

/// Checks that a majority of `voters` can confirm writes without the `removed` node. During the change, both
/// the old and the new voters must agree to every write. The removed node is not counted, because it may stop
/// as soon as it learns of its removal.
fn check_quorum(
    cluster: &ClusterState,
    voters: &BTreeSet<NodeId>,
    when: &str,
    removed: Option<NodeId>,
) -> Result<(), Refused> {
    let confirming = voters.iter().filter(|node| {
        let health = health(cluster, **node);
        // A new node has just answered, and becomes a voter only once it has caught up.
        let is_new = !cluster.members.contains(**node);
        let is_learner = !cluster.members.voters.contains(*node);
        Some(**node) != removed && (health.can_confirm() || is_new || (is_learner && health.reachable))
    });
    let (confirming, quorum) = (confirming.count(), quorum(voters.len()));
    if confirming >= quorum {
        return Ok(());
    }
    let mut remaining = voters.clone();
    if let Some(removed) = removed {
        remaining.remove(&removed);
    }
    let problems = problems(cluster, &remaining, MemberHealth::can_confirm);
    Err(Refused::conflict(
        format!(
            "the cluster would lose its quorum: {quorum} of the voting nodes {when} ({}) must confirm every \
             write, and only {confirming} can{problems}",
            ids(voters),
        ),
        if problems.is_empty() {
            "the node that is being removed does not count, so add another voting node first"
        } else {
            "bring the missing nodes back online first. If a node is permanently lost, replace it with \
             `strongroom member invite --replace` or `strongroom member replace`"
        },
    ))
}

/// Lists the members among `nodes` that are not `healthy`, with the reason, as the end of an error text.
fn problems(cluster: &ClusterState, nodes: &BTreeSet<NodeId>, healthy: fn(MemberHealth) -> bool) -> String {
    let problems: Vec<String> = nodes
        .iter()
        .filter(|node| cluster.members.contains(**node))
        .filter_map(|node| {
            let health = health(cluster, *node);
            if healthy(health) {
                None
            } else if !health.reachable {
                Some(format!("node {node} cannot be reached"))
            } else if health.in_doubt {
                Some(format!("node {node} has lost recent data and does not vote until it has caught up"))
            } else if !health.can_confirm() {
                Some(format!("node {node} lags by {} changes", health.lag))
            } else if health.draining {
                Some(format!("node {node} is {DRAINING}"))
            } else {
                Some(format!("node {node} has {} changes still to apply", health.unapplied))
            }
        })
        .collect();
    if problems.is_empty() { String::new() } else { format!(": {}", problems.join(", ")) }
}

pub(super) fn ids(nodes: &BTreeSet<NodeId>) -> String {
    if nodes.is_empty() {
        return "none".to_owned();
    }
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests;
