//! What imports cost one node, and how its pages grow with the fleet: `benches/run imports [--help]`.
//!
//! Each measurement starts a new node in the directory for temporary files (`TMPDIR`), and runs the command line as an
//! administrator would. `README.md` has the method. `STRONGROOM_PROGRAM` measures another binary than the one that is built with the
//! bench.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use clap::{Parser, value_parser};
use strongroom_benches::disk::Disk;
use strongroom_benches::figures::{OURS, median};
use strongroom_benches::load::Client as _;
use strongroom_benches::meter::Meter;
use strongroom_benches::ours::EscrowClient;
use strongroom_benches::visitor::Visitor;
use strongroom_local_cluster::{ClusterPlan, LocalCluster};
use strongroom_testing::fleet::{intune_export, table};
use strongroom_testing::{TestCluster, plan, program};

/// The large fleet has so many times the computers.
const TIMES: u64 = 10;
/// The pages of an auditor, and how often each is timed. The computer is the second of the fleet.
const PAGES: [(&str, &str); 4] = [
    ("a computer's page", "/computer?name=PC-6180339"),
    ("the audit trail of a computer", "/audit?machine=PC-6180339"),
    ("the audit trail of reveals", "/audit?event=keys-shown"),
    ("the migration page", "/computers/migration"),
];
const VISITS: usize = 21;
/// How often `status` is run.
const STATUS_RUNS: u32 = 100;
/// The time that a new node needs for its first background work, which differs between builds.
const SETTLING: Duration = Duration::from_secs(3);

/// What imports cost one node, and how its pages grow with the fleet.
#[derive(Debug, Parser)]
struct Arguments {
    /// Computers of the small fleet. The large one has ten times as many.
    #[arg(default_value_t = 5_000, value_parser = value_parser!(u64).range(100..=100_000))]
    computers: u64,
    /// Number of rounds; medians are printed.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..=100))]
    rounds: u64,
    /// Nights on which Intune's export of the small fleet is imported.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..=28))]
    nights: u64,
    /// Another build of Strongroom, which takes turns with this one.
    #[arg(long, value_name = "PROGRAM")]
    against: Vec<PathBuf>,
    /// Passed by `cargo bench`.
    #[arg(long, hide = true)]
    bench: bool,
}

/// The figures of one build in all rounds, by name.
#[derive(Default)]
struct Figures(BTreeMap<String, Vec<f64>>);

#[tokio::main]
async fn main() {
    let (arguments, disk) = (Arguments::parse(), Disk::of(&std::env::temp_dir()));
    let programs = Vec::from_iter([program()].into_iter().chain(arguments.against.clone()));
    println!("{}\n{OURS}: {}", disk.machine(), program().display());
    let mut figures = Vec::from_iter(programs.iter().map(|_| Figures::default()));
    for round in 1..=arguments.rounds {
        for (program, figures) in programs.iter().zip(&mut figures) {
            eprintln!("round {round}: {}", program.display());
            Box::pin(figures.measure(program, &disk, &arguments)).await;
        }
    }
    let others =
        String::from_iter(arguments.against.iter().map(|program| format!(" {} |", program.display())));
    println!("\n| | {OURS} |{others}\n|---|{}", "--:|".repeat(programs.len()));
    for name in figures[0].0.keys() {
        let cell =
            |figures: &Figures| format!(" {:.2} |", median(figures.0[name].clone()).unwrap_or(f64::NAN));
        println!("| {name} |{}", String::from_iter(figures.iter().map(cell)));
    }
}

impl Figures {
    async fn measure(&mut self, program: &Path, disk: &Disk, arguments: &Arguments) {
        let (small, large) = (arguments.computers, arguments.computers * TIMES);
        let mut tables = Vec::new();
        for computers in [small, large] {
            let node = Node::start(program, disk).await;
            let cost =
                self.import(&node, &format!("table, {computers} computers"), "csv", &table(computers)).await;
            tables.push((cost, self.visit_pages(&node, computers).await));
        }
        let [(small_table, small_pages), (large_table, large_pages)] = &tables[..] else {
            unreachable!("two sizes")
        };
        self.add("ten times the table: processor time", large_table.seconds / small_table.seconds);
        self.add("ten times the table: bytes written", large_table.megabytes / small_table.megabytes);
        for (((what, _), small), large) in PAGES.iter().zip(small_pages).zip(large_pages) {
            self.add(&format!("ten times the fleet: {what}"), large / small);
        }

        let (node, mut first) = (Node::start(program, disk).await, None);
        for night in 1..=arguments.nights {
            let what = format!("Intune, {small} computers, night {night}");
            let Cost { seconds, .. } = self.import(&node, &what, "json", &intune_export(small, night)).await;
            match first {
                None => self.add("Intune to the table: processor time", seconds / small_table.seconds),
                Some(first) => self.add(&format!("Intune, night {night} to the first"), seconds / first),
            }
            first.get_or_insert(seconds);
        }
        self.run_status(&node);
    }

    async fn import(&mut self, node: &Node, what: &str, format: &str, content: &str) -> Cost {
        let (file, pid) = (node.test.dir.path().join("export"), node.test.cluster.pid(1).expect("it runs"));
        std::fs::write(&file, content).expect("written");
        let meter = Meter::new(vec![pid], None);
        let (before, written_before) = (meter.read(), written_bytes(pid));
        let output = node.run("importer", &["import", format, file.to_str().expect("text")]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let of_command = meter.since(&before).own_cpu;
        tokio::time::sleep(EscrowClient::AFTERMATH).await;
        meter.rest().await;
        let seconds = meter.since(&before).cpu.expect("the node runs");
        let megabytes = (written_bytes(pid) - written_before) as f64 / 1e6;
        self.add(&format!("{what}: processor seconds of the node"), seconds);
        self.add(&format!("{what}: processor seconds of the command"), of_command);
        self.add(&format!("{what}: MB written"), megabytes);
        Cost { seconds, megabytes }
    }

    /// The median time of each of the [`PAGES`], in milliseconds.
    async fn visit_pages(&mut self, node: &Node, computers: u64) -> Vec<f64> {
        let (mut auditor, mut medians) = (Visitor::new(&node.test, "auditor", 1), Vec::new());
        for (what, path) in PAGES {
            let mut times = Vec::new();
            for _ in 0..VISITS {
                times.push(auditor.get(path).await.took.as_secs_f64() * 1_000.0);
            }
            let milliseconds = median(times).expect("there were visits");
            self.add(&format!("{what}, {computers} computers: ms"), milliseconds);
            medians.push(milliseconds);
        }
        medians
    }

    fn run_status(&mut self, node: &Node) {
        let meter = Meter::new(Vec::new(), None);
        let before = meter.read();
        for _ in 0..STATUS_RUNS {
            // A single node is not healthy, so the exit code does not matter.
            assert!(!node.run("operator", &["status"]).stdout.is_empty(), "the node answers");
        }
        self.add("`status`: processor ms", meter.since(&before).own_cpu * 1_000.0 / f64::from(STATUS_RUNS));
    }

    fn add(&mut self, name: &str, figure: f64) {
        self.0.entry(name.to_owned()).or_default().push(figure);
    }
}

/// What an import has cost the node, including the work that it put off.
struct Cost {
    seconds: f64,
    megabytes: f64,
}

/// A cluster of one node, and the build that runs it.
struct Node {
    test: TestCluster,
    program: PathBuf,
}

impl Node {
    async fn start(program: &Path, disk: &Disk) -> Self {
        let (dir, plan) = (disk.directory(), ClusterPlan { nodes: 1, members: 1, ..plan("") });
        let mut cluster =
            LocalCluster::open_or_create(dir.path(), &plan, program.to_owned()).expect("a layout");
        cluster.form().await.expect("a cluster forms");
        tokio::time::sleep(SETTLING).await;
        Self { test: TestCluster { cluster, dir }, program: program.to_owned() }
    }

    /// Runs a command of the same build.
    fn run(&self, profile: &str, arguments: &[&str]) -> Output {
        let layout = self.test.cluster.layout();
        let mut command = Command::new(&self.program);
        command.env("STRONGROOM_ENDPOINTS", layout.node(1).expect("a node").api_address());
        command.env("STRONGROOM_PROFILE", layout.profile(profile)).args(arguments).output().expect("it runs")
    }
}

/// The bytes that a process has caused to be written to the disk.
fn written_bytes(pid: u32) -> u64 {
    let counters = std::fs::read_to_string(format!("/proc/{pid}/io")).expect("the kernel counts I/O");
    let bytes = counters.lines().find_map(|line| line.strip_prefix("write_bytes: "));
    bytes.and_then(|bytes| bytes.parse().ok()).expect("a number")
}
