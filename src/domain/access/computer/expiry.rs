//! The assignments that end without a command.
//!
//! - The main user of a device never lapses, and a visitor does. The main user has most of the last days of use.
//! - A device knows its users better than an import. An imported user whom it has seen lapses with that sign-in, and no later
//!   import changes that. One whom it has not seen lapses once others use it.
//! - The users of an installation that was replaced lapse, unless one of its drives is still there.

use std::collections::BTreeMap;

use super::Computer;
use super::primary_user::Use;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::usage::Installation;
use crate::mutation::Mutation;
use crate::policy::document::LAPSE_DAYS_DEFAULT;
use crate::values::ids::Timestamp;
use crate::values::tally::DAY_MS;

/// When and why an assignment ends, unless something happens before.
type End = (Timestamp, EndCause);

pub(crate) fn after(time: Timestamp, days: u32) -> Timestamp {
    Timestamp(time.0.saturating_add(u64::from(days) * DAY_MS))
}

impl Computer {
    /// Ends the assignments that have lapsed by the time `at`.
    pub(crate) fn end_expired(&mut self, at: Timestamp) {
        if self.is_level_12 {
            return self.released.end_expired_at_level_12(self.rules.lapse_days, at);
        }
        if self.usage.installations.is_empty() || Mutation::NeverLapse.is_active() {
            return;
        }
        let uses =
            BTreeMap::from_iter(self.usage.installations.iter().map(|own| (own.device, self.use_of(own))));
        self.end_by(at, |computer, own| match own.source {
            AssignedBy::Device(device) => computer.end_of_sign_in(own, uses.get(&device)?),
            AssignedBy::Officer(_) => computer.end_of_order(own),
            AssignedBy::Import { .. } => None,
        });
        // These depend on the others.
        self.end_by(at, |computer, own| {
            let (due, cause) = own.source.is_import().then(|| computer.end_of_import(own))??;
            Some((due.max(computer.kept_by_level_12(own)?), cause))
        });
    }

    fn end_by(&mut self, at: Timestamp, end_of: impl Fn(&Self, &Assignment) -> Option<End>) {
        let due = |own: &Assignment| end_of(self, own).filter(|(due, _)| *due <= at);
        let ends = Vec::from_iter(self.assignments.iter().map(|own| own.end.or_else(|| due(own))));
        self.released.assignments.iter_mut().zip(ends).for_each(|(own, end)| own.end = end);
    }

    fn end_of_sign_in(&self, own: &Assignment, drives: &Use) -> Option<End> {
        let device = own.source.device();
        let replaced =
            self.replaced_since(device).map(|at| (after(at, self.rules.lapse_days), EndCause::NewVolume));
        let last = match self.account_of(own) {
            Some(account) if drives.is_main(account) && !self.names_never_user(&account.names) => {
                return replaced;
            }
            Some(account) => account.last,
            None => own.last,
        };
        // A short period must not lock out a new owner, who is not the main user yet.
        let days = if last < drives.last {
            self.rules.lapse_days
        } else {
            self.rules.lapse_days.max(LAPSE_DAYS_DEFAULT)
        };
        // A main user who is overtaken had the keys until then, which matters to rules on approvals.
        Some((Timestamp(after(last, days).0.saturating_add(1)).max(drives.last), EndCause::Lapsed))
    }

    fn end_of_order(&self, own: &Assignment) -> Option<End> {
        let is_there =
            |other: &&Installation| other.device.is_some() && self.first_check_in_at(other.device) < own.last;
        let ends =
            self.usage.installations.iter().filter(is_there).map(|other| self.replaced_since(other.device));
        let last = ends.collect::<Option<Vec<_>>>()?.into_iter().max()?;
        Some((after(last, self.rules.lapse_days), EndCause::NewVolume))
    }

    fn end_of_import(&self, own: &Assignment) -> Option<End> {
        if Mutation::PreferImports.is_active() {
            return None;
        }
        let of_user = || self.assignments.iter().filter(|other| other.user == own.user);
        let is_seen = |other: &&Assignment| matches!(other.source, AssignedBy::Device(device) if self.is_authoritative(device));
        if of_user().filter(is_seen).any(|seen| seen.end.is_none()) {
            return None;
        }
        let of_device = of_user().filter(is_seen).filter_map(|seen| seen.end);
        let of_device = of_device.filter(|(_, cause)| cause.is_about_user());
        let of_import = of_user().filter(|old| old.source.is_import()).filter_map(|old| old.end);
        let of_import = of_import.filter(|(_, cause)| *cause == EndCause::Lapsed);
        if let Some((at, cause)) = of_device.chain(of_import).max_by_key(|(at, _)| *at) {
            return Some((at.max(own.rights_from), cause));
        }
        let since = self.first_assigned_at(&own.user);
        let believed = self.usage.installations.iter().filter(|other| self.is_authoritative(other.device));
        believed
            .filter_map(|other| self.overrules_import(other, since))
            .min()
            .map(|at| (at, EndCause::Lapsed))
    }

    /// When `installation` overrules an import that named a user at the time `since`. A user who is news to a computer in use
    /// has as long as a visitor.
    fn overrules_import(&self, installation: &Installation, since: Timestamp) -> Option<Timestamp> {
        let source = AssignedBy::Device(installation.device);
        let seen = || self.assignments.iter().filter(|own| own.source == source);
        let (first, last) = (seen().map(|own| own.rights_from).min()?, seen().map(|own| own.last).max()?);
        // A device whose days are not counted has no day on which it became settled.
        let settled_at = if installation.counts_days { installation.settled_at? } else { Timestamp(0) };
        if since < first && since < settled_at {
            return Some(settled_at);
        }
        // Its only user so far may be the technician who has set it up.
        let from = if installation.counts_days { since } else { since.max(first) };
        (last > since).then(|| after(from, self.rules.lapse_days).max(settled_at))
    }
}
