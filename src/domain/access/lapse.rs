//! The assignments that end without a command.
//!
//! - The main user of a device never lapses, and a visitor does. The main user has most of the last days of use.
//! - A device knows its users better than an import. An imported user whom it has seen lapses with that sign-in, and no later
//!   import changes that. One whom it has not seen lapses once others use it.
//! - The users of an installation that was replaced lapse, unless one of its drives is still there.

use std::collections::{BTreeMap, BTreeSet};

use super::assignments::{AssignedBy, Assignment, EndCause};
use super::rights::Rights;
use super::usage::{Account, Installation};
use crate::mutation::Mutation;
use crate::policy::document::LAPSE_DAYS_DEFAULT;
use crate::state::{Rows, StateError};
use crate::values::ids::{DeviceId, Timestamp};
use crate::values::tally::DAY_MS;

/// The last days of use by which the main user is found.
pub(super) const DAYS_OF_USE: usize = 10;
/// After so many days of use, a device knows better than an import. A technician's visit is shorter.
pub(super) const SETTLED_DAYS: usize = 3;

/// When and why an assignment ends, unless something happens before.
type End = (Timestamp, EndCause);

/// The use of the drives of one device.
struct Use {
    /// By person: on how many of the last days of use they have signed in, and when they last did.
    people: BTreeMap<String, (usize, Timestamp)>,
    /// The greatest of those.
    most: (usize, Timestamp),
    /// The last sign-in.
    last: Timestamp,
    /// An import or an officer has assigned somebody who has not signed in.
    has_absent_owner: bool,
}

impl Use {
    fn of(&self, account: &Account) -> (usize, Timestamp) {
        self.people.get(&person(account)).copied().unwrap_or_default()
    }

    /// Of two people with equally many days of use, the one who signed in last is the main user. While the user of an import
    /// or an officer has not signed in, others need [`SETTLED_DAYS`].
    fn is_main(&self, account: &Account) -> bool {
        self.of(account) >= self.most
            && (self.most.0 >= SETTLED_DAYS || !self.has_absent_owner)
            && !Mutation::LapseMainUser.is_active()
    }
}

/// What tells the accounts of one person on several devices from those of others.
fn person(account: &Account) -> String {
    account.sid().or(account.names.last()).map(|name| name.folded()).unwrap_or_default()
}

pub(super) fn after(time: Timestamp, days: u32) -> Timestamp {
    Timestamp(time.0.saturating_add(u64::from(days) * DAY_MS))
}

impl Installation {
    /// Reports count, and so do check-ins and escrows that repeat a stored key, as those of a Mac do.
    pub(super) fn days_of_use(&self) -> BTreeSet<u64> {
        self.accounts.iter().flat_map(|account| &account.days).copied().collect()
    }
}

impl Rights {
    /// Ends the assignments that have lapsed by the time `at`.
    pub(crate) fn end_lapsed<R: Rows>(&mut self, rows: &R, at: Timestamp) -> Result<(), StateError> {
        if self.is_by_name {
            return self.released.end_lapsed_by_name(rows, at);
        }
        if self.usage.installations.is_empty() || Mutation::NeverLapse.is_active() {
            return Ok(());
        }
        let uses =
            BTreeMap::from_iter(self.usage.installations.iter().map(|own| (own.device, self.use_of(own))));
        self.end_by(at, |rights, own| match own.source {
            AssignedBy::Device(device) => rights.end_of_sign_in(own, uses.get(&device)?),
            AssignedBy::Officer(_) => rights.end_of_order(own),
            AssignedBy::Import { .. } => None,
        });
        // These depend on the others.
        self.end_by(at, |rights, own| {
            let (due, cause) = own.source.is_import().then(|| rights.end_of_import(own))??;
            Some((due.max(rights.kept_by_level_12(own)?), cause))
        });
        Ok(())
    }

    fn end_by(&mut self, at: Timestamp, end_of: impl Fn(&Self, &Assignment) -> Option<End>) {
        let due = |own: &Assignment| end_of(self, own).filter(|(due, _)| *due <= at);
        let ends = Vec::from_iter(self.assignments.iter().map(|own| own.end.or_else(|| due(own))));
        self.released.assignments.iter_mut().zip(ends).for_each(|(own, end)| own.end = end);
    }

    fn end_of_sign_in(&self, own: &Assignment, drives: &Use) -> Option<End> {
        let device = own.source.device();
        let replaced = self.gone_since(device).map(|at| (after(at, self.lapse_days), EndCause::NewVolume));
        let last = match self.account_of(own) {
            Some(account) if drives.is_main(account) && !self.names_never_user(&account.names) => {
                return replaced;
            }
            Some(account) => account.last,
            None => own.last,
        };
        // A short period must not lock out a new owner, who is not the main user yet.
        let days = if last < drives.last { self.lapse_days } else { self.lapse_days.max(LAPSE_DAYS_DEFAULT) };
        // A main user who is overtaken had the keys until then, which matters to rules on approvals.
        Some((Timestamp(after(last, days).0.saturating_add(1)).max(drives.last), EndCause::Lapsed))
    }

    fn end_of_order(&self, own: &Assignment) -> Option<End> {
        let is_there =
            |other: &&Installation| other.device.is_some() && self.came_at(other.device) < own.last;
        let ends =
            self.usage.installations.iter().filter(is_there).map(|other| self.gone_since(other.device));
        let last = ends.collect::<Option<Vec<_>>>()?.into_iter().max()?;
        Some((after(last, self.lapse_days), EndCause::NewVolume))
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
        let since = self.known_since(&own.user);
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
        (last > since).then(|| after(from, self.lapse_days).max(settled_at))
    }

    /// Whether `own` is of a main user of its device.
    pub(super) fn is_main_user(&self, own: &Assignment) -> bool {
        self.account_of(own).is_some_and(|account| self.main_users(own.source.device()).contains(&account))
    }

    /// There are several if they were always reported together.
    pub(super) fn main_users(&self, device: Option<DeviceId>) -> Vec<&Account> {
        let Some(installation) = self.usage.of(device) else { return Vec::new() };
        let drives = self.use_of(installation);
        installation.accounts.iter().filter(|account| drives.is_main(account)).collect()
    }

    fn use_of(&self, installation: &Installation) -> Use {
        let sharers = self.sharing_drives_of(installation);
        let all =
            || sharers.iter().flat_map(|own| &own.accounts).filter(|own| !self.names_never_user(&own.names));
        let days = BTreeSet::from_iter(all().flat_map(|account| &account.days).copied());
        let first_day = days.iter().rev().take(DAYS_OF_USE).next_back().copied().unwrap_or_default();
        let mut people: BTreeMap<String, (BTreeSet<u64>, Timestamp)> = BTreeMap::new();
        for account in all() {
            let (days, last) = people.entry(person(account)).or_default();
            days.extend(account.days.iter().filter(|day| **day >= first_day));
            *last = account.last.max(*last);
        }
        let people =
            BTreeMap::from_iter(people.into_iter().map(|(who, (days, last))| (who, (days.len(), last))));
        let last = all().map(|account| account.last).max().unwrap_or_default();
        let has_signed_in = |own: &Assignment| {
            let mut believed =
                self.usage.installations.iter().filter(|other| self.is_authoritative(other.device));
            believed.any(|other| other.account_of(&own.user).is_some())
        };
        // Whoever is named after the last sign-in says nothing against the user so far.
        let is_absent_owner = |own: &Assignment| {
            (own.source.is_import() || own.source.is_officer())
                && own.rights_from <= last
                && !self.names_never_user(std::slice::from_ref(&own.user))
                && !has_signed_in(own)
                && installation.began_at.is_none_or(|began| began <= self.known_since(&own.user))
                && self.second_computers().next().is_none()
        };
        // Whoever has lapsed must not displace the main user later, when a visit has pushed one of her days out.
        let has_lapsed = |installation: &Installation, account: &Account| {
            let source = AssignedBy::Device(installation.device);
            let last = self
                .assignments
                .iter()
                .rfind(|own| own.source == source && account.names.last() == Some(&own.user));
            last.is_some_and(|own| matches!(own.end, Some((_, EndCause::Lapsed))))
        };
        let accounts = sharers.iter().flat_map(|own| own.accounts.iter().map(move |account| (*own, account)));
        let scores = accounts.filter_map(|(own, account)| {
            people.get(&person(account)).filter(|(days, _)| *days == 0 || !has_lapsed(own, account))
        });
        let most = scores.max().copied().unwrap_or_default();
        let has_absent_owner = most.0 < SETTLED_DAYS
            && installation.counts_days
            && self.is_authoritative(installation.device)
            && self.current().any(is_absent_owner);
        Use { people, most, last, has_absent_owner }
    }
}
