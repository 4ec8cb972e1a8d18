//! A set of days in UTC, one bit for each. A year of daily check-ins takes less than 100 bytes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Timestamp;
use strongroom_values::tally::DAY_MS;

const BLOCK_DAYS: u64 = u64::BITS as u64;

/// The bits of each block of 64 days that has any, by the number of the block.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Days(BTreeMap<u64, u64>);

impl Days {
    /// Adds the day of `at`.
    pub(super) fn insert(&mut self, at: Timestamp) {
        let day = at.0 / DAY_MS;
        *self.0.entry(day / BLOCK_DAYS).or_default() |= 1 << (day % BLOCK_DAYS);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes the days that [`Self::last_over_by`] does not need for `at` or any later time.
    pub(super) fn keep_from(&mut self, at: Timestamp) {
        if let Some(first) = self.last_over_by(at) {
            self.0 = self.0.split_off(&(first.0 / DAY_MS / BLOCK_DAYS));
        }
    }

    /// The start of each day, in order.
    pub(super) fn starts(&self) -> impl DoubleEndedIterator<Item = Timestamp> + '_ {
        self.0.iter().flat_map(|(block, bits)| {
            let days = (0..BLOCK_DAYS).filter(move |day| bits & (1 << day) != 0);
            days.map(move |day| Timestamp((block * BLOCK_DAYS + day) * DAY_MS))
        })
    }

    /// The start of the last day that has no moment after `at`.
    pub(super) fn last_over_by(&self, at: Timestamp) -> Option<Timestamp> {
        self.starts().rfind(|start| start.0.saturating_add(DAY_MS - 1) <= at.0)
    }

    /// Removes the days that begin after `at`, and returns them.
    pub(super) fn split_after(&mut self, at: Timestamp) -> Self {
        let mut later = Self::default();
        for start in std::mem::take(self).starts() {
            if start > at { later.insert(start) } else { self.insert(start) }
        }
        later
    }
}
