//! The figures of all systems, and the ratios of ours to the others.

use std::fmt;

use crate::figures::{Figures, OURS};
use crate::headline::{Headline, Unit};
use crate::load::Run;
use crate::payload::Case;

/// The number of clients whose p99 is in the headline.
const CLIENTS_OF_P99: usize = 64;

/// The keys that every system held at the start, and the number of clients.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Setting {
    pub keys: u64,
    pub clients: usize,
}

/// A system, and what it writes if it is etcd or PostgreSQL.
#[derive(PartialEq, Eq)]
pub struct Entrant {
    name: String,
    case: Option<Case>,
}

/// A line for each setting and system, in the order of their first runs.
#[derive(Default)]
pub struct Table(Vec<Line>);

struct Line {
    setting: Setting,
    entrant: Entrant,
    /// All rounds as one run. A median would drop the round into which a snapshot or a checkpoint falls.
    total: Run,
    /// The rate of each round.
    rates: Vec<f64>,
}

impl Entrant {
    pub fn alone(name: &str) -> Self {
        Self { name: name.to_owned(), case: None }
    }

    pub fn peer(name: &str, case: Case) -> Self {
        Self { name: name.to_owned(), case: Some(case) }
    }
}

impl fmt::Display for Entrant {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.name)?;
        self.case.map_or(Ok(()), |case| write!(out, ", {case}"))
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.keys {
            0 => out.write_str("new")?,
            keys => write!(out, "{keys} keys")?,
        }
        write!(out, ", {} client{}", self.clients, if self.clients == 1 { "" } else { "s" })
    }
}

impl Table {
    /// Adds a round. Its time includes the work that the system has put off.
    pub fn note(&mut self, setting: Setting, entrant: Entrant, run: Run) {
        let run = run.with_put_off();
        let rate = Figures::of(&run).rate;
        eprintln!("{setting}, {entrant}: {rate:.0} a second");
        match self.0.iter_mut().find(|line| line.setting == setting && line.entrant == entrant) {
            Some(line) => {
                line.total.append(run);
                line.rates.push(rate);
            }
            None => self.0.push(Line { setting, entrant, total: run, rates: vec![rate] }),
        }
    }

    fn ours(&self) -> impl Iterator<Item = (Setting, Figures)> {
        let lines = self.0.iter().filter(|line| line.entrant.name == OURS);
        lines.map(|line| (line.setting, Figures::of(&line.total)))
    }

    /// Adds the rate of each setting in both cases, and one latency for each size.
    pub fn add_to(&self, headline: &mut Headline) {
        for case in Case::ALL {
            for (setting, ours) in self.ours() {
                let lines =
                    self.0.iter().filter(|line| line.setting == setting && line.entrant.case == Some(case));
                let peers = lines.map(|line| (line.entrant.name.as_str(), Figures::of(&line.total)));
                let rates = peers.clone().map(|(name, own)| (name, own.rate));
                headline.compare(&format!("{case}: {setting}"), Unit::PerSecond, ours.rate, rates);
                if setting.clients == CLIENTS_OF_P99 {
                    let times = peers.map(|(name, own)| (name, own.p99));
                    headline.compare(&format!("{case}: {setting}, p99"), Unit::Milliseconds, ours.p99, times);
                }
            }
        }
    }

    /// Prints the figures, and the ratios of ours to each.
    pub fn show(&self) {
        println!(
            "\n| cluster | system | a second | each round | p50 ms | p99 ms | CPU ms | load's | flushes | failed | \
             ours to it: rate, p50, p99 |\n|---|---|--:|--:|--:|--:|--:|--:|--:|--:|---|"
        );
        for Line { setting, entrant, total, rates } in &self.0 {
            let Figures { rate, p50, p99, cpu, own_cpu, flushes, failed } = Figures::of(total);
            let ours = self.ours().find(|(own, _)| own == setting && entrant.name != OURS);
            let ratios = ours.map(|(_, ours)| {
                format!("{:.2}, {:.2}, {:.2}", ours.rate / rate, ours.p50 / p50, ours.p99 / p99)
            });
            println!(
                "| {setting} | {entrant} | {rate:.0} | {rates:.0?} | {p50:.2} | {p99:.2} | {} | {own_cpu:.3} | {} | {failed} | {} |",
                or_dash(cpu, 3),
                or_dash(flushes, 2),
                ratios.unwrap_or_default(),
            );
        }
    }
}

fn or_dash(value: Option<f64>, digits: usize) -> String {
    value.map_or_else(|| "-".to_owned(), |value| format!("{value:.digits$}"))
}
