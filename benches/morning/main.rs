//! The morning when thousands of PCs are locked: `benches/run morning [--help]`.
//!
//! Each part starts its own three nodes in the directory for temporary files (`TMPDIR`). `README.md` beside this file
//! has the method. `STRONGROOM_PROGRAM` measures another binary than the one that is built with the bench.

mod bulk;
mod crowds;
mod desk;
mod loading;
mod restart;
mod returning;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum, value_parser};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use strongroom_benches::disk::Disk;
use strongroom_benches::figures::OURS;
use strongroom_benches::headline::Headline;
use strongroom_benches::load::Client as _;
use strongroom_benches::meter::Meter;
use strongroom_benches::ours::{EscrowClient, Ours};
use strongroom_testing::program;

/// The allocator of the program, so that the clients are not slower than necessary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The morning when thousands of PCs are locked.
#[derive(Debug, Parser)]
struct Arguments {
    /// Only these parts.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// Another build of Strongroom, which takes turns with this one in `return` and `load`.
    #[arg(long, value_name = "PROGRAM")]
    against: Option<PathBuf>,
    /// Duration of each measurement of `crowds` and `restart`.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..=100))]
    seconds: u64,
    /// `crowds`: the numbers of browsers.
    #[arg(long, default_value = "1000,5000", value_delimiter = ',')]
    browsers: Vec<u32>,
    /// `crowds`: stalled connections to each of two ports.
    #[arg(long, default_value_t = 350)]
    stalls: u32,
    /// `crowds`: clients that escrow.
    #[arg(long, default_value_t = 2_800)]
    escrowers: u32,
    /// `bulk`: keys of the bulk reveal.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u64).range(1..=100_000))]
    reveals: u64,
    /// `bulk`: single reveals that are timed.
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u64).range(1..))]
    sample: u64,
    /// `return`: number of devices.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u64).range(1..))]
    devices: u64,
    /// `return`: how often they return; the medians are compared.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(1..=100))]
    turns: u64,
    /// `load`: number of machines.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u64).range(1..10_000_000))]
    machines: u64,
    /// `restart`: keys in the cluster.
    #[arg(long, default_value_t = 300_000)]
    keys: u64,
    /// `restart`: the larger number of clients.
    #[arg(long, default_value_t = 2_560, value_parser = value_parser!(u64).range(1..=2_560))]
    clients: u64,
    /// Writes the headline figures to this file, for `benches/draw`.
    #[arg(long, value_name = "FILE")]
    figures: Option<PathBuf>,
    /// Passed by `cargo bench`.
    #[arg(long, hide = true)]
    bench: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// The desk's reveals in crowds, also on a lone survivor.
    Crowds,
    /// One bulk reveal, beside single ones.
    Bulk,
    /// A fleet that returns at once.
    Return,
    /// The processor time for loading a fleet.
    Load,
    /// Escrows of many clients after a restart.
    Restart,
}

impl Arguments {
    fn time(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }
}

#[tokio::main]
async fn main() {
    let arguments = Arguments::parse();
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("up to the hard limit");
    let disk = Disk::of(&std::env::temp_dir());
    let mut headline = Headline::new(arguments.figures.clone(), "Many locked PCs".to_owned(), disk.machine());
    println!("{}\n{OURS}: {}", disk.machine(), program().display());

    let parts = if arguments.only.is_empty() { Part::value_variants() } else { &arguments.only[..] };
    for part in parts {
        let ours = Ours::start(OURS, program(), disk.directory(), "").await;
        match part {
            Part::Crowds => Box::pin(crowds::show(ours, &arguments, &mut headline)).await,
            Part::Bulk => Box::pin(bulk::show(&ours, &arguments, &mut headline)).await,
            Part::Return => {
                let builds = with_other(ours, &arguments, &disk).await;
                Box::pin(returning::show(&builds, &arguments, &mut headline)).await;
            }
            Part::Load => {
                let builds = with_other(ours, &arguments, &disk).await;
                Box::pin(loading::show(&builds, arguments.machines, &mut headline)).await;
            }
            Part::Restart => Box::pin(restart::show(ours, &arguments, &mut headline)).await,
        }
        headline.write();
    }
}

/// Ours, and a cluster of `--against` if that is given.
async fn with_other(ours: Ours, arguments: &Arguments, disk: &Disk) -> Vec<Ours> {
    let mut builds = vec![ours];
    if let Some(program) = &arguments.against {
        let other = Ours::start(&program.display().to_string(), program.clone(), disk.directory(), "").await;
        builds.push(other);
    }
    builds
}

/// A meter of the nodes' processor time.
fn meter(ours: &Ours) -> Meter {
    Meter::new(ours.pids(), None)
}

/// Waits until the nodes have begun and finished all that they put off.
async fn rest(ours: &Ours) {
    tokio::time::sleep(EscrowClient::AFTERMATH).await;
    meter(ours).rest().await;
}
