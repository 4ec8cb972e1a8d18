//! The closed loop that drives all systems: a client sends its next request when the last one is answered.

use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, stream};
use hdrhistogram::Histogram;
use tokio::sync::Barrier;
use tokio::task::JoinSet;

use crate::meter::{Meter, Used};

/// Most concurrent clients.
pub const CLIENTS_MAX: usize = 2_560;
/// Clients that connect at once, so that no handshake times out.
const CONNECTING_MAX: usize = 128;
/// Times are recorded with three digits, up to a minute: clients give up sooner.
const DIGITS: u8 = 3;
const LONGEST_US: u64 = 60_000_000;

/// A client with a connection of its own.
pub trait Client: Sized + Send + 'static {
    /// Work that the system begins within this time after the last request belongs to the run.
    const AFTERMATH: Duration = Duration::from_secs(2);

    /// Makes one request and waits for its answer.
    fn request(&mut self) -> impl Future<Output = Result<(), String>> + Send;

    /// Makes the system do now what it would put off beyond the [aftermath](Self::AFTERMATH). One client is asked.
    fn finish(self) -> impl Future<Output = ()> + Send {
        async {}
    }
}

/// The result of a run.
pub struct Run {
    /// Durations of answered requests, in microseconds.
    pub times: Histogram<u64>,
    pub failed: u64,
    first_failure: Option<String>,
    /// From the first request to the last answer.
    pub took: Duration,
    /// The system's processor time after the last answer, spread over all cores.
    put_off: Duration,
    pub used: Used,
}

impl Run {
    pub fn new() -> Self {
        let times = Histogram::new_with_max(LONGEST_US, DIGITS).expect("fixed bounds");
        let (took, put_off) = (Duration::ZERO, Duration::ZERO);
        Self { times, failed: 0, first_failure: None, took, put_off, used: Used::default() }
    }

    pub fn answered(&mut self, took: Duration) {
        self.times.saturating_record(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
    }

    /// The run, as if the work that the system put off had been done before the last answer.
    #[must_use]
    pub fn with_put_off(self) -> Self {
        Self { took: self.took + self.put_off, put_off: Duration::ZERO, ..self }
    }

    /// Adds a later run of the same system.
    pub fn append(&mut self, later: Self) {
        let (own, more) = (self.used, later.used);
        self.used = Used {
            cpu: own.cpu.zip(more.cpu).map(|(own, more)| own + more),
            own_cpu: own.own_cpu + more.own_cpu,
            flushes: own.flushes.zip(more.flushes).map(|(own, more)| own + more),
        };
        self.took += later.took;
        self.put_off += later.put_off;
        self.add(later);
    }

    fn failed(&mut self, failure: String) {
        self.failed += 1;
        self.first_failure.get_or_insert(failure);
    }

    fn add(&mut self, other: Self) {
        self.times.add(other.times).expect("equal bounds");
        self.failed += other.failed;
        self.first_failure = self.first_failure.take().or(other.first_failure);
    }
}

/// Lets all clients make requests for `time`. Each has made one before, which is not counted, so that it is
/// connected.
pub async fn closed_loop<C: Client>(clients: Vec<C>, time: Duration, meter: &Meter) -> Run {
    drive(connected(clients).await, (time, usize::MAX), meter).await
}

/// Lets each client make so many `requests`, and none before the clock starts.
pub async fn until_done<C: Client>(clients: Vec<C>, requests: usize, meter: &Meter) -> Run {
    drive(clients, (Duration::MAX, requests), meter).await
}

/// `limits` are the time and the number of requests of each client.
async fn drive<C: Client>(clients: Vec<C>, limits: (Duration, usize), meter: &Meter) -> Run {
    let start = Arc::new(Barrier::new(clients.len() + 1));
    let mut running = JoinSet::new();
    for client in clients {
        running.spawn(one(client, limits, start.clone()));
    }
    let before = meter.read();
    start.wait().await;
    let (began, mut total, mut last) = (Instant::now(), Run::new(), None);
    while let Some(ended) = running.join_next().await {
        let (client, run) = ended.expect("no client panics");
        total.add(run);
        last = Some(client);
    }
    total.took = began.elapsed();
    let answered = meter.read();
    if let Some(failure) = &total.first_failure {
        eprintln!("{} failed; the first: {failure}", total.failed);
    }
    last.expect("a client").finish().await;
    tokio::time::sleep(C::AFTERMATH).await;
    meter.rest().await;
    total.used = meter.since(&before);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    total.put_off = Duration::from_secs_f64(meter.since(&answered).cpu.unwrap_or(0.0) / cores as f64);
    total
}

async fn connected<C: Client>(clients: Vec<C>) -> Vec<C> {
    let connecting = stream::iter(clients).map(async |mut client| {
        let failure = client.request().await.err();
        (client, failure)
    });
    let (clients, failures): (Vec<C>, Vec<_>) = connecting.buffered(CONNECTING_MAX).unzip().await;
    let failures: Vec<String> = failures.into_iter().flatten().collect();
    // An overloaded system is measured like any other: such a client connects during the run, or fails there.
    if let Some(first) = failures.first() {
        assert!(failures.len() < clients.len(), "no first request is answered: {first}");
        eprintln!("{} first requests failed; the first: {first}", failures.len());
    }
    clients
}

async fn one<C: Client>(mut client: C, (time, requests): (Duration, usize), start: Arc<Barrier>) -> (C, Run) {
    let mut run = Run::new();
    start.wait().await;
    let began = Instant::now();
    for _ in (0..requests).take_while(|_| began.elapsed() < time) {
        let sent = Instant::now();
        match client.request().await {
            Ok(()) => run.answered(sent.elapsed()),
            Err(failure) => run.failed(failure),
        }
    }
    (client, run)
}
