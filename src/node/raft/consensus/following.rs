//! Confirms that a leader is still followed, by asking the voters.
//!
//! openraft 0.10.0-alpha.37 confirms a quorum read by the send time of acknowledged appends. It matches an
//! answer to an append by the last log entry that the answer names. An old answer may therefore also count
//! for a later append without entries (`InflightAppendQueue::drain_acked`). A leader that was paused and
//! replaced meanwhile may find such an answer from before its pause, and would confirm a read that misses
//! newer commits. etcd had a similar bug (#20418). This module sends a new request to the voters for each
//! confirmation, so an old answer cannot be mistaken for a new one.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use openraft::raft::{VoteRequest, VoteResponse};
use strongroom_domain::ids::NodeId;
use strongroom_store::format;
use tokio::time::timeout;

use super::Consensus;
use crate::raft::membership::plan::is_quorum;
use crate::raft::network::envelope;
use crate::raft::types::{TypeConfig, Vote};

impl Consensus {
    /// Whether a majority of the voters (of each half, if the configuration is joint) knew of no
    /// term after `term` when they were asked. This node counts as one of them, because it led in
    /// that term when it was last checked.
    pub(in crate::raft) async fn is_followed_in(&self, term: u64) -> bool {
        let (halves, own) = (self.halves(), self.options().id);
        let others: BTreeSet<NodeId> =
            halves.iter().flatten().copied().filter(|voter| *voter != own).collect();
        let terms =
            others.into_iter().map(|voter| async move { (voter, self.latest_term_at(voter, term).await) });
        let mut terms: FuturesUnordered<_> = terms.collect();
        let mut following = BTreeSet::from([own]);
        while !is_quorum(&halves, &following) {
            match terms.next().await {
                Some((voter, Some(latest))) if latest <= term => drop(following.insert(voter)),
                Some(_) => {}
                None => return false,
            }
        }
        true
    }

    /// Asks `voter` for the latest term it knows. Sends a pre-vote request, which changes nothing there.
    async fn latest_term_at(&self, voter: NodeId, term: u64) -> Option<u64> {
        let mut client = self.member_client(voter)?;
        let request = VoteRequest::<TypeConfig>::new(Vote::new(term, self.options().id), None);
        let limit = Duration::from_millis(self.options().election_max_ms);
        let answer = timeout(limit, client.pre_vote(envelope(&request))).await.ok()?.ok()?;
        let answer: VoteResponse<TypeConfig> = format::decode(&answer.into_inner().body).ok()?;
        Some(answer.vote.leader_id.term)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::Node;
    use crate::server::in_process::{Fixture, until};

    #[test]
    fn a_quorum_needs_a_majority_of_each_half() {
        let halves = [BTreeSet::from([1, 2, 3]), BTreeSet::from([3, 4, 5])];
        assert!(is_quorum(&halves[..1], &BTreeSet::from([1, 2])));
        assert!(!is_quorum(&halves, &BTreeSet::from([1, 2, 3])));
        assert!(is_quorum(&halves, &BTreeSet::from([1, 3, 4])));
    }

    /// Repeats the question, as readers do: on a busy machine a voter may answer too late.
    async fn wait_until_followed(node: &Node, term: u64) {
        while !node.is_followed_in(term).await {
            assert_eq!(node.vitals().term, term, "another leads");
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_replaced_leader_is_no_longer_followed() {
        let fixture = Fixture::new(3);
        let [first, second, third] = fixture.three().await;
        let before = first.node.vitals().term;
        wait_until_followed(&first.node, before).await;
        first.node.raft().trigger().transfer_leader(2).await.unwrap();
        until("the others follow node 2", || {
            [&second, &third].iter().all(|other| other.node.leader() == Some(2))
        })
        .await;
        assert!(!first.node.is_followed_in(before).await);
        wait_until_followed(&second.node, second.node.vitals().term).await;
        for running in [first, second, third] {
            running.stop().await;
        }
    }
}
