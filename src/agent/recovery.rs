//! How long a revealed key waits for its user. The limit is the same on every system.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, Timestamp};
use strongroom_values::tally::{DAY_MS, HOUR_MS};

/// The last hours before the deadline begin only when a round runs. So a user who starts the computer after days is still
/// asked.
const LAST_PART_MS: u64 = 4 * HOUR_MS;

/// The time between the reveal of a key and its removal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// The revealed key.
    pub key_id: KeyId,
    /// When the agent learned of it.
    pub since: Timestamp,
    /// The user can boot without that key.
    pub is_over: bool,
    /// Its last hours have begun.
    pub is_ending: bool,
}

impl Recovery {
    /// The time until the deadline, which is `days` after the start.
    pub(crate) fn time_left_ms(&self, days: u64, now: Timestamp) -> u64 {
        (days * DAY_MS).saturating_sub(now.0.saturating_sub(self.since.0))
    }

    /// Whether time is left before the deadline. The first round that finds less than the last hours left grants them in
    /// full.
    pub(crate) fn may_wait(&mut self, days: u64, now: Timestamp) -> bool {
        // A clock that was once far ahead must not put the limit off for years.
        self.since = self.since.min(now);
        if days > 0 && !self.is_ending && self.time_left_ms(days, now) < LAST_PART_MS {
            self.since = Timestamp((now.0 + LAST_PART_MS).saturating_sub(days * DAY_MS));
            self.is_ending = true;
        }
        self.time_left_ms(days, now) > 0
    }
}
