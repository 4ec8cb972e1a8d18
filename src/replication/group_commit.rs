//! Group commit: batches commands that arrive while others are in flight.
//!
//! The leader writes a batch as one log entry; another node forwards it to the leader in one call. A log
//! entry costs every replica the same whether it holds one command or many, and so does a call. Therefore
//! only one batch is in flight at a time. A command that finds none in flight is sent immediately, so an idle
//! cluster adds no delay. Commands that arrive meanwhile form the next batch. Interactive commands, such as
//! reveals, are never batched, and do not wait until a batch is committed.
//!
//! On a busy processor, commands wait in sockets rather than here, so batches would stay small just when their cost
//! matters. Therefore a batch waits for company if there were many callers a moment ago: see `Company`.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use strongroom_protocol::proto::peer::ForwardedCommand;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use strongroom_duties::{Duties, Failure, report};

/// Most commands in a batch.
pub const COMMANDS_PER_GROUP_MAX: usize = 256;
/// A batch is closed by the command that brings it to this size: some hundred escrows, or one batch of an
/// import. The next batch waits until all of this one is applied.
pub const GROUP_FULL_BYTES: usize = 32 * 1024;

/// With fewer callers than this, no batch waits.
const CALLERS_MIN: usize = 8;
/// The share of the recent callers for which a batch waits. Not all: one that has left must not delay the others.
const COMPANY_PERCENT: usize = 90;
/// Longest a batch waits for company, however slow the last one was.
const COMPANY_WAIT_MAX: Duration = Duration::from_millis(10);

/// Sends a batch and returns one result for each command, in order.
type SendBatch<T, A> = dyn Fn(Vec<T>) -> Pin<Box<dyn Future<Output = Vec<A>> + Send>> + Send + Sync;

/// A command's share of the memory for commands in flight. It is held until the command is done, even if the
/// caller has given up; this bounds the queue.
pub type MemoryPermit = Arc<OwnedSemaphorePermit>;

/// A command in any form.
pub trait Batched {
    /// Its size when it is encoded.
    fn bytes(&self) -> usize;
}

impl Batched for ForwardedCommand {
    fn bytes(&self) -> usize {
        self.body.len()
    }
}

/// Whether a command may share a batch with others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Batching {
    /// Always batched, even if nothing is in flight: the command arrived together with others.
    Always,
    /// Batched if a batch is in flight; otherwise sent immediately.
    WhenBusy,
    /// Sent alone and immediately: a person is waiting for it.
    Never,
}

struct QueuedCommand<T, A> {
    command: T,
    waiter: CommandWaiter<A>,
}

struct CommandWaiter<A> {
    result: oneshot::Sender<A>,
    _permit: MemoryPermit,
}

/// Batches commands of type `T`. Each one gets a result of type `A`.
pub struct GroupCommit<T, A> {
    queue: mpsc::UnboundedSender<QueuedCommand<T, A>>,
    /// One permit, held by the batch in flight.
    in_flight: Arc<Semaphore>,
    send: Arc<SendBatch<T, A>>,
}

impl<T, A> GroupCommit<T, A>
where
    T: Batched + Send + 'static,
    A: Send + 'static,
{
    /// Starts the duty `name`, which sends batches with `send`. It ends when this value is dropped.
    pub fn new<F>(duties: &Duties, name: &str, send: impl Fn(Vec<T>) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Vec<A>> + Send + 'static,
    {
        let (queue, queued) = mpsc::unbounded_channel();
        let send: Arc<SendBatch<T, A>> = Arc::new(move |commands| Box::pin(send(commands)));
        let in_flight = Arc::new(Semaphore::new(1));
        duties.start(name, send_batches(queued, in_flight.clone(), send.clone()));
        Self { queue, in_flight, send }
    }

    /// Sends a command, alone or in a batch, and returns its result. Returns `None` if the result is unknown:
    /// the runtime is stopping, or the number of results did not match the number of commands.
    pub async fn submit(&self, command: T, permit: MemoryPermit, batching: Batching) -> Option<A> {
        match batching {
            Batching::Never => return self.send_alone(command).await,
            Batching::WhenBusy => {
                if let Ok(_in_flight) = self.in_flight.try_acquire() {
                    return self.send_alone(command).await;
                }
            }
            Batching::Always => {}
        }
        let (result, received) = oneshot::channel();
        let waiter = CommandWaiter { result, _permit: permit };
        self.queue.send(QueuedCommand { command, waiter }).ok()?;
        received.await.ok()
    }

    async fn send_alone(&self, command: T) -> Option<A> {
        let [result] = <[A; 1]>::try_from((self.send)(vec![command]).await).ok()?;
        Some(result)
    }
}

async fn send_batches<T, A>(
    mut queued: mpsc::UnboundedReceiver<QueuedCommand<T, A>>,
    in_flight: Arc<Semaphore>,
    send: Arc<SendBatch<T, A>>,
) where
    T: Batched,
    A: Send + 'static,
{
    while let Some(first) = queued.recv().await {
        let Ok(_in_flight) = in_flight.acquire().await else { return };
        let (mut first, mut company) = (Some(first), Company::none());
        // The permit is kept while company is expected: otherwise the first caller to return would go alone.
        while first.is_some() || company.commands > 0 {
            let (commands, waiters) = next_batch(first.take(), &mut queued, company).await;
            if waiters.is_empty() {
                break;
            }
            let began = Instant::now();
            // A batch is the work of its requests, so its panic must not stop the node.
            let results = AssertUnwindSafe(async { send(commands).await }).catch_unwind().await;
            report(results.as_ref().map(drop).map_err(|_| {
                Failure::new(
                    "a batch of changes failed because of a bug in Strongroom. Report it with the node's \
                     log",
                )
            }));
            company = Company::after(waiters.len() + queued.len(), began.elapsed());
            send_results(waiters, results.unwrap_or_default());
        }
    }
}

/// What the next batch waits for: so many commands, until this time at the latest.
#[derive(Clone, Copy)]
struct Company {
    commands: usize,
    until: Instant,
}

impl Company {
    fn none() -> Self {
        Self { commands: 0, until: Instant::now() }
    }

    /// After a batch that `took` so long, and had so many `callers` in it or behind it. If fewer come, the next
    /// batch is late by no more than twice that time.
    fn after(callers: usize, took: Duration) -> Self {
        if callers < CALLERS_MIN {
            return Self::none();
        }
        Self {
            commands: callers * COMPANY_PERCENT / 100,
            until: Instant::now() + COMPANY_WAIT_MAX.min(took * 2),
        }
    }
}

/// Takes `first`, the commands queued behind it and their `company`, up to the limits of a batch. Drops
/// commands whose caller has given up.
async fn next_batch<T: Batched, A>(
    mut first: Option<QueuedCommand<T, A>>,
    queued: &mut mpsc::UnboundedReceiver<QueuedCommand<T, A>>,
    company: Company,
) -> (Vec<T>, Vec<CommandWaiter<A>>) {
    let (mut commands, mut waiters, mut bytes) = (Vec::new(), Vec::new(), 0);
    while commands.len() < COMMANDS_PER_GROUP_MAX && bytes < GROUP_FULL_BYTES {
        let mut next = first.take().or_else(|| queued.try_recv().ok());
        if next.is_none() && commands.len() < company.commands {
            next = timeout_at(company.until, queued.recv()).await.ok().flatten();
        }
        let Some(QueuedCommand { command, waiter }) = next else { break };
        if !waiter.result.is_closed() {
            bytes += command.bytes();
            commands.push(command);
            waiters.push(waiter);
        }
    }
    (commands, waiters)
}

/// Sends each caller its result. If the counts differ, results cannot be matched
/// to callers, and nobody gets one.
fn send_results<A>(waiters: Vec<CommandWaiter<A>>, results: Vec<A>) {
    if results.len() == waiters.len() {
        for (waiter, result) in waiters.into_iter().zip(results) {
            // The caller may have given up.
            let _ = waiter.result.send(result);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use bytes::Bytes;
    use futures_util::future::join_all;

    use super::*;

    impl Batched for Bytes {
        fn bytes(&self) -> usize {
            self.len()
        }
    }

    impl Batched for &str {
        fn bytes(&self) -> usize {
            self.len()
        }
    }

    /// A log that writes a batch whenever `gate` permits, and answers each command with
    /// itself and the number of its batch.
    #[derive(Clone)]
    struct FakeLog {
        entries: Arc<Mutex<Vec<Vec<Bytes>>>>,
        gate: Arc<Semaphore>,
        answers: fn(usize) -> usize,
    }

    type Numbered = (usize, Bytes);
    type Submission = tokio::task::JoinHandle<Option<Numbered>>;

    impl FakeLog {
        fn new() -> Self {
            Self { entries: Arc::default(), gate: Arc::new(Semaphore::new(0)), answers: |commands| commands }
        }

        fn group_commit(&self) -> Arc<GroupCommit<Bytes, Numbered>> {
            let log = self.clone();
            Arc::new(GroupCommit::new(&Duties::default(), "batches", move |commands: Vec<Bytes>| {
                let log = log.clone();
                log.entries.lock().unwrap().push(commands.clone());
                let number = log.entries.lock().unwrap().len();
                async move {
                    log.gate.acquire().await.unwrap().forget();
                    let answers = (log.answers)(commands.len());
                    commands.into_iter().take(answers).map(|command| (number, command)).collect()
                }
            }))
        }

        fn sizes(&self) -> Vec<usize> {
            self.entries.lock().unwrap().iter().map(Vec::len).collect()
        }
    }

    async fn submit(batches: &Arc<GroupCommit<Bytes, Numbered>>, command: impl Into<Bytes>) -> Submission {
        submit_within(batches, command, &Arc::new(Semaphore::new(1))).await
    }

    async fn submit_within(
        batches: &Arc<GroupCommit<Bytes, Numbered>>,
        command: impl Into<Bytes>,
        memory: &Arc<Semaphore>,
    ) -> Submission {
        let (batches, command, permit) =
            (batches.clone(), command.into(), memory.clone().try_acquire_owned());
        let permit = Arc::new(permit.unwrap());
        let task = tokio::spawn(async move { batches.submit(command, permit, Batching::WhenBusy).await });
        // The test has one thread, so the task runs as far as it can.
        tokio::task::yield_now().await;
        task
    }

    #[tokio::test]
    async fn the_first_command_is_sent_immediately_and_later_ones_form_a_batch() {
        let (log, mut tasks) = (FakeLog::new(), Vec::new());
        let batches = log.group_commit();
        for number in 0..100 {
            tasks.push(submit(&batches, number.to_string()).await);
        }
        assert_eq!(log.sizes(), [1]);
        log.gate.add_permits(100);
        for (number, task) in tasks.into_iter().enumerate() {
            let batch = if number == 0 { 1 } else { 2 };
            assert_eq!(task.await.unwrap(), Some((batch, number.to_string().into())));
        }
        assert_eq!(log.sizes(), [1, 99]);
    }

    #[tokio::test]
    async fn commands_that_arrive_together_share_a_batch() {
        let (log, memory) = (FakeLog::new(), Arc::new(Semaphore::new(1)));
        let (batches, permit) = (log.group_commit(), Arc::new(memory.try_acquire_owned().unwrap()));
        log.gate.add_permits(100);
        let submissions =
            (0..20).map(|number| batches.submit(number.to_string().into(), permit.clone(), Batching::Always));
        assert!(join_all(submissions).await.iter().all(Option::is_some));
        assert_eq!(log.sizes(), [20]);
    }

    #[test]
    fn only_many_callers_are_waited_for_and_only_briefly() {
        assert_eq!(Company::after(CALLERS_MIN - 1, Duration::from_secs(1)).commands, 0);
        let short = COMPANY_WAIT_MAX / 10;
        for (took, longest) in [(short, short * 2), (Duration::from_secs(60), COMPANY_WAIT_MAX)] {
            let company = Company::after(100, took);
            assert_eq!(company.commands, COMPANY_PERCENT);
            assert!(company.until <= Instant::now() + longest);
        }
    }

    #[tokio::test]
    async fn a_batch_leaves_when_its_company_is_there_or_its_time_is_up() {
        let (queue, mut queued) = mpsc::unbounded_channel::<QueuedCommand<&str, ()>>();
        let permit = Arc::new(Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap());
        let arrive = || {
            let (result, received) = oneshot::channel();
            let waiter = CommandWaiter { result, _permit: permit.clone() };
            assert!(queue.send(QueuedCommand { command: "escrow", waiter }).is_ok());
            received
        };
        let company = Company { commands: 3, until: Instant::now() + Duration::from_secs(3_600) };
        let mut batch = Box::pin(next_batch(None, &mut queued, company));
        let _early = [arrive(), arrive()];
        assert!((&mut batch).now_or_never().is_none());
        let _late = [arrive(), arrive()];
        assert_eq!(batch.await.0.len(), 4);

        let _lone = arrive();
        let company = Company { commands: 3, until: Instant::now() };
        assert_eq!(next_batch(None, &mut queued, company).await.0.len(), 1);
    }

    #[tokio::test]
    async fn a_batch_is_bounded() {
        let (log, mut tasks) = (FakeLog::new(), Vec::new());
        let batches = log.group_commit();
        for _ in 0..1 + COMMANDS_PER_GROUP_MAX + 1 {
            tasks.push(submit(&batches, "small").await);
        }
        for _ in 0..3 {
            tasks.push(submit(&batches, vec![7; GROUP_FULL_BYTES - 10]).await);
        }
        log.gate.add_permits(1_000);
        for task in tasks {
            task.await.unwrap().unwrap();
        }
        assert_eq!(log.sizes(), [1, COMMANDS_PER_GROUP_MAX, 3, 1]);
    }

    #[tokio::test]
    async fn queued_commands_hold_memory_and_do_not_delay_urgent_ones() {
        let (log, memory) = (FakeLog::new(), Arc::new(Semaphore::new(5)));
        let batches = log.group_commit();
        let first = submit(&batches, "one").await;
        let mut abandoned = Vec::new();
        for _ in 0..5 {
            abandoned.push(submit_within(&batches, "abandoned", &memory).await);
        }
        for task in &abandoned {
            task.abort();
        }
        for task in abandoned {
            assert!(task.await.unwrap_err().is_cancelled());
        }
        assert_eq!(memory.available_permits(), 0, "abandoned commands are still queued");
        let urgent = tokio::spawn({
            let (batches, permit) =
                (batches.clone(), Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap());
            async move { batches.submit("urgent".into(), Arc::new(permit), Batching::Never).await }
        });
        tokio::task::yield_now().await;
        assert_eq!(log.sizes(), [1, 1]);
        log.gate.add_permits(2);
        for task in [first, urgent] {
            assert!(task.await.unwrap().is_some());
        }
        drop(memory.acquire_many(5).await.unwrap());
        assert_eq!(log.sizes(), [1, 1], "abandoned commands were not sent");
    }

    #[tokio::test]
    async fn abandoned_commands_are_not_sent_and_missing_results_go_to_nobody() {
        let log = FakeLog { answers: |commands| commands.min(1), ..FakeLog::new() };
        let batches = log.group_commit();
        let first = submit(&batches, "one").await;
        let abandoned = submit(&batches, "abandoned").await;
        let remaining = [submit(&batches, "two").await, submit(&batches, "three").await];
        abandoned.abort();
        assert!(abandoned.await.unwrap_err().is_cancelled());
        log.gate.add_permits(2);
        assert!(first.await.unwrap().is_some());
        for task in remaining {
            assert_eq!(task.await.unwrap(), None);
        }
        assert_eq!(log.sizes(), [1, 2]);
    }
}
