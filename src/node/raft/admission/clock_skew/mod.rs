//! Detects a wrong clock on this node, by comparing it with the clocks of the other voters.
//!
//! Limits and approvals are judged by the timestamps of commands, and timestamps never go back. After one
//! timestamp from a clock that runs ahead, cluster time would stand still until the other clocks reach it.
//!
//! So nodes exchange the time whenever they compare digests
//! ([`divergence`](crate::raft::maintenance::divergence)). A node stamps no commands if its clock is more
//! than [`CLOCK_BOUND`] away from those of a majority of the voters, all on the same side. It sends its
//! clients to other nodes and hands over the leadership, but still votes and answers lookups. This never
//! stops the voter with the latest time that a majority has reached.
//!
//! A leader also replaces any timestamp that is more than that bound ahead of its own clock with its
//! own time. Refusing the command instead would let a leader whose clock is behind stop every write.
//!
//! Between two comparisons the wall clock is checked against the monotonic one, so that a step counts at
//! once. Without answers from a majority nobody knows which clock is wrong, and every clock is trusted.
//!
//! The clocks of a quorum may also disagree without such a majority, as one against one. A node that has seen its clock
//! step ahead then stays out, if another can serve. It forgets that step when it restarts, or has to serve: two such
//! nodes could otherwise give way to each other for ever.
//!
//! No other node checks a leader's own timestamps. So after a start, or a step during an outage, they wait for a comparison.
//! That may take some seconds, in which writes wait, and reveals may be refused if `without_quorum` is `"deny"`. If cluster
//! time has run ahead, limits and approvals last longer, and `strongroom status` says until when.

use std::fmt;
use std::sync::Mutex;
use std::time::Duration;

use strongroom_util::mutex::lock;
use strongroom_values::ids::Timestamp;

use strongroom_replication::quorum::since_boot;

/// How far a clock may be from the others. Synchronised clocks are within a fraction of a second, and limits
/// are counted in slots of ten minutes.
pub const CLOCK_BOUND: Duration = Duration::from_secs(30);
/// After this many comparisons without a majority, a leader's commands no longer wait for one.
const LEADER_MISSES_MAX: u8 = 5;

/// How far this node's clock is ahead of those of a majority of the voters, in milliseconds;
/// behind if negative.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Skew(pub i64);

impl Skew {
    /// Whether a node with this skew may not stamp commands.
    pub fn is_too_much(self) -> bool {
        u128::from(self.0.unsigned_abs()) > CLOCK_BOUND.as_millis()
    }
}

impl fmt::Display for Skew {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let way = if self.0 < 0 { "behind" } else { "ahead of" };
        let seconds = self.0.unsigned_abs().saturating_add(500) / 1_000;
        write!(f, "its clock is {seconds} seconds {way} the clocks of most voting nodes")
    }
}

/// Both clocks of this node, read at the same moment.
#[derive(Debug, Clone, Copy)]
pub(in crate::raft) struct ClockReading {
    /// The clock that stamps commands. An operator or NTP may set it.
    wall: Timestamp,
    /// Time since boot, which nobody can set.
    boot: Duration,
}

impl ClockReading {
    /// The wall time expected at `later`, if nobody sets the clock in between.
    fn expected_wall_at(self, later: Self) -> i64 {
        let passed = later.boot.saturating_sub(self.boot);
        signed(self.wall).saturating_add(i64::try_from(passed.as_millis()).unwrap_or(i64::MAX))
    }

    /// How many milliseconds this node's clock is ahead of another node's, which showed `shown` at
    /// some time between `asked` and `heard`. The answer is the smallest difference possible: 0 if the
    /// round trip alone may explain it.
    pub(in crate::raft) fn offset_from(self, shown: Timestamp, asked: Self, heard: Self) -> i64 {
        let earliest = self.expected_wall_at(asked).saturating_sub(signed(shown));
        let latest = self.expected_wall_at(heard).saturating_sub(signed(shown));
        earliest.max(0).saturating_add(latest.min(0))
    }
}

fn signed(at: Timestamp) -> i64 {
    i64::try_from(at.0).unwrap_or(i64::MAX)
}

/// The smallest distance of this node's clock from those of a majority of `voters` voters, if that majority
/// is on one side of it; 0 if not. `None` if fewer than a majority could be compared.
///
/// `offsets` has the [offset](ClockReading::offset_from) from each voter that answered. Voters that did not
/// answer count as agreeing, and so does this node itself if it `votes`.
fn majority_skew(offsets: &[i64], votes: bool, voters: usize) -> Option<Skew> {
    let majority = voters / 2 + 1;
    if voters == 0 || offsets.len() + usize::from(votes) < majority {
        return None;
    }
    let mut offsets = offsets.to_vec();
    offsets.resize(voters.max(offsets.len()), 0);
    offsets.sort_unstable();
    let ahead_of_most = offsets[offsets.len() - majority];
    let behind_most = offsets[majority - 1];
    Some(Skew(if ahead_of_most > 0 { ahead_of_most } else { behind_most.min(0) }))
}

/// As [`majority_skew`], for a node whose skew was `known` before. A clock that was ahead stays so until a majority has
/// reached its time. A voter that did not answer cannot confirm that.
pub(in crate::raft) fn next_skew(known: Skew, offsets: &[i64], votes: bool, voters: usize) -> Option<Skew> {
    let found = majority_skew(offsets, votes, voters)?;
    let mut answered = Vec::from_iter(offsets.iter().copied().chain(votes.then_some(0)));
    answered.sort_unstable();
    let kept = Skew(known.0.min(*answered.get(voters / 2)?).max(0));
    Some(if kept.is_too_much() && !found.is_too_much() { kept } else { found })
}

/// This node's clock, and its skew at the last comparison.
#[derive(Debug, Default)]
pub(in crate::raft) struct Clock {
    compared: Mutex<Compared>,
    #[cfg(test)]
    set_ahead_ms: std::sync::atomic::AtomicU64,
}

#[derive(Debug, Default, Clone, Copy)]
struct Compared {
    /// The result of the last comparison that reached a majority, and when it began.
    known: Option<(Skew, ClockReading)>,
    /// Whether that was the last comparison of all.
    is_current: bool,
    /// How many have reached none since, although this node led a quorum.
    leader_misses: u8,
}

impl Compared {
    fn skew_at(self, reading: ClockReading) -> Option<Skew> {
        self.known.map(|(skew, began)| skew_at(skew, began, reading))
    }
}

impl Clock {
    /// Reads both clocks.
    pub(in crate::raft) fn reading(&self) -> ClockReading {
        ClockReading { wall: self.now(), boot: since_boot() }
    }

    /// The time that goes into commands.
    pub(in crate::raft) fn now(&self) -> Timestamp {
        let now = crate::raft::now();
        #[cfg(test)]
        let now = Timestamp(now.0 + self.set_ahead_ms.load(std::sync::atomic::Ordering::Relaxed));
        now
    }

    /// Sets the clock of one of several nodes in a process.
    #[cfg(test)]
    pub(in crate::raft) fn set_ahead(&self, by: Duration) {
        let by = u64::try_from(by.as_millis()).unwrap();
        self.set_ahead_ms.store(by, std::sync::atomic::Ordering::Relaxed);
    }

    /// Whether the last comparison reached a majority.
    #[cfg(test)]
    pub(in crate::raft) fn is_compared(&self) -> bool {
        lock(&self.compared).is_current
    }

    /// Stores the result of a comparison that began at `began`, and whether this node `leads` a quorum.
    pub(in crate::raft) fn set_skew(&self, skew: Option<Skew>, began: ClockReading, leads: bool) {
        let mut compared = lock(&self.compared);
        *compared = Compared {
            known: skew.map(|skew| (skew, began)).or(compared.known),
            is_current: skew.is_some(),
            leader_misses: if skew.is_none() {
                compared.leader_misses.saturating_add(leads.into())
            } else {
                0
            },
        };
    }

    /// The skew at `reading`, by the last comparison that reached a majority and the steps since.
    pub(in crate::raft) fn known_skew(&self, reading: ClockReading) -> Skew {
        lock(&self.compared).skew_at(reading).unwrap_or(Skew(0))
    }

    /// The skew now: the last one found, plus any step of the clock since; 0 if it is not known.
    pub(in crate::raft) fn skew(&self) -> Skew {
        let compared = *lock(&self.compared);
        compared.skew_at(self.reading()).filter(|_| compared.is_current).unwrap_or(Skew(0))
    }

    /// Whether this node, as the leader, may append a command that it has stamped itself.
    pub(in crate::raft) fn is_trusted(&self) -> bool {
        let compared = *lock(&self.compared);
        compared.leader_misses >= LEADER_MISSES_MAX
            || compared.skew_at(self.reading()).is_some_and(|skew| !skew.is_too_much())
    }
}

fn skew_at(last: Skew, began: ClockReading, now: ClockReading) -> Skew {
    let step = signed(now.wall).saturating_sub(began.expected_wall_at(now));
    Skew(last.0.saturating_add(step))
}

/// Whether a leader whose clock shows `now` accepts a timestamp.
pub(crate) fn is_credible(stamp: Timestamp, now: Timestamp) -> bool {
    u128::from(stamp.0.saturating_sub(now.0)) <= CLOCK_BOUND.as_millis()
}

#[cfg(test)]
mod tests;
