//! What people wait for in a large fleet, beside PostgreSQL: `benches/run fleet [--help]`.
//!
//! A cluster of three real processes and a PostgreSQL server get the same machines, and answer the same questions in
//! turns. Then the portal, escrows during reports, restarts and memory are measured for ours alone. `README.md` beside
//! this file has the method. `STRONGROOM_PROGRAM` measures another binary than the one that is built with the bench.

mod backup;
mod bed;
mod beside;
mod export;
mod nodes;
mod portal;
mod questions;
mod reports;
mod restart;
mod tables;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use bed::Bed;
use beside::Beside;
use clap::{Parser, ValueEnum};
use common::{ALL, TestCluster};
use figures::{Figures, OURS};
use headline::Headline;
use load::{CLIENTS_MAX, closed_loop};
use nodes::Memory;
use strongroom_benches::disk::Disk;
use strongroom_benches::ours::Ours;
use strongroom_benches::{
    figures, fill, headline, keys, load, machines, meter, metrics, postgres, process, running, sample,
    snapshots, steady, trust, upload, visitor,
};
use strongroom_testing as common;
use visitor::Visitor;

/// The allocator of the program, so that the clients are not slower than necessary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The pages need a few hundred machines of each kind, and ids have seven digits.
const MACHINES_MIN: u64 = 1_000;
const MACHINES_MAX: u64 = 10_000_000;
/// How long the crowd escrows.
const CROWD_TIME: Duration = Duration::from_secs(15);

/// What people wait for in a large fleet, beside PostgreSQL.
#[derive(Debug, Parser)]
struct Arguments {
    /// Number of machines.
    #[arg(default_value_t = 20_000, value_parser = clap::value_parser!(u64).range(MACHINES_MIN..=MACHINES_MAX))]
    machines: u64,
    /// Only these parts. By default all but the last four.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// Runs in this directory and keeps the load there, so that the next run only copies it.
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
    /// Writes the headline figures to this file, for `benches/draw`.
    #[arg(long, value_name = "FILE")]
    figures: Option<PathBuf>,
    /// Passed by `cargo bench`.
    #[arg(long, hide = true)]
    bench: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum Part {
    /// The count of each status, beside PostgreSQL.
    Summary,
    /// All machines as CSV, beside PostgreSQL.
    Export,
    /// Filtered and sorted pages of the list, beside PostgreSQL.
    Pages,
    /// Searches by part of a name, beside PostgreSQL.
    Search,
    /// The pages of the portal.
    Portal,
    /// Escrows during exports.
    Escrows,
    /// Restarts after a kill and after a stop.
    Restarts,
    /// Escrows of 2,560 clients.
    Crowd,
    /// A sorted report, one of the past, and the findings.
    Reports,
    /// A report of every machine that says nothing new.
    Contacts,
    /// Escrows while snapshots are written.
    Snapshots,
    /// The commands of `strongroom backup`.
    Backup,
}

impl Arguments {
    fn has(&self, part: Part) -> bool {
        if self.only.is_empty() { part <= Part::Crowd } else { self.only.contains(&part) }
    }
}

#[tokio::main]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    match Box::pin(run(&arguments)).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("{why}");
            ExitCode::from(2)
        }
    }
}

async fn run(arguments: &Arguments) -> Result<(), String> {
    if !postgres::is_installed() {
        return Err(format!("PostgreSQL is not installed: {}", postgres::INSTALL));
    }
    let temporary = tempfile::tempdir().map_err(|error| format!("TMPDIR: {error}"))?;
    let dir = arguments.keep.as_deref().unwrap_or(temporary.path());
    std::fs::create_dir_all(dir).map_err(|error| format!("--keep: {}: {error}", dir.display()))?;
    let hardware = Disk::of(dir).machine();
    let title = match arguments.machines {
        1_000_000 => "A million machines".to_owned(),
        machines => format!("{machines} machines"),
    };
    let mut headline = Headline::new(arguments.figures.clone(), title, hardware.clone());
    let bed = Bed::claim(dir, arguments.machines).map_err(|why| format!("--keep: {why}"))?;
    println!("{hardware}\n{OURS}: {}\n", common::program().display());

    let (size, mut memory) = (bed.size, Memory::default());
    let (mut test, postgres) = bed.start(arguments.keep.is_some(), &mut memory).await;
    let node = test.leader().await;
    println!("\n{} machines; node {node} leads and is asked; {}", size.machines, postgres.version());
    for node in ALL {
        Visitor::new(&test, "helpdesk-advanced", node).wait_for_search().await;
    }
    if [Part::Summary, Part::Export, Part::Pages, Part::Search].into_iter().any(|part| arguments.has(part)) {
        Beside::new(&test, node, &postgres, size).await.show(arguments, &mut headline).await;
        memory.note(&test, "beside PostgreSQL");
    }
    postgres.stop().await;

    if arguments.has(Part::Reports) {
        reports::show_others(&test, node, size).await;
        memory.note(&test, "other reports");
    }
    if arguments.has(Part::Portal) {
        portal::show(&test, node, size, &mut headline).await;
        memory.note(&test, "the portal");
    }
    if arguments.has(Part::Escrows) {
        reports::show_escrows(&test, node, &mut headline).await;
        memory.note(&test, "escrows during exports");
    }
    if arguments.has(Part::Restarts) {
        restart::show_both(&mut test, size, &mut memory, &mut headline).await;
    }
    if arguments.has(Part::Crowd) {
        test = crowd(test).await;
        memory.note(&test, "the crowd");
    }
    if arguments.has(Part::Contacts) {
        println!();
        fill::documents(&test, size.machines, size.reported + 60_000).await.show("documents, nothing new");
        memory.note(&test, "contacts");
    }
    if arguments.has(Part::Snapshots) {
        reports::show_snapshots(&test).await;
        memory.note(&test, "snapshots");
    }
    if arguments.has(Part::Backup) {
        backup::show(&mut test, &mut memory).await;
    }
    memory.show(&mut headline);
    headline.write();
    Ok(())
}

/// Lets the most clients of the bench `peers` escrow keys of new machines, and prints their rate.
async fn crowd(test: TestCluster) -> TestCluster {
    let ours = Ours { name: OURS.to_owned(), test, escrows: Arc::new(MACHINES_MAX.into()) };
    let run = closed_loop(ours.clients(CLIENTS_MAX).await, CROWD_TIME, &nodes::meter(&ours.test)).await;
    let Figures { rate, p50, p99, failed, .. } = Figures::of(&run);
    println!(
        "\n{CLIENTS_MAX} clients: {rate:.0} escrows a second, p50 {p50:.0} ms, p99 {p99:.0} ms, {failed} failed"
    );
    ours.test
}
