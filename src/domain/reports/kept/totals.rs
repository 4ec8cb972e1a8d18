//! The figures of a census, for any [scope](crate::computers::scope).
//!
//! Groups may overlap. So machines are counted by the combination of groups that they are in, each once.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry as Slot;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Timestamp;
use strongroom_values::words::{FindingKind, ReasonKind, Status};

use super::KeptCensus;
use super::entry::{Day, Entry, TextKind, day_of, past_marks};
use super::mark::Mark;
use super::select::Selection;
use crate::callers::scope::Scope;
use crate::reports::census::{BY_URGENCY, TREND_WEEKS, UNPROTECTED};
use crate::reports::{Condition, MachineQuery};

/// Most combinations of groups that are counted apart. The machines of further ones count only for the whole fleet.
pub const COMBINATIONS_MAX: usize = 4_096;
/// The number that all further combinations share.
const OVERFLOW: u16 = u16::MAX;

/// The number of machines for each combination and mark.
pub(super) type Counts = BTreeMap<(u16, Mark), i64>;

/// The sums over all entries. None is zero.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Totals {
    /// The names of the groups in each combination.
    pub combinations: Vec<Vec<String>>,
    pub now: Counts,
    /// How many more machines of a combination had a status at the end of a day than the day before.
    gains: BTreeMap<(Day, u16, Status), i64>,
}

/// The numbers of some machines at one time. Counts of zero are left out.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Figures {
    /// The machines with each status.
    pub statuses: BTreeMap<Status, u64>,
    /// The machines with each finding.
    pub findings: BTreeMap<FindingKind, u64>,
    /// The machines that do not comply for each reason of [`UNPROTECTED`].
    pub unprotected: BTreeMap<ReasonKind, u64>,
}

impl Figures {
    /// The number of machines.
    pub fn total(&self) -> u64 {
        self.statuses.values().sum()
    }

    pub(super) fn add(&mut self, mark: Mark, machines: u64) {
        let Some(status) = mark.status() else { return };
        *self.statuses.entry(status).or_default() += machines;
        for kind in BY_URGENCY.into_iter().filter(|kind| mark.has(*kind)) {
            *self.findings.entry(kind).or_default() += machines;
        }
        for kind in UNPROTECTED.into_iter().filter(|kind| mark.fails_for(*kind)) {
            *self.unprotected.entry(kind).or_default() += machines;
        }
    }
}

impl Totals {
    pub fn machines(&self) -> usize {
        self.now.values().sum::<i64>().unsigned_abs() as usize
    }

    /// Adds a machine if `sign` is 1, and subtracts it if `sign` is -1.
    pub fn count(&mut self, entry: &Entry<'_>, sign: i64) {
        add(&mut self.now, (entry.combination, entry.mark), sign);
        let mut before = None;
        for (day, mark) in past_marks(entry.texts[TextKind::Times as usize]) {
            for (status, gain) in
                [(std::mem::replace(&mut before, mark.status()), -sign), (mark.status(), sign)]
            {
                status
                    .into_iter()
                    .for_each(|status| add(&mut self.gains, (day, entry.combination, status), gain));
            }
        }
    }

    /// The number of a combination. A new combination reuses the number of one that has no machines.
    pub fn combination(&mut self, groups: &[String]) -> u16 {
        let known = self.combinations.iter().position(|known| known == groups);
        if let Some(number) = known {
            return number as u16;
        }
        let Some(free) = (0..COMBINATIONS_MAX as u16).find(|number| !self.has_machines_in(*number)) else {
            return OVERFLOW;
        };
        self.combinations.resize(self.combinations.len().max(usize::from(free) + 1), Vec::new());
        self.combinations[usize::from(free)] = groups.to_vec();
        free
    }

    fn has_machines_in(&self, combination: u16) -> bool {
        self.now.range((combination, Mark(0))..=(combination, Mark(u64::MAX))).next().is_some()
    }

    /// Whether each combination is in `scope`; `None` if it has all machines.
    pub fn within(&self, scope: &Scope) -> Option<Vec<bool>> {
        let is_within = |groups: &Vec<String>| groups.iter().any(|group| scope.covers(group));
        scope.is_limited().then(|| self.combinations.iter().map(is_within).collect())
    }
}

pub(super) fn add<K: Ord>(sums: &mut BTreeMap<K, i64>, key: K, amount: i64) {
    match sums.entry(key) {
        Slot::Occupied(sum) if *sum.get() == -amount => drop(sum.remove()),
        slot => *slot.or_default() += amount,
    }
}

impl KeptCensus {
    /// Whether there are more than [`COMBINATIONS_MAX`] combinations of groups, so that the figures of some groups lack
    /// machines.
    pub fn has_too_many_combinations(&self) -> bool {
        self.totals.has_machines_in(OVERFLOW)
    }
}

impl Selection<'_> {
    /// The figures of the scope. The filter does not apply.
    pub fn figures(&self) -> Figures {
        let mut figures = Figures::default();
        let own = self.counts().iter().filter(|((combination, _), _)| self.is_in_scope(*combination));
        own.for_each(|((_, mark), machines)| figures.add(*mark, machines.unsigned_abs()));
        figures
    }

    /// How many machines of the scope are in this condition; none in the past. The filter does not apply.
    pub fn count_in(&self, condition: Condition) -> u64 {
        let own = self.counts().iter().filter(|((combination, _), _)| self.is_in_scope(*combination));
        own.filter(|((_, mark), _)| mark.has_condition(condition))
            .map(|(_, count)| count.unsigned_abs())
            .sum()
    }

    /// The figures of each group in `scope` that has machines.
    pub fn by_group(&self, scope: &Scope) -> BTreeMap<String, Figures> {
        let mut figures = BTreeMap::<_, Figures>::new();
        for ((combination, mark), machines) in
            self.counts().iter().filter(|((_, mark), _)| mark.status().is_some())
        {
            let groups = self.census.totals.combinations.get(usize::from(*combination)).into_iter().flatten();
            for group in groups.filter(|group| scope.covers(group)) {
                figures.entry(group.clone()).or_default().add(*mark, machines.unsigned_abs());
            }
        }
        figures
    }

    /// For each of the previous weeks, how many machines of the scope had each status at the end of the same weekday.
    /// The oldest week comes first.
    pub fn trend(&self) -> Vec<(Timestamp, BTreeMap<Status, u64>)> {
        let (query, mut sums) = (MachineQuery::of_all(None, self.at()), [0; Status::ALL.len()]);
        let mut gains = self.census.totals.gains.iter().peekable();
        let week = |weeks| {
            let at = query.weeks_before(weeks);
            while let Some(((_, combination, status), gain)) =
                gains.next_if(|((day, ..), _)| *day <= day_of(at))
            {
                sums[*status as usize] += if self.is_in_scope(*combination) { *gain } else { 0 };
            }
            let counts = Status::ALL.into_iter().zip(sums.map(i64::unsigned_abs));
            (at, counts.filter(|(_, machines)| *machines > 0).collect())
        };
        (1..=TREND_WEEKS).rev().map(week).collect()
    }

    /// The counts at the selected time. Those of the present are stored; those of a past day are summed up when first
    /// needed.
    pub(super) fn counts(&self) -> &Counts {
        self.counts.get_or_init(|| {
            if self.past.is_none() {
                return Cow::Borrowed(&self.census.totals.now);
            }
            let mut counts = Counts::new();
            for (place, segment) in self.census.segments.iter().enumerate() {
                let mut own: Vec<_> =
                    segment.combinations.iter().copied().zip(self.marks(place).iter().copied()).collect();
                own.sort_unstable();
                own.chunk_by(PartialEq::eq).for_each(|same| add(&mut counts, same[0], same.len() as i64));
            }
            Cow::Owned(counts)
        })
    }
}
