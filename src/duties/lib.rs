//! Runs the background duties of a node, and knows how each one is doing.
//!
//! Every task that lives as long as the node runs under a name, through [`Duties`]. A simple duty is a step that a
//! [`Schedule`] repeats. Any other has its own loop, and calls [`report`] after each attempt. The tasks of single
//! requests and connections are no duties.
//!
//! A panic ends its duty, and [`Duties::panicked`] then makes the node stop, unless the duty is
//! [optional](Duties::start_optional). That includes a panic in blocking work that the duty waits for.

mod schedule;

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use strongroom_protocol::clock::now;
use strongroom_util::mutex::lock;
use strongroom_util::task::{passing_on_panics, spawn};
use strongroom_values::ids::Timestamp;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

pub use self::schedule::{Next, Schedule};

/// A duty keeps failing once its failures span this time without a success. Elections and restarts are far shorter.
pub const FAILING_AFTER: Duration = Duration::from_secs(60);
/// The pause before an optional duty starts again after a panic.
const RESTART_AFTER: Duration = Duration::from_secs(60);
/// Longest error that is kept.
const ERROR_MAX_CHARS: usize = 500;

tokio::task_local! {
    /// The duty that is running.
    static CURRENT: Arc<Duty>;
}

/// The duties of one node. Clones share them.
#[derive(Clone, Default)]
pub struct Duties {
    all: Arc<Mutex<BTreeMap<String, Arc<Duty>>>>,
    /// The first duty that has panicked.
    panicked: watch::Sender<Option<String>>,
    /// Ends the duties that are started through this handle.
    stop: CancellationToken,
}

struct Duty {
    name: String,
    history: Mutex<History>,
}

#[derive(Default)]
struct History {
    last_success: Option<Instant>,
    last_error: Option<String>,
    /// The first failure since the last success that was not excused, by both clocks.
    first_failure: Option<(Instant, Timestamp)>,
    keeps_failing: bool,
}

/// How a duty is doing.
#[derive(Debug)]
pub struct DutyStatus {
    /// The name that it was started under.
    pub name: String,
    /// Why it last failed, if it ever did.
    pub last_error: Option<String>,
    /// The time of the first failure, if the duty keeps failing.
    pub failing_since: Option<Timestamp>,
}

/// Why an attempt failed. The status shows the text, so it must hold no secret.
#[derive(Debug)]
pub struct Failure {
    text: String,
    alarm: Alarm,
}

/// When a failure makes its duty count as failing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Alarm {
    Never,
    /// After [`FAILING_AFTER`].
    IfRepeated,
    AtOnce,
}

impl Failure {
    /// A failure that an operator may have to look at.
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), alarm: Alarm::IfRepeated }
    }

    /// A failure that only a person can end, such as an expired certificate. It raises an alarm at once.
    pub fn lasting(text: impl Into<String>) -> Self {
        Self { text: text.into(), alarm: Alarm::AtOnce }
    }

    /// A failure that raises no alarm: its cause is ordinary, such as an election, or has a warning of its own.
    pub fn excused(text: impl Into<String>) -> Self {
        Self { text: text.into(), alarm: Alarm::Never }
    }

    /// The text, if this failure can raise an alarm.
    pub fn unless_excused(self) -> Option<String> {
        (self.alarm != Alarm::Never).then_some(self.text)
    }
}

impl Duties {
    /// A handle whose duties end at `stop`.
    pub fn until(&self, stop: &CancellationToken) -> Self {
        Self { stop: stop.clone(), ..self.clone() }
    }

    /// Runs `work` as the duty `name`, in a task of its own.
    pub fn start(&self, name: &str, work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        spawn(self.run(name, work))
    }

    /// Runs `work` as the duty `name`, in the task that awaits the result.
    pub fn run<'a>(&self, name: &str, work: impl Future<Output = ()> + Send + 'a) -> BoxFuture<'a, ()> {
        self.supervise(name, work.boxed())
    }

    /// As [`Duties::start`], for a duty that no reveal needs. After a panic it counts as failing, and starts again after a
    /// pause. Replicas are identical, so a row that causes the panic would otherwise stop every node after each restart.
    pub fn start_optional<T: Clone + Send + 'static, F: Future<Output = ()> + Send + 'static>(
        &self,
        name: &str,
        owner: &T,
        work: fn(T) -> F,
    ) -> JoinHandle<()> {
        let owner = owner.clone();
        self.start(name, self.run_optional(name, move || work(owner.clone())))
    }

    /// As [`Duties::start_optional`], in the task that awaits the result.
    pub fn run_optional<'a, F: Future<Output = ()> + Send + 'a>(
        &self,
        name: &str,
        mut work: impl FnMut() -> F + Send + 'a,
    ) -> BoxFuture<'a, ()> {
        let duty = self.named(name);
        self.run(name, async move {
            while duty.panics_in(work().boxed()).await {
                duty.note_panic();
                sleep(RESTART_AFTER).await;
            }
        })
    }

    fn supervise<'a>(&self, name: &str, work: BoxFuture<'a, ()>) -> BoxFuture<'a, ()> {
        let (duty, Self { stop, panicked, .. }) = (self.named(name), self.clone());
        Box::pin(async move {
            if stop.run_until_cancelled(duty.panics_in(work)).await == Some(true) {
                tracing::error!(duty = duty.name, "a background duty has panicked: this node stops");
                panicked.send_modify(|first| {
                    first.get_or_insert_with(|| duty.name.clone());
                });
            }
        })
    }

    fn named(&self, name: &str) -> Arc<Duty> {
        let new = || Arc::new(Duty { name: name.to_owned(), history: Mutex::default() });
        lock(&self.all).entry(name.to_owned()).or_insert_with(new).clone()
    }

    /// Resolves once a duty has panicked, and returns its name.
    pub async fn panicked(&self) -> String {
        let mut panicked = self.panicked.subscribe();
        // This cannot fail: the sender lives as long as `self`.
        panicked.wait_for(Option::is_some).await.ok().and_then(|name| name.clone()).unwrap_or_default()
    }

    /// Every duty, by name.
    pub fn status(&self) -> Vec<DutyStatus> {
        lock(&self.all).values().map(|duty| duty.status()).collect()
    }

    /// Makes the first failure of `name` as old as [`FAILING_AFTER`]. Returns whether there is one.
    #[cfg(any(test, feature = "testing"))]
    pub fn backdate_failure(&self, name: &str) -> bool {
        let duty = lock(&self.all)[name].clone();
        let mut history = lock(&duty.history);
        history.first_failure.as_mut().map(|(first, _)| *first -= FAILING_AFTER).is_some()
    }
}

/// Notes the outcome of an attempt of the duty that is running. Outside a duty it does nothing.
pub fn report(outcome: Result<(), Failure>) {
    let _ = CURRENT.try_with(|duty| match outcome {
        Ok(()) => duty.note_success(),
        Err(failure) => duty.note_failure(&failure),
    });
}

impl Duty {
    /// Runs `work` as this duty. The message of a panic is dropped: nobody has checked it for secrets.
    async fn panics_in(self: &Arc<Self>, work: BoxFuture<'_, ()>) -> bool {
        AssertUnwindSafe(CURRENT.scope(self.clone(), passing_on_panics(work))).catch_unwind().await.is_err()
    }

    fn note_success(&self) {
        let mut history = lock(&self.history);
        (history.last_success, history.first_failure) = (Some(Instant::now()), None);
        if std::mem::take(&mut history.keeps_failing) {
            tracing::info!(duty = self.name, "a background duty works again");
        }
    }

    fn note_failure(&self, Failure { text, alarm }: &Failure) {
        let error = format!("{text:.ERROR_MAX_CHARS$}").replace(char::is_control, " ");
        tracing::debug!(duty = self.name, error, "an attempt of a background duty failed");
        let mut history = lock(&self.history);
        if *alarm == Alarm::Never {
            // An election must neither end an alarm nor hide its cause.
            if history.first_failure.is_none() {
                history.last_error = Some(error);
            }
            return;
        }
        let (first, _) = *history.first_failure.get_or_insert_with(|| (Instant::now(), now()));
        let is_due = *alarm == Alarm::AtOnce || first.elapsed() >= FAILING_AFTER;
        if is_due && !std::mem::replace(&mut history.keeps_failing, true) {
            let last_success_seconds_ago = history.last_success.map(|at| at.elapsed().as_secs());
            tracing::warn!(
                duty = self.name,
                error,
                last_success_seconds_ago,
                "a background duty keeps failing"
            );
        }
        history.last_error = Some(error);
    }

    fn note_panic(&self) {
        tracing::error!(duty = self.name, "a background duty has panicked: it starts again after a pause");
        let mut history = lock(&self.history);
        history.first_failure.get_or_insert_with(|| (Instant::now(), now()));
        history.last_error = Some(
            "the task crashed (panicked) and restarts automatically. Report this bug with the node's log"
                .to_owned(),
        );
        history.keeps_failing = true;
    }

    fn status(&self) -> DutyStatus {
        let history = lock(&self.history);
        DutyStatus {
            name: self.name.clone(),
            last_error: history.last_error.clone(),
            failing_since: history.first_failure.filter(|_| history.keeps_failing).map(|(_, at)| at),
        }
    }
}

#[cfg(test)]
mod tests;
