//! Works out which assignments have expired. No command is needed: this happens whenever a computer is loaded.
//!
//! - The primary user of a device does not expire. Anybody else expires `lapse_days` after their last sign-in.
//! - Sign-ins count for more than an import. An imported user who has signed in expires together with that sign-in, and
//!   no later import changes that. One who has not signed in expires once others use the computer.
//! - The users of a replaced installation expire, unless one of its drives is still in the computer.

use std::collections::BTreeMap;

use strongroom_values::ids::Timestamp;
use strongroom_values::limits::USERS_MAX;
use strongroom_values::tally::DAY_MS;

use super::Computer;
use super::primary_user::DriveUse;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::usage::Installation;
use crate::policy::document::LAPSE_DAYS_DEFAULT;

/// The users of one report get timestamps a millisecond apart, to keep their order. Users within this span count as
/// seen together.
pub const SAME_REPORT_MS: u64 = USERS_MAX as u64;

/// When and why an assignment will end, unless something changes before then.
type End = (Timestamp, EndCause);

pub(crate) fn after(time: Timestamp, days: u32) -> Timestamp {
    Timestamp(time.0.saturating_add(u64::from(days) * DAY_MS))
}

impl Computer {
    /// Ends the assignments that have expired by the time `at`.
    pub(crate) fn end_expired(&mut self, at: Timestamp) {
        if self.usage.installations.is_empty() {
            return;
        }
        // Finding the primary users takes longer than the rest, and is needed only if a sign-in is old enough to expire.
        let mut uses = BTreeMap::new();
        if self.current().any(|assignment| self.may_have_expired(assignment, at)) {
            let installations = self.usage.installations.iter();
            uses.extend(installations.map(|installation| (installation.device, self.use_of(installation))));
        }
        self.end_due(at, |computer, assignment| match assignment.source {
            AssignedBy::Device(device) => computer.end_of_sign_in(assignment, uses.get(&device)?),
            AssignedBy::Officer(_) => computer.end_of_officer_assignment(assignment),
            AssignedBy::Import { .. } => None,
        });
        // Imported assignments come second, because they depend on which sign-ins have just expired.
        self.end_due(at, |computer, assignment| {
            let (due, cause) =
                assignment.source.is_import().then(|| computer.end_of_import(assignment))??;
            Some((due.max(computer.earliest_end_of_import(assignment)?), cause))
        });
    }

    /// Ends each current assignment for which `end_of` gives a time up to `at`.
    fn end_due(&mut self, at: Timestamp, end_of: impl Fn(&Self, &Assignment) -> Option<End>) {
        let due = |assignment: &Assignment| end_of(self, assignment).filter(|(due, _)| *due <= at);
        let ends = Vec::from_iter(
            self.assignments.iter().map(|assignment| assignment.end.or_else(|| due(assignment))),
        );
        self.row.assignments.iter_mut().zip(ends).for_each(|(assignment, end)| assignment.end = end);
    }

    /// `false` unless `assignment` is from a sign-in whose [end](Self::end_of_sign_in) can be at or before `at`.
    fn may_have_expired(&self, assignment: &Assignment, at: Timestamp) -> bool {
        let AssignedBy::Device(device) = assignment.source else { return false };
        let last = self.account_of(assignment).map_or(assignment.last, |account| account.last);
        after(last, self.rules.lapse_days) <= at || self.replaced_since(device).is_some()
    }

    fn end_of_sign_in(&self, assignment: &Assignment, drives: &DriveUse) -> Option<End> {
        let device = assignment.source.device();
        let replaced =
            self.replaced_since(device).map(|at| (after(at, self.rules.lapse_days), EndCause::NewVolume));
        let last = match self.account_of(assignment) {
            Some(account) if drives.is_primary(account) && !self.has_excluded_name(&account.names) => {
                return replaced;
            }
            Some(account) => account.last,
            None => assignment.last,
        };
        // The most recent user gets at least the default period. A shorter one could lock out a new owner who is not
        // the primary user yet.
        let days = if last < drives.last {
            self.rules.lapse_days
        } else {
            self.rules.lapse_days.max(LAPSE_DAYS_DEFAULT)
        };
        // The end is never before the last sign-in by anybody: a primary user who is overtaken had the keys until then,
        // which matters to approval rules.
        Some((Timestamp(after(last, days).0.saturating_add(1)).max(drives.last), EndCause::Lapsed))
    }

    /// An officer's assignment expires `lapse_days` after all installations that existed at its time are replaced.
    fn end_of_officer_assignment(&self, assignment: &Assignment) -> Option<End> {
        let existed_then = |other: &&Installation| {
            other.device.is_some() && self.first_check_in_at(other.device) < assignment.last
        };
        let ends = self
            .usage
            .installations
            .iter()
            .filter(existed_then)
            .map(|other| self.replaced_since(other.device));
        let last = ends.collect::<Option<Vec<_>>>()?.into_iter().max()?;
        Some((after(last, self.rules.lapse_days), EndCause::NewVolume))
    }

    /// Nothing is known of who used the computer before it was [observed](crate::access::records::usage::Usage::observed_since). So a user who was
    /// imported by then stays until somebody else signs in (`None`), and for at least `lapse_days`.
    fn earliest_end_of_import(&self, assignment: &Assignment) -> Option<Timestamp> {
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

    fn end_of_import(&self, assignment: &Assignment) -> Option<End> {
        let of_user = || self.assignments.iter().filter(|other| other.user == assignment.user);
        let is_sign_in = |other: &&Assignment| matches!(other.source, AssignedBy::Device(device) if self.is_authoritative(device));
        if of_user().filter(is_sign_in).any(|sign_in| sign_in.end.is_none()) {
            return None;
        }
        // This assignment ends too if the user's sign-in or an earlier import shows that they have lost the computer.
        let of_device = of_user().filter(is_sign_in).filter_map(|sign_in| sign_in.end);
        let of_device = of_device.filter(|(_, cause)| cause.is_about_user());
        let of_import = of_user().filter(|old| old.source.is_import()).filter_map(|old| old.end);
        let of_import = of_import.filter(|(_, cause)| *cause == EndCause::Lapsed);
        if let Some((at, cause)) = of_device.chain(of_import).max_by_key(|(at, _)| *at) {
            return Some((at.max(assignment.rights_from), cause));
        }
        let since = self.first_assigned_at(&assignment.user);
        let authoritative =
            self.usage.installations.iter().filter(|other| self.is_authoritative(other.device));
        authoritative
            .filter_map(|other| self.overrules_import(other, since))
            .min()
            .map(|at| (at, EndCause::Lapsed))
    }

    /// When the sign-ins on `installation` overrule an import that first named a user at `since`, if that user does not
    /// sign in. This is as soon as the installation is *settled* (used on enough days). But if the computer was already
    /// in use at the import, the user has `lapse_days` to sign in.
    fn overrules_import(&self, installation: &Installation, since: Timestamp) -> Option<Timestamp> {
        let source = AssignedBy::Device(installation.device);
        let sign_ins = || self.assignments.iter().filter(|assignment| assignment.source == source);
        let (first, last) = (
            sign_ins().map(|assignment| assignment.rights_from).min()?,
            sign_ins().map(|assignment| assignment.last).max()?,
        );
        // A device that does not report its users day by day counts as settled from the start.
        let settled_at = if installation.counts_days { installation.settled_at? } else { Timestamp(0) };
        if since < first && since < settled_at {
            return Some(settled_at);
        }
        // The only user that such a device has reported may be the technician who set it up, so the period starts no
        // earlier than that sign-in.
        let from = if installation.counts_days { since } else { since.max(first) };
        (last > since).then(|| after(from, self.rules.lapse_days).max(settled_at))
    }
}
