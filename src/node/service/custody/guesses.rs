//! A limit on guessing secrets through custody checks.
//!
//! Most kinds of secrets are random and too long to guess, but a generic one may be a word. So a person may
//! give only a few wrong secrets an hour; right ones are not limited. Each node counts by itself and in
//! memory: with five nodes and occasional restarts, a person still gets only some dozens of guesses an hour.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::service::ServiceError;

/// Most wrong secrets of one person within [`WINDOW`].
const WRONG_MAX: usize = 10;
/// How long a wrong secret counts.
const WINDOW: Duration = Duration::from_secs(3_600);
/// Most people who are counted. While there are as many, secrets of other people are not compared.
const PEOPLE_MAX: usize = 10_000;

/// The times at which each person gave a wrong secret, or one whose comparison is not finished. Clones share
/// them.
#[derive(Debug, Clone, Default)]
pub struct Guesses(Arc<Mutex<HashMap<String, VecDeque<Instant>>>>);

impl Guesses {
    /// Counts a secret of `person` that is about to be compared.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if the person has reached the limit: the secret must not be compared.
    pub(super) fn take(&self, person: &str) -> Result<(), ServiceError> {
        self.take_at(person, Instant::now())
    }

    fn take_at(&self, person: &str, now: Instant) -> Result<(), ServiceError> {
        let mut all = self.lock();
        all.retain(|_, times| {
            times.retain(|at| now.duration_since(*at) < WINDOW);
            !times.is_empty()
        });
        if all.len() >= PEOPLE_MAX && !all.contains_key(person) {
            return Err(ServiceError::permission_denied(
                "too many people have submitted keys that did not match, so comparisons are paused. Try \
                 again in an hour",
            ));
        }
        let times = all.entry(person.to_owned()).or_default();
        if times.len() >= WRONG_MAX {
            return Err(ServiceError::permission_denied(format!(
                "you submitted {WRONG_MAX} keys within an hour that did not match the escrowed key. Try \
                 again in an hour"
            )));
        }
        times.push_back(now);
        Ok(())
    }

    /// Uncounts the last secret: it was right, or there was nothing to compare it with.
    pub(super) fn give_back(&self, person: &str) {
        if let Some(times) = self.lock().get_mut(person) {
            times.pop_back();
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, VecDeque<Instant>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_wrong_secrets_are_limited() {
        let guesses = Guesses::default();
        let began = Instant::now();
        let at = |minutes: u64| began + Duration::from_secs(minutes * 60);
        for _ in 0..100 {
            guesses.take_at("desk1", at(0)).unwrap();
            guesses.give_back("desk1");
        }
        for minute in 0..WRONG_MAX as u64 {
            guesses.take_at("desk1", at(minute)).unwrap();
        }
        assert_eq!(
            guesses.take_at("desk1", at(59)).unwrap_err().kind(),
            crate::service::ErrorKind::PermissionDenied
        );
        guesses.take_at("desk2", at(59)).unwrap();
        guesses.take_at("desk1", at(60)).unwrap();
        assert!(guesses.take_at("desk1", at(60)).is_err(), "only the first of them is an hour old");
        guesses.take_at("desk3", at(200)).unwrap();
        assert_eq!(guesses.lock().len(), 1, "people without a guess in the last hour are forgotten");
    }

    #[test]
    fn the_number_of_counted_people_is_bounded() {
        let guesses = Guesses::default();
        let now = Instant::now();
        for person in 0..PEOPLE_MAX {
            guesses.lock().insert(person.to_string(), VecDeque::from([now]));
        }
        assert!(guesses.take_at("another", now).is_err());
        guesses.take_at("7", now).unwrap();
        guesses.take_at("another", now + WINDOW).unwrap();
    }
}
