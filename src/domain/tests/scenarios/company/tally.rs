//! The figures of many seeds, and their table.

use std::collections::BTreeMap;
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

/// The counts by measure and cause, each with an example.
pub fn table(tally: &Tally) -> String {
    let mut text = format!("{:8}  days on which somebody should get a key\n", tally.rightful_days);
    for measure in Measure::ALL {
        writeln!(text, "\n{:8}  {measure:?}, in all", tally.sum(measure, |_| true)).unwrap();
        writeln!(text, "{:8}  of these, faults", tally.sum(measure, |cause| cause.kind == Kind::Fault))
            .unwrap();
        for ((_, cause), (count, (seed, day))) in tally.counts.iter().filter(|((own, _), _)| *own == measure)
        {
            writeln!(text, "{count:8}  {cause} (seed {seed}, day {day})").unwrap();
        }
    }
    text
}
