//! The summary, the export, pages and searches of both systems, in turns.

use std::time::{Duration, Instant};

use strongroom_client::Client;
use strongroom_protocol::proto::ReportRequest;
use strongroom_values::ids::NodeId;
use tokio_postgres::{Row, Statement};

use crate::bed::Size;
use crate::common::{ALL, TestCluster};
use crate::figures::median;
use crate::headline::{Headline, Unit};
use crate::machines::{ONE_IN, STALE_MS};
use crate::meter::Meter;
use crate::postgres::Postgres;
use crate::questions::{self, FOUND_MAX, Question};
use crate::upload::upload;
use crate::visitor::Visitor;
use crate::{Arguments, Part, export, fill, running, sample, tables};

/// Each question is timed at least so often, and more often until the time is used or the maximum is reached.
const TURNS_MIN: usize = 3;
const TURNS_MAX: usize = 101;
const TURNS_TIME: Duration = Duration::from_secs(2);
/// Escrows before a question about a fleet that changes, and as many reports.
const WRITES: u64 = 2;

/// A time, and what was said in a form that both systems share.
type Answer = (Duration, Vec<String>);
/// The medians of ours and of PostgreSQL, in milliseconds.
type Medians = [f64; 2];

/// Both systems, with a kept connection for each role.
pub struct Beside<'a> {
    test: &'a TestCluster,
    node: NodeId,
    size: Size,
    reports: Client,
    importer: Client,
    auditor: Visitor,
    desk: Visitor,
    postgres: &'a Postgres,
    sql: tokio_postgres::Client,
    /// The number of machines of each flaw that have been written to.
    written: u64,
}

/// How a question is asked.
#[derive(Clone, Copy)]
enum Ask<'a> {
    Summary(&'a Statement),
    Export,
    Page(&'a str, &'a Statement),
    /// With the folded text.
    Search(&'a str, &'a Statement, &'a str),
}

impl<'a> Beside<'a> {
    /// Connects to PostgreSQL and to one node.
    pub async fn new(test: &'a TestCluster, node: NodeId, postgres: &'a Postgres, size: Size) -> Self {
        Self {
            test,
            node,
            size,
            reports: test.client("auditor", &[node]),
            importer: test.client("importer", &[node]),
            auditor: Visitor::new(test, "auditor", node),
            desk: Visitor::new(test, "helpdesk-advanced", node),
            postgres,
            sql: postgres.connect().await,
            written: 0,
        }
    }

    /// Measures and prints the selected parts.
    ///
    /// # Panics
    /// If the answers differ.
    pub async fn show(mut self, arguments: &Arguments, headline: &mut Headline) {
        println!(
            "\n| question | answer | turns | ours ms | PostgreSQL ms | ours to it |\n|---|--:|--:|--:|--:|--:|"
        );
        let peer = self.postgres.version();
        let mut add = |what: &str, [ours, theirs]: Medians| {
            headline.compare(what, Unit::Milliseconds, ours, [(peer, theirs)]);
        };
        let summary = self.prepare(questions::SUMMARY).await;
        if arguments.has(Part::Summary) {
            add("summary of the fleet", self.in_turns("summary", Ask::Summary(&summary), false).await);
        }
        if arguments.has(Part::Export) {
            add("export of all machines", self.in_turns("export", Ask::Export, false).await);
        }
        if arguments.has(Part::Pages) {
            let mut all = Vec::new();
            for Question { what, path, statement } in
                questions::pages(&mut self.auditor, self.size.machines).await
            {
                let statement = self.prepare(&statement).await;
                all.push(self.in_turns(&format!("page, {what}"), Ask::Page(&path, &statement), false).await);
            }
            add("filtered and sorted page", mean("pages", &all));
        }
        if arguments.has(Part::Search) {
            let mut all = Vec::new();
            for (Question { what, path, statement }, part) in questions::searches(self.size.machines) {
                let statement = self.prepare(&statement).await;
                let ask = Ask::Search(&path, &statement, &part);
                all.push(self.in_turns(&format!("search, {what}"), ask, false).await);
            }
            add("search by part of a name", mean("searches", &all));
        }
        // Last, because they change the machines. Only the first writes reach the first page.
        if arguments.has(Part::Pages) {
            let Question { what, path, statement } = questions::first_page();
            let statement = self.prepare(&statement).await;
            self.in_turns(&format!("page after writes, {what}"), Ask::Page(&path, &statement), true).await;
        }
        if arguments.has(Part::Summary) {
            self.in_turns("summary after writes", Ask::Summary(&summary), true).await;
        }
    }

    /// The statement has its values in it, so PostgreSQL plans it once, and for these values.
    async fn prepare(&self, statement: &str) -> Statement {
        self.sql.prepare(statement).await.expect("a valid statement")
    }

    /// Asks both systems in turn, after a first time that does not count, and prints a line.
    async fn in_turns(&mut self, what: &str, ask: Ask<'_>, writes: bool) -> Medians {
        match ask {
            Ask::Export => export::assert_same(self.our_export(), self.their_export()).await,
            _ => drop((self.ours(ask).await, self.theirs(ask).await)),
        }
        let nodes = ALL.iter().filter_map(|node| self.test.cluster.pid(*node));
        Meter::new(nodes.chain(self.postgres.pids()).collect(), None).rest().await;
        let (began, mut times, mut lines) = (Instant::now(), [Vec::new(), Vec::new()], 0);
        while times[0].len() < TURNS_MIN || (times[0].len() < TURNS_MAX && began.elapsed() < TURNS_TIME) {
            if writes {
                self.write_ours().await;
            }
            let (ours, our_answer) = self.ours(ask).await;
            if writes {
                self.write_theirs().await;
            }
            let (theirs, their_answer) = self.theirs(ask).await;
            assert_eq!(our_answer, their_answer, "{what}: Strongroom is left, PostgreSQL right");
            lines = their_answer.len();
            times[0].push(ours.as_secs_f64() * 1_000.0);
            times[1].push(theirs.as_secs_f64() * 1_000.0);
        }
        let turns = times[0].len();
        let medians = times.map(|times| median(times).expect("some turns"));
        let answer = match ask {
            Ask::Export => "same cells".to_owned(),
            _ => format!("same, {lines} lines"),
        };
        show(&format!("{what} | {answer} | {turns}"), medians);
        medians
    }

    async fn ours(&mut self, ask: Ask<'_>) -> Answer {
        let (visit, part) = match ask {
            Ask::Summary(_) => return self.our_summary().await,
            Ask::Export => return lines_of(self.our_export()).await,
            Ask::Page(path, _) => (self.auditor.get(path).await, None),
            Ask::Search(path, _, part) => (self.desk.get(path).await, Some(part)),
        };
        let answer = visit.json();
        let lines = answer["machines"].as_array().expect("machines").iter();
        let ids = lines.map(|line| line["machine"].as_str().expect("an id").to_owned()).collect();
        (visit.took, self.comparable(ids, part).await)
    }

    async fn theirs(&self, ask: Ask<'_>) -> Answer {
        let (statement, part) = match ask {
            Ask::Export => return lines_of(self.their_export()).await,
            Ask::Summary(statement) | Ask::Page(_, statement) => (statement, None),
            Ask::Search(_, statement, part) => (statement, Some(part)),
        };
        let began = Instant::now();
        let rows = self.sql.query(statement, &[]).await.expect("an answer");
        let took = began.elapsed();
        if matches!(ask, Ask::Summary(_)) {
            let count = |row: &Row| (row.get(0), row.get::<_, i64>(1).to_string());
            return (took, counts(rows.iter().map(count)));
        }
        (took, self.comparable(rows.iter().map(|row| row.get(0)).collect(), part).await)
    }

    async fn our_summary(&self) -> Answer {
        let request = ReportRequest { report: "enterprise".to_owned(), ..ReportRequest::default() };
        let (began, mut rows) = (Instant::now(), Vec::new());
        let mut report = self.reports.report(&request).await.expect("a report");
        while let Some(more) = report.next().await.expect("its rows") {
            rows.extend(more);
        }
        (began.elapsed(), counts(rows.iter().map(|row| (row.cells[0].clone(), row.cells[1].clone()))))
    }

    fn our_export(&self) -> std::process::Command {
        export::report(self.test, self.node, export::DETAILS)
    }

    fn their_export(&self) -> std::process::Command {
        self.postgres.psql(questions::EXPORT).into_std()
    }

    /// The ids of a page stay as they are. A search may find its machines in any order, and of too many matches
    /// any: those are only checked for the `part`.
    async fn comparable(&self, mut ids: Vec<String>, part: Option<&str>) -> Vec<String> {
        let Some(part) = part else { return ids };
        if ids.len() < FOUND_MAX {
            ids.sort();
            return ids;
        }
        let matching = "SELECT 'a match' FROM machine WHERE id = ANY ($1) AND strpos(search, $2) > 0";
        let rows = self.sql.query(matching, &[&ids, &part]).await.expect("an answer");
        rows.iter().map(|row| row.get(0)).collect()
    }

    /// Escrows missing keys, and uploads reports of stale machines. Each of these changes the status of a machine.
    async fn write_ours(&mut self) {
        self.written += WRITES;
        for (without_key, stale) in self.last_written() {
            self.importer.escrow(&fill::deposit(without_key, 1)).await.expect("kept");
            upload(&self.importer, &[sample::document(stale, running::now_ms() + STALE_MS)]).await;
        }
    }

    /// The same writes.
    async fn write_theirs(&self) {
        for (without_key, stale) in self.last_written() {
            tables::escrow(&self.sql, without_key).await;
            tables::report(&self.sql, stale, running::now_ms()).await;
        }
    }

    /// Pairs of a machine that lacks a key, and a stale one.
    fn last_written(&self) -> Vec<(u64, u64)> {
        let first = |turn| turn % (self.size.machines / ONE_IN) * ONE_IN;
        (self.written - WRITES..self.written).map(first).map(|n| (n + 1, n + 3)).collect()
    }
}

async fn lines_of(command: std::process::Command) -> Answer {
    let (took, lines) = export::timed(command).await;
    (took, vec![lines.to_string()])
}

/// The statuses that have machines, each with their number.
fn counts(rows: impl Iterator<Item = (String, String)>) -> Vec<String> {
    let mut counts: Vec<_> =
        rows.filter(|(_, count)| count != "0").map(|(status, count)| format!("{status} {count}")).collect();
    counts.sort();
    counts
}

/// Prints and returns the geometric means, in which each question has the same weight, however slow it is.
fn mean(what: &str, all: &[Medians]) -> Medians {
    let mean = |side: usize| (all.iter().map(|one| one[side].ln()).sum::<f64>() / all.len() as f64).exp();
    let means = [0, 1].map(mean);
    show(&format!("**{what}, geometric mean** | |"), means);
    means
}

fn show(columns: &str, [ours, theirs]: Medians) {
    println!("| {columns} | {ours:.2} | {theirs:.2} | {:.2} |", ours / theirs);
}
