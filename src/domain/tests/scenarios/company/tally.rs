//! The figures of many seeds, and their table.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use super::causes::{Cause, Kind};
use super::world::{Day, Event};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Measure {
    /// Days on which a person gets a key that opens a drive of somebody else.
    WrongPerson,
    /// Days on which a person gets no key that opens their drive.
    LockOut,
    /// Commands of the officer.
    Action,
}

impl Measure {
    pub const ALL: [Self; 3] = [Self::WrongPerson, Self::LockOut, Self::Action];
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// For each cause its count, and the first seed and day that has it.
    counts: BTreeMap<(Measure, Cause), (u64, (u64, Day))>,
    pub events: BTreeMap<Event, u64>,
    /// Days on which a person should get the key of a drive.
    pub rightful_days: u64,
}

impl Tally {
    pub fn add(&mut self, measure: Measure, cause: Cause, count: u64, example: (u64, Day)) {
        let (sum, first) = self.counts.entry((measure, cause)).or_insert((0, example));
        (*sum, *first) = (*sum + count, example.min(*first));
    }

    #[must_use]
    pub fn join(mut self, other: Self) -> Self {
        for ((measure, cause), (count, example)) in other.counts {
            self.add(measure, cause, count, example);
        }
        for (event, count) in other.events {
            *self.events.entry(event).or_default() += count;
        }
        self.rightful_days += other.rightful_days;
        self
    }

    pub fn sum(&self, measure: Measure, counts: impl Fn(&Cause) -> bool) -> u64 {
        let is_meant = |((own, cause), _): &(&(Measure, Cause), _)| *own == measure && counts(cause);
        self.counts.iter().filter(is_meant).map(|(_, (count, _))| count).sum()
    }
}

/// A column for each tally. The example is of the last one that has the cause.
pub fn table(columns: &[(u32, &Tally)]) -> String {
    let row = |cell: &dyn Fn(u32, &Tally) -> u64| {
        String::from_iter(columns.iter().map(|(level, tally)| format!("{:8}", cell(*level, tally))))
    };
    let mut text = format!("{}  feature level\n", row(&|level, _| level.into()));
    writeln!(text, "{}  days on which somebody should get a key", row(&|_, tally| tally.rightful_days))
        .unwrap();
    let causes = BTreeSet::from_iter(columns.iter().flat_map(|(_, tally)| tally.counts.keys()));
    for measure in Measure::ALL {
        writeln!(text, "\n{}  {measure:?}, in all", row(&|_, tally| tally.sum(measure, |_| true))).unwrap();
        let faults = row(&|_, tally| tally.sum(measure, |cause| cause.kind == Kind::Fault));
        writeln!(text, "{faults}  of these, faults").unwrap();
        for key in causes.iter().filter(|(own, _)| *own == measure) {
            let counts = row(&|_, tally| tally.counts.get(key).map_or(0, |(count, _)| *count));
            let (_, (seed, day)) = columns.iter().rev().find_map(|(_, tally)| tally.counts.get(key)).unwrap();
            writeln!(text, "{counts}  {} (seed {seed}, day {day})", key.1).unwrap();
        }
    }
    text
}
