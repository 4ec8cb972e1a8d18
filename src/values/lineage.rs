//! Which of two related clusters serves.
//!
//! A restore begins a new cluster from the state of an old one. It may be real, a drill or a mistake, and the software
//! cannot know which. So no cluster ends another; a node only pauses. It decides that by comparing its own [`Standing`]
//! with that of a node of the other cluster:
//!
//! | a node of | pauses while |
//! |---|---|
//! | the old cluster | the restored one serves, and the old one has had no quorum since the restore, or since the restored one got a node |
//! | the restored cluster | it is the only voter, and a quorum exists in the old cluster or in another restore with several voters |
//!
//! In every other case both serve, and a person must stop one of them.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use crate::ids::{ClusterId, Timestamp};

/// Most predecessors that a cluster remembers. The oldest is forgotten first.
pub const PREDECESSORS_MAX: usize = 16;

/// The point at which a new cluster was begun from an old one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fork {
    /// The old cluster.
    pub cluster: ClusterId,
    /// The last entry that was taken over from it.
    pub index: u64,
    /// When the new one began.
    pub at: Timestamp,
}

/// The id and the descent of a cluster, as one of its nodes gives them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    /// The cluster.
    pub cluster: ClusterId,
    /// Its predecessors, the oldest first.
    pub forks: Vec<Fork>,
    /// Whether it has more than one voter.
    pub has_several_voters: bool,
    /// Whether the node is paused, because a related cluster serves in its place.
    pub has_ended: bool,
}

impl Origin {
    /// The point at which this cluster parted from `ancestor`; `None` if that is none of its ancestors.
    pub fn fork_from(&self, ancestor: ClusterId) -> Option<Fork> {
        self.forks.iter().copied().find(|fork| fork.cluster == ancestor)
    }

    /// The last entry that two different clusters have in common; `None` if they are not related.
    pub fn parted_at(&self, other: &Self) -> Option<u64> {
        if self.cluster == other.cluster {
            return None;
        }
        let direct = self.fork_from(other.cluster).or(other.fork_from(self.cluster));
        let shared = || {
            self.forks.iter().rev().find_map(|own| Some(own.index.min(other.fork_from(own.cluster)?.index)))
        };
        direct.map(|fork| fork.index).or_else(shared)
    }

    /// Whether `other` ranks higher. All clients order related clusters alike: a descendant beats its ancestor. Between
    /// siblings, several voters win, then the newer backup, then the earlier restore. A paused `other` never ranks
    /// higher.
    pub fn ranks_below(&self, other: &Self) -> bool {
        let rank = |origin: &Self| {
            let newest = origin.forks.last().map(|fork| (fork.index, Reverse(fork.at)));
            (!origin.has_ended, origin.has_several_voters, newest, origin.cluster.0)
        };
        let is_ancestor = other.fork_from(self.cluster).is_some();
        let is_sibling = self.parted_at(other).is_some() && self.fork_from(other.cluster).is_none();
        !other.has_ended && (is_ancestor || (is_sibling && rank(self) < rank(other)))
    }
}

/// What a node says of its cluster, so that two related clusters can tell which of them serves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Standing {
    /// The cluster.
    pub origin: Origin,
    /// Whether the node is in contact with a quorum.
    pub has_quorum: bool,
    /// The last time at which it knows of a quorum.
    pub quorum_at: Timestamp,
    /// When the cluster was restored, or last got a node. Either shows that an operator wants it to serve.
    pub changed_at: Timestamp,
}

impl Standing {
    /// Whether this node pauses for the cluster of `other`, by the table at the top of this module.
    pub fn pauses_for(&self, other: &Self) -> bool {
        let is_old = other.origin.fork_from(self.origin.cluster).is_some();
        let is_restored = self.origin.fork_from(other.origin.cluster).is_some();
        let is_sibling = !is_old && !is_restored && self.origin.parted_at(&other.origin).is_some();
        let comes_second = is_restored || (is_sibling && other.origin.has_several_voters);
        !other.origin.has_ended
            && ((is_old && !self.has_quorum && self.quorum_at <= other.changed_at)
                || (comes_second && !self.origin.has_several_voters && other.has_quorum))
    }

    /// Whether a client that reaches both uses `other`, and not this node. The two may be unable to reach each other, so the
    /// client applies the rule itself. Where both serve, all clients choose the same, and the keys stay together.
    pub fn is_passed_over_for(&self, other: &Self) -> bool {
        if self.origin.parted_at(&other.origin).is_none() || other.origin.has_ended {
            return false;
        }
        // If the old cluster had a quorum after a single node was restored from it, the restore was a drill. The old
        // cluster then has newer keys and revocations, even if it has no quorum now.
        let outlives = |old: &Self, new: &Self| {
            new.origin.fork_from(old.origin.cluster).is_some()
                && !new.origin.has_several_voters
                && old.quorum_at > new.changed_at
        };
        let ranks_below = match (self.has_quorum, other.has_quorum) {
            _ if outlives(self, other) || outlives(other, self) => outlives(other, self),
            (true, true) => self.origin.ranks_below(&other.origin),
            (own, other) => other && !own,
        };
        self.origin.has_ended || self.pauses_for(other) || (!other.pauses_for(self) && ranks_below)
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn first(id: u128) -> Origin {
        Origin {
            cluster: ClusterId(Uuid::from_u128(id)),
            forks: Vec::new(),
            has_several_voters: true,
            has_ended: false,
        }
    }

    fn restored(id: u128, from: &Origin, index: u64, at: u64) -> Origin {
        let fork = Fork { cluster: from.cluster, index, at: Timestamp(at) };
        Origin { forks: [&from.forks[..], &[fork]].concat(), has_several_voters: false, ..first(id) }
    }

    fn grown(origin: &Origin) -> Origin {
        Origin { has_several_voters: true, ..origin.clone() }
    }

    #[test]
    fn a_cluster_ranks_below_its_descendants_and_below_no_stranger() {
        let old = first(1);
        let new = restored(2, &old, 50, 7);
        let newer = restored(3, &new, 80, 9);
        assert!(old.ranks_below(&new) && old.ranks_below(&newer) && grown(&new).ranks_below(&newer));
        assert_eq!((old.parted_at(&newer), newer.parted_at(&new)), (Some(50), Some(80)));
        assert!(!old.ranks_below(&Origin { has_ended: true, ..new.clone() }), "it could take nothing over");
        let stranger = restored(5, &first(4), 90, 1);
        assert!(!new.ranks_below(&stranger) && !stranger.ranks_below(&new) && !new.ranks_below(&grown(&new)));
    }

    #[test]
    fn of_two_restores_the_grown_one_goes_on_then_that_of_the_newer_backup_then_the_earlier() {
        let old = first(1);
        let [early, late, newer] =
            [(2, 50, 7), (3, 50, 8), (4, 60, 9)].map(|(id, index, at)| restored(id, &old, index, at));
        assert!(late.ranks_below(&early) && early.ranks_below(&newer) && newer.ranks_below(&grown(&late)));
        assert_eq!(newer.parted_at(&late), Some(50));
        assert!(grown(&late).ranks_below(&grown(&early)));
    }

    #[test]
    fn of_two_related_clusters_exactly_one_ranks_below_the_other() {
        let mut all = vec![first(1)];
        for (id, (from, index, at)) in
            (2..).zip([(0, 50, 7), (0, 50, 7), (0, 40, 9), (1, 70, 2), (3, 45, 11)])
        {
            all.push(restored(id, &all[from], index, at));
        }
        all.extend(all.clone().iter().map(grown));
        for (one, other) in all.iter().flat_map(|one| all.iter().map(move |other| (one, other))) {
            assert!(!(one.ranks_below(other) && other.ranks_below(one)), "{one:?} {other:?}");
            if one.cluster != other.cluster && !one.has_several_voters && !other.has_several_voters {
                assert!(one.ranks_below(other) != other.ranks_below(one), "{one:?} {other:?}");
            }
        }
    }

    /// A cluster that has a quorum now, at the time 100.
    fn serving(origin: &Origin) -> Standing {
        let changed_at = origin.forks.last().map_or(Timestamp(0), |fork| fork.at);
        Standing { origin: origin.clone(), has_quorum: true, quorum_at: Timestamp(100), changed_at }
    }

    fn without_quorum_since(origin: &Origin, at: u64) -> Standing {
        Standing { has_quorum: false, quorum_at: Timestamp(at), ..serving(origin) }
    }

    #[test]
    fn a_drill_pauses_and_never_stops_a_cluster_that_has_outlived_it() {
        let (production, drill) = (first(1), restored(2, &first(1), 50, 7));
        assert!(serving(&drill).pauses_for(&serving(&production)));
        for rehearsal in [drill.clone(), grown(&drill)] {
            assert!(!serving(&production).pauses_for(&serving(&rehearsal)));
            assert!(!without_quorum_since(&production, 8).pauses_for(&serving(&rehearsal)), "a later outage");
        }
        let survivor = without_quorum_since(&production, 8);
        assert!(!serving(&drill).pauses_for(&survivor) && serving(&drill).is_passed_over_for(&survivor));
        let restored_since = grown(&restored(3, &production, 60, 5));
        assert!(serving(&drill).pauses_for(&serving(&restored_since)), "the drill of an older backup");
        assert!(!serving(&grown(&drill)).pauses_for(&serving(&production)), "two quorums need a person");
    }

    #[test]
    fn old_nodes_pause_while_a_later_restore_serves() {
        let (old, new) = (without_quorum_since(&first(1), 5), restored(2, &first(1), 50, 7));
        assert!(old.pauses_for(&serving(&new)) && old.pauses_for(&serving(&restored(3, &new, 60, 9))));
        assert!(old.pauses_for(&without_quorum_since(&grown(&new), 9)), "its survivor has the newer data");
        assert!(!old.pauses_for(&serving(&Origin { has_ended: true, ..new.clone() })));
        assert!(!old.pauses_for(&serving(&restored(5, &first(4), 90, 7))), "a stranger");
        let built_up_later = Standing { changed_at: Timestamp(20), ..serving(&grown(&new)) };
        assert!(without_quorum_since(&first(1), 10).pauses_for(&built_up_later));
    }

    #[test]
    fn no_quorum_of_several_pauses_and_no_two_nodes_wait_for_each_other() {
        let mut origins = vec![first(1)];
        for (id, (from, index, at)) in (2..).zip([(0, 50, 7), (0, 50, 7), (0, 40, 9), (1, 70, 20)]) {
            origins.push(restored(id, &origins[from], index, at));
        }
        origins.extend(origins.clone().iter().map(grown));
        origins.extend(origins.clone().into_iter().map(|origin| Origin { has_ended: true, ..origin }));
        let states =
            |origin| [serving(origin), without_quorum_since(origin, 3), without_quorum_since(origin, 50)];
        let all: Vec<_> = origins.iter().flat_map(states).collect();
        for (one, other) in all.iter().flat_map(|one| all.iter().map(move |other| (one, other))) {
            let is_whole = one.has_quorum && one.origin.has_several_voters;
            assert!(!(one.pauses_for(other) && (is_whole || other.pauses_for(one))), "{one:?} {other:?}");
            assert!(!(one.is_passed_over_for(other) && other.is_passed_over_for(one)), "{one:?} {other:?}");
        }
    }
}
