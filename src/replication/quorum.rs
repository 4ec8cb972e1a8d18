//! Tracks when this node last knew that a quorum was in contact.
//!
//! The leader knows it from acknowledgements. With every append it sends the age of that knowledge, and a
//! follower adds the time since the append arrived. The transfer time of the append is not counted, so a
//! follower may think the contact is more recent than it was. The error is at most the keepalive timeout of
//! the peer connection, a few seconds.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// Shared by the network, which stamps appends, the peer service, which reads the stamps, and readers.
#[derive(Debug, Clone)]
pub struct QuorumClock {
    started: Duration,
    shared: Arc<QuorumContact>,
}

#[derive(Debug, Default)]
struct QuorumContact {
    /// Milliseconds from `started` to the last contact, plus one. Zero means never.
    last_contact: AtomicU64,
    /// Set if this node leads and is the only voter, and therefore is the quorum.
    is_only_voter: AtomicBool,
}

impl Default for QuorumClock {
    fn default() -> Self {
        Self { started: since_boot(), shared: Arc::default() }
    }
}

impl QuorumClock {
    /// Records that a quorum was in contact `age` ago.
    pub fn record(&self, age: Duration) {
        // A contact from before this process started is ignored.
        if let Some(since_start) = self.elapsed().checked_sub(age) {
            self.shared.last_contact.fetch_max(millis(since_start) + 1, Ordering::Relaxed);
        }
    }

    /// Sets whether this node is the only voter and leads. Such a leader hears from nobody.
    pub fn set_only_voter(&self, is_only_voter: bool) {
        self.shared.is_only_voter.store(is_only_voter, Ordering::Relaxed);
    }

    /// Time since a quorum was last in contact; `None` if never since this process started.
    pub fn age(&self) -> Option<Duration> {
        if self.shared.is_only_voter.load(Ordering::Relaxed) {
            return Some(Duration::ZERO);
        }
        let last_contact = self.shared.last_contact.load(Ordering::Relaxed).checked_sub(1)?;
        Some(Duration::from_millis(millis(self.elapsed()).saturating_sub(last_contact)))
    }

    fn elapsed(&self) -> Duration {
        since_boot().saturating_sub(self.started)
    }
}

/// Time since boot, including suspension: after a machine wakes up, what it knew before is old.
pub fn since_boot() -> Duration {
    let now = clock_gettime(ClockId::Boottime);
    Duration::new(now.tv_sec.unsigned_abs(), u32::try_from(now.tv_nsec).unwrap_or(0))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_contact_never_changes_the_age() {
        let clock = QuorumClock::default();
        assert_eq!(clock.age(), None);
        clock.record(Duration::from_secs(3600));
        assert_eq!(clock.age(), None, "before this process started");
        clock.record(Duration::ZERO);
        let latest = clock.age().expect("a contact was recorded");
        clock.record(Duration::from_millis(1));
        assert!(clock.age().expect("a contact was recorded") < latest + Duration::from_secs(1));
    }

    #[test]
    fn a_leader_without_other_voters_is_its_own_quorum() {
        let clock = QuorumClock::default();
        clock.set_only_voter(true);
        assert_eq!(clock.age(), Some(Duration::ZERO));
        clock.set_only_voter(false);
        assert_eq!(clock.age(), None);
    }
}
