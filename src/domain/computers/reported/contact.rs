//! The last contact with a machine, and the times at which its device confirmed its last report. This small
//! row is all that is written when a device reports nothing new.
//!
//! Confirmations are part of the history. Their times wait here, and several are added to the newest run at
//! once, so that its state is not read and written each time.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{MachineId, Timestamp};
use strongroom_values::tally::DAY_MS;

use super::days::Days;
use super::history::HISTORY_MAX_DAYS;
use super::record::credible_time;
use super::{ComplianceChange, MachineReport, Merged, Moment, ReportTime};
use crate::state::rows::row;

/// Most confirmations that wait.
pub const CONFIRMATIONS_MAX: usize = 8;
/// How long an older report by a clock that is ahead is recognised as older, in milliseconds. Nobody retries
/// for longer than a day, and a clock that was once far ahead must not silence its device.
pub const AHEAD_MAX_MS: u64 = 24 * 60 * 60 * 1_000;
/// A request that says nothing new is recorded as a contact if the last one is this old, in milliseconds.
const CONTACT_EVERY_MS: u64 = 12 * 60 * 60 * 1_000;

/// Whether a repeated check-in or confirmation of a key is worth a log entry, as a contact after the `last` one.
pub fn is_contact_due(last: Option<Timestamp>, now: Timestamp) -> bool {
    last.is_none_or(|at| now.0.saturating_sub(at.0) >= CONTACT_EVERY_MS)
}

/// The last contact with a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastContact {
    /// The machine.
    pub machine: MachineId,
    /// The time of the last report, escrow or other request.
    pub at: Timestamp,
    /// The last report, if there is one.
    pub said: Option<LastReport>,
    /// The time of the first contact; `None` if that was before release 0.5.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_at: Option<Timestamp>,
    /// The earlier days with a contact that the history of reports does not show, such as the check-ins of a Mac.
    #[serde(default, skip_serializing_if = "Days::is_empty")]
    pub unreported_days: Days,
}

impl LastContact {
    /// The row after a contact at the time `at`, which follows the one `before`.
    pub(crate) fn after(
        before: Option<Self>,
        machine: MachineId,
        at: Timestamp,
        said: Option<LastReport>,
    ) -> Self {
        match before {
            Some(before) => Self { at, said, ..before.followed_at(at) },
            None => Self { machine, at, said, first_at: Some(at), unreported_days: Days::default() },
        }
    }

    /// The contacts of two records of one computer.
    pub(crate) fn joined(self, other: Self) -> Self {
        let at = self.at.max(other.at);
        let (mut own, other) = (self.followed_at(at), other.followed_at(at));
        other.unreported_days.starts().for_each(|day| own.unreported_days.insert(day));
        Self { at, first_at: own.first_at.min(other.first_at), ..own }
    }

    /// The last of the contacts without a report that had certainly happened by `at`.
    pub(super) fn last_by(&self, at: Timestamp) -> Option<Timestamp> {
        Some(self.at).filter(|last| *last <= at).or_else(|| self.unreported_days.last_over_by(at))
    }

    /// The times at which [`Self::last_by`] may change, in order.
    pub(crate) fn times(&self) -> impl Iterator<Item = Timestamp> {
        self.unreported_days.starts().chain([self.at])
    }

    /// Keeps the day of this contact, unless its report or the `next` contact is of that day.
    fn followed_at(mut self, next: Timestamp) -> Self {
        let is_that_day = |at: Timestamp| at.0 / DAY_MS == self.at.0 / DAY_MS;
        if !is_that_day(next) && !self.said.as_ref().is_some_and(|said| is_that_day(said.at)) {
            self.unreported_days.insert(self.at);
            self.unreported_days.keep_from(Timestamp(next.0.saturating_sub(HISTORY_MAX_DAYS * DAY_MS)));
        }
        self
    }
}

/// The last report of a machine, without its contents.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastReport {
    /// [`MachineReport::digest`] of the report.
    pub digest: [u8; 32],
    /// The last time at which the device sent or confirmed it, by the device's clock.
    pub device: Timestamp,
    /// The same as an effective time: the device's own, or that of arrival if the device's is in the future.
    pub at: Timestamp,
    /// The newest run of the machine's history, which has the state.
    pub run: Moment,
    /// The times of confirmations that are not in that run yet, in order.
    pub again: Vec<ReportTime>,
    /// The last report by a clock that was ahead.
    pub ahead: Option<Ahead>,
    /// History up to here was dropped.
    pub dropped: Option<Timestamp>,
}

/// The times of a report by a clock that was ahead.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ahead {
    /// The time by the device's clock.
    pub device: Timestamp,
    /// The effective time.
    pub at: Timestamp,
}

impl LastReport {
    /// The row for `report`, the first one of its machine.
    pub(super) fn first(report: &MachineReport, digest: [u8; 32], at: Timestamp, run: Moment) -> Self {
        let mut first =
            Self { digest, device: report.at, at, run, again: Vec::new(), ahead: None, dropped: None };
        first.note_ahead(report.at, at);
        first
    }

    /// Adds the waiting confirmations to the last of `changes`, if that is their run.
    pub fn add_repeats_to(&self, changes: &mut [ComplianceChange]) {
        if let Some(run) = changes.last_mut().filter(|run| run.moment() == self.run) {
            self.again.iter().for_each(|time| run.add(*time));
        }
    }

    /// The effective time of a report in a command stamped `stamp`. `device` is its time by the device's
    /// clock.
    ///
    /// Reports by a clock that is ahead keep the order of that clock. Otherwise an older report that is sent
    /// again would count as newer than those that came since. `None` for such a report: its time cannot be
    /// known.
    pub(super) fn effective_time(&self, device: Timestamp, stamp: Timestamp) -> Option<Timestamp> {
        let at = credible_time(device, stamp);
        let ahead =
            self.ahead.filter(|ahead| at < device && stamp.0 <= ahead.at.0.saturating_add(AHEAD_MAX_MS));
        match ahead {
            None => Some(at),
            Some(ahead) if device > ahead.device => Some(at.max(Timestamp(ahead.at.0.saturating_add(1)))),
            Some(ahead) if device == ahead.device => Some(ahead.at),
            Some(ahead) => Some(at).filter(|at| *at < ahead.at),
        }
    }

    /// Remembers the times of a report if its clock is ahead.
    pub(super) fn note_ahead(&mut self, device: Timestamp, at: Timestamp) {
        if device > at && self.ahead.is_none_or(|ahead| at > ahead.at) {
            self.ahead = Some(Ahead { device, at });
        }
    }

    /// Adds a confirmation of the report with this `digest`, at the device's time `device`.
    pub fn confirm(&mut self, device: Timestamp, stamp: Timestamp, digest: &[u8; 32]) -> Merged {
        if self.digest != *digest {
            return Merged::Changed;
        }
        let Some(at) = self.effective_time(device, stamp) else { return Merged::Repeated };
        if at < self.run.at {
            // The confirmation belongs to an earlier run, which takes the whole report.
            return Merged::Changed;
        }
        ReportTime::new(at, stamp).insert_into(&mut self.again);
        self.note_ahead(device, at);
        if (at, device) <= (self.at, self.device) {
            return Merged::Repeated;
        }
        (self.at, self.device) = (at, device);
        Merged::Newest { state_changed: false, clock_ahead: device > at }
    }
}

row!(LastContact, LastContact, |contact| contact.machine.row_key(), of machine);
