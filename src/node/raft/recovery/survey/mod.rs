//! Judges from the surviving nodes whether, and on which node, a cluster can be recovered. Does no I/O.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use strongroom_values::ids::{ClusterId, LogPosition, NodeId, Timestamp};
use uuid::Uuid;

use crate::raft::membership::plan::{is_quorum, quorum};
use strongroom_replication::types::Member;

/// The data of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Survivor {
    /// Identity of its data directory.
    pub storage: Uuid,
    /// The cluster it belongs to, if any.
    pub cluster: Option<ClusterId>,
    /// Its last log entry.
    pub last: LogPosition,
    /// Index of the last entry it knows to be committed.
    pub committed: u64,
    /// Index of the last entry it has applied.
    pub applied: u64,
    /// The time of the last command it has applied, if known.
    pub last_write: Option<Timestamp>,
    /// The leader it is in contact with.
    pub leader: Option<NodeId>,
    /// Milliseconds since it last knew of a quorum; `None` if never since it started.
    pub quorum_age_ms: Option<u64>,
    /// Why its state cannot be used, if that is known: the node is quarantined or was removed.
    pub unfit: Option<String>,
    /// Whether its state can be rebuilt: its files are intact, and its snapshot and its log together have every entry.
    pub can_rebuild: bool,
    /// Whether it may have lost entries that it acknowledged, or knows a member with another history. Such a node does
    /// not count as a voter.
    pub in_doubt: bool,
    /// The membership in its log.
    pub membership: KnownMembership,
}

/// A membership, as some node knows it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KnownMembership {
    /// The voters. Two sets during a change of the voters.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// All members, with their addresses.
    pub members: BTreeMap<NodeId, Member>,
}

impl KnownMembership {
    /// Whether `id` is a voter.
    pub fn votes(&self, id: NodeId) -> bool {
        self.voters.iter().any(|half| half.contains(&id))
    }

    /// Whether every entry that a quorum agreed on is still on one of the `present` nodes: in one half,
    /// less than a majority is missing.
    fn retains_every_entry(&self, present: &BTreeSet<NodeId>) -> bool {
        self.voters.iter().any(|half| half.difference(present).count() < quorum(half.len()))
    }

    /// All voters, of both halves.
    fn all_voters(&self) -> BTreeSet<NodeId> {
        self.voters.iter().flatten().copied().collect()
    }
}

/// Another member and its answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SurveyedMember {
    /// Its address and expected data directory.
    pub member: Member,
    /// Its data, or why it did not answer.
    pub found: Result<Survivor, String>,
}

/// The data of this node, and the answers of the other members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Survey {
    /// Id of this node.
    pub node: NodeId,
    /// Whether this node is running.
    pub running: bool,
    /// The data of this node.
    pub local: Survivor,
    /// The other members.
    pub asked: BTreeMap<NodeId, SurveyedMember>,
}

/// Acknowledged entries that may be lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// None. Less than a majority of the voters is missing, so every acknowledged entry is on a remaining
    /// one, and the most complete log has all of them.
    Nothing,
    /// Entries after this index. A majority that is missing may have agreed on some.
    After(u64),
}

/// Risks that the operator accepts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Allowed {
    /// Survivors that have more of the log than this node. Their additional entries may be lost.
    pub losing_entries_of: BTreeSet<NodeId>,
    /// This node may be used although it is a learner.
    pub from_learner: bool,
}

/// A reason not to start a new history on this node now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Objection {
    /// Another survivor has more of the log.
    Ahead {
        /// That survivor.
        node: NodeId,
        /// Its last entry.
        last: LogPosition,
        /// This node's last entry.
        own: LogPosition,
    },
    /// The log of this node is damaged in entries that its state lacks.
    Damaged {
        /// This node.
        node: NodeId,
        /// The index up to which nothing is missing.
        readable: u64,
    },
    /// This node is a learner.
    Learner {
        /// A surviving voter, which should be used instead.
        voter: Option<NodeId>,
    },
    /// A survivor was in contact with a quorum very recently.
    Live {
        /// That survivor.
        node: NodeId,
        /// The leader it knows, if any.
        leader: Option<NodeId>,
        /// Milliseconds since it last knew of a quorum.
        quorum_age_ms: u64,
    },
    /// This node belongs to no cluster, or is no longer a member.
    NoMember,
    /// No whole state is left on this node, and its log does not make up for it.
    NoState,
    /// These voters form a quorum, so the cluster can continue as it is.
    Quorum(BTreeSet<NodeId>),
    /// A new history was already started on another member.
    Recovered {
        /// That member.
        node: NodeId,
        /// The id of the new history.
        cluster: ClusterId,
    },
    /// This node is running.
    Running,
    /// This node's state is known to be wrong, and cannot be rebuilt or another survivor is as complete. Or the node was
    /// removed. Contains the reason.
    Unfit(String),
}

impl Survey {
    /// The nodes whose data can be used: this one, and those that answer from their known data directory.
    pub fn survivors(&self) -> BTreeMap<NodeId, &Survivor> {
        let answered = self.asked.iter().filter_map(|(id, asked)| {
            let found = asked.found.as_ref().ok()?;
            let is_usable = found.storage == asked.member.storage && found.cluster == self.local.cluster;
            is_usable.then_some((*id, found))
        });
        std::iter::once((self.node, &self.local)).chain(answered).collect()
    }

    /// All voters in this node's log.
    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.local.membership.all_voters()
    }

    /// Number of voters that make a quorum. In a joint configuration, the larger number.
    pub fn quorum(&self) -> usize {
        self.local.membership.voters.iter().map(|half| quorum(half.len())).max().unwrap_or(0)
    }

    /// The survivor with the most complete log. As in an election, the term of the last entry counts first,
    /// then its index. Among equal ones, a node that is not quarantined is preferred, and then this node.
    pub fn most(&self) -> NodeId {
        let rank =
            |(id, it): &(NodeId, &Survivor)| (it.last, it.unfit.is_none(), *id == self.node, Reverse(*id));
        self.survivors().into_iter().max_by_key(rank).map_or(self.node, |(id, _)| id)
    }

    /// What may be lost if the new history starts on the survivor `of`.
    pub fn loss(&self, of: NodeId) -> Loss {
        let survivors = self.survivors();
        let present = reliable(&survivors);
        let Some(chosen) = survivors.get(&of) else { return Loss::After(0) };
        let has_most = survivors.values().all(|survivor| survivor.last <= chosen.last);
        if has_most && survivors.values().all(|survivor| survivor.membership.retains_every_entry(&present)) {
            Loss::Nothing
        } else {
            Loss::After(chosen.last.index)
        }
    }

    /// All reasons not to start a new history on this node, except for the risks in `allowed`. A quorum that
    /// was seen at most `live_ms` milliseconds ago counts as alive.
    pub fn objections(&self, allowed: &Allowed, live_ms: u64) -> Vec<Objection> {
        let survivors = self.survivors();
        let present: BTreeSet<NodeId> = survivors.keys().copied().collect();
        let mut objections = Vec::new();
        if self.running {
            objections.push(Objection::Running);
        }
        let membership = &self.local.membership;
        if self.local.cluster.is_none() || !membership.members.contains_key(&self.node) {
            objections.push(Objection::NoMember);
        }
        // A quarantine does not doubt the log, so a state that is rebuilt from it is better than nothing.
        let is_better = |other: &&Survivor| other.unfit.is_none() && other.last >= self.local.last;
        if let Some(why) = &self.local.unfit
            && (!self.local.can_rebuild || survivors.values().any(is_better))
        {
            objections.push(Objection::Unfit(why.clone()));
        }
        for (node, asked) in &self.asked {
            let Ok(found) = &asked.found else { continue };
            if let Some(cluster) = found.cluster.filter(|cluster| Some(*cluster) != self.local.cluster) {
                objections.push(Objection::Recovered { node: *node, cluster });
            }
        }
        for (node, survivor) in &survivors {
            let age = survivor.quorum_age_ms.filter(|age| *age <= live_ms);
            if survivor.leader.is_some() || age.is_some() {
                let (node, leader) = (*node, survivor.leader);
                let quorum_age_ms = survivor.quorum_age_ms.unwrap_or(0);
                objections.push(Objection::Live { node, leader, quorum_age_ms });
            }
        }
        // Each survivor's own membership is checked, because a change may have reached only some of them.
        let reliable = reliable(&survivors);
        let has_quorum = |it: &&&Survivor| it.unfit.is_none() && is_quorum(&it.membership.voters, &reliable);
        if let Some(by) = survivors.values().find(has_quorum) {
            let voters = by.membership.all_voters();
            objections.push(Objection::Quorum(voters.intersection(&reliable).copied().collect()));
        }
        if !membership.votes(self.node) {
            let voter = present.iter().copied().find(|id| membership.votes(*id));
            if voter.is_some() || !allowed.from_learner {
                objections.push(Objection::Learner { voter });
            }
        }
        for (node, survivor) in survivors {
            if survivor.last > self.local.last && !allowed.losing_entries_of.contains(&node) {
                objections.push(Objection::Ahead { node, last: survivor.last, own: self.local.last });
            }
        }
        objections
    }
}

/// The survivors that are known to have all entries that they acknowledged.
fn reliable(survivors: &BTreeMap<NodeId, &Survivor>) -> BTreeSet<NodeId> {
    survivors.iter().filter(|(_, survivor)| !survivor.in_doubt).map(|(id, _)| *id).collect()
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ahead { node, last, own } => write!(
                f,
                "node {node} has newer data than this node (its last log entry is {} of term {}, and this \
                 node's is {} of term {}). Run `strongroom restore` on node {node}, or accept the loss of \
                 those changes with --allow-losing-entries-of {node}",
                last.index, last.term, own.index, own.term
            ),
            Self::Damaged { node, readable } => write!(
                f,
                "the changes on this node's disk are damaged after number {readable}. Run `strongroom \
                 restore` on another surviving node. If there is none, copy the data directory, accept the \
                 loss with --allow-losing-entries-of {node}, and then run `strongroom salvage` on the copy"
            ),
            Self::NoState => f.write_str(
                "this node has no intact copy of the database. Run `strongroom restore` on another \
                 surviving node, or restore a backup. Keep this disk, because `strongroom salvage` and \
                 `strongroom key show` can still read keys from it",
            ),
            Self::Learner { voter: Some(voter) } => {
                write!(
                    f,
                    "this node is a learner (a node that does not vote), and the voting node {voter} has \
                     survived. Run `strongroom restore` on node {voter}"
                )
            }
            Self::Learner { voter: None } => f.write_str(
                "this node is a learner (a node that does not vote), so it may lack recent changes. Restore \
                 from the disk of a voting node. If none is left, add --from-learner",
            ),
            Self::Live { node, leader: Some(leader), .. } => {
                write!(
                    f,
                    "the cluster is still working, so it needs no restore: node {node} is in contact with \
                     the leader, node {leader}"
                )
            }
            Self::Live { node, leader: None, quorum_age_ms } => write!(
                f,
                "the cluster may still be working: node {node} was in contact with a majority of the voting \
                 nodes {quorum_age_ms} ms ago. If they are permanently lost, try again in a few seconds"
            ),
            Self::NoMember => f.write_str(
                "this node is not a member of any cluster, so it has no data to restore. Specify a backup \
                 or the data directory of another node",
            ),
            Self::Quorum(present) => {
                let ids: Vec<_> = present.iter().map(ToString::to_string).collect();
                write!(
                    f,
                    "no restore is needed: the surviving voting nodes ({}) are a majority. Start them, and \
                     the cluster resumes without losing data",
                    ids.join(", ")
                )
            }
            Self::Recovered { node, cluster } => write!(
                f,
                "the cluster was already restored on node {node}, as cluster {cluster}. Start this node so \
                 that it hands over its keys, and then join this host to that cluster"
            ),
            Self::Unfit(why) => write!(
                f,
                "the cluster cannot be restored from this node ({why}). Run `strongroom restore` on another \
                 node, or restore a backup"
            ),
            Self::Running => f.write_str("this node is still running. Stop it, then run the command again"),
        }
    }
}

#[cfg(test)]
mod tests;
