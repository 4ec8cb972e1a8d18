//! Runs short store operations on the async runtime's threads while the disk is fast, and on
//! blocking threads while it is slow.
//!
//! A store operation may wait for the disk. On a runtime thread, that would delay other tasks, above all
//! votes and heartbeats. But moving an operation to a blocking thread takes several times as long as the
//! operation itself if all its data is in memory, which is nearly always the case. Operations therefore run
//! in place and are timed. After a slow one, they go to blocking threads for a while.
//!
//! Only one runtime thread at a time runs an operation in place. A disk that hangs blocks that
//! thread only, and the others continue.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use strongroom_util::task::{pass_on_panic, spawn_blocking};
use tokio::runtime::Handle;

/// An operation that takes longer than this has waited for the disk, not only for a busy processor.
const SLOW_AFTER: Duration = Duration::from_millis(100);
/// How long operations go to blocking threads after a slow one. While the disk stays slow, it delays one
/// runtime thread once in this time.
const SLOW_PERIOD: Duration = Duration::from_secs(2);

/// Decides where store operations run. Clones share the decision.
#[derive(Debug, Clone)]
pub struct BlockingPolicy {
    began: Instant,
    /// End of the current use of blocking threads, in milliseconds since `began`.
    slow_until: Arc<AtomicU64>,
    /// Set while a runtime thread runs an operation.
    is_busy: Arc<AtomicBool>,
}

/// Permission to run an operation on a runtime thread. Released when dropped.
struct InPlacePermit<'a>(&'a AtomicBool);

impl Drop for InPlacePermit<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Release);
    }
}

impl BlockingPolicy {
    pub(super) fn new() -> Self {
        Self { began: Instant::now(), slow_until: Arc::default(), is_busy: Arc::default() }
    }

    /// Runs a short operation: in place, or on a blocking thread if the disk was slow recently or
    /// another operation is running in place.
    ///
    /// # Errors
    /// The operation panicked, or the runtime is stopping.
    pub async fn run<T: Send + 'static>(
        &self,
        operation: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let Some(_permit) = self.in_place_permit() else { return run_blocking(operation).await };
        let began = Instant::now();
        // A panic must have the same effect as on a blocking thread.
        let done = catch_unwind(AssertUnwindSafe(operation));
        if began.elapsed() > SLOW_AFTER {
            self.slow_until.store(self.elapsed_ms(SLOW_PERIOD), Ordering::Relaxed);
        }
        done.map_err(|panic| {
            pass_on_panic(panic);
            io::Error::other("a storage operation crashed. Report this bug with the node's log")
        })
    }

    fn in_place_permit(&self) -> Option<InPlacePermit<'_>> {
        let is_slow = self.elapsed_ms(Duration::ZERO) < self.slow_until.load(Ordering::Relaxed);
        // A runtime with a single thread must never block it.
        if is_slow || Handle::current().metrics().num_workers() < 2 {
            return None;
        }
        (!self.is_busy.swap(true, Ordering::Acquire)).then(|| InPlacePermit(&self.is_busy))
    }

    fn elapsed_ms(&self, offset: Duration) -> u64 {
        u64::try_from((self.began.elapsed() + offset).as_millis()).unwrap_or(u64::MAX)
    }
}

/// Runs a long operation on a blocking thread.
///
/// # Errors
/// As [`BlockingPolicy::run`].
pub async fn run_blocking<T: Send + 'static>(
    operation: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(operation).await.map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::thread::{self, ThreadId};

    use super::*;

    /// Whether an operation runs in place. Runs in a task, because the test itself
    /// does not run on a runtime thread.
    async fn runs_in_place(policy: &BlockingPolicy) -> bool {
        let policy = policy.clone();
        let task = tokio::spawn(async move {
            let here: ThreadId = thread::current().id();
            policy.run(|| thread::current().id()).await.unwrap() == here
        });
        task.await.unwrap()
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn operations_run_in_place_until_one_is_slow() {
        let policy = BlockingPolicy::new();
        assert!(runs_in_place(&policy).await);
        let slow = || {
            let began = Instant::now();
            while began.elapsed() <= SLOW_AFTER {
                thread::yield_now();
            }
        };
        policy.run(slow).await.unwrap();
        assert!(!runs_in_place(&policy.clone()).await);
        policy.slow_until.store(0, Ordering::Relaxed);
        assert!(runs_in_place(&policy).await, "the slow period is over");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn an_operation_that_hangs_blocks_only_one_thread() {
        let policy = BlockingPolicy::new();
        let ((release, hung), (begun, has_begun)) = (channel::<()>(), channel());
        let hangs = policy.clone();
        let hanging = tokio::spawn(async move {
            hangs
                .run(move || {
                    begun.send(()).unwrap();
                    hung.recv().unwrap();
                })
                .await
        });
        spawn_blocking(move || has_begun.recv().unwrap()).await.unwrap();
        assert!(!runs_in_place(&policy).await);
        release.send(()).unwrap();
        hanging.await.unwrap().unwrap();
        policy.slow_until.store(0, Ordering::Relaxed);
        assert!(runs_in_place(&policy).await);
    }

    #[tokio::test]
    async fn the_only_thread_is_never_blocked() {
        assert!(!runs_in_place(&BlockingPolicy::new()).await);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_panic_only_ends_its_operation() {
        let policy = BlockingPolicy::new();
        let fails: fn() = || panic!("on purpose");
        assert!(policy.run(fails).await.is_err());
        // Printing the panic may have been slow.
        policy.slow_until.store(0, Ordering::Relaxed);
        assert!(runs_in_place(&policy).await);
    }
}
