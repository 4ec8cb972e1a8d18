//! The lock that lets only one change of the membership happen at a time.
//!
//! It consists of two mutexes. Operators take the first one, so an operator who finds it taken knows that
//! another operator's change is in progress, and is refused. An operator who then waits for the second one
//! waits for background work of the leader, which is short. A single mutex with a note of its holder would
//! not do: for a moment it would be locked without a note.

use std::sync::PoisonError;
use std::time::Duration;

use strongroom_protocol::proto::MemberProgress;
use tokio::sync::{Mutex, MutexGuard, mpsc};
use tokio::time::{Instant, sleep, timeout};

use super::SETTLE_TIMEOUT;
use super::refused::Refused;

/// Longest it may take to notice that the caller of the change in progress has gone.
const CALLER_GRACE: Duration = Duration::from_millis(500);
/// Interval between two attempts to take the lock.
const POLL: Duration = Duration::from_millis(20);

/// Serialises membership changes at one node.
pub(in crate::raft) struct MembershipLock {
    /// Held during an operator's change.
    operator: Mutex<()>,
    /// Progress channel of the operator's change in progress. Weak, because the caller waits
    /// until the last sender is dropped.
    caller: std::sync::Mutex<Option<mpsc::WeakSender<MemberProgress>>>,
    /// Held while the configuration changes, or must not change.
    configuration: Mutex<()>,
    /// Longest an operator waits for something that is about to end.
    wait_limit: Duration,
}

/// Held during an operator's change. The fields are dropped in this order: an operator who finds the first
/// mutex free must not find the second one taken.
pub(super) struct OperatorGuard<'a> {
    _configuration: MutexGuard<'a, ()>,
    _operator: MutexGuard<'a, ()>,
}

/// Held during background work. Prevents changes.
pub(in crate::raft) struct BackgroundGuard<'a> {
    _configuration: MutexGuard<'a, ()>,
}

impl Default for MembershipLock {
    fn default() -> Self {
        Self {
            operator: Mutex::default(),
            caller: std::sync::Mutex::default(),
            configuration: Mutex::default(),
            wait_limit: SETTLE_TIMEOUT,
        }
    }
}

impl MembershipLock {
    /// Takes the lock for an operator, whose progress messages go to `caller`. Waits for background work of
    /// the leader. Also waits for a change whose caller has gone, which ends at its next step, so that an
    /// operator can repeat an interrupted command at once. Does not wait for another operator's change.
    ///
    /// # Errors
    /// [`Refused`] with what to do instead.
    pub(super) async fn operator(
        &self,
        caller: &mpsc::Sender<MemberProgress>,
    ) -> Result<OperatorGuard<'_>, Refused> {
        let operator = self.lock_operator().await?;
        *self.caller.lock().unwrap_or_else(PoisonError::into_inner) = Some(caller.downgrade());
        let configuration = timeout(self.wait_limit, self.configuration.lock()).await.map_err(|_| {
            Refused::unavailable(
                "the cluster is still completing an earlier membership change",
                "run the same command again in a moment",
            )
        })?;
        Ok(OperatorGuard { _configuration: configuration, _operator: operator })
    }

    /// Takes the lock for short background work of the leader. `None` while an
    /// operator's change is in progress.
    pub(in crate::raft) fn background(&self) -> Option<BackgroundGuard<'_>> {
        let configuration = self.configuration.try_lock().ok()?;
        Some(BackgroundGuard { _configuration: configuration })
    }

    async fn lock_operator(&self) -> Result<MutexGuard<'_, ()>, Refused> {
        let began = Instant::now();
        loop {
            if let Ok(operator) = self.operator.try_lock() {
                return Ok(operator);
            }
            let limit = if self.caller_has_gone() { self.wait_limit } else { CALLER_GRACE };
            if began.elapsed() >= limit {
                return Err(Refused::conflict(
                    "another membership change is in progress",
                    "try again when it has finished. `strongroom member list` shows the current nodes",
                ));
            }
            sleep(POLL).await;
        }
    }

    /// Whether the caller of the change in progress has gone.
    fn caller_has_gone(&self) -> bool {
        let caller = self.caller.lock().unwrap_or_else(PoisonError::into_inner);
        let caller = caller.as_ref();
        caller.is_some_and(|caller| caller.upgrade().is_none_or(|caller| caller.is_closed()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;
    use crate::raft::membership::refused::Obstacle;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn background_work_never_causes_an_operator_to_be_refused() {
        let (lock, stop) = (Arc::new(MembershipLock::default()), Arc::new(AtomicBool::new(false)));
        let was_taken = Arc::new(AtomicBool::new(false));
        let background = std::thread::spawn({
            let (lock, stop, was_taken) = (lock.clone(), stop.clone(), was_taken.clone());
            move || {
                while !stop.load(Ordering::Relaxed) {
                    was_taken.fetch_or(lock.background().is_some(), Ordering::Relaxed);
                }
            }
        });
        let ((caller, _progress), mut rounds) = (mpsc::channel(1), 0);
        // On a busy host the thread starts late. Only the rounds after it has taken the lock count.
        while rounds < 20_000 {
            lock.operator(&caller).await.expect("background work never refuses an operator");
            rounds += u32::from(was_taken.load(Ordering::Relaxed));
        }
        stop.store(true, Ordering::Relaxed);
        background.join().unwrap();
    }

    #[tokio::test]
    async fn an_operator_waits_for_background_work_and_then_excludes_it() {
        let lock = MembershipLock { wait_limit: CALLER_GRACE, ..MembershipLock::default() };
        let (caller, _progress) = mpsc::channel(1);
        let background = lock.background().expect("the lock is free");
        // Both futures run on this thread, in order: the operator starts waiting before the guard is dropped.
        let (guard, ()) = tokio::join!(lock.operator(&caller), async move { drop(background) });
        let guard = guard.expect("it waits for the background work");
        assert!(lock.background().is_none(), "no background work during a change");
        drop(guard);
        let _stuck = lock.background().expect("the lock is free again");
        let refused = lock.operator(&caller).await.err().expect("it does not wait for ever");
        assert_eq!(refused.obstacle, Obstacle::Unavailable, "{refused}");
    }

    #[tokio::test]
    async fn a_second_operator_is_refused_unless_the_first_has_gone() {
        let lock = MembershipLock::default();
        let ((first, progress), (second, _listening)) = (mpsc::channel(1), mpsc::channel(1));
        let guard = lock.operator(&first).await.expect("the lock is free");
        let refused = lock.operator(&second).await.err().expect("one operator at a time");
        assert_eq!(refused.obstacle, Obstacle::Conflict, "{refused}");

        drop(progress);
        let began = Instant::now();
        let ends_later = async move {
            while began.elapsed() < CALLER_GRACE * 2 {
                sleep(POLL).await;
            }
            drop(guard);
        };
        let (guard, ()) = tokio::join!(lock.operator(&second), ends_later);
        guard.expect("it waits for the rest of the first change");
    }
}
