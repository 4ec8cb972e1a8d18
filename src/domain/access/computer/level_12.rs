//! TODO

use super::Computer;
use super::expiry::after;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::machine_access::MachineAccess;
use crate::machines::reported::facts::USERS_MAX;
use crate::mutation::Mutation;
use crate::values::ids::Timestamp;
use crate::values::tally::DAY_MS;

/// The users of one report are a millisecond apart, to keep their order. They count as seen together.
pub(crate) const SAME_REPORT_MS: u64 = USERS_MAX as u64;

impl MachineAccess {
    /// Ends the assignments that have lapsed by the time `at`.
    pub(crate) fn end_expired_at_level_12(&mut self, lapse_days: u32, at: Timestamp) {
        let lapse_times: Vec<_> =
            self.assignments.iter().map(|assignment| self.lapse_times(assignment)).collect();
        if lapse_times.iter().all(Option::is_none) || Mutation::NeverLapse.is_active() {
            return;
        }
        let period = u64::from(lapse_days) * DAY_MS;
        for (assignment, lapse_times) in self.assignments.iter_mut().zip(lapse_times) {
            if let Some((last, next)) = lapse_times.filter(|(last, _)| last.0.saturating_add(period) < at.0) {
                assignment.end = Some((Timestamp(last.0 + period).max(next).min(at), EndCause::Lapsed));
            }
        }
    }

    /// When the user of `assignment` was last seen, and when a device first saw a later user. `None` if the assignment
    /// cannot lapse.
    fn lapse_times(&self, assignment: &Assignment) -> Option<(Timestamp, Timestamp)> {
        if assignment.end.is_some() || matches!(assignment.source, AssignedBy::Officer(_)) {
            return None;
        }
        let counts = |other: &&Assignment| matches!(other.source, AssignedBy::Device(device) if self.may_end_assignment(device, assignment));
        let reported = || self.assignments.iter().filter(counts);
        let own = reported().filter(|other| other.user == assignment.user);
        let last = own.map(|other| other.last).fold(assignment.last, Timestamp::max);
        let later = reported().filter(|other| other.last.0 > last.0.saturating_add(SAME_REPORT_MS));
        later.map(|other| (last, other.first)).min()
    }
}

impl Computer {
    /// Until when level 12 keeps a user whom an import has named before the upgrade; `None` until somebody signs in later.
    pub(super) fn kept_by_level_12(&self, own: &Assignment) -> Option<Timestamp> {
        if own.rights_from >= self.usage.observed_since {
            return Some(Timestamp(0));
        }
        let named_at = own.last.min(self.usage.observed_since);
        let is_later = |other: &&Assignment| {
            matches!(other.source, AssignedBy::Device(device) if self.is_authoritative(device))
                && other.last.0 > named_at.0.saturating_add(SAME_REPORT_MS)
        };
        let next = self.assignments.iter().filter(is_later).map(|other| other.first).min()?;
        Some(after(named_at, self.rules.lapse_days).max(next))
    }
}
