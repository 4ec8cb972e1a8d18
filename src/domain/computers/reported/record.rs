//! The newest report of a machine, and the choice between two reports.
//!
//! The newest report counts, by the device's own clock: only the device knows in which order it looked at its
//! volumes. A clock that runs ahead would win for ever, so a time in the future counts as the time of
//! arrival. Between two reports of the same time the contents decide, so that the order of arrival does not
//! matter.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{MachineId, Timestamp};
use strongroom_values::inventory::Description;

use super::{ComplianceHistory, LastReport, MachineReport, Moment, ReportTime};
use crate::computers::lookup;
use crate::state::{Rows, StateError};

/// How far a device's clock may be ahead of the cluster's, in milliseconds, before its time is not believed.
pub const CLOCK_AHEAD_MAX_MS: u64 = 10 * 60 * 1_000;

/// The newest report of a machine. The row of its computer has the times of when it was written. Later times are in
/// [`LastReport`], and [`crate::computers::compliance`] combines the two.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComplianceRecord {
    /// The report, with the time of the device's own clock.
    pub report: MachineReport,
    /// The effective time: the device's own, or that of arrival if the device's is in the future.
    pub at: Timestamp,
    /// Since when the machine has been in this state.
    pub since: Timestamp,
}

/// The result of an upload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Merged {
    /// The report is the newest of its machine.
    Newest {
        /// The machine is in another state than before.
        state_changed: bool,
        /// The device's clock is ahead, and its time was not believed.
        clock_ahead: bool,
    },
    /// The same report was uploaded before.
    Repeated,
    /// A newer report is known. This one was added to the history at most.
    Superseded,
    /// The confirmed report is not the stored one: the whole report is needed.
    Changed,
}

/// The effective time of a report at the device's time `device`, in a command that was stamped `stamp` by the
/// node that took it. The time of the log does not count, because it depends on other commands.
pub fn credible_time(device: Timestamp, stamp: Timestamp) -> Timestamp {
    if device.0 > stamp.0.saturating_add(CLOCK_AHEAD_MAX_MS) { stamp } else { device }
}

impl ComplianceRecord {
    /// The stored report of a computer that has a [`LastReport`].
    pub(crate) fn required(rows: &dyn Rows, id: &MachineId) -> Result<Self, StateError> {
        let report = lookup::required(rows, id)?.report.clone();
        report.ok_or_else(|| StateError(format!("the last report of {id} is missing").into()))
    }

    /// Whether the device's clock was ahead.
    pub fn clock_ahead(&self) -> bool {
        self.report.at > self.at
    }

    /// The record with the later times of `last`.
    #[must_use]
    pub fn with_times_of(mut self, last: Option<&LastReport>) -> Self {
        if let Some(last) = last {
            (self.report.at, self.at, self.since) = (last.device, last.at, last.run.at);
        }
        self
    }
}

impl From<&MachineReport> for Description {
    fn from(report: &MachineReport) -> Self {
        let MachineReport { domain, name, make, model, machine_type, os, .. } = report;
        let [domain, name, make, model, os] = [domain, name, make, model, os].map(String::clone);
        Self { domain, name, make, model, machine_type: *machine_type, os }
    }
}

/// Merges reports with the stored ones of their machine. Rows are read only when a report needs them.
pub struct ReportMerger<'a> {
    rows: &'a dyn Rows,
    machine: &'a MachineId,
    /// The times of the newest report.
    pub last: Option<LastReport>,
    /// The newest report, if it was read or replaced.
    pub record: Option<ComplianceRecord>,
    /// The newest report was replaced.
    pub is_replaced: bool,
    /// The name in the stored report; empty if there was none.
    pub name_before: String,
    /// Whether the stored report was from Strongroom's agent, if it was read.
    pub was_own_agent: Option<bool>,
    /// The history, if it was read.
    pub history: Option<ComplianceHistory<'a>>,
}

impl<'a> ReportMerger<'a> {
    /// Begins with the stored rows of `machine`, whose last report is `last`.
    pub fn new(rows: &'a dyn Rows, machine: &'a MachineId, last: Option<LastReport>) -> Self {
        Self {
            rows,
            machine,
            last,
            record: None,
            is_replaced: false,
            name_before: String::new(),
            was_own_agent: None,
            history: None,
        }
    }

    /// Merges a report from a command stamped `stamp`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn add(&mut self, report: MachineReport, stamp: Timestamp) -> Result<Merged, StateError> {
        let digest = report.digest();
        if let Some(last) = &mut self.last {
            match last.confirm(report.at, stamp, &digest) {
                Merged::Changed => {}
                merged => return Ok(merged),
            }
        }
        let state = report.state();
        let history = match &mut self.history {
            Some(history) => history,
            unread => unread.insert(ComplianceHistory::read(self.rows, self.machine)?),
        };
        let Some(last) = &mut self.last else {
            let at = credible_time(report.at, stamp);
            history.add(ReportTime::new(at, stamp), &state)?;
            let run = history.newest().unwrap_or(Moment { at, rank: state.rank() });
            self.last = Some(LastReport::first(&report, digest, at, run));
            let clock_ahead = report.at > at;
            (self.record, self.is_replaced) = (Some(ComplianceRecord { report, at, since: at }), true);
            return Ok(Merged::Newest { state_changed: true, clock_ahead });
        };
        let record = match &mut self.record {
            Some(record) => record,
            unread => {
                let record = ComplianceRecord::required(self.rows, self.machine)?;
                record.report.name.clone_into(&mut self.name_before);
                self.was_own_agent = Some(record.report.is_from_own_agent());
                unread.insert(record)
            }
        };
        // The waiting confirmations come first: the new report may end their run.
        if !last.again.is_empty() {
            history.add_repeats(last.run, std::mem::take(&mut last.again))?;
        }
        // An older report by a clock that is ahead has no time that can be known.
        let Some(at) = last.effective_time(report.at, stamp) else { return Ok(Merged::Superseded) };
        history.add(ReportTime::new(at, stamp), &state)?;
        last.note_ahead(report.at, at);
        let (new, old) =
            ((at, state.rank(), digest, report.at), (last.at, last.run.rank, last.digest, last.device));
        let merged = match new.cmp(&old) {
            Ordering::Less => Merged::Superseded,
            Ordering::Equal => Merged::Repeated,
            Ordering::Greater => {
                (last.at, last.digest, last.device) = (at, digest, report.at);
                let clock_ahead = report.at > at;
                *record = ComplianceRecord { report, at, since: at };
                self.is_replaced = true;
                Merged::Newest { state_changed: new.1 != old.1, clock_ahead }
            }
        };
        history.bound(last.at)?;
        last.run = history.newest().unwrap_or(last.run);
        last.dropped = history.dropped();
        record.since = last.run.at;
        Ok(merged)
    }
}
