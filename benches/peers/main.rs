//! Strongroom beside etcd and PostgreSQL: `benches/run peers [--help]`.
//!
//! Three nodes of ours, three of etcd, and PostgreSQL with two standbys, one of which must have each commit
//! on disk, run on one disk with real fsync and mutual TLS. They are driven in turn with the same closed
//! loop: each client has its own connection, and sends its next write when the last one is answered. Two
//! lower bounds stand beside them: one writer that appends the same bytes with `fdatasync`, and a gRPC server
//! over mutual TLS that only echoes. Then visits of devices, lookups, reveals, bulk imports, restarts, failovers
//! and snapshots under load are measured for ours alone. `README.md` beside this file has the method.
//! `STRONGROOM_PROGRAM` measures another binary than the one that is built with the bench. Systems that are
//! not installed are skipped with a message.
//!
//! Everything is in the directory for temporary files (`TMPDIR`), which must be on a disk. Compare only
//! figures of one run.

mod devices;
mod echo;
mod etcd;
mod inserts;
mod ours_alone;
mod systems;
mod table;
mod visits;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use figures::Figures;
use headline::{Headline, Unit};
use strongroom_benches::{
    disk, figures, headline, keys, load, machines, meter, ours, payload, postgres, process, restart, round,
    running, snapshots, steady, trust,
};
use strongroom_testing as common;
use systems::Systems;
use table::Table;

/// The allocator of the program, so that the load and the echo are not slower than necessary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Strongroom beside etcd and PostgreSQL.
#[derive(Debug, Parser)]
struct Arguments {
    /// Number of rounds; medians are printed.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=100))]
    rounds: u64,
    /// Duration of each measurement.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// The rates of writes include the work that a system does after the last answer.
    #[arg(long)]
    with_put_off: bool,
    /// Numbers of concurrent clients, up to 2,560.
    #[arg(long, default_value = "1,64,256,640,2560", value_delimiter = ',', value_parser = clients)]
    clients: Vec<usize>,
    /// Fills every system with so many keys, and compares again with 64 and 256 clients.
    #[arg(long, default_value = "300000,1000000", value_delimiter = ',')]
    keys: Vec<u64>,
    /// Another etcd program, beside the one in the search path.
    #[arg(long, value_name = "PROGRAM")]
    etcd: Vec<PathBuf>,
    /// Another build of Strongroom, which takes turns with this one.
    #[arg(long, value_name = "PROGRAM")]
    against: Vec<PathBuf>,
    /// Only these parts of the bench.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// Machines in the cluster whose snapshots are measured.
    #[arg(long, default_value_t = 100_000)]
    machines: u64,
    /// Enrolled devices in each round of `--only devices`.
    #[arg(long, default_value_t = 4_096, value_parser = clap::value_parser!(u32).range(64..=100_000))]
    devices: u32,
    /// Writes the headline figures to this file, for `benches/draw`.
    #[arg(long, value_name = "FILE")]
    figures: Option<PathBuf>,
    /// Passed by `cargo bench`.
    #[arg(long, hide = true)]
    bench: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Writes with each number of `--clients`.
    Writes,
    /// Writes over each number of `--keys`.
    Filled,
    /// etcd takes part in the writes.
    Etcd,
    /// PostgreSQL takes part in the writes.
    Postgres,
    /// The echo and `fdatasync` take part in the writes.
    Bounds,
    /// First escrows of enrolled devices.
    Devices,
    /// Whole visits of devices.
    Visits,
    /// Lookups and reveals.
    Reads,
    /// Imports, a restart, failovers and snapshots.
    Operations,
}

impl Arguments {
    fn has(&self, part: Part) -> bool {
        self.only.is_empty() || self.only.contains(&part)
    }

    fn time(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }
}

fn clients(text: &str) -> Result<usize, String> {
    let count = text.parse().ok().filter(|count| (1..=load::CLIENTS_MAX).contains(count));
    count.ok_or_else(|| format!("a number from 1 to {}", load::CLIENTS_MAX))
}

#[tokio::main]
async fn main() {
    let arguments = Arguments::parse();
    let disk = disk::Disk::of(&std::env::temp_dir());
    let mut headline =
        Headline::new(arguments.figures.clone(), "Durable writes to three nodes".to_owned(), disk.machine());
    println!("{}", disk.machine());
    println!("{} rounds of {} s; {}\n", arguments.rounds, arguments.seconds, payload::description());

    let mut systems = Systems::start(disk, &arguments).await;
    let mut table = Table::default();
    if arguments.has(Part::Writes) {
        compare(&systems, &arguments, 0, &arguments.clients, &mut table).await;
    }
    let mut devices = None;
    if arguments.has(Part::Devices) {
        devices = Box::pin(ours_alone::enrolled_devices(&systems.ours(), &arguments)).await;
    }
    if arguments.has(Part::Visits) || arguments.has(Part::Reads) {
        ours_alone::requests(&systems.ours(), &arguments).await;
    }
    for keys in arguments.keys.iter().filter(|_| arguments.has(Part::Filled)) {
        systems.fill(*keys).await;
        compare(&systems, &arguments, *keys, &[64, 256], &mut table).await;
    }
    table.show();
    table.add_to(&mut headline);
    if let Some(Figures { rate, .. }) = devices {
        headline.add(
            "escrows of enrolled devices, 64 at a time, each with its TLS handshake",
            Unit::PerSecond,
            rate,
        );
    }
    headline.write();
    systems.stop_others().await;

    if arguments.has(Part::Operations) {
        let (ours, disk) = systems.into_ours();
        ours_alone::operations(ours, &arguments).await;
        ours_alone::snapshots_under_load(&disk, arguments.machines).await;
    }
}

/// Drives all systems in turn. Each holds at least `keys` keys.
async fn compare(systems: &Systems, arguments: &Arguments, keys: u64, clients: &[usize], table: &mut Table) {
    for clients in clients.iter().copied() {
        for round in 1..=arguments.rounds {
            let mut note = |name: &str, mut run: load::Run| {
                if arguments.with_put_off {
                    run.took += run.put_off;
                }
                let figures = Figures::of(&run);
                eprintln!("round {round}, {clients} clients, {name}: {:.0} a second", figures.rate);
                table.note((keys, clients), name, figures);
            };
            if clients == 1 && arguments.has(Part::Bounds) {
                note("fdatasync", systems.disk().sync(arguments.time()).await);
            }
            for system in systems.all().iter().filter(|system| keys == 0 || system.stores()) {
                systems.rest().await;
                note(system.name(), system.run(clients, arguments.time(), systems.disk()).await);
            }
        }
    }
}
