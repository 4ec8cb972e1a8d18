//! How often a user can start a round, by signing in, unlocking the screen or waking the computer.

use std::time::{Duration, Instant};

/// The shortest time between two such rounds.
const WAKE_GAP: Duration = Duration::from_secs(10 * 60);

/// Limits the rate of such rounds. Requests that come too early are combined into one round at the end of the gap.
#[derive(Debug, Default)]
pub struct WakeLimiter {
    next_allowed: Option<Instant>,
    is_wanted: bool,
}

impl WakeLimiter {
    /// Requests a round.
    pub fn want(&mut self) {
        self.is_wanted = true;
    }

    /// How long it is from `now` until a round is due. `None` if none is wanted.
    pub fn wait(&self, now: Instant) -> Option<Duration> {
        self.is_wanted.then(|| self.next_allowed.unwrap_or(now).saturating_duration_since(now))
    }

    /// Whether a round is to start `now`.
    pub fn take(&mut self, now: Instant) -> bool {
        let is_due = self.wait(now) == Some(Duration::ZERO);
        if is_due {
            *self = Self { next_allowed: Some(now + WAKE_GAP), is_wanted: false };
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_who_unlocks_all_the_time_starts_one_round_in_each_gap() {
        let (mut wakes, start) = (WakeLimiter::default(), Instant::now());
        let mut rounds = Vec::new();
        for minute in 0..60 {
            if minute < 15 {
                wakes.want();
            }
            if wakes.take(start + Duration::from_secs(60 * minute)) {
                rounds.push(minute);
            }
        }
        assert_eq!(rounds, [0, 10, 20]);
    }
}
