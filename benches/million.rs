//! One replica with many machines, without Raft: `benches/run million [MACHINES]`.
//!
//! A state store applies reports of 200,000 machines (or as many as given) with two volumes each. Then the
//! machines repeat their reports, first alone and then while a snapshot is written. The output has rates, the
//! slowest entry, memory and disk. Compare only figures of one run.

use std::time::{Duration, Instant};

use strongroom::domain::apply::COMPLIANCE_BATCH_MAX;
use strongroom::domain::command::{Action, Command, Contact, Reply, UploadOutcome};
use strongroom::domain::compliance::{MachineReport, Merged};
use strongroom::domain::features::FeatureLevel;
use strongroom::domain::ids::{Identity, RequestId, Role, Timestamp};
use strongroom::domain::records::{LogPosition, Source};
use strongroom::store::format::{self, Payload};
use strongroom::store::log::{Log, LogOptions};
use strongroom::store::snapshot::Snapshots;
use strongroom::store::state_store::{StateStore, StateStoreOptions};
use strongroom_benches::machines::{bytes_under, document, memory_mib};
use strongroom_testing::sample::initialization;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use uuid::Uuid;

/// The allocator of the program: sled allocates much.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Default number of machines.
const MACHINES: u64 = 200_000;
/// 2026-02-01T00:00:00Z, the time of the first report.
const BEGINNING_MS: u64 = 1_769_904_000_000;
/// Spreads the machines of an entry over the key space.
const STRIDE: u64 = 7_919;

fn main() {
    // `cargo bench` passes a flag of its own.
    let machines = std::env::args().skip(1).find_map(|argument| argument.parse().ok()).unwrap_or(MACHINES);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().expect("a runtime");
    let mut bed = Bed::new(machines);
    bed.round("said for the first time", |bed, numbers| bed.reports(numbers));
    runtime.block_on(bed.state_store.drain()).expect("it drains");
    bed.show();
    bed.snapshot(&runtime);
    bed.round("said again", |bed, numbers| bed.contacts(numbers));
    runtime.block_on(bed.state_store.drain()).expect("it drains");
    bed.show();
    bed.snapshot_under_load(&runtime);
    bed.show();
}

struct Bed {
    state_store: StateStore,
    machines: u64,
    next: u64,
    /// The time of the reports.
    now: u64,
    dir: TempDir,
    _log: Log,
}

impl Bed {
    fn new(machines: u64) -> Self {
        // In the working directory, because the temporary one is often in memory.
        let dir = tempfile::tempdir().expect("a directory");
        let log = Log::open(&dir.path().join("log"), &LogOptions::default()).expect("a log");
        let snapshots = Snapshots::open(&dir.path().join("snapshots")).expect("snapshots");
        let state_store =
            StateStore::open(&dir.path().join("base"), &StateStoreOptions::default(), snapshots, &log)
                .expect("a state store");
        let mut bed = Self { state_store, machines, next: 0, now: BEGINNING_MS, dir, _log: log };
        bed.apply(Role::Node, initialization());
        bed.apply(Role::Node, Action::RaiseFeatureLevel(FeatureLevel::SUPPORTED));
        bed
    }

    /// Applies an entry, which must be accepted.
    fn apply(&mut self, role: Role, action: Action) -> Duration {
        let by = Identity::new("acme".parse().expect("a name"), role, "1").expect("an identity");
        let command = format::encode(&Command {
            request: RequestId(Uuid::from_u128(self.next.into())),
            at: Timestamp(self.now),
            by,
            source: Source { node: 1, address: String::new() },
            action,
        });
        let position = LogPosition { term: 1, index: self.next };
        self.next += 1;
        let began = Instant::now();
        let reply = self.state_store.apply(position, Payload::Commands(vec![&command])).expect("it applies");
        let took = began.elapsed();
        match reply.first().expect("a command is answered") {
            Reply::Initialized | Reply::FeatureLevel(_) => {}
            Reply::ComplianceNoted(outcomes) => {
                let is_newest = |outcome: &UploadOutcome| {
                    matches!(outcome, UploadOutcome::Taken { merged: Merged::Newest { .. }, .. })
                };
                assert!(outcomes.iter().all(is_newest), "{outcomes:?}");
            }
            other => panic!("{other:?}"),
        }
        took
    }

    /// Applies a report of every machine, and prints how long that took.
    fn round(&mut self, what: &str, speak: impl Fn(&Self, std::ops::Range<u64>) -> Action) {
        self.now += 60_000;
        let (began, mut slowest) = (Instant::now(), Duration::ZERO);
        let mut first = 0;
        while first < self.machines {
            let last = self.machines.min(first + COMPLIANCE_BATCH_MAX as u64);
            let action = speak(self, first..last);
            slowest = slowest.max(self.apply(Role::Importer, action));
            first = last;
        }
        let rate = (self.machines as f64 / began.elapsed().as_secs_f64()) as u64;
        println!("{} machines {what}: {rate} a second, slowest entry {slowest:.1?}", self.machines);
    }

    fn report(&self, number: u64) -> MachineReport {
        let number = number * STRIDE % self.machines;
        let text = document(number, self.now);
        MachineReport::from_json(&text).and_then(MachineReport::checked).expect("a document")
    }

    fn reports(&self, numbers: std::ops::Range<u64>) -> Action {
        Action::ReportCompliance(numbers.map(|n| self.report(n)).collect())
    }

    fn contacts(&self, numbers: std::ops::Range<u64>) -> Action {
        let contact = |number| {
            let report = self.report(number);
            Contact { at: report.at, digest: report.digest(), machine: report.machine }
        };
        Action::NoteContact(numbers.map(contact).collect())
    }

    fn snapshot(&self, runtime: &Runtime) {
        let began = Instant::now();
        let file = runtime.block_on(self.state_store.snapshot()).expect("a snapshot");
        let (rows, mib) = (file.applied().rows, file.bytes() >> 20);
        println!("  snapshot of {rows} rows, {mib} MiB: {:.1?}", began.elapsed());
    }

    fn snapshot_under_load(&mut self, runtime: &Runtime) {
        let state_store = self.state_store.clone();
        let began = Instant::now();
        let snapshot = runtime.spawn(async move { state_store.snapshot().await.map(|_| began.elapsed()) });
        self.round("said again under a snapshot", |bed, numbers| bed.contacts(numbers));
        let took = runtime.block_on(snapshot).expect("it ends").expect("a snapshot");
        println!("  snapshot under load: {took:.1?}");
    }

    fn show(&self) {
        let (memory, most) = memory_mib("self");
        let stats = self.state_store.stats().expect("stats");
        println!(
            "  memory {memory} MiB (at most {most} so far); {} rows of {} MiB, base {} MiB, all files {} MiB",
            stats.rows,
            stats.row_bytes >> 20,
            stats.base_bytes >> 20,
            bytes_under(self.dir.path()) >> 20,
        );
    }
}
