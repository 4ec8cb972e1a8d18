//! The medians of all systems, and the ratios of ours to the others.

use crate::figures::{Figures, OURS};
use crate::headline::{Headline, Unit};

/// The beginnings of the names of the systems in the headline. The lower bounds and other builds are left out.
const RIVALS: [&str; 2] = ["etcd", "PostgreSQL"];

/// The keys that every system held at least, and the number of clients.
type Setting = (u64, usize);

/// All figures, by the setting and the system, in the order of the runs.
#[derive(Default)]
pub struct Table(Vec<(Setting, String, Vec<Figures>)>);

impl Table {
    pub fn note(&mut self, setting: Setting, name: &str, figures: Figures) {
        match self.0.iter_mut().find(|(of, named, _)| *of == setting && named == name) {
            Some((.., runs)) => runs.push(figures),
            None => self.0.push((setting, name.to_owned(), vec![figures])),
        }
    }

    fn median(&self, setting: Setting, name: &str) -> Option<Figures> {
        let (.., runs) = self.0.iter().find(|(of, named, _)| *of == setting && named == name)?;
        Figures::median(runs)
    }

    /// Adds the rates of 1, 64 and 256 clients and two latencies, as far as they were measured.
    pub fn add_to(&self, headline: &mut Headline) {
        let mut add = |what: &str, clients, unit, figure: fn(Figures) -> f64| {
            let setting = (0, clients);
            let Some(ours) = self.median(setting, OURS) else { return };
            let rivals = self
                .0
                .iter()
                .filter(|(of, name, _)| *of == setting && RIVALS.iter().any(|rival| name.starts_with(rival)))
                .filter_map(|(_, name, runs)| Some((name.as_str(), figure(Figures::median(runs)?))));
            headline.compare(what, unit, figure(ours), rivals);
        };
        add("writes, one client", 1, Unit::PerSecond, |figures| figures.rate);
        add("writes, 64 clients", 64, Unit::PerSecond, |figures| figures.rate);
        add("writes, 256 clients", 256, Unit::PerSecond, |figures| figures.rate);
        add("p50 of a write, one client", 1, Unit::Milliseconds, |figures| figures.p50);
        add("p99 of a write, 64 clients", 64, Unit::Milliseconds, |figures| figures.p99);
    }

    /// Prints the medians, and the ratios of ours to each.
    pub fn show(&self) {
        println!(
            "\n| keys | clients | system | a second | p50 ms | p99 ms | CPU ms | load's | flushes | failed | \
             ours to it: rate, p50, p99 |\n|--:|--:|---|--:|--:|--:|--:|--:|--:|--:|---|"
        );
        for (setting @ (keys, clients), name, runs) in &self.0 {
            let Some(Figures { rate, p50, p99, cpu, own_cpu, flushes, failed }) = Figures::median(runs)
            else {
                continue;
            };
            let ratios = self
                .median(*setting, OURS)
                .filter(|_| name != OURS)
                .map(|ours| format!("{:.2}, {:.2}, {:.2}", ours.rate / rate, ours.p50 / p50, ours.p99 / p99));
            println!(
                "| {keys} | {clients} | {name} | {rate:.0} | {p50:.2} | {p99:.2} | {} | {own_cpu:.3} | {} | {failed} | {} |",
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
