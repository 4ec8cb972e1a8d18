//! The agreement, among nodes that hear each other late or not at all.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use strongroom_values::ids::{LogPosition, NodeId};

use crate::agreement::{Standing, Step, next_step};

/// Nodes that wait. A proposal is represented by the node whose data it has.
struct Nodes {
    voters: Vec<BTreeSet<NodeId>>,
    standings: BTreeMap<NodeId, Standing>,
    proposals: BTreeMap<NodeId, NodeId>,
    /// What each node has last heard of each other one.
    heard: BTreeMap<NodeId, BTreeMap<NodeId, Standing>>,
    installed: BTreeSet<NodeId>,
}

impl Nodes {
    /// Voters from 1 on, whose old logs end at these indexes.
    fn with_logs(ends: &[u64]) -> Self {
        let standing = |index| Standing {
            old_end: LogPosition { term: 1, index },
            old_applied: 1,
            is_complete: true,
            is_sound: true,
            ..Standing::default()
        };
        let standings: BTreeMap<_, _> = (1..).zip(ends.iter().copied().map(standing)).collect();
        let voters = vec![standings.keys().copied().collect()];
        Self {
            voters,
            standings,
            proposals: BTreeMap::new(),
            heard: BTreeMap::new(),
            installed: BTreeSet::new(),
        }
    }

    fn change(&mut self, id: NodeId) -> &mut Standing {
        self.standings.get_mut(&id).unwrap()
    }

    fn hear(&mut self, id: NodeId, other: NodeId) {
        self.heard.entry(id).or_default().insert(other, self.standings[&other]);
    }

    fn step(&mut self, id: NodeId) {
        self.hear(id, id);
        match next_step(id, &self.heard[&id], &self.voters) {
            Step::Wait => {}
            Step::Promise(round) => self.change(id).promised = Some(round),
            Step::Propose(round) => {
                self.proposals.entry(id).or_insert(id);
                self.change(id).held = Some(round);
            }
            Step::Fetch(round, holder) if self.standings[&holder].held == Some(round) => {
                self.proposals.insert(id, self.proposals[&holder]);
                self.change(id).held = Some(round);
            }
            Step::Fetch(..) => {}
            Step::Install => drop(self.installed.insert(self.proposals[&id])),
        }
    }

    /// Lets the nodes in `up` hear each other, and nobody else. Returns what they install.
    fn settle(&mut self, up: &[NodeId]) -> BTreeSet<NodeId> {
        let earlier = std::mem::take(&mut self.installed);
        self.heard.clear();
        for id in up.repeat(12) {
            up.iter().for_each(|other| self.hear(id, *other));
            self.step(id);
        }
        let installed = self.installed.clone();
        self.installed.extend(earlier);
        installed
    }
}

#[test]
fn a_minority_promises_nothing_and_a_majority_takes_its_longest_log() {
    let mut nodes = Nodes::with_logs(&[5, 9, 7, 10, 10]);
    assert_eq!(nodes.settle(&[1, 2]), [].into());
    assert!(nodes.standings.values().all(|node| node.promised.is_none()), "both can still go back");
    assert_eq!(nodes.settle(&[1, 2, 3]), [2].into());
    assert_eq!(nodes.settle(&[3, 4, 5]), [2].into(), "a longer log comes too late");
}

#[test]
fn of_equal_logs_the_one_with_the_fewest_entries_to_execute_again_is_taken() {
    let mut nodes = Nodes::with_logs(&[9, 9, 9]);
    nodes.change(2).old_applied = 8;
    assert_eq!(nodes.settle(&[1, 2, 3]), [2].into());
}

#[test]
fn a_whole_history_is_executed_again_only_if_no_voter_has_a_state_with_every_acknowledged_entry() {
    for (ends, source) in [([9, 9, 10], 2), ([10, 9, 10], 1)] {
        let mut nodes = Nodes::with_logs(&ends);
        (nodes.change(1).old_applied, nodes.change(3).old_applied) = (0, 0);
        assert_eq!(nodes.settle(&[1, 3]), [].into());
        assert_eq!(nodes.settle(&[1, 2, 3]), [source].into());
    }
}

#[test]
fn a_log_that_has_lost_entries_vouches_for_nothing_and_a_doubted_state_is_not_proposed() {
    let mut nodes = Nodes::with_logs(&[5, 3, 9]);
    nodes.change(2).is_complete = false;
    assert_eq!(nodes.settle(&[1, 2]), [].into());
    assert_eq!(nodes.settle(&[1, 2, 3]), [3].into());

    let mut nodes = Nodes::with_logs(&[9, 10, 9]);
    nodes.change(2).is_sound = false;
    assert_eq!(nodes.settle(&[1, 2]), [].into(), "entry 10 may be acknowledged");
    assert_eq!(nodes.settle(&[1, 2, 3]), [1].into());
}

#[test]
fn during_a_change_of_the_voters_both_sets_need_a_majority_and_a_learner_proposes_nothing() {
    let mut nodes = Nodes::with_logs(&[7, 7, 7, 8, 9]);
    nodes.voters = vec![[1, 2, 3].into(), [2, 3, 4].into()];
    assert_eq!(nodes.settle(&[1, 2, 5]), [].into());
    assert_eq!(nodes.settle(&[1, 2, 3, 4, 5]), [4].into());
}

proptest! {
    #[test]
    fn one_proposal_is_chosen_and_it_has_every_acknowledged_entry(
        runs in prop::collection::vec(
            (
                prop::collection::vec(0..4_u64, 5),
                prop::sample::select(vec![3_usize, 5]),
                prop::collection::vec((0..5_u64, 0..32_u32), 0..120),
                0..5_u64,
            ),
            64,
        )
    ) {
        for (mut ends, count, events, first_survivor) in runs {
            ends.truncate(count);
            let mut nodes = Nodes::with_logs(&ends);
            let id = |number: u64| number % count as u64 + 1;
            for (node, reached) in events {
                // What a node has heard of the others stays, however old it is, until it restarts.
                if reached == 0 {
                    nodes.heard.remove(&id(node));
                }
                for other in (1..=count as u64).filter(|other| reached >> (other - 1) & 1 == 1) {
                    nodes.hear(id(node), other);
                }
                nodes.step(id(node));
            }
            let majority = Vec::from_iter((0..=count as u64 / 2).map(|next| id(first_survivor + next)));
            prop_assert_eq!(nodes.settle(&majority).len(), 1, "any majority finishes");
            prop_assert_eq!(nodes.installed.len(), 1);
            let chosen = nodes.standings[nodes.installed.first().unwrap()].old_end.index;
            ends.sort_unstable();
            prop_assert!(chosen >= ends[count / 2]);
        }
    }
}
