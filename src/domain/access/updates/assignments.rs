//! Ends a computer's assignments, and limits how many assignments and accounts the computer stores.

use strongroom_values::ids::{DeviceId, Timestamp, UserName};
use strongroom_values::order::Order as _;
use strongroom_values::tally::DAY_MS;

use crate::access::computer::Computer;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::machine_access::MachineAccess;
use crate::access::records::usage::{Installation, PEOPLE_MAX};

/// Most accounts on all devices of a computer: enough for a shared PC and its next installation.
const ACCOUNTS_MAX: usize = 2 * PEOPLE_MAX;
/// Most ended assignments. They are stored so that an import cannot bring their users back.
const ENDED_MAX: usize = PEOPLE_MAX;
/// Most current assignments without an account: those from imports and officers, and those under former names.
const WITHOUT_ACCOUNT_MAX: usize = 128;

impl MachineAccess {
    /// Ends the current assignments that `should_end` selects, and returns their users.
    pub fn end(
        &mut self,
        at: Timestamp,
        cause: EndCause,
        should_end: impl Fn(&Assignment) -> bool,
    ) -> Vec<UserName> {
        let mut users = Vec::new();
        for assignment in self.assignments.iter_mut().filter(|old| old.end.is_none() && should_end(old)) {
            assignment.end = Some((at, cause));
            if !users.contains(&assignment.user) {
                users.push(assignment.user.clone());
            }
        }
        users
    }
}

impl Computer {
    /// Like [`MachineAccess::end`], but also ends the assignments under the other names that a device has reported for
    /// the same account. Otherwise a removed user would keep the keys under a UPN or SID that is not linked yet. This
    /// does not link the names. It only takes access away, so a device gains nothing by reporting false ones.
    pub(crate) fn end_with_other_names(
        &mut self,
        at: Timestamp,
        cause: EndCause,
        should_end: impl Fn(&Assignment) -> bool,
    ) {
        let others = self.assignments_of_same_accounts(|old| old.end.is_none() && should_end(old));
        self.end(at, cause, |old| should_end(old) || others.contains(old));
    }

    /// All assignments of the accounts that the selected assignments belong to: one for each name of an account.
    pub(super) fn assignments_of_same_accounts(
        &self,
        is_selected: impl Fn(&Assignment) -> bool,
    ) -> Vec<Assignment> {
        let mut others = Vec::new();
        for selected in self.assignments.iter().filter(|selected| is_selected(selected)) {
            let names = self.account_of(selected).map_or(&[][..], |account| &account.names);
            let is_same_account =
                |other: &&Assignment| other.source == selected.source && names.contains(&other.user);
            others.extend(self.assignments.iter().filter(is_same_account).cloned());
        }
        others
    }

    /// Drops the accounts and assignments that exceed the limits.
    pub(crate) fn bound_assignments(&mut self) {
        while let Some(device) = self.device_to_trim() {
            let primary = self.primary_users(device).into_iter().cloned().collect::<Vec<_>>();
            let accounts = &mut self.usage.entry(device).accounts;
            let least_needed = accounts
                .iter()
                .enumerate()
                .min_by_key(|(_, account)| (primary.contains(account), account.last));
            let dropped = accounts.remove(least_needed.map_or(0, |(place, _)| place));
            self.row.assignments.retain(|assignment| {
                assignment.end.is_some()
                    || assignment.source != AssignedBy::Device(device)
                    || !dropped.names.contains(&assignment.user)
            });
        }
        self.bound_where(ENDED_MAX, |_, assignment| assignment.end.is_some());
        self.bound_where(WITHOUT_ACCOUNT_MAX, |computer, assignment| {
            assignment.end.is_none() && computer.account_of(assignment).is_none()
        });
        let Self { row, usage, .. } = self;
        usage.orders.retain(|order| {
            row.assignments.iter().any(|assignment| {
                assignment.user == order.user
                    && assignment.source.is_officer()
                    && assignment.ended_by_officer().is_none()
            })
        });
    }

    /// The device that must drop an account, if a limit is exceeded. For the limit on all devices together, past
    /// installations are trimmed first, and then devices that are not authoritative.
    fn device_to_trim(&self) -> Option<Option<DeviceId>> {
        let installations = || self.usage.installations.iter();
        let full = installations().find(|installation| installation.accounts.len() > PEOPLE_MAX);
        let is_crowded =
            installations().map(|installation| installation.accounts.len()).sum::<usize>() > ACCOUNTS_MAX;
        let largest = installations().filter(|installation| is_crowded && installation.accounts.len() > 1);
        let last_use = |installation: &Installation| {
            installation.accounts.iter().map(|account| account.last).max().unwrap_or_default()
        };
        let newest = installations().map(last_use).max().unwrap_or_default();
        let largest = largest.max_by_key(|installation| {
            let has_expired =
                last_use(installation).0.saturating_add(u64::from(self.rules.lapse_days) * DAY_MS) < newest.0;
            let is_past = has_expired || self.replacement_of(installation.device).is_some();
            (is_past, !self.is_authoritative(installation.device), installation.accounts.len())
        });
        full.or(largest).map(|installation| installation.device)
    }

    /// Drops the least important of the selected assignments, until at most `max` are left.
    fn bound_where(&mut self, max: usize, is_selected: impl Fn(&Self, &Assignment) -> bool) {
        if self.assignments.len() <= max {
            return;
        }
        let mut selected = Vec::from_iter(
            self.assignments.iter().enumerate().filter(|(_, assignment)| is_selected(self, assignment)),
        );
        selected.order_by_key(|(_, assignment)| {
            let is_officers_decision =
                assignment.source.is_officer() || assignment.ended_by_officer().is_some();
            // If this assignment were dropped, the next run of the import would bring its user back.
            let is_repeated = assignment.source.is_import() && assignment.is_still_named;
            (
                is_officers_decision,
                is_repeated,
                self.is_authoritative(assignment.source.device()),
                assignment.last,
            )
        });
        selected.truncate(selected.len().saturating_sub(max));
        let mut places = Vec::from_iter(selected.into_iter().map(|(place, _)| place));
        places.sort_unstable();
        for place in places.into_iter().rev() {
            self.row.assignments.remove(place);
        }
    }
}
