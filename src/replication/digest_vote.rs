//! Decides whether a node's state is right, by comparing its digests with those of the voters at
//! the same index.
//!
//! This module is pure; its caller collects the digests.
//!
//! - Only voters count. Learners are filled from a snapshot of the leader, so any number of them would repeat
//!   the fault of one voter. A learner still compares its own state with the voters. A voter counts itself.
//! - Each node judges only itself. If a majority of the voters has another digest, its own state is
//!   wrong and it quarantines itself. Without a majority nobody knows whose state is wrong, and both
//!   sides report that they differ.

use std::collections::BTreeMap;
use std::fmt;

use strongroom_store::digest::{Digest, DigestValue};
use strongroom_values::ids::NodeId;

/// The result of the last comparison of this node's state with those of the voters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Agreement {
    /// Every voter that was compared has the same state.
    Agrees,
    /// Some voters have another state, and this node is not in the majority.
    Differs,
    /// No voter answered, or none had a digest at the same index.
    #[default]
    Unknown,
}

impl fmt::Display for Agreement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Agrees => "agrees",
            Self::Differs => "differs",
            Self::Unknown => "unknown",
        })
    }
}

/// The digests of one node, by index.
pub type DigestsByIndex = BTreeMap<u64, DigestValue>;

/// Sorts digests by index.
pub fn digests_by_index(digests: impl IntoIterator<Item = Digest>) -> DigestsByIndex {
    digests.into_iter().map(|digest| (digest.index, digest.value)).collect()
}

/// The result of comparing this node's digests with those of the voters.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum DigestVerdict {
    /// Every voter that has a digest at `index` has the same one. `majority` says whether these voters are a
    /// majority, this node included if it votes.
    Agrees { index: u64, majority: bool },
    /// A majority of the voters has another digest at `index`.
    Minority { index: u64 },
    /// No voter has a digest at an index of this node.
    Unknown,
    /// The voters `with` have another digest at `index`, and neither side is a majority.
    Split { index: u64, with: Vec<NodeId> },
}

impl DigestVerdict {
    /// What the status shows of it.
    pub fn agreement(&self) -> Agreement {
        match self {
            Self::Agrees { .. } => Agreement::Agrees,
            Self::Minority { .. } | Self::Split { .. } => Agreement::Differs,
            Self::Unknown => Agreement::Unknown,
        }
    }
}

/// Compares this node's digests with those of the `others`, the other voters that answered. `voters` is the
/// number of all voters, including this node if it `votes`.
///
/// The newest index at which a majority agrees decides. If digests differ at a newer index that too few
/// voters have reached, the result is a split until more of them get there.
pub fn compare_digests(
    own: &DigestsByIndex,
    votes: bool,
    others: &BTreeMap<NodeId, DigestsByIndex>,
    voters: usize,
) -> DigestVerdict {
    let majority = voters / 2 + 1;
    let mut undecided = None;
    for (&index, value) in own.iter().rev() {
        let answers: Vec<_> =
            others.iter().filter_map(|(id, digests)| Some((*id, *digests.get(&index)?))).collect();
        if answers.is_empty() {
            continue;
        }
        let against: Vec<_> = answers.iter().filter(|(_, other)| other != value).map(|(id, _)| *id).collect();
        let with = answers.len() - against.len() + usize::from(votes);
        if largest_group(answers.iter().map(|(_, other)| other).filter(|other| *other != value)) >= majority {
            return DigestVerdict::Minority { index };
        }
        if with >= majority {
            return match undecided {
                Some(split @ DigestVerdict::Split { .. }) => split,
                _ => DigestVerdict::Agrees { index, majority: true },
            };
        }
        let here = match against.is_empty() {
            true => DigestVerdict::Agrees { index, majority: false },
            false => DigestVerdict::Split { index, with: against },
        };
        match (&undecided, &here) {
            (None, _) | (Some(DigestVerdict::Agrees { .. }), DigestVerdict::Split { .. }) => {
                undecided = Some(here)
            }
            _ => {}
        }
    }
    undecided.unwrap_or(DigestVerdict::Unknown)
}

/// The voters to copy the state from: the majority that agrees at the newest index where there is one. `own`
/// counts towards that majority if it is given, but this node is never in the result.
pub fn voters_in_majority(
    own: Option<&DigestsByIndex>,
    others: &BTreeMap<NodeId, DigestsByIndex>,
    voters: usize,
) -> Vec<NodeId> {
    let indices: std::collections::BTreeSet<u64> =
        others.values().flat_map(|digests| digests.keys().copied()).collect();
    for index in indices.into_iter().rev() {
        let mut groups: BTreeMap<[u64; 4], (usize, Vec<NodeId>)> = BTreeMap::new();
        if let Some(value) = own.and_then(|own| own.get(&index)) {
            groups.entry(value.0).or_default().0 += 1;
        }
        for (id, value) in others.iter().filter_map(|(id, digests)| Some((*id, digests.get(&index)?))) {
            let group = groups.entry(value.0).or_default();
            group.0 += 1;
            group.1.push(id);
        }
        if let Some((_, ids)) = groups.into_values().find(|(count, _)| *count > voters / 2) {
            return ids;
        }
    }
    Vec::new()
}

/// How many of `values` have the most common value.
fn largest_group<'a>(values: impl Iterator<Item = &'a DigestValue>) -> usize {
    let mut counts: BTreeMap<[u64; 4], usize> = BTreeMap::new();
    for value in values {
        *counts.entry(value.0).or_default() += 1;
    }
    counts.into_values().max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::DigestVerdict::{Agrees, Minority, Split, Unknown};
    use super::*;

    /// Pairs of an index and a state; equal numbers stand for equal states.
    type States<'a> = &'a [(u64, u64)];

    fn digests(states: States<'_>) -> DigestsByIndex {
        let digest = |&(index, state)| Digest { index, value: DigestValue([state, 0, 0, 0]) };
        digests_by_index(states.iter().map(digest))
    }

    fn others(all: &[(NodeId, States<'_>)]) -> BTreeMap<NodeId, DigestsByIndex> {
        all.iter().map(|(id, states)| (*id, digests(states))).collect()
    }

    /// What a voter with the state `own` finds, among `voters` voters.
    fn voter(own: States<'_>, all: &[(NodeId, States<'_>)], voters: usize) -> DigestVerdict {
        compare_digests(&digests(own), true, &others(all), voters)
    }

    /// As [`voter`], for a learner.
    fn learner(own: States<'_>, all: &[(NodeId, States<'_>)], voters: usize) -> DigestVerdict {
        compare_digests(&digests(own), false, &others(all), voters)
    }

    #[test]
    fn a_node_that_differs_from_a_majority_is_wrong() {
        let (wrong, right) = (&[(1024, 7), (1500, 7)], &[(1024, 1), (1500, 1)]);
        assert_eq!(voter(wrong, &[(2, right), (3, right)], 3), Minority { index: 1500 });
        assert_eq!(voters_in_majority(None, &others(&[(2, right), (3, right)]), 3), [2, 3]);
        assert_eq!(voter(right, &[(1, wrong), (3, right)], 3), Agrees { index: 1500, majority: true });
    }

    #[test]
    fn one_voter_against_one_is_a_split_for_both() {
        for voters in [2, 3] {
            let verdict = voter(&[(1024, 1)], &[(2, &[(1024, 2)])], voters);
            assert_eq!(verdict, Split { index: 1024, with: vec![2] });
            assert_eq!(verdict.agreement(), Agreement::Differs);
        }
        assert_eq!(voters_in_majority(None, &others(&[(2, &[(1024, 2)])]), 2), [] as [NodeId; 0]);
    }

    #[test]
    fn the_largest_group_decides_only_if_it_is_a_majority() {
        let (a, b, c) = (&[(64, 1)], &[(64, 2)], &[(64, 3)]);
        let split = |with| Split { index: 64, with };
        assert_eq!(voter(a, &[(2, a), (3, b), (4, b), (5, c)], 5), split(vec![3, 4, 5]));
        assert_eq!(voter(a, &[(2, a), (3, b), (4, b)], 4), split(vec![3, 4]));
        assert_eq!(voter(a, &[(2, a), (3, b), (4, b), (5, b)], 5), Minority { index: 64 });
    }

    #[test]
    fn only_digests_at_the_same_index_are_compared() {
        let own = &[(1024, 1), (1030, 2)];
        assert_eq!(voter(own, &[(2, &[(1029, 9)]), (3, &[(1031, 9)])], 3), Unknown);
        assert_eq!(voter(own, &[], 3), Unknown);
        let mixed: [(NodeId, States<'_>); 2] = [(2, &[(1024, 1), (1029, 9)]), (3, &[(1030, 2)])];
        assert_eq!(voter(own, &mixed, 3), Agrees { index: 1030, majority: true });
    }

    #[test]
    fn an_older_majority_does_not_hide_a_newer_difference() {
        let (own, other) = (&[(1024, 1), (1030, 2)], &[(1024, 1), (1030, 9)]);
        let split = Split { index: 1030, with: vec![3] };
        assert_eq!(voter(own, &[(2, &[(1024, 1)]), (3, other)], 3), split);
        // The third voter decides once it gets there.
        assert_eq!(voter(own, &[(2, other), (3, other)], 3), Minority { index: 1030 });
        // Only an older index differs: the state was repaired since.
        let repaired = &[(1024, 5), (1030, 2)];
        assert_eq!(voter(own, &[(2, repaired), (3, repaired)], 3), Agrees { index: 1030, majority: true });
    }

    #[test]
    fn a_learner_is_compared_with_the_voters_and_does_not_count() {
        let (right, wrong) = (&[(64, 1)], &[(64, 2)]);
        assert_eq!(learner(right, &[(1, right)], 3), Agrees { index: 64, majority: false });
        assert_eq!(learner(right, &[(1, right), (2, right)], 3), Agrees { index: 64, majority: true });
        assert_eq!(learner(wrong, &[(1, right), (2, right)], 3), Minority { index: 64 });
        assert_eq!(learner(wrong, &[(1, right)], 1), Minority { index: 64 });
    }

    #[test]
    fn a_node_with_damaged_rows_and_a_right_digest_can_copy_from_one_voter() {
        let (own, one) = (digests(&[(64, 1)]), others(&[(2, &[(64, 1)])]));
        assert_eq!(voters_in_majority(Some(&own), &one, 3), [2]);
        assert_eq!(voters_in_majority(None, &one, 3), [] as [NodeId; 0]);
        assert_eq!(voters_in_majority(Some(&digests(&[(64, 9)])), &one, 3), [] as [NodeId; 0]);
    }
}
