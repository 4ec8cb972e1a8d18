//! The past states of a machine, so that one can ask how it stood when it was lost.
//!
//! A row is a *run*: one state, from its first report to the next change, with the times of repeated reports.
//! Reports may come late, twice, and through several nodes, and a late report can split a run. The result
//! depends on the set of reports alone, and not on their order of arrival. That is why the times of repeats
//! are kept, up to [`AGAIN_MAX`]. Past that limit, only the last repeat of each day is kept, then of every
//! two days, and so on. Of the other repeats the run keeps the day, so that it stays known on which days the
//! machine was silent, and where a run continues after a split.
//!
//! A report that arrived late is stored with its time of arrival. Whoever has a device can let it report
//! anything about its past, but cannot make that look as if it had been reported in time.
//!
//! Only the newest runs are *open* to late reports. Older ones are closed: their rows stay, but reports at or
//! before the *floor*, the end of the last run that is not open, are ignored. Closed runs that are too old or
//! too many are dropped, the oldest first. Which runs are open depends on the reports alone, too: a run ends
//! with its last report, and another report never reduces the number of runs.
//!
//! A confirmation moves the age limit without touching the history. Runs that it makes too old count as
//! dropped at once. Their rows are deleted with the next change, or when the waiting confirmations are added
//! to their run.
//!
//! A report reads and writes only the runs next to its time, and the small row [`HistoryIndex`] that lists the
//! open ones. So its cost does not grow with the history.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{MachineId, Timestamp};
use strongroom_values::tally::DAY_MS;

use super::MachineState;
use super::days::Days;
use super::facts::VOLUMES_MAX;
use super::state::VOLUME_STATE_MAX_BYTES;
use crate::state::rows::{joined, row, terminated};
use crate::state::{Rows, RowsExt as _, StateError};

/// Most runs of a machine: ten for each day of its history. Plugging in a removable drive begins a run.
pub const CHANGES_MAX: usize = 4_096;
/// Most bytes of all states in a machine's history, by [`MachineState::weight`]. A laptop with two or three
/// volumes fits with all of [`CHANGES_MAX`].
pub const HISTORY_MAX_BYTES: usize = 1024 * 1024;
/// Most open runs of a machine.
pub const OPEN_RUNS_MAX: usize = 128;
/// Most bytes of their states.
pub const OPEN_RUNS_MAX_BYTES: usize = 256 * 1024;
/// Days before the newest report for which the state is known: a year, and a month to look into it.
pub const HISTORY_MAX_DAYS: u64 = 400;
/// Most runs that decide how a machine stood at a time.
pub const AROUND_MAX: usize = 2;
/// Most times of repeated reports in one run.
pub const AGAIN_MAX: usize = 32;
/// Longest delay of a report that still counts as in time, in milliseconds: a retry through another node.
pub const AT_ONCE_MAX_MS: u64 = 10 * 60 * 1_000;

/// Later than every run.
const END_OF_TIME: Moment = Moment { at: Timestamp(u64::MAX), rank: u64::MAX };

// The newest run always fits.
const _: () = assert!((VOLUMES_MAX + 1) * VOLUME_STATE_MAX_BYTES <= OPEN_RUNS_MAX_BYTES);

/// The time of a report, and the rank of its state among reports of the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Moment {
    /// The effective time.
    pub at: Timestamp,
    /// [`MachineState::rank`] of the state.
    pub rank: u64,
}

/// The time of a report, and of its arrival.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportTime {
    /// The effective time: mostly by the device's clock.
    pub at: Timestamp,
    /// The first arrival by the cluster's clock, if that was more than [`AT_ONCE_MAX_MS`] later.
    pub late: Option<Timestamp>,
}

impl ReportTime {
    /// The time of a report at `at`, in a command stamped `stamp`.
    pub fn new(at: Timestamp, stamp: Timestamp) -> Self {
        let late = (stamp.0.saturating_sub(at.0) > AT_ONCE_MAX_MS).then_some(stamp);
        Self { at, late }
    }

    /// Whether the report had arrived by `at`, and is not of a later time.
    pub fn is_known_by(self, at: Timestamp) -> bool {
        self.at <= at && self.late.is_none_or(|arrival| arrival <= at)
    }

    /// Inserts the time into a sorted list. If the list has it, the earlier arrival counts.
    pub(super) fn insert_into(self, times: &mut Vec<Self>) {
        match times.binary_search_by_key(&self.at, |time| time.at) {
            Ok(place) => times[place].late = times[place].late.min(self.late),
            Err(place) => times.insert(place, self),
        }
    }
}

/// A run: the machine was reported in one state, until the next run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComplianceChange {
    /// The machine.
    pub machine: MachineId,
    /// The time of the first report.
    pub at: Timestamp,
    /// The arrival of the first report, as in [`ReportTime`].
    pub late: Option<Timestamp>,
    /// [`MachineState::rank`] of the state.
    pub rank: u64,
    /// The state.
    pub state: MachineState,
    /// The times of repeated reports, in order.
    pub again: Vec<ReportTime>,
    /// 0 if all repeats are kept. Otherwise only the last repeat in each span of 1, 2, 4 and so on days is
    /// kept, for 1, 2, 3 and so on.
    pub thinned: u8,
    /// The days of the repeats that are not kept.
    #[serde(default)]
    pub days: Days,
}

impl ComplianceChange {
    /// The time of the first report, with the rank of the state.
    pub fn moment(&self) -> Moment {
        Moment { at: self.at, rank: self.rank }
    }

    fn last(&self) -> Moment {
        let at = self.again.last().map_or(self.at, |time| time.at);
        Moment { at, rank: self.rank }
    }

    fn first(&self) -> ReportTime {
        ReportTime { at: self.at, late: self.late }
    }

    /// The times of all reports that are kept, in order.
    pub fn report_times(&self) -> impl DoubleEndedIterator<Item = ReportTime> + '_ {
        std::iter::once(self.first()).chain(self.again.iter().copied())
    }

    /// The times of all reports, in order. The start of a day stands for the reports of which only the day is kept.
    pub fn check_ins(&self) -> Vec<Timestamp> {
        let days = self.days.starts().filter(|start| *start > self.at);
        let mut times = Vec::from_iter(self.report_times().map(|time| time.at).chain(days));
        times.sort();
        times
    }

    /// The last of the [check-ins](Self::check_ins) that had certainly happened by `at`.
    pub fn last_report_by(&self, at: Timestamp) -> Option<Timestamp> {
        let exact = self.report_times().map(|time| time.at).rfind(|time| *time <= at)?;
        Some(self.days.last_over_by(at).map_or(exact, |start| start.max(exact)))
    }

    /// Adds a report of the same state.
    pub fn add(&mut self, time: ReportTime) {
        let first = self.first();
        if time.at == first.at {
            self.late = first.late.min(time.late);
        } else if time.at > first.at {
            time.insert_into(&mut self.again);
        } else {
            (self.at, self.late) = (time.at, time.late);
            self.again.insert(0, first);
        }
        self.thin();
    }

    /// Drops repeats until [`AGAIN_MAX`] are left. Spans begin at fixed times, and each consists of two of
    /// the next smaller ones. So the result does not depend on the order in which times were added.
    fn thin(&mut self) {
        loop {
            if let Some(doubled) = self.thinned.checked_sub(1) {
                let days = 1_u64.checked_shl(doubled.into()).unwrap_or(u64::MAX);
                let span = DAY_MS.saturating_mul(days);
                self.again.dedup_by(|later, kept| {
                    let is_same = later.at.0 / span == kept.at.0 / span;
                    if is_same {
                        self.days.insert(kept.at);
                        *kept = *later;
                    }
                    is_same
                });
            }
            if self.again.len() <= AGAIN_MAX {
                return;
            }
            self.thinned += 1;
        }
    }

    /// Splits off the reports after `moment`, as a run of its own.
    fn split_after(&mut self, moment: Moment) -> Option<Self> {
        let is_before = |time: &ReportTime| Moment { at: time.at, rank: self.rank } < moment;
        let kept = self.again.partition_point(is_before);
        let mut later = self.again.split_off(kept);
        if later.is_empty() {
            return None;
        }
        let days = self.days.split_after(moment.at);
        // The state was reported again on that day, which may be before the first repeat that is kept.
        let ReportTime { at, late } = match days.starts().next().filter(|start| *start < later[0].at) {
            Some(at) => ReportTime { at, late: later[0].late },
            None => later.remove(0),
        };
        let (machine, state) = (self.machine.clone(), self.state.clone());
        Some(Self { at, late, again: later, machine, state, days, ..*self })
    }
}

/// The runs of a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryIndex {
    /// The machine.
    pub machine: MachineId,
    /// The end of the last run that is closed or dropped.
    pub floor: Option<Moment>,
    /// The open runs, oldest first. Neighbours have different states.
    pub runs: Vec<RunEntry>,
    /// The closed runs, if there are any.
    #[serde(default)]
    pub closed: Option<ClosedRuns>,
}

/// The runs that are stored before the open ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedRuns {
    /// The end of the last dropped run.
    pub after: Option<Moment>,
    /// Their number.
    pub count: usize,
    /// The sum of [`MachineState::weight`] of their states.
    pub bytes: usize,
}

/// One run in a [`HistoryIndex`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunEntry {
    /// The first report.
    pub first: Moment,
    /// [`MachineState::weight`] of the state.
    pub bytes: u32,
}

/// The history of a machine while reports are added to it. Runs are read when they are needed.
pub struct ComplianceHistory<'a> {
    rows: &'a dyn Rows,
    index: HistoryIndex,
    /// The index as its row has it.
    stored: HistoryIndex,
    /// The runs that were read or made.
    runs: BTreeMap<Moment, ComplianceChange>,
    /// The runs whose rows are out of date.
    changed: BTreeSet<Moment>,
    /// All stored runs up to this one have been read.
    read_to: Option<Moment>,
}

/// The rows to write after all reports were added.
pub struct HistoryWrites {
    /// The index, if it changed.
    pub index: Option<HistoryIndex>,
    /// New and changed runs.
    pub changed: Vec<ComplianceChange>,
    /// Deleted runs.
    pub gone: Vec<Moment>,
}

impl<'a> ComplianceHistory<'a> {
    /// Reads the history of `machine`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails, here and in all functions below.
    pub fn read(rows: &'a dyn Rows, machine: &MachineId) -> Result<Self, StateError> {
        let none = || HistoryIndex { machine: machine.clone(), floor: None, runs: Vec::new(), closed: None };
        let index: HistoryIndex = rows.row(&machine.row_key())?.unwrap_or_else(none);
        let (runs, changed) = (BTreeMap::new(), BTreeSet::new());
        Ok(Self { rows, stored: index.clone(), index, runs, changed, read_to: None })
    }

    /// The end of the last run that is closed or dropped.
    pub fn floor(&self) -> Option<Moment> {
        self.index.floor
    }

    /// The end of the last dropped run.
    pub fn dropped(&self) -> Option<Timestamp> {
        self.index.closed.map_or(self.index.floor, |closed| closed.after).map(|end| end.at)
    }

    /// The beginning of the newest run.
    pub fn newest(&self) -> Option<Moment> {
        self.index.runs.last().map(|run| run.first)
    }

    /// Adds a report of `state`.
    pub fn add(&mut self, time: ReportTime, state: &MachineState) -> Result<(), StateError> {
        let moment = Moment { at: time.at, rank: state.rank() };
        if self.index.floor.is_some_and(|floor| moment <= floor) {
            return Ok(());
        }
        let place = self.index.runs.partition_point(|run| run.first <= moment);
        let mut rest = None;
        if let Some(before) = place.checked_sub(1).map(|before| self.index.runs[before].first) {
            if before.rank == moment.rank {
                return self.add_repeats(before, [time]);
            }
            rest = self.run(before)?.split_after(moment);
            if rest.is_some() {
                self.changed.insert(before);
            }
        }
        if rest.is_none()
            && let Some(next) = self.index.runs.get(place).map(|run| run.first)
            && next.rank == moment.rank
        {
            return self.begin_earlier(place, next, time);
        }
        let run = ComplianceChange {
            machine: self.index.machine.clone(),
            at: time.at,
            late: time.late,
            rank: moment.rank,
            state: state.clone(),
            again: Vec::new(),
            thinned: 0,
            days: Days::default(),
        };
        for run in rest.into_iter().chain([run]) {
            self.insert(place, run);
        }
        Ok(())
    }

    /// Adds all reports of a run from another history, with their times of arrival.
    pub fn add_run(&mut self, other: &ComplianceChange) -> Result<(), StateError> {
        other.report_times().try_for_each(|time| self.add(time, &other.state))?;
        let own = self.index.runs.iter().map(|run| run.first).rfind(|first| *first <= other.moment());
        if let Some(first) = own.filter(|first| first.rank == other.rank) {
            let run = self.run(first)?;
            other.days.starts().for_each(|start| run.days.insert(start));
            self.changed.insert(first);
        }
        Ok(())
    }

    /// Adds repeats to the run that begins at `first`. Their times must be in that run.
    pub fn add_repeats(
        &mut self,
        first: Moment,
        times: impl IntoIterator<Item = ReportTime>,
    ) -> Result<(), StateError> {
        let run = self.run(first)?;
        let before = run.clone();
        for time in times {
            run.add(time);
        }
        if *run != before {
            self.changed.insert(first);
        }
        Ok(())
    }

    /// Moves the beginning of a run back to an earlier report.
    fn begin_earlier(&mut self, place: usize, known: Moment, time: ReportTime) -> Result<(), StateError> {
        let mut run = self.run(known)?.clone();
        run.add(time);
        self.index.runs.remove(place);
        self.runs.remove(&known);
        self.changed.insert(known);
        self.insert(place, run);
        Ok(())
    }

    fn insert(&mut self, place: usize, run: ComplianceChange) {
        let first = run.moment();
        self.index.runs.insert(place, RunEntry { first, bytes: run.state.weight() });
        self.changed.insert(first);
        self.runs.insert(first, run);
    }

    fn run(&mut self, first: Moment) -> Result<&mut ComplianceChange, StateError> {
        match self.runs.entry(first) {
            Entry::Occupied(known) => Ok(known.into_mut()),
            Entry::Vacant(unread) => {
                let key = ComplianceChange::row_key(&self.index.machine, first);
                Ok(unread.insert(self.rows.required(&key)?))
            }
        }
    }

    /// Drops runs that are too many, or too old by the newest report at `newest`. The run that holds the
    /// oldest time in range is kept, however early it began.
    pub fn bound(&mut self, newest: Timestamp) -> Result<(), StateError> {
        let oldest = oldest_in_range(newest);
        self.close_excess(oldest)?;
        let open_bytes: usize = self.index.runs.iter().map(|run| run.bytes as usize).sum();
        while let Some(closed) = self.index.closed {
            let Some(first) = self.run_after(closed.after)? else { break };
            let run = self.run(first)?;
            let (end, bytes) = (run.last(), run.state.weight() as usize);
            let fits = closed.count + self.index.runs.len() <= CHANGES_MAX
                && closed.bytes + open_bytes <= HISTORY_MAX_BYTES;
            if fits && (first.at > oldest || self.run_after(Some(end))?.is_none_or(|next| next.at > oldest)) {
                break;
            }
            self.runs.remove(&first);
            self.changed.insert(first);
            let rest = ClosedRuns {
                after: Some(end),
                count: closed.count - 1,
                bytes: closed.bytes.saturating_sub(bytes),
            };
            self.index.closed = (rest.count > 0).then_some(rest);
        }
        Ok(())
    }

    /// Closes the open runs that are too many, or that have ended by the time `oldest`.
    fn close_excess(&mut self, oldest: Timestamp) -> Result<(), StateError> {
        let runs = &self.index.runs;
        let too_old = runs.partition_point(|run| run.first.at <= oldest).saturating_sub(1);
        let too_many = runs.len().saturating_sub(OPEN_RUNS_MAX);
        // From the newest run on. The first run that does not fit is closed with all older ones.
        let mut room = OPEN_RUNS_MAX_BYTES;
        let fitting = runs.iter().rev().take_while(|run| {
            let left = room.checked_sub(run.bytes as usize);
            room = left.unwrap_or(0);
            left.is_some()
        });
        let excess = (runs.len() - fitting.count()).max(too_many).max(too_old);
        let Some(last) = runs[..excess].last().map(|run| run.first) else { return Ok(()) };
        let end = self.run(last)?.last();
        let HistoryIndex { floor, runs, closed, .. } = &mut self.index;
        let closed = closed.get_or_insert(ClosedRuns { after: *floor, count: 0, bytes: 0 });
        closed.count += excess;
        closed.bytes += runs.drain(..excess).map(|run| run.bytes as usize).sum::<usize>();
        *floor = (*floor).max(Some(end));
        Ok(())
    }

    /// The beginning of the first run after `end`, whether it is stored or was made since the history was read.
    fn run_after(&mut self, end: Option<Moment>) -> Result<Option<Moment>, StateError> {
        loop {
            let next = self.runs.keys().copied().find(|first| Some(*first) > end);
            if self.read_to == Some(END_OF_TIME) || next.is_some_and(|next| Some(next) <= self.read_to) {
                return Ok(next);
            }
            let machine = &self.index.machine;
            let after = self.read_to.max(end).map(|after| ComplianceChange::row_key(machine, after));
            let stored = self
                .rows
                .rows::<ComplianceChange>(&ComplianceChange::prefix(machine), after.as_deref(), 1)?
                .pop();
            self.read_to = Some(stored.as_ref().map_or(END_OF_TIME, ComplianceChange::moment));
            // The row of a run that has been changed, moved or dropped is out of date.
            if let Some(run) = stored.filter(|run| !self.changed.contains(&run.moment())) {
                self.runs.insert(run.moment(), run);
            }
        }
    }

    /// The rows to write.
    pub fn into_writes(mut self) -> HistoryWrites {
        let is_stored = |first: &Moment| {
            Some(*first) <= self.stored.floor || self.stored.runs.iter().any(|run| run.first == *first)
        };
        let (mut changed, mut gone) = (Vec::new(), Vec::new());
        for first in self.changed {
            match self.runs.remove(&first) {
                Some(run) => changed.push(run),
                None if is_stored(&first) => gone.push(first),
                // The run was made and dropped since the history was read.
                None => {}
            }
        }
        HistoryWrites { index: (self.index != self.stored).then_some(self.index), changed, gone }
    }

    /// The open runs, oldest first.
    #[cfg(any(test, feature = "testing"))]
    pub fn runs(&mut self) -> Vec<ComplianceChange> {
        let firsts: Vec<Moment> = self.index.runs.iter().map(|run| run.first).collect();
        firsts.into_iter().map(|first| self.run(first).expect("it is in the index").clone()).collect()
    }
}

/// The oldest time for which the state is known, if the newest report is of `newest`.
fn oldest_in_range(newest: Timestamp) -> Timestamp {
    Timestamp(newest.0.saturating_sub(HISTORY_MAX_DAYS * DAY_MS))
}

/// The runs that decide how a machine stood at `at`: the run at that time, if there is one, and those after
/// it, two in all. The second one says whether the first is [too old](is_too_old).
pub fn around(runs: &[ComplianceChange], at: Timestamp) -> &[ComplianceChange] {
    let begin = runs.partition_point(|run| run.at <= at).saturating_sub(1);
    &runs[begin..runs.len().min(begin + AROUND_MAX)]
}

/// Whether the first of these runs counts as dropped, if the newest report is of `newest`.
pub fn is_too_old(runs: &[ComplianceChange], newest: Timestamp) -> bool {
    runs.get(1).is_some_and(|second| second.at <= oldest_in_range(newest))
}

/// The run at `at`, if there is one. `runs` are in order.
pub fn as_of(runs: &[ComplianceChange], at: Timestamp) -> Option<&ComplianceChange> {
    runs[..runs.partition_point(|run| run.at <= at)].last()
}

row!(ComplianceChange, ComplianceChange, |change| Self::row_key(&change.machine, change.moment()), of machine);

impl ComplianceChange {
    /// The row keys of all changes of `machine` begin with this, in the order of time.
    pub fn prefix(machine: &MachineId) -> Vec<u8> {
        terminated(machine.as_str())
    }

    /// The parts of a row key: the prefix of the machine, and the time of the change.
    pub fn parts(key: &[u8]) -> Option<(&[u8], Timestamp)> {
        let (rest, _rank) = key.split_last_chunk::<8>()?;
        let (prefix, at) = rest.split_last_chunk::<8>()?;
        Some((prefix, Timestamp(u64::from_be_bytes(*at))))
    }

    /// The row key of the change that was first reported at `first`.
    pub fn row_key(machine: &MachineId, first: Moment) -> Vec<u8> {
        joined(joined(Self::prefix(machine), &first.at.0.to_be_bytes()), &first.rank.to_be_bytes())
    }
}

row!(HistoryIndex, HistoryIndex, |index| index.machine.row_key(), of machine);

#[cfg(test)]
mod tests;
