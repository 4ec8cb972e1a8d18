//! The people whom a device names, and the word of an officer about them.

use crate::access::computer::Computer;
use crate::access::computer::primary_user::{DAYS_OF_USE, SETTLED_DAYS};
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::usage::{ACCOUNT_NAMES_MAX, Account};
use crate::machines::reported::record::in_order;
use crate::mutation::Mutation;
use crate::order::Order as _;
use crate::values::ids::{DeviceId, Timestamp, UserName, VolumeId};
use crate::values::tally::DAY_MS;
use crate::values::typed::lower;

/// A removed person who signs in after so many days without a sign-in has got the computer again.
const ABSENCE_DAYS: u64 = 7;

/// The users in one call of a device.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sighting<'a> {
    pub device: Option<DeviceId>,
    pub users: &'a [UserName],
    /// When it saw them.
    pub at: Timestamp,
    pub call: Call<'a>,
    /// The caller is the computer itself. An importer may repeat an old report every week.
    pub is_of_agent: bool,
}

/// The kinds of calls that name users.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Call<'a> {
    /// An escrow or a check-in with a new key.
    NewKey,
    /// One with a stored key.
    StoredKey,
    /// A report, with the drives that are locked.
    Report(&'a [VolumeId]),
    /// A report that arrives after a newer one. It assigns no user whose assignment has ended.
    LateReport,
}

/// Splits the users of one call into accounts. They are one if there is one SID, and at most two names of different domains.
pub(crate) fn accounts_in(users: &[UserName]) -> Vec<&[UserName]> {
    let domains: std::collections::BTreeSet<String> = users.iter().map(|user| lower(user.domain())).collect();
    let is_one = users.iter().any(UserName::is_sid) && users.len() <= ACCOUNT_NAMES_MAX;
    if is_one && domains.len() == users.len() { vec![users] } else { users.chunks(1).collect() }
}

impl Computer {
    /// Notes the users of a call. The cluster learns of them at the time `now`.
    pub(crate) fn note_users(&mut self, sighting: Sighting<'_>, now: Timestamp) {
        if self.is_level_12 {
            return self.released.note_users_by_name(sighting, now);
        }
        if self.is_rejected(sighting.device) {
            return;
        }
        let mut accounts = accounts_in(sighting.users);
        accounts.retain(|names| !self.names_never_user(names));
        if !accounts.is_empty() {
            let installation = self.usage.entry(sighting.device);
            installation.counts_days |= matches!(sighting.call, Call::StoredKey | Call::Report(_));
            // Of the users who come with keys that are months apart, only the last one counts.
            if !installation.counts_days && matches!(sighting.call, Call::NewKey) {
                installation.accounts.iter_mut().for_each(|account| account.days.clear());
            }
        }
        for names in accounts {
            let is_blocked = self.is_still_removed(sighting, names);
            self.note_account(sighting, names, now);
            for (user, seen) in in_order(sighting.users, sighting.at).filter(|(user, _)| names.contains(user))
            {
                self.assign(sighting, (user, seen), is_blocked, now);
            }
        }
    }

    /// Whether an officer has ended an assignment of this account, and nothing shows that it has got the computer again.
    fn is_still_removed(&self, sighting: Sighting<'_>, names: &[UserName]) -> bool {
        let source = AssignedBy::Device(sighting.device);
        let sid = names.iter().find(|name| name.is_sid());
        let is_of_namesake = |old: &Assignment| {
            let mut accounts =
                self.usage.installations.iter().filter(|own| self.is_authoritative(own.device));
            let seen = self.account_of(old).or_else(|| accounts.find_map(|own| own.account_of(&old.user)));
            seen.and_then(Account::sid).zip(sid).is_some_and(|(seen, sid)| seen != sid)
        };
        let blocks = |old: &&Assignment| {
            names.contains(&old.user) && old.blocks_reassignment(&source) && !is_of_namesake(old)
        };
        let Some(removed_at) =
            self.assignments.iter().filter(blocks).filter_map(Assignment::ended_by_officer).max()
        else {
            return false;
        };
        let accounts = self.usage.of(sighting.device).map_or(&[][..], |own| &own.accounts);
        let last = accounts.iter().find(|account| account.is_called(names)).map(|account| account.last);
        let away_since = last.unwrap_or_default().max(removed_at).max(self.usage.observed_since);
        // A leaver who has kept the laptop may still sign in on it.
        let is_released = self
            .assignments
            .iter()
            .filter(blocks)
            .any(|old| matches!(old.end, Some((_, EndCause::Released))));
        let was_away = !is_released
            && sighting.is_of_agent
            && sighting.at.0 >= away_since.0.saturating_add(ABSENCE_DAYS * DAY_MS);
        let mut others =
            accounts.iter().map(|other| other.last).chain(self.last_of_successor(sighting.device, names));
        let was_with_others = others.any(|last| away_since < last && last < sighting.at);
        !(was_away || was_with_others) || Mutation::KeepRemovedUsersOut.is_active()
    }

    /// The last sign-in before `device` was installed of somebody who had taken over from the account with these `names`.
    fn last_of_successor(&self, device: Option<DeviceId>, names: &[UserName]) -> Option<Timestamp> {
        let believed = self.usage.installations.iter().filter(|own| self.is_authoritative(own.device));
        let accounts = believed.flat_map(|own| &own.accounts).filter(|own| !own.is_from_importer);
        let (theirs, others): (Vec<_>, Vec<_>) =
            accounts.partition(|own| own.names.iter().any(|name| names.contains(name)));
        let last =
            others.iter().map(|other| other.last).filter(|last| *last <= self.came_at(device)).max()?;
        let has_returned = self.current().any(|own| {
            matches!(own.source, AssignedBy::Device(other) if self.is_authoritative(other))
                && names.contains(&own.user)
        });
        (has_returned || theirs.iter().all(|own| own.last < last)).then_some(last)
    }

    fn note_account(&mut self, sighting: Sighting<'_>, names: &[UserName], now: Timestamp) {
        let Sighting { device, at, call, is_of_agent, .. } = sighting;
        let installation = self.usage.entry(device);
        let place = installation.accounts.iter().position(|account| account.is_called(names));
        let mut account = place.map(|place| installation.accounts.remove(place)).unwrap_or_default();
        // A name that comes with another SID has gone to a successor, who inherits nothing.
        let (mut taken, mut given_up) = (Vec::new(), Vec::new());
        for other in &mut installation.accounts {
            let is_namesake = other.sid().is_some();
            let shared = other.names.extract_if(.., |name| names.contains(name));
            taken.extend(shared.filter(|_| is_namesake));
        }
        installation.accounts.retain(|other| !other.names.is_empty());
        if at >= account.last {
            let is_kept = |old: &UserName| names.iter().all(|new| lower(new.domain()) != lower(old.domain()));
            // The former name of a renamed user may go to somebody else.
            let former = account.names.extract_if(.., |old| !is_kept(old));
            given_up.extend(former.filter(|old| !names.contains(old)));
            account.names.extend_from_slice(names);
            account.names.order_by_key(|name| !name.is_sid());
            // The SID is first, and the newest names are last.
            while account.names.len() > ACCOUNT_NAMES_MAX {
                given_up.push(account.names.remove(1));
            }
            account.last = at;
        }
        let is_single_key =
            matches!(call, Call::NewKey | Call::StoredKey) && !is_of_agent && device.is_none();
        account.is_from_importer = is_single_key && (place.is_none() || account.is_from_importer);
        if let Err(place) = account.days.binary_search(&(at.0 / DAY_MS)) {
            account.days.insert(place, at.0 / DAY_MS);
            account.days.drain(..account.days.len().saturating_sub(DAYS_OF_USE));
        }
        if let Call::Report(locked) = call {
            account
                .never_opened
                .get_or_insert_with(|| locked.to_vec())
                .retain(|drive| locked.contains(drive));
        }
        installation.accounts.insert(place.unwrap_or(usize::MAX).min(installation.accounts.len()), account);
        if installation.settled_at.is_none() && installation.days_of_use().len() >= SETTLED_DAYS {
            installation.settled_at = Some(now);
        }
        let is_believed = self.is_authoritative(device);
        self.end(now, EndCause::Lapsed, |own| {
            let is_own = own.source == AssignedBy::Device(device);
            (is_own && given_up.contains(&own.user))
                || (taken.contains(&own.user) && (is_own || (is_believed && own.source.is_import())))
        });
    }

    fn assign(
        &mut self,
        sighting: Sighting<'_>,
        (user, seen): (&UserName, Timestamp),
        is_blocked: bool,
        now: Timestamp,
    ) {
        let source = AssignedBy::Device(sighting.device);
        let latest = self.assignments.iter().rfind(|own| own.user == *user && !own.is_undone());
        let has_ended = seen < self.new_volume_at || latest.is_some_and(|own| own.end.is_some());
        if has_ended && matches!(sighting.call, Call::LateReport) {
            return;
        }
        match self.released.assignments.iter_mut().rfind(|own| own.user == *user && own.source == source) {
            Some(own) if own.end.is_none() => {
                own.extend_to(seen);
                own.user = user.clone();
            }
            _ if is_blocked => {}
            // The device only repeats what was known when the assignment ended.
            Some(own) if seen <= own.last && !matches!(own.end, Some((_, EndCause::DeviceGone))) => {}
            _ => self.released.assignments.push(Assignment::new(user.clone(), source, seen, now)),
        }
    }
}
