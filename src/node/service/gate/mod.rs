//! The gate for routine work: the requests of devices and importers.
//!
//! Such a request takes a turn once its message has arrived, and before anything is sealed, read or proposed for it. A
//! waiting request costs no processor time, so a reveal or a heartbeat competes with [`TURNS_MAX`] requests at most,
//! however many devices call. A request whose caller leaves is dropped with its place in the queue. People and other
//! nodes never come here.

use std::sync::Arc;
use std::time::Duration;

use strongroom_values::ids::Role;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::ServiceError;
use crate::metrics::{Counters, ShedReason};

/// Most routine requests that a node works on at once. They fill one group commit, so more would not be faster.
const TURNS_MAX: usize = 256;
/// Most requests that wait for a turn, over all ports.
const WAITING_MAX: usize = 4_096;
/// Longest wait for a turn. With the wait for a quorum, it is still shorter than a client's attempt.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// When a refused caller should come back. By then, every request that waits now has left the queue.
const RETRY_AFTER_SECONDS: u64 = 1;

/// Whether the requests of `role` are routine work: programs send them, and repeat them by themselves.
pub(crate) fn is_routine(role: Role) -> bool {
    matches!(role, Role::Agent | Role::Importer)
}

/// Gives turns to routine requests, in the order of their arrival. Clones share them.
#[derive(Clone)]
pub(crate) struct Gate {
    turns: Arc<Semaphore>,
    places: Arc<Semaphore>,
    shed: Counters<ShedReason>,
}

/// The right to work on a routine request, until it is dropped.
pub(crate) type Turn = OwnedSemaphorePermit;

impl Gate {
    /// A gate that counts in `shed` the requests that get no turn.
    pub(crate) fn new(shed: Counters<ShedReason>) -> Self {
        let (turns, places) = (Semaphore::new(TURNS_MAX), Semaphore::new(WAITING_MAX));
        Self { turns: Arc::new(turns), places: Arc::new(places), shed }
    }

    /// Waits for a turn.
    ///
    /// # Errors
    /// The [refusal](Gate::refuse), if the queue is full or no turn comes within [`WAIT_MAX`].
    pub(crate) async fn enter(&self) -> Result<Turn, ServiceError> {
        // This overtakes nobody: while requests wait, a turn that ends goes straight to the first of them.
        if let Ok(turn) = self.turns.clone().try_acquire_owned() {
            return Ok(turn);
        }
        let _place = self.places.try_acquire().map_err(|_| self.refuse())?;
        let mut waiting = Waiting { shed: &self.shed, has_ended: false };
        let turn = timeout(WAIT_MAX, self.turns.clone().acquire_owned()).await;
        waiting.end();
        turn.ok().and_then(Result::ok).ok_or_else(|| self.refuse())
    }

    /// Counts a routine request as shed, and returns its answer.
    ///
    /// It is `RESOURCE_EXHAUSTED` because clients reconnect after `UNAVAILABLE`, and a handshake costs more than the
    /// request would have.
    pub(crate) fn refuse(&self) -> ServiceError {
        self.shed.count(ShedReason::Busy);
        ServiceError::resource_exhausted("this node is busy with other check-ins and imports")
            .with_hint("try again in a moment, or use another node")
            .with_retry_after(RETRY_AFTER_SECONDS)
            .not_begun()
    }
}

/// Counts a request that is dropped while it waits.
struct Waiting<'a> {
    shed: &'a Counters<ShedReason>,
    has_ended: bool,
}

impl Waiting<'_> {
    fn end(&mut self) {
        self.has_ended = true;
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if !self.has_ended {
            self.shed.count(ShedReason::Gone);
        }
    }
}

#[cfg(test)]
mod tests;
