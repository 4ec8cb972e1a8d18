//! Measurements of ours alone: visits, lookups, reveals, bulk imports, restarts, failovers, and escrows during
//! snapshots.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use strongroom_protocol::proto::{Consistency, FindRequest};
use strongroom_values::ids::NodeId;

use crate::common::{ALL, SOON};
use crate::disk::Disk;
use crate::figures::{Figures, OURS, median};
use crate::keys::key;
use crate::load::{Client, closed_loop};
use crate::meter::Meter;
use crate::ours::{Ours, STREAM};
use crate::payload::deposit;
use crate::restart::{Started, start};
use crate::steady::{Steady, Tally};
use crate::visits::{self, Visit};
use crate::{Arguments, Part, devices, machines, running, snapshots};

/// Clients that visit, look up or reveal keys.
const CLIENTS: usize = 64;
/// Distance between two requested keys.
const STRIDE: u64 = 7_919;
/// Fewest keys among which they look.
const KEYS_MIN: u64 = 100_000;
/// Keys that are escrowed while a node is down.
const MISSED: u64 = 20_000;
/// Number of failovers.
const FAILOVERS: usize = 5;
/// The smallest log that triggers a snapshot, so that there are some.
const SNAPSHOTS_OFTEN: &str = "[raft]\nsnapshot_log_bytes = 1048576\n";
/// How long escrows are measured on a quiet cluster: a hundred a second.
const QUIET: Duration = Duration::from_secs(20);
/// How long escrows are measured during snapshots. This takes several of them, up to a bound.
const WRITING: Duration = Duration::from_secs(10);
const TURNS_MAX: u64 = 20;
/// The times of the reports that fill the log: they begin a day ago, and each turn is an hour later.
const BEFORE_MS: u64 = 24 * TURN_MS;
const TURN_MS: u64 = 60 * 60 * 1_000;

#[derive(Clone, Copy)]
enum Request {
    Visit(Visit),
    Lookup,
    Reveal,
}

/// Measures and prints the requests that other systems do not have. The builds take turns.
pub async fn requests(builds: &[Ours], arguments: &Arguments) {
    show_heading();
    let all = [
        (Part::Visits, Request::Visit(Visit::First), "visits, full handshake"),
        (Part::Visits, Request::Visit(Visit::Resumed), "visits, resumed"),
        (Part::Visits, Request::Visit(Visit::QuietRound), "rounds of the Linux agent"),
        (Part::Reads, Request::Lookup, "lookups"),
        (Part::Reads, Request::Reveal, "reveals"),
    ];
    for (_, request, what) in all.into_iter().filter(|(part, ..)| arguments.has(*part)) {
        let mut runs = vec![Vec::new(); builds.len()];
        for _ in 0..arguments.rounds {
            for (ours, runs) in builds.iter().zip(&mut runs) {
                runs.push(request.measure(ours, arguments.time()).await);
            }
        }
        for (ours, runs) in builds.iter().zip(runs) {
            show_of(ours, what, &runs);
        }
    }
}

/// Measures and prints the first escrows of enrolled devices. Returns the figures of the first build.
pub async fn enrolled_devices(builds: &[Ours], arguments: &Arguments) -> Option<Figures> {
    let mut runs = vec![Vec::new(); builds.len()];
    for _ in 0..arguments.rounds {
        for (ours, runs) in builds.iter().zip(&mut runs) {
            let run = devices::first_escrows(ours, arguments.devices, CLIENTS).await;
            runs.push(Figures::of(&run.with_put_off()));
        }
    }
    show_heading();
    builds.iter().zip(&runs).for_each(|(ours, runs)| show_of(ours, "escrows of enrolled devices", runs));
    Figures::median(runs.first()?)
}

impl Request {
    async fn measure(self, ours: &Ours, time: Duration) -> Figures {
        if let Self::Visit(visit) = self {
            return driven(ours, visits::devices(ours, CLIENTS, visit).await, time).await;
        }
        ours.fill(KEYS_MIN).await;
        let keys = ours.escrows.load(Ordering::Relaxed);
        let readers = ours.connections("helpdesk-advanced", CLIENTS).await.into_iter().zip(0..);
        if matches!(self, Self::Lookup) {
            driven(ours, readers.map(|(client, next)| Lookup { client, keys, next }).collect(), time).await
        } else {
            driven(ours, readers.map(|(client, next)| Reveal { client, keys, next }).collect(), time).await
        }
    }
}

/// Measures and prints imports, memory, a restart and failovers.
pub async fn operations(mut ours: Ours, arguments: &Arguments) {
    println!();
    show_import_rate(&ours, arguments).await;
    let peaks = ours.pids().into_iter().map(|pid| machines::memory_mib(&pid.to_string()).1);
    println!("- memory of a node in this whole run: at most {} MiB", peaks.max().unwrap_or(0));
    show_restart(&mut ours).await;
    show_failovers(&mut ours).await;
}

async fn driven<C: Client>(ours: &Ours, clients: Vec<C>, time: Duration) -> Figures {
    let meter = Meter::new(ours.pids(), None);
    meter.rest().await;
    Figures::of(&closed_loop(clients, time, &meter).await)
}

fn show_heading() {
    println!("| {CLIENTS} clients | a second | p50 ms | p99 ms | a CPU second of the nodes | failed |");
    println!("|---|--:|--:|--:|--:|--:|");
}

fn show_of(ours: &Ours, what: &str, runs: &[Figures]) {
    show(&if ours.name == OURS { what.to_owned() } else { format!("{what}, {}", ours.name) }, runs);
}

fn show(what: &str, runs: &[Figures]) {
    let Some(Figures { rate, p50, p99, cpu, failed, .. }) = Figures::median(runs) else { return };
    let per_cpu_second = 1_000.0 / cpu.unwrap_or(f64::NAN);
    println!("| {what} | {rate:.0} | {p50:.2} | {p99:.2} | {per_cpu_second:.0} | {failed} |");
}

/// Looks up keys at the replica to which it is connected.
struct Lookup {
    client: strongroom_client::Client,
    /// The number of keys, and the next one.
    keys: u64,
    next: u64,
}

impl Client for Lookup {
    async fn request(&mut self) -> Result<(), String> {
        let key_id = key(self.next % self.keys, 0);
        self.next += STRIDE;
        let request = FindRequest {
            key_id_prefix: key_id.to_string(),
            consistency: Consistency::Local.into(),
            ..FindRequest::default()
        };
        let found = self.client.find(&request).await.map_err(|error| error.to_string())?;
        if found.keys.len() == 1 { Ok(()) } else { Err(format!("key {key_id} is not found")) }
    }
}

/// Reveals keys. A quorum records each reveal before the key is returned.
struct Reveal {
    client: strongroom_client::Client,
    keys: u64,
    next: u64,
}

impl Client for Reveal {
    async fn request(&mut self) -> Result<(), String> {
        let key_id = key(self.next % self.keys, 0);
        self.next += STRIDE;
        let recovered = self.client.recover(key_id, "load test", None).await;
        recovered.map(drop).map_err(|error| error.to_string())
    }
}

/// Prints the rate of a bulk import.
async fn show_import_rate(ours: &Ours, arguments: &Arguments) {
    let (began, mut count) = (Instant::now(), 0);
    while began.elapsed().as_secs() < arguments.seconds * arguments.rounds {
        ours.import(STREAM).await;
        count += STREAM;
    }
    println!(
        "- bulk import, one importer: {:.0} keys a second",
        count as f64 / began.elapsed().as_secs_f64()
    );
}

/// Kills a follower, and restarts it after more keys have come.
async fn show_restart(ours: &mut Ours) {
    let leader = ours.test.leader().await;
    let node = *ALL.iter().find(|node| **node != leader).expect("there are three");
    ours.test.cluster.kill(node).await.expect("killed");
    ours.import(MISSED).await;
    let Started { answers, ready, caught_up } = start(&mut ours.test, node).await;
    let [answers, ready, caught_up] = [answers, ready, caught_up].map(|took| took.as_secs_f64());
    println!(
        "- restart after kill -9, {} keys kept, {MISSED} of them missed: answers after {answers:.2} s, \
         ready after {ready:.2} s, caught up after {caught_up:.2} s",
        ours.escrows.load(Ordering::Relaxed),
    );
}

/// Kills the leader several times, and measures an escrow that begins at that moment at another node.
async fn show_failovers(ours: &mut Ours) {
    let mut took = Vec::new();
    for _ in 0..FAILOVERS {
        ours.test.cluster.wait_settled(&ALL).await.expect("settled");
        let leader = ours.test.leader().await;
        let others: Vec<NodeId> = ALL.into_iter().filter(|node| *node != leader).collect();
        let client = ours.test.client("importer", &others);
        let next = || deposit(ours.escrows.fetch_add(1, Ordering::Relaxed));
        client.escrow(&next()).await.expect("kept");
        let began = Instant::now();
        ours.test.cluster.kill(leader).await.expect("killed");
        let deposit = next();
        while client.escrow(&deposit).await.is_err() {
            assert!(began.elapsed() < SOON, "no escrow succeeds");
        }
        took.push(began.elapsed().as_secs_f64());
        ours.test.cluster.start(leader).await.expect("it comes back");
    }
    let longest = took.iter().copied().fold(0.0, f64::max);
    let median = median(took).unwrap_or(f64::NAN);
    println!(
        "- leader killed {FAILOVERS} times: an escrow succeeds after {median:.2} s, at most {longest:.2} s"
    );
}

/// Measures and prints escrows during snapshots of a cluster with so many machines.
pub async fn snapshots_under_load(disk: &Disk, machines: u64) {
    let ours = Ours::start(OURS, crate::common::program(), disk.directory(), SNAPSHOTS_OFTEN).await;
    let test = &ours.test;
    ours.fill(machines).await;
    test.cluster.wait_settled(&ALL).await.expect("settled");

    let mut steady = Steady::new(test).await;
    let [mut quiet, mut writing] = [(); 2].map(|()| Tally::new());
    steady.during(&mut quiet, tokio::time::sleep(QUIET)).await;
    let beginning = running::now_ms() - BEFORE_MS;
    let (mut took, mut turn) = (Duration::ZERO, 0);
    while took < WRITING && turn < TURNS_MAX {
        took += snapshots::written(test, &mut steady, &mut writing, beginning + turn * TURN_MS).await;
        turn += 1;
    }
    println!("\n```text");
    Tally::show_header();
    quiet.show(&format!("quiet, {machines} keys kept"), &quiet);
    let what = format!("{turn} snapshots of each ({:.1} s)", took.as_secs_f64());
    writing.show(&what, &quiet);
    println!("```");
}
