//! TODO

use std::collections::{BTreeMap, BTreeSet};

use super::Computer;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::usage::{Account, Installation};
use crate::mutation::Mutation;
use crate::values::ids::{DeviceId, Timestamp};

/// The last days of use by which the main user is found.
pub(crate) const DAYS_OF_USE: usize = 10;
/// After so many days of use, a device knows better than an import. A technician's visit is shorter.
pub(crate) const SETTLED_DAYS: usize = 3;

/// The use of the drives of one device.
pub(super) struct Use {
    /// By person: on how many of the last days of use they have signed in, and when they last did.
    people: BTreeMap<String, (usize, Timestamp)>,
    /// The greatest of those.
    most: (usize, Timestamp),
    /// The last sign-in.
    pub last: Timestamp,
    /// An import or an officer has assigned somebody who has not signed in.
    has_absent_owner: bool,
}

impl Use {
    fn of(&self, account: &Account) -> (usize, Timestamp) {
        self.people.get(&person(account)).copied().unwrap_or_default()
    }

    /// Of two people with equally many days of use, the one who signed in last is the main user. While the user of an import
    /// or an officer has not signed in, others need [`SETTLED_DAYS`].
    pub(super) fn is_main(&self, account: &Account) -> bool {
        self.of(account) >= self.most
            && (self.most.0 >= SETTLED_DAYS || !self.has_absent_owner)
            && !Mutation::LapseMainUser.is_active()
    }
}

/// What tells the accounts of one person on several devices from those of others.
fn person(account: &Account) -> String {
    account.sid().or(account.names.last()).map(|name| name.folded()).unwrap_or_default()
}

impl Installation {
    /// Reports count, and so do check-ins and escrows that repeat a stored key, as those of a Mac do.
    pub(crate) fn days_of_use(&self) -> BTreeSet<u64> {
        self.accounts.iter().flat_map(|account| &account.days).copied().collect()
    }
}

impl Computer {
    /// Whether `own` is of a main user of its device.
    pub(crate) fn is_primary_user(&self, own: &Assignment) -> bool {
        self.account_of(own).is_some_and(|account| self.primary_users(own.source.device()).contains(&account))
    }

    /// There are several if they were always reported together.
    pub(crate) fn primary_users(&self, device: Option<DeviceId>) -> Vec<&Account> {
        let Some(installation) = self.usage.of(device) else { return Vec::new() };
        let drives = self.use_of(installation);
        installation.accounts.iter().filter(|account| drives.is_main(account)).collect()
    }

    pub(super) fn use_of(&self, installation: &Installation) -> Use {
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
                && installation.began_at.is_none_or(|began| began <= self.first_assigned_at(&own.user))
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
