//! The expiry rules of feature level 12. The user who was seen last never expires, and neither does an officer's
//! assignment. Anybody else expires `lapse_days` after they were last seen, but not before a device has seen a later
//! user.

use strongroom_values::ids::Timestamp;
use strongroom_values::limits::USERS_MAX;
use strongroom_values::tally::DAY_MS;

use super::Computer;
use super::expiry::after;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::machine_access::MachineAccess;

/// The users of one report get timestamps a millisecond apart, to keep their order. Users within this span count as
/// seen together.
pub(crate) const SAME_REPORT_MS: u64 = USERS_MAX as u64;

impl MachineAccess {
    /// Ends the assignments that have expired by the time `at`.
    pub(crate) fn end_expired_at_level_12(&mut self, lapse_days: u32, at: Timestamp) {
        let expiry_times: Vec<_> =
            self.assignments.iter().map(|assignment| self.expiry_times(assignment)).collect();
        if expiry_times.iter().all(Option::is_none) {
            return;
        }
        let period = u64::from(lapse_days) * DAY_MS;
        for (assignment, expiry_times) in self.assignments.iter_mut().zip(expiry_times) {
            if let Some((last, next)) = expiry_times.filter(|(last, _)| last.0.saturating_add(period) < at.0)
            {
                assignment.end = Some((Timestamp(last.0 + period).max(next).min(at), EndCause::Lapsed));
            }
        }
    }

    /// When the user of `assignment` was last seen, and when a device first saw a later user. `None` if the assignment
    /// cannot expire.
    fn expiry_times(&self, assignment: &Assignment) -> Option<(Timestamp, Timestamp)> {
        if assignment.end.is_some() || matches!(assignment.source, AssignedBy::Officer(_)) {
            return None;
        }
        let counts = |other: &&Assignment| matches!(other.source, AssignedBy::Device(device) if self.may_end_assignment(device, assignment));
        let reported = || self.assignments.iter().filter(counts);
        let same_user = reported().filter(|other| other.user == assignment.user);
        let last = same_user.map(|other| other.last).fold(assignment.last, Timestamp::max);
        let later = reported().filter(|other| other.last.0 > last.0.saturating_add(SAME_REPORT_MS));
        later.map(|other| (last, other.first)).min()
    }
}

impl Computer {
    /// Until when level 12 would have kept an imported user, so that the upgrade does not shorten their access. `None`
    /// (no expiry) until somebody signs in after the user was named; 0 for an assignment made since the upgrade.
    pub(super) fn kept_by_level_12(&self, assignment: &Assignment) -> Option<Timestamp> {
        if assignment.rights_from >= self.usage.observed_since {
            return Some(Timestamp(0));
        }
        let named_at = assignment.last.min(self.usage.observed_since);
        let is_later = |other: &&Assignment| {
            matches!(other.source, AssignedBy::Device(device) if self.is_authoritative(device))
                && other.last.0 > named_at.0.saturating_add(SAME_REPORT_MS)
        };
        let next = self.assignments.iter().filter(is_later).map(|other| other.first).min()?;
        Some(after(named_at, self.rules.lapse_days).max(next))
    }
}
