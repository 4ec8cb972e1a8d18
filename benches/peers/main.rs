//! Strongroom beside etcd and PostgreSQL: `benches/run peers [--help]`.
//!
//! Three nodes of ours, three of etcd, and PostgreSQL with two standbys, one of which must have each commit
//! on disk, run on one disk with real fsync and mutual TLS. They are driven in turn with the same closed
//! loop: each client has its own connection, and sends its next write when the last one is answered. etcd and
//! PostgreSQL each run two cases: one small write, and the records that an escrow stores. Two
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
use disk::Disk;
use figures::{Figures, OURS};
use headline::{Headline, Unit};
use strongroom_benches::{
    disk, figures, headline, keys, load, machines, meter, ours, payload, postgres, process, restart, round,
    running, snapshots, steady, trust,
};
use strongroom_testing as common;
use systems::Systems;
use table::{Entrant, Setting, Table};

/// The allocator of the program, so that the load and the echo are not slower than necessary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Strongroom beside etcd and PostgreSQL.
#[derive(Debug, Parser)]
struct Arguments {
    /// Number of rounds.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=100))]
    rounds: u64,
    /// Duration of each measurement.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,

    /// Numbers of concurrent clients, up to 2,560.
    #[arg(long, default_value = "1,64,256", value_delimiter = ',', value_parser = clients)]
    clients: Vec<usize>,
    /// Sizes of the compared clusters before their first round, in keys. With 0, every round has new clusters.
    #[arg(long, default_value = "0,200000", value_delimiter = ',')]
    keys: Vec<u64>,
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
    /// Writes, with each number of `--keys` and of `--clients`.
    Writes,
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
    let disk = Disk::of(&std::env::temp_dir());
    let mut headline =
        Headline::new(arguments.figures.clone(), "Durable writes to three nodes".to_owned(), disk.machine());
    println!("{}", disk.machine());
    println!("{OURS}: {}", common::program().display());
    println!("{} rounds of {} s", arguments.rounds, arguments.seconds);
    if arguments.has(Part::Writes) {
        println!("an escrow request and a small write have {} bytes", *payload::REQUEST_BYTES);
        systems::show_skipped(&arguments);
        let table = Box::pin(compare(&disk, &arguments)).await;
        table.show();
        table.add_to(&mut headline);
    }
    println!();

    let mut builds = systems::builds(&disk, &arguments).await;
    if arguments.has(Part::Devices)
        && let Some(Figures { rate, .. }) = Box::pin(ours_alone::enrolled_devices(&builds, &arguments)).await
    {
        headline.add(
            "escrows of enrolled devices, 64 at a time, each with its TLS handshake",
            Unit::PerSecond,
            rate,
        );
    }
    headline.write();
    if arguments.has(Part::Visits) || arguments.has(Part::Reads) {
        ours_alone::requests(&builds, &arguments).await;
    }

    if arguments.has(Part::Operations) {
        builds.truncate(1);
        ours_alone::operations(builds.remove(0), &arguments).await;
        ours_alone::snapshots_under_load(&disk, arguments.machines).await;
    }
}

/// Drives all systems in turn, in every setting.
async fn compare(disk: &Disk, arguments: &Arguments) -> Table {
    let mut table = Table::default();
    let with_clients =
        |keys| arguments.clients.iter().map(move |clients| Setting { keys, clients: *clients });
    for setting @ Setting { keys, clients } in arguments.keys.iter().copied().flat_map(with_clients) {
        // One round leaves tens of thousands of keys, so a cluster is new only once.
        let (starts, rounds) = if keys == 0 { (arguments.rounds, 1) } else { (1, arguments.rounds) };
        for _ in 0..starts {
            let systems = Systems::start(disk, arguments, keys).await;
            for _ in 0..rounds {
                if clients == 1 && arguments.has(Part::Bounds) {
                    systems.rest().await;
                    table.note(setting, Entrant::alone("fdatasync"), disk.sync(arguments.time()).await);
                }
                for system in &systems.0 {
                    systems.rest().await;
                    table.note(setting, system.entrant(), system.run(clients, arguments.time(), disk).await);
                }
            }
            systems.stop().await;
        }
    }
    table
}
