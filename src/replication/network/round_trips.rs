//! The round trips from this node to the voters. They are taken from the regular comparison of digests.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

use strongroom_util::mutex::lock;
use strongroom_values::ids::NodeId;
use tokio::time::Instant;

/// Measurements that are kept for each voter: those of the last six seconds.
const SAMPLES_MAX: usize = 3;
/// How long a voter counts as present after its last answer.
const PRESENT_FOR: Duration = Duration::from_secs(6);

/// The last measurements for each voter.
#[derive(Default)]
pub struct RoundTrips {
    samples: Mutex<BTreeMap<NodeId, VecDeque<Duration>>>,
    answered_at: Mutex<BTreeMap<NodeId, Instant>>,
}

impl RoundTrips {
    /// Notes that a call to voter `id` took `time`.
    pub fn note(&self, id: NodeId, time: Duration) {
        lock(&self.answered_at).insert(id, Instant::now());
        let mut voters = lock(&self.samples);
        let samples = voters.entry(id).or_default();
        samples.truncate(SAMPLES_MAX - 1);
        samples.push_front(time);
    }

    /// Forgets all nodes but `voters`.
    pub fn keep(&self, voters: &[NodeId]) {
        lock(&self.samples).retain(|id, _| voters.contains(id));
        lock(&self.answered_at).retain(|id, _| voters.contains(id));
    }

    /// Whether voter `id` has just answered, which it does only as a member of this cluster.
    pub fn is_present(&self, id: NodeId) -> bool {
        lock(&self.answered_at).get(&id).is_some_and(|at| at.elapsed() < PRESENT_FOR)
    }

    /// The shortest recent round trip to each voter. One measurement is not enough: the first includes a handshake.
    pub fn shortest(&self) -> BTreeMap<NodeId, Duration> {
        let voters = lock(&self.samples);
        let measured = voters.iter().filter(|(_, samples)| samples.len() > 1);
        measured.filter_map(|(id, samples)| Some((*id, *samples.iter().min()?))).collect()
    }

    /// The longest recent round trip to any voter, to be added to timeouts. It follows a slower route at once.
    pub fn longest(&self) -> Duration {
        lock(&self.samples).values().flatten().max().copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_voter_is_present_only_shortly_after_its_answer() {
        let trips = RoundTrips::default();
        trips.note(2, Duration::ZERO);
        assert!(trips.is_present(2) && !trips.is_present(3));
        tokio::time::advance(PRESENT_FOR).await;
        assert!(!trips.is_present(2));
    }

    #[test]
    fn a_slow_call_lengthens_the_timeouts_for_a_while_and_is_not_shown() {
        let (trips, ms) = (RoundTrips::default(), Duration::from_millis);
        trips.note(2, ms(900));
        assert_eq!((trips.shortest(), trips.longest()), (BTreeMap::new(), ms(900)));
        trips.note(2, ms(300));
        assert_eq!((trips.shortest(), trips.longest()), ([(2, ms(300))].into(), ms(900)));
        (0..2).for_each(|_| trips.note(2, ms(310)));
        assert_eq!(trips.longest(), ms(310));
        trips.keep(&[3]);
        assert_eq!(trips.longest(), Duration::ZERO);
    }
}
