//! Limits per hour. Each node counts by itself and in memory.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, Hash};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use strongroom_domain::callers::denial::DenialCause;
use strongroom_util::mutex::lock;
use strongroom_values::ids::Timestamp;
use strongroom_values::tally::HOUR_MS;

use crate::service::{ServiceError, now};

/// Most subjects that one limit counts in an hour. Further ones pass: refusing them would let one sender lock
/// all others out.
const SUBJECTS_MAX: usize = 100_000;
const HOUR: Duration = Duration::from_millis(HOUR_MS);

/// One limit, with a count for each subject.
pub(crate) struct HourlyLimit {
    max: u64,
    /// The counted events, as an error names them.
    events: &'static str,
    /// The start of the hour, and the counts by the keyed hash of their subject.
    counts: Mutex<(Instant, HashMap<u64, u64>)>,
}

impl HourlyLimit {
    pub fn new(max: u64, events: &'static str) -> Self {
        Self { max, events, counts: Mutex::new((Instant::now(), HashMap::new())) }
    }

    /// Counts an event, unless `subject` has reached the limit.
    pub fn take(&self, subject: impl Hash) -> Result<(), ServiceError> {
        self.take_with_extra(subject, 0)
    }

    /// As [`HourlyLimit::take`], for an event that may exceed the limit by `extra`.
    pub fn take_with_extra(&self, subject: impl Hash, extra: u64) -> Result<(), ServiceError> {
        self.count(subject, self.max.saturating_add(extra)).map(drop)
    }

    /// Counts an event, even beyond the limit. Returns whether it is known to be within the limit.
    pub fn add(&self, subject: impl Hash) -> bool {
        matches!(self.count(subject, u64::MAX), Ok(Some(count)) if count <= self.max)
    }

    /// Returns the new count of `subject`, or `None` if there are too many subjects.
    fn count(&self, subject: impl Hash, max: u64) -> Result<Option<u64>, ServiceError> {
        let (began, counts) = &mut *lock(&self.counts);
        if began.elapsed() >= HOUR {
            (*began, *counts) = (Instant::now(), HashMap::new());
        }
        let subject = counts.hasher().hash_one(subject);
        let count = counts.get(&subject).copied().unwrap_or(0);
        if count >= max {
            let again = Timestamp(now().0 + HOUR.saturating_sub(began.elapsed()).as_millis() as u64);
            let why = format!(
                "the hourly limit of {} {} is reached; the next one is possible at {again}",
                self.max, self.events
            );
            return Err(ServiceError::permission_denied(why)
                .with_cause(DenialCause::Limit(again))
                .with_hint("send the request again after that time"));
        }
        if count == 0 && counts.len() >= SUBJECTS_MAX {
            return Ok(None);
        }
        counts.insert(subject, count + 1);
        Ok(Some(count + 1))
    }

    /// Uncounts the last event of `subject`.
    pub fn give_back(&self, subject: impl Hash) {
        let (_, counts) = &mut *lock(&self.counts);
        let subject = counts.hasher().hash_one(subject);
        if let Some(count @ 2..) = counts.remove(&subject) {
            counts.insert(subject, count - 1);
        }
    }
}
