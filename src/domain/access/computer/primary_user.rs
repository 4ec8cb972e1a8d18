//! Finds the *primary user* of a device: the person who has signed in on most of its last [`DAYS_OF_USE`] days of use.
//! Only days with a sign-in count, so she stays the primary user during a long leave.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_values::ids::{DeviceId, Timestamp};

use super::Computer;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::usage::{Account, Installation};

/// How many of the most recent days with a sign-in are used to find the primary user.
pub const DAYS_OF_USE: usize = 10;
/// After this many days of use, a device's sign-ins overrule an import. A technician's visit is shorter.
pub const SETTLED_DAYS: usize = 3;

/// Who has used the drives of one device, including under other installations that had those drives.
pub(super) struct DriveUse {
    /// Each person's score: on how many of the last days of use they signed in, and when they last did.
    people: BTreeMap<String, (usize, Timestamp)>,
    /// The highest score. The days of a user whose assignment has expired do not compete.
    top_score: (usize, Timestamp),
    /// The last sign-in by anybody.
    pub last: Timestamp,
    /// An import or an officer has assigned somebody who has not signed in.
    has_absent_owner: bool,
}

impl DriveUse {
    fn score_of(&self, account: &Account) -> (usize, Timestamp) {
        self.people.get(&person_key(account)).copied().unwrap_or_default()
    }

    /// Of two people with equally many days of use, the one who signed in last is the primary user. While a user whom
    /// an import or an officer has assigned has not signed in, anybody else needs [`SETTLED_DAYS`] days.
    pub(super) fn is_primary(&self, account: &Account) -> bool {
        self.score_of(account) >= self.top_score
            && (self.top_score.0 >= SETTLED_DAYS || !self.has_absent_owner)
    }
}

/// Identifies a person across the accounts of several devices: the SID if it is known, and otherwise the name.
fn person_key(account: &Account) -> String {
    account.sid().or(account.names.last()).map(|name| name.folded()).unwrap_or_default()
}

impl Installation {
    /// The recent days with a sign-in. Reports count, and so do check-ins and escrows that repeat an escrowed key, as
    /// those of a Mac do.
    pub fn days_of_use(&self) -> BTreeSet<u64> {
        self.accounts.iter().flat_map(|account| &account.days).copied().collect()
    }
}

impl Computer {
    /// Whether `assignment` belongs to a primary user of the device that made it.
    pub(crate) fn is_primary_user(&self, assignment: &Assignment) -> bool {
        self.account_of(assignment)
            .is_some_and(|account| self.primary_users(assignment.source.device()).contains(&account))
    }

    /// The primary users of `device`. There are several if they were always reported together.
    pub(crate) fn primary_users(&self, device: Option<DeviceId>) -> Vec<&Account> {
        let Some(installation) = self.usage.of(device) else { return Vec::new() };
        let drives = self.use_of(installation);
        installation.accounts.iter().filter(|account| drives.is_primary(account)).collect()
    }

    pub(super) fn use_of(&self, installation: &Installation) -> DriveUse {
        let sharers = self.sharing_drives_of(installation);
        let eligible = || {
            sharers
                .iter()
                .flat_map(|sharer| &sharer.accounts)
                .filter(|account| !self.has_excluded_name(&account.names))
        };
        let days = BTreeSet::from_iter(eligible().flat_map(|account| &account.days).copied());
        let first_day = days.iter().rev().take(DAYS_OF_USE).next_back().copied().unwrap_or_default();
        let mut people: BTreeMap<String, (BTreeSet<u64>, Timestamp)> = BTreeMap::new();
        for account in eligible() {
            let (days, last) = people.entry(person_key(account)).or_default();
            days.extend(account.days.iter().filter(|day| **day >= first_day));
            *last = account.last.max(*last);
        }
        let people =
            BTreeMap::from_iter(people.into_iter().map(|(who, (days, last))| (who, (days.len(), last))));
        let last = eligible().map(|account| account.last).max().unwrap_or_default();
        let has_signed_in = |assignment: &Assignment| {
            let mut authoritative =
                self.usage.installations.iter().filter(|other| self.is_authoritative(other.device));
            authoritative.any(|other| other.account_of(&assignment.user).is_some())
        };
        // An assignment that was made after the last sign-in does not count against the person who has used the
        // computer so far.
        let is_absent_owner = |assignment: &Assignment| {
            (assignment.source.is_import() || assignment.source.is_officer())
                && assignment.rights_from <= last
                && !self.has_excluded_name(std::slice::from_ref(&assignment.user))
                && !has_signed_in(assignment)
                && installation.began_at.is_none_or(|began| began <= self.first_assigned_at(&assignment.user))
                && self.second_computers().next().is_none()
        };
        // A user who has expired must not displace the primary user later, when a visit has pushed one of her days out
        // of the last days of use.
        let has_expired = |installation: &Installation, account: &Account| {
            let source = AssignedBy::Device(installation.device);
            let last = self.assignments.iter().rfind(|assignment| {
                assignment.source == source && account.names.last() == Some(&assignment.user)
            });
            last.is_some_and(|assignment| matches!(assignment.end, Some((_, EndCause::Lapsed))))
        };
        let accounts =
            sharers.iter().flat_map(|sharer| sharer.accounts.iter().map(move |account| (*sharer, account)));
        let scores = accounts.filter_map(|(sharer, account)| {
            people.get(&person_key(account)).filter(|(days, _)| *days == 0 || !has_expired(sharer, account))
        });
        let top_score = scores.max().copied().unwrap_or_default();
        let has_absent_owner = top_score.0 < SETTLED_DAYS
            && installation.counts_days
            && self.is_authoritative(installation.device)
            && self.current().any(is_absent_owner);
        DriveUse { people, top_score, last, has_absent_owner }
    }
}
