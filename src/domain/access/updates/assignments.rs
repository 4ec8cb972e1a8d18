//! TODO

use crate::access::computer::Computer;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::machine_access::MachineAccess;
use crate::access::records::usage::{Installation, PEOPLE_MAX};
use crate::order::Order as _;
use crate::values::ids::{DeviceId, Timestamp, UserName};
use crate::values::tally::DAY_MS;

/// Most accounts of all devices of a machine: those of a shared PC, and of its next installation.
const ACCOUNTS_MAX: usize = 2 * PEOPLE_MAX;
/// Most ended assignments. They keep an import from bringing a user back.
const ENDED_MAX: usize = PEOPLE_MAX;
/// Most current assignments that belong to no account: those of imports and officers, and under former names.
const WITHOUT_ACCOUNT_MAX: usize = 128;

impl MachineAccess {
    /// Ends the assignments that `ends` selects, and returns their users.
    pub(crate) fn end(
        &mut self,
        at: Timestamp,
        cause: EndCause,
        ends: impl Fn(&Assignment) -> bool,
    ) -> Vec<UserName> {
        let mut users = Vec::new();
        for assignment in self.assignments.iter_mut().filter(|own| own.end.is_none() && ends(own)) {
            assignment.end = Some((at, cause));
            if !users.contains(&assignment.user) {
                users.push(assignment.user.clone());
            }
        }
        users
    }
}

impl Computer {
    /// As [`end`](super::MachineAccess::end), and also ends the other names under which a device has reported the same
    /// account. Otherwise a removed user would keep the keys under a UPN or SID that is not linked yet. This links no names:
    /// it only takes rights away, so a device gains nothing by it.
    pub(crate) fn end_with_other_names(
        &mut self,
        at: Timestamp,
        cause: EndCause,
        ends: impl Fn(&Assignment) -> bool,
    ) {
        if self.is_level_12 {
            return self.released.end_with_names_of_report(at, cause, ends);
        }
        let others = self.other_names_where(|own| own.end.is_none() && ends(own));
        self.end(at, cause, |own| ends(own) || others.contains(own));
    }

    /// The assignments of each account that has one of the selected assignments.
    pub(super) fn other_names_where(&self, is_selected: impl Fn(&Assignment) -> bool) -> Vec<Assignment> {
        let mut others = Vec::new();
        for own in self.assignments.iter().filter(|own| is_selected(own)) {
            let names = self.account_of(own).map_or(&[][..], |account| &account.names);
            let is_beside = |other: &&Assignment| other.source == own.source && names.contains(&other.user);
            others.extend(self.assignments.iter().filter(is_beside).cloned());
        }
        others
    }

    /// Drops the accounts and assignments beyond the bounds. Those of past installations go first, and then those of
    /// devices that are not believed.
    pub(crate) fn bound_assignments(&mut self) {
        if self.is_level_12 {
            return self.released.bound_by_name();
        }
        while let Some(device) = self.crowded_device() {
            let main = self.main_users(device).into_iter().cloned().collect::<Vec<_>>();
            let accounts = &mut self.usage.entry(device).accounts;
            let least = accounts.iter().enumerate().min_by_key(|(_, own)| (main.contains(own), own.last));
            let gone = accounts.remove(least.map_or(0, |(place, _)| place));
            self.released.assignments.retain(|own| {
                own.end.is_some()
                    || own.source != AssignedBy::Device(device)
                    || !gone.names.contains(&own.user)
            });
        }
        self.bound_where(ENDED_MAX, |_, own| own.end.is_some());
        self.bound_where(WITHOUT_ACCOUNT_MAX, |rights, own| {
            own.end.is_none() && rights.account_of(own).is_none()
        });
        let Self { released, usage, .. } = self;
        usage.orders.retain(|order| {
            released.assignments.iter().any(|own| {
                own.user == order.user && own.source.is_officer() && own.ended_by_officer().is_none()
            })
        });
    }

    /// A device that must give up an account.
    fn crowded_device(&self) -> Option<Option<DeviceId>> {
        let all = || self.usage.installations.iter();
        let full = all().find(|own| own.accounts.len() > PEOPLE_MAX);
        let is_crowded = all().map(|own| own.accounts.len()).sum::<usize>() > ACCOUNTS_MAX;
        let largest = all().filter(|own| is_crowded && own.accounts.len() > 1);
        let last_use =
            |own: &Installation| own.accounts.iter().map(|account| account.last).max().unwrap_or_default();
        let newest = all().map(last_use).max().unwrap_or_default();
        let largest = largest.max_by_key(|own| {
            let has_lapsed = last_use(own).0.saturating_add(u64::from(self.lapse_days) * DAY_MS) < newest.0;
            let is_past = has_lapsed || self.replacement_of(own.device).is_some();
            (is_past, !self.is_authoritative(own.device), own.accounts.len())
        });
        full.or(largest).map(|own| own.device)
    }

    /// Drops the least important of the selected assignments, until at most `max` are left.
    fn bound_where(&mut self, max: usize, is_selected: impl Fn(&Self, &Assignment) -> bool) {
        if self.assignments.len() <= max {
            return;
        }
        let mut selected =
            Vec::from_iter(self.assignments.iter().enumerate().filter(|(_, own)| is_selected(self, own)));
        selected.order_by_key(|(_, own)| {
            let is_of_officer = own.source.is_officer() || own.ended_by_officer().is_some();
            // The next run of the import would bring its user back.
            let is_repeated = own.source.is_import() && own.is_still_named;
            (is_of_officer, is_repeated, self.is_authoritative(own.source.device()), own.last)
        });
        selected.truncate(selected.len().saturating_sub(max));
        let mut places = Vec::from_iter(selected.into_iter().map(|(place, _)| place));
        places.sort_unstable();
        for place in places.into_iter().rev() {
            self.released.assignments.remove(place);
        }
    }
}
