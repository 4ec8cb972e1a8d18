//! `strongroom bench`: closed-loop load. Each client sends the next request once the last one is answered.
//! So the measured rate is the one that the cluster sustains.

use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use hdrhistogram::Histogram;
use serde::Serialize;
use strongroom_client::{Client, Deposit, Preference};
use strongroom_protocol::proto::FindRequest;
use strongroom_values::ids::KeyId;
use strongroom_values::secrets::SecretKind;
use tokio::task::JoinSet;
use uuid::Uuid;

use super::sample;
use crate::output::facts;
use crate::{Exit, Failure, Global, Printer};

/// Most clients of one run.
const CLIENTS_MAX: i64 = 4_096;
/// Most clients with connections of their own; further ones share those. A node takes 512 connections of one
/// certificate, and a client that escrows connects to every node.
const CONNECTED_MAX: usize = 500;
/// Longest run, in seconds.
const SECONDS_MAX: i64 = 86_400;
/// Latencies are recorded with three digits, up to an hour.
const LATENCY_DIGITS: u8 = 3;
const LATENCY_MAX_MICROSECONDS: u64 = 3_600_000_000;

#[derive(Debug, Subcommand)]
pub(crate) enum BenchCommand {
    /// Measure how fast keys are escrowed. The test keys and computers remain in the cluster.
    Escrow(LoadArgs),
    /// Measure lookups. Each client asks the node that it is connected to.
    Find(KeysArgs),
    /// Measure how fast keys are revealed. The audit trail records every reveal, and the policy's limits apply.
    #[command(visible_alias = "recover")]
    Reveal(KeysArgs),
}

#[derive(Debug, Args)]
pub(crate) struct LoadArgs {
    /// Number of concurrent clients, spread over the endpoints.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=CLIENTS_MAX))]
    clients: u32,
    /// Duration of the run.
    #[arg(long, default_value_t = 10, value_name = "S", value_parser = clap::value_parser!(u32).range(1..=SECONDS_MAX))]
    seconds: u32,
}

#[derive(Debug, Args)]
pub(crate) struct KeysArgs {
    #[command(flatten)]
    load: LoadArgs,
    /// A key to request; several are requested in turn.
    #[arg(long = "key-id", value_name = "UUID", required = true)]
    key_ids: Vec<KeyId>,
}

/// What all clients of a run do.
struct BenchRun {
    command: BenchCommand,
    /// Begins the names of the machines, so that they are new.
    id: String,
}

/// The result of a run.
#[derive(Debug, Serialize)]
struct Measurement {
    clients: u32,
    seconds: f64,
    operations: u64,
    errors: u64,
    per_second: f64,
    latency_ms: Latency,
}

#[derive(Debug, Serialize)]
struct Latency {
    mean: f64,
    p50: f64,
    p90: f64,
    p99: f64,
    max: f64,
}

impl BenchCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let run = Arc::new(BenchRun { command: self, id: Uuid::new_v4().simple().to_string() });
        let measurement = measure(&run, global, printer).await?;
        printer.record(&measurement, || text(&measurement))
    }

    fn load(&self) -> &LoadArgs {
        match self {
            Self::Escrow(load) | Self::Find(KeysArgs { load, .. }) | Self::Reveal(KeysArgs { load, .. }) => {
                load
            }
        }
    }
}

async fn measure(run: &Arc<BenchRun>, global: &Global, printer: Printer) -> Result<Measurement, Failure> {
    let load = run.command.load();
    let clients = connect(load.clients, run, global).await?;
    printer.note(&format!("{} clients for {} s", load.clients, load.seconds));
    if clients.len() < load.clients as usize {
        printer.note(&format!("they share the connections of {} clients", clients.len()));
    }
    let started = Instant::now();
    let until = started + Duration::from_secs(load.seconds.into());
    let mut running = JoinSet::new();
    for (number, client) in clients.into_iter().cycle().take(load.clients as usize).enumerate() {
        running.spawn(closed_loop(client, number, run.clone(), until));
    }
    let mut total = Samples::new()?;
    while let Some(samples) = running.join_next().await {
        total.add(samples.map_err(|error| {
            Failure::failed(format!("a benchmark client crashed: {error}. This is a bug: please report it"))
        })??)?;
    }
    let seconds = started.elapsed().as_secs_f64();
    let operations = total.latencies.len();
    if let Some(failure) = total.first_error {
        if operations == 0 {
            return Err(failure);
        }
        printer.note(&format!("{} errors; the first: {failure}", total.errors));
    }
    Ok(Measurement {
        clients: load.clients,
        seconds,
        operations,
        errors: total.errors,
        per_second: operations as f64 / seconds,
        latency_ms: Latency::of(&total.latencies),
    })
}

/// Connected clients, each at the next endpoint. Each has made one successful request, which is not measured.
async fn connect(count: u32, run: &Arc<BenchRun>, global: &Global) -> Result<Vec<Client>, Failure> {
    let mut clients = Vec::new();
    let mut connecting = JoinSet::new();
    for number in 0..CONNECTED_MAX.min(count as usize) {
        let mut endpoints = global.endpoints();
        let turn = number % endpoints.len().max(1);
        endpoints.rotate_left(turn);
        let client = global.client_preferring(Preference::AsGiven, endpoints)?;
        clients.push(client.clone());
        let run = run.clone();
        connecting.spawn(async move { run.send(&client, number, 0).await });
    }
    while let Some(connected) = connecting.join_next().await {
        connected.map_err(|error| {
            Failure::failed(format!("a benchmark client crashed: {error}. This is a bug: please report it"))
        })??;
    }
    Ok(clients)
}

async fn closed_loop(
    client: Client,
    number: usize,
    run: Arc<BenchRun>,
    until: Instant,
) -> Result<Samples, Failure> {
    let mut samples = Samples::new()?;
    let mut count = 0;
    while Instant::now() < until {
        count += 1;
        let sent = Instant::now();
        match run.send(&client, number, count).await {
            Ok(()) => samples.answered(sent.elapsed()),
            Err(failure) => samples.failed(failure),
        }
    }
    Ok(samples)
}

impl BenchRun {
    /// Sends request `count` of client `number`.
    async fn send(&self, client: &Client, number: usize, count: usize) -> Result<(), Failure> {
        match &self.command {
            BenchCommand::Escrow(_) => {
                let kind = SecretKind::BitlockerPassword;
                let secret = sample::secret(kind).map_err(|_| {
                    Failure::failed(
                        "the operating system's random number generator failed. Try again, or check the host",
                    )
                })?;
                let machine = format!("bench-{}-{number}-{count}", self.id).parse()?;
                let (volume, key_id) = ("C:".parse()?, Some(KeyId(Uuid::new_v4())));
                let deposit = Deposit {
                    machine,
                    volume,
                    kind,
                    key_id,
                    secret,
                    package: None,
                    user: None,
                    pending: false,
                };
                client.escrow(&deposit).await?;
            }
            BenchCommand::Find(KeysArgs { key_ids, .. }) => {
                let key_id = next_key(key_ids, number, count);
                let request = FindRequest { key_id_prefix: key_id.to_string(), ..FindRequest::default() };
                if client.find(&request).await?.keys.is_empty() {
                    return Err(Failure::new(
                        Exit::NotFound,
                        format!(
                            "key {key_id} was not found. Give the ID of an escrowed key, as `strongroom \
                             find` lists it"
                        ),
                    ));
                }
            }
            BenchCommand::Reveal(KeysArgs { key_ids, .. }) => {
                client.recover(next_key(key_ids, number, count), "load test", None).await?;
            }
        }
        Ok(())
    }
}

/// The key for request `count` of a client: each client begins with another one.
fn next_key(key_ids: &[KeyId], number: usize, count: usize) -> KeyId {
    key_ids[(number + count) % key_ids.len()]
}

/// The measurements of one client, or of all.
struct Samples {
    latencies: Histogram<u64>,
    errors: u64,
    first_error: Option<Failure>,
}

impl Samples {
    fn new() -> Result<Self, Failure> {
        let latencies =
            Histogram::new_with_max(LATENCY_MAX_MICROSECONDS, LATENCY_DIGITS).map_err(|error| {
                Failure::failed(format!(
                    "cannot set up the latency measurement: {error}. This is a bug: please report it"
                ))
            })?;
        Ok(Self { latencies, errors: 0, first_error: None })
    }

    fn answered(&mut self, latency: Duration) {
        self.latencies.saturating_record(u64::try_from(latency.as_micros()).unwrap_or(u64::MAX));
    }

    fn failed(&mut self, failure: Failure) {
        self.errors += 1;
        self.first_error.get_or_insert(failure);
    }

    fn add(&mut self, other: Self) -> Result<(), Failure> {
        self.errors += other.errors;
        self.first_error = self.first_error.take().or(other.first_error);
        self.latencies.add(&other.latencies).map_err(|error| {
            Failure::failed(format!(
                "cannot add up the latency measurements: {error}. This is a bug: please report it"
            ))
        })
    }
}

impl Latency {
    fn of(latencies: &Histogram<u64>) -> Self {
        let ms = |microseconds: u64| microseconds as f64 / 1_000.0;
        let quantile = |quantile| ms(latencies.value_at_quantile(quantile));
        Self {
            mean: latencies.mean() / 1_000.0,
            p50: quantile(0.5),
            p90: quantile(0.9),
            p99: quantile(0.99),
            max: ms(latencies.max()),
        }
    }
}

fn text(measurement: &Measurement) -> String {
    let Measurement { clients, seconds, operations, errors, per_second, latency_ms } = measurement;
    let ms = |value: f64| format!("{value:.2} ms");
    facts(&[
        ("clients", clients.to_string()),
        ("seconds", format!("{seconds:.1}")),
        ("operations", operations.to_string()),
        ("errors", errors.to_string()),
        ("per second", format!("{per_second:.0}")),
        ("mean", ms(latency_ms.mean)),
        ("p50", ms(latency_ms.p50)),
        ("p90", ms(latency_ms.p90)),
        ("p99", ms(latency_ms.p99)),
        ("max", ms(latency_ms.max)),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_add_up_and_percentiles_are_milliseconds() {
        let mut total = Samples::new().unwrap();
        for half in [1..=50, 51..=100] {
            let mut samples = Samples::new().unwrap();
            half.for_each(|ms| samples.answered(Duration::from_millis(ms)));
            samples.failed(Failure::new(Exit::Unavailable, "x"));
            total.add(samples).unwrap();
        }
        assert_eq!((total.latencies.len(), total.errors), (100, 2));
        let latency = Latency::of(&total.latencies);
        assert!((latency.p50 - 50.0).abs() < 0.1, "{latency:?}");
        assert!((latency.p99 - 99.0).abs() < 0.1, "{latency:?}");
        assert!((latency.max - 100.0).abs() < 0.1, "{latency:?}");
    }
}
