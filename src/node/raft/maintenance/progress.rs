//! Finds voters that no longer catch up with what is committed.
//!
//! The leader's own view of a follower does not answer this: a follower that lost a part of its log has less
//! than the leader believes. So this module uses only the index that each voter reports when states are
//! compared ([`divergence`](super::divergence)).

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use strongroom_values::ids::NodeId;
use tokio::time::Instant;

/// How long a voter that lags may apply nothing before it counts as stalled. This spans many comparisons, and
/// for most states it is longer than a snapshot takes to install.
const STALLED_AFTER: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy)]
struct VoterProgress {
    /// The index that the voter has applied.
    applied: u64,
    /// How many entries it lacks.
    missing: u64,
    /// When it last applied an entry, or lacked none.
    advanced_at: Instant,
}

/// The progress of each voter that answered the last comparison.
#[derive(Debug, Default)]
pub(in crate::raft) struct StallDetector(Mutex<BTreeMap<NodeId, VoterProgress>>);

impl StallDetector {
    /// Stores the index that each voter in `voters` has applied, while this node has applied `own`. Voters
    /// that did not answer are forgotten: they are down or quarantined.
    pub fn update(&self, voters: impl IntoIterator<Item = (NodeId, u64)>, own: u64) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let updated = voters.into_iter().map(|(id, applied)| {
            let missing = own.saturating_sub(applied);
            let unchanged = known.get(&id).filter(|before| missing > 0 && before.applied == applied);
            let advanced_at = unchanged.map_or_else(Instant::now, |before| before.advanced_at);
            (id, VoterProgress { applied, missing, advanced_at })
        });
        *known = updated.collect();
    }

    fn stalled(&self, id: NodeId) -> Option<VoterProgress> {
        let progress = *self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&id)?;
        (progress.missing > 0 && progress.advanced_at.elapsed() >= STALLED_AFTER).then_some(progress)
    }

    /// How long ago `id` last applied an entry, if it is stalled.
    pub fn stalled_for(&self, id: NodeId) -> Option<Duration> {
        self.stalled(id).map(|progress| progress.advanced_at.elapsed())
    }

    /// How many entries `id` lacks, if it is stalled; otherwise 0.
    pub fn missing_entries(&self, id: NodeId) -> u64 {
        self.stalled(id).map_or(0, |progress| progress.missing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_is_stalled_if_it_lags_and_applies_nothing() {
        let detector = StallDetector::default();
        for second in 0..60 {
            detector.update([(2, second), (3, 7), (4, 100)], 100);
            for progress in detector.0.lock().unwrap().values_mut() {
                progress.advanced_at -= Duration::from_secs(1);
            }
        }
        assert_eq!([2, 3, 4].map(|id| detector.stalled_for(id).is_some()), [false, true, false]);
        assert_eq!((detector.missing_entries(2), detector.missing_entries(3)), (0, 93));
        detector.update([(3, 8)], 100);
        assert_eq!(detector.stalled_for(3), None);
    }
}
