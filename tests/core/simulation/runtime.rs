//! A runtime for openraft with one thread, a simulated clock and seeded randomness.
//!
//! A step polls one task. The tasks that it wakes join the queue in the order in which they were spawned, because
//! tokio's `watch` wakes them in random order. When no task is ready, the clock jumps to the next timer. A panic in
//! any task ends the run.
//!
//! tokio with a paused clock would not do: its timers round to milliseconds, and a task could not wait for the store
//! in another runtime ([`World::outside`](crate::world::World::outside)).

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::Future;
use std::io::ErrorKind;
use std::mem::take;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use openraft::{AsyncRuntime, Instant, OptionalSend, TokioRuntime};
use rand::SeedableRng as _;
use rand::rngs::Xoshiro256PlusPlus;
use tokio::sync::oneshot;

/// The clock's reading when a run begins. It is not zero, because openraft subtracts from it.
const START: Duration = Duration::from_secs(86_400);
/// The id of the future that `block_on` runs.
const MAIN: Id = 0;

/// Tasks, timers and random generators are numbered in the order of their creation.
type Id = u64;

thread_local! {
    static SCHEDULER: RefCell<Scheduler> = RefCell::default();
}

/// Owns the scheduler of this thread. A thread has one runtime at a time.
#[derive(Debug)]
pub struct SimRuntime(());

impl SimRuntime {
    /// Starts a run. With `records`, it keeps its schedule.
    pub fn start(seed: u64, records: bool) -> Self {
        SCHEDULER.set(Scheduler { seed, schedule: records.then(Vec::new), ..Scheduler::default() });
        Self(())
    }

    /// Every recorded step, with its time.
    pub fn take_schedule(&mut self) -> Vec<String> {
        SCHEDULER.with_borrow_mut(|scheduler| scheduler.schedule.take()).unwrap_or_default()
    }

    /// The simulated time since the run began.
    pub fn elapsed() -> Duration {
        SCHEDULER.with_borrow(|scheduler| scheduler.elapsed)
    }
}

impl Drop for SimRuntime {
    fn drop(&mut self) {
        drop(SCHEDULER.take());
    }
}

impl AsyncRuntime for SimRuntime {
    type JoinError = oneshot::error::RecvError;
    type JoinHandle<T: OptionalSend + 'static> = oneshot::Receiver<T>;
    type Sleep = BoxFuture<'static, ()>;
    type Instant = SimInstant;
    type TimeoutError = ErrorKind;
    type Timeout<R, F: Future<Output = R> + OptionalSend> = Timeout<F>;
    type ThreadLocalRng = Xoshiro256PlusPlus;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn new(_threads: usize) -> Self {
        Self::start(0, false)
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, main: F) -> T {
        let mut main = pin!(main);
        let waker = SCHEDULER.with_borrow(|scheduler| scheduler.admit(MAIN));
        loop {
            let id = SCHEDULER.with_borrow_mut(Scheduler::next_ready);
            if id == MAIN {
                if let Poll::Ready(output) = main.as_mut().poll(&mut Context::from_waker(&waker)) {
                    return output;
                }
            } else if let Some(mut task) = SCHEDULER.with_borrow_mut(|scheduler| scheduler.tasks.remove(&id))
                && task.work.poll_unpin(&mut Context::from_waker(&task.waker)).is_pending()
            {
                SCHEDULER.with_borrow_mut(|scheduler| scheduler.tasks.insert(id, task));
            }
        }
    }

    fn spawn<F>(work: F) -> Self::JoinHandle<F::Output>
    where
        F: Future + OptionalSend + 'static,
        F::Output: OptionalSend + 'static,
    {
        let (done, handle) = oneshot::channel();
        let work = work.map(|output| drop(done.send(output))).boxed();
        SCHEDULER.with_borrow_mut(|scheduler| {
            let id = scheduler.create("new task");
            let waker = scheduler.admit(id);
            scheduler.tasks.insert(id, Task { work, waker });
        });
        handle
    }

    fn is_panic(_: &Self::JoinError) -> bool {
        true
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Self::sleep_until(SimInstant::now() + duration)
    }

    fn sleep_until(deadline: SimInstant) -> Self::Sleep {
        let (timer, fired) = oneshot::channel();
        SCHEDULER.with_borrow_mut(|scheduler| {
            let id = scheduler.create("new timer");
            scheduler.timers.insert((deadline, id), timer);
        });
        fired.map(drop).boxed()
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(limit: Duration, work: F) -> Timeout<F> {
        Self::timeout_at(SimInstant::now() + limit, work)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: SimInstant, work: F) -> Timeout<F> {
        Timeout { work: Box::pin(work), expired: Self::sleep_until(deadline) }
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        SCHEDULER.with_borrow_mut(|scheduler| {
            Xoshiro256PlusPlus::seed_from_u64(scheduler.seed.rotate_left(32) ^ scheduler.create("draw"))
        })
    }
}

#[derive(Default)]
struct Scheduler {
    seed: u64,
    elapsed: Duration,
    last_id: Id,
    /// The unfinished tasks, except the one that is being polled.
    tasks: BTreeMap<Id, Task>,
    ready: VecDeque<Id>,
    /// The tasks that the current step has woken.
    woken: Arc<Mutex<BTreeSet<Id>>>,
    timers: BTreeMap<(SimInstant, Id), oneshot::Sender<()>>,
    schedule: Option<Vec<String>>,
}

impl Scheduler {
    fn create(&mut self, what: &str) -> Id {
        self.last_id += 1;
        self.record(what, self.last_id);
        self.last_id
    }

    /// Schedules the first poll of a task, and returns its waker.
    fn admit(&self, id: Id) -> Waker {
        let waker = Waker::from(Arc::new(Wakeup { id, woken: self.woken.clone() }));
        waker.wake_by_ref();
        waker
    }

    /// The task to poll next. Fires timers until there is one.
    fn next_ready(&mut self) -> Id {
        loop {
            let mut woken = take(&mut *self.woken.lock().unwrap());
            woken.retain(|id| !self.ready.contains(id));
            self.ready.extend(woken);
            if let Some(id) = self.ready.pop_front() {
                self.record("poll", id);
                return id;
            }
            let ((deadline, id), timer) = self.timers.pop_first().expect("deadlock: every task waits");
            if timer.send(()).is_ok() {
                self.elapsed = self.elapsed.max(deadline - SimInstant(START));
                self.record("fire", id);
            }
        }
    }

    fn record(&mut self, what: &str, id: Id) {
        if let Some(schedule) = &mut self.schedule {
            schedule.push(format!("{:?} {what} {id}", self.elapsed));
        }
    }
}

struct Task {
    work: BoxFuture<'static, ()>,
    waker: Waker,
}

struct Wakeup {
    id: Id,
    woken: Arc<Mutex<BTreeSet<Id>>>,
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.woken.lock().unwrap().insert(self.id);
    }
}

/// A future with a deadline.
pub struct Timeout<F> {
    work: Pin<Box<F>>,
    expired: BoxFuture<'static, ()>,
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, ErrorKind>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.work.poll_unpin(context) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => self.expired.poll_unpin(context).map(|()| Err(ErrorKind::TimedOut)),
        }
    }
}

/// A reading of the simulated clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SimInstant(Duration);

impl Instant for SimInstant {
    fn now() -> Self {
        Self(START + SimRuntime::elapsed())
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(duration).map(Self)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(duration).map(Self)
    }
}

impl Add<Duration> for SimInstant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration)
    }
}

impl AddAssign<Duration> for SimInstant {
    fn add_assign(&mut self, duration: Duration) {
        self.0 += duration;
    }
}

impl Sub<Duration> for SimInstant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0 - duration)
    }
}

impl SubAssign<Duration> for SimInstant {
    fn sub_assign(&mut self, duration: Duration) {
        self.0 -= duration;
    }
}

impl Sub for SimInstant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}
