//! How the upgraded nodes agree on whose converted data the cluster goes on with.
//!
//! Old and new nodes cannot share a log, and two nodes may convert their data differently. So the cluster takes one node's
//! *proposal*: a snapshot of its converted data. This is Paxos for a single value. Each node publishes its [`Standing`],
//! reads those of the others, and takes its [next step](next_step):
//!
//! 1. The node with the most complete data, the *source*, opens a [`Round`] once a majority of the voters waits.
//! 2. The others promise that round. A node that has promised never runs the earlier release again, so the old nodes
//!    can commit nothing more.
//! 3. Once a majority has promised, and none of them has more than the source, the source proposes. It must propose
//!    what it already holds from an earlier round, which may have been chosen.
//! 4. The others fetch the proposal and keep it on disk.
//! 5. Once a majority holds it, it is chosen. The source installs it, is elected, and sends it on as any leader would.
//!
//! Every acknowledged entry is in the old logs of a majority, so step 3 loses none, by Raft's own rule for elections.
//! A chosen proposal is held by a majority, so the source of every later round holds it too.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{LogPosition, NodeId};

/// One node's attempt to have a proposal chosen. Later ones are greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Round {
    /// Counts from 1.
    pub number: u64,
    /// The node that has opened it.
    pub source: NodeId,
}

/// What a waiting node tells the others. It is on that node's disk before anybody hears it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// The last entry of its old log.
    pub old_end: LogPosition,
    /// The index up to which the earlier release has executed that log. More is better, because executing an entry
    /// again may give another result.
    pub old_applied: u64,
    /// Its old log has every entry that it has acknowledged. Otherwise the end of that log proves nothing.
    pub is_complete: bool,
    /// Its converted data is fit to be proposed.
    pub is_sound: bool,
    /// The latest round that it has promised.
    pub promised: Option<Round>,
    /// The round whose proposal it holds.
    pub held: Option<Round>,
}

impl Standing {
    /// Whether this node has every acknowledged entry that `other` has. Once there is a proposal, the old logs no longer matter.
    fn covers(&self, other: &Self) -> bool {
        other.is_complete && other.held <= self.held && (self.held.is_some() || other.old_end <= self.old_end)
    }

    /// Whether it has more than an old log. Executing a whole history by today's rules changes its audit trail.
    fn has_state(&self) -> bool {
        self.old_applied > 0 || self.held.is_some()
    }
}

/// What a waiting node does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Nothing, until another node has moved.
    Wait,
    /// Promise this round, which may be its own.
    Promise(Round),
    /// Hold its proposal under this round of its own. If it has none, it makes one from its own data.
    Propose(Round),
    /// Fetch the proposal of this round from this node, and hold it.
    Fetch(Round, NodeId),
    /// Install the proposal that it holds: that is chosen.
    Install,
}

/// The next step of the node `own`. `waiting` has its standing, and those of the waiting nodes that it has reached.
/// `voters` are those of the proposal that it holds, or else of its old log: two sets during a change.
pub fn next_step(own: NodeId, waiting: &BTreeMap<NodeId, Standing>, voters: &[BTreeSet<NodeId>]) -> Step {
    let me = waiting[&own];
    let is_majority = |counts: &dyn Fn(&Standing) -> bool| is_majority(waiting, voters, counts);
    if me.held.is_some_and(|round| round.source == own) && is_majority(&|node| node.held == me.held) {
        return Step::Install;
    }
    let latest = waiting.values().filter_map(|node| node.promised).max();
    if let Some(round) = latest {
        if me.promised != latest {
            return Step::Promise(round);
        }
        if me.held != latest {
            if let Some((holder, _)) = waiting.iter().find(|(_, node)| node.held == latest) {
                return Step::Fetch(round, *holder);
            }
            if round.source == own && is_majority(&|node| node.promised == latest && me.covers(node)) {
                return Step::Propose(round);
            }
        }
    }
    let is_mine = latest.is_some_and(|round| round.source == own);
    if !is_mine && best_source(waiting, voters) == Some(own) {
        return Step::Promise(Round { number: latest.map_or(0, |round| round.number) + 1, source: own });
    }
    Step::Wait
}

fn is_majority(
    waiting: &BTreeMap<NodeId, Standing>,
    voters: &[BTreeSet<NodeId>],
    counts: &dyn Fn(&Standing) -> bool,
) -> bool {
    let count = |half: &BTreeSet<NodeId>| {
        half.iter().filter_map(|id| waiting.get(id)).filter(|node| counts(node)).count()
    };
    !voters.is_empty() && voters.iter().all(|half| 2 * count(half) > half.len())
}

/// The voter that should open the next round. That two nodes may disagree on this costs time, and nothing else.
fn best_source(waiting: &BTreeMap<NodeId, Standing>, voters: &[BTreeSet<NodeId>]) -> Option<NodeId> {
    // A voter that does not wait yet may have a state.
    let do_all_wait = voters.iter().flatten().all(|id| waiting.contains_key(id));
    let may_propose = |id: &NodeId, node: &Standing| {
        voters.iter().any(|half| half.contains(id))
            && node.is_complete
            && (node.is_sound || node.held.is_some())
            && (node.has_state() || do_all_wait)
            && is_majority(waiting, voters, &|other| node.covers(other))
    };
    let best = waiting.iter().filter(|(id, node)| may_propose(id, node)).max_by_key(|(id, node)| {
        let is_source = node.held.is_some_and(|round| round.source == **id);
        (node.held, is_source, node.has_state(), node.old_end, node.old_applied, Reverse(**id))
    });
    best.map(|(id, _)| *id)
}
