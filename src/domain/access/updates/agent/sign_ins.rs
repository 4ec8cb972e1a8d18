//! Turns the users that a device reports into accounts and assignments.
//!
//! A user whom an officer has removed is not reassigned by the next report. A sign-in counts again only if it suggests
//! that the user has got the computer back: it follows a week's absence, or a sign-in by somebody else.

use strongroom_values::ids::{DeviceId, Timestamp, UserName, VolumeId};
use strongroom_values::order::Order as _;
use strongroom_values::tally::DAY_MS;
use strongroom_values::typed::lower;

use crate::access::computer::Computer;
use crate::access::computer::primary_user::{DAYS_OF_USE, SETTLED_DAYS};
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::usage::{ACCOUNT_NAMES_MAX, Account};
use crate::machines::reported::record::in_order;

/// A removed user who signs in after this many days without a sign-in is assumed to have got the computer back.
const ABSENCE_DAYS: u64 = 7;

/// The users that a device names in one call.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReportedSignIn<'a> {
    pub device: Option<DeviceId>,
    pub users: &'a [UserName],
    /// When the device saw the users.
    pub at: Timestamp,
    pub call: Call<'a>,
    /// Whether the caller is the computer itself. An importer, by contrast, may repeat an old report every week.
    pub is_of_agent: bool,
}

/// The kinds of calls that name users.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Call<'a> {
    /// An escrow or a check-in with a new key.
    NewKey,
    /// An escrow or a check-in with a key that is already escrowed.
    StoredKey,
    /// A report, with the drives that are locked.
    Report(&'a [VolumeId]),
    /// A report that arrives after a newer one. It does not reassign a user whose assignment has ended.
    LateReport,
}

/// Groups the user names of one call into accounts. The names are one account if they are one SID and at most two names
/// with different domains, such as `CORP\ada` and `ada@corp.example`. Otherwise each name is an account.
pub fn accounts_in(users: &[UserName]) -> Vec<&[UserName]> {
    let domains: std::collections::BTreeSet<String> = users.iter().map(|user| lower(user.domain())).collect();
    let may_be_one_account = users.iter().any(UserName::is_sid) && users.len() <= ACCOUNT_NAMES_MAX;
    if may_be_one_account && domains.len() == users.len() { vec![users] } else { users.chunks(1).collect() }
}

impl Computer {
    /// Records the users that a call names. The cluster learns of them at the time `now`.
    pub(crate) fn note_users(&mut self, sign_in: ReportedSignIn<'_>, now: Timestamp) {
        if self.is_rejected(sign_in.device) {
            return;
        }
        let mut accounts = accounts_in(sign_in.users);
        accounts.retain(|names| !self.has_excluded_name(names));
        if !accounts.is_empty() {
            let installation = self.usage.entry(sign_in.device);
            installation.counts_days |= matches!(sign_in.call, Call::StoredKey | Call::Report(_));
            // This device names a user only with each new key. Those can be months apart, so only the last user counts.
            if !installation.counts_days && matches!(sign_in.call, Call::NewKey) {
                installation.accounts.iter_mut().for_each(|account| account.days.clear());
            }
        }
        for names in accounts {
            let is_blocked = self.is_still_removed(sign_in, names);
            self.note_account(sign_in, names, now);
            for (user, seen) in in_order(sign_in.users, sign_in.at).filter(|(user, _)| names.contains(user)) {
                self.assign(sign_in, (user, seen), is_blocked, now);
            }
        }
    }

    /// Whether an officer has ended an assignment of the account with these `names`, and nothing shows that the user
    /// has got the computer back.
    fn is_still_removed(&self, sign_in: ReportedSignIn<'_>, names: &[UserName]) -> bool {
        let source = AssignedBy::Device(sign_in.device);
        let sid = names.iter().find(|name| name.is_sid());
        let has_other_sid = |old: &Assignment| {
            let mut installations =
                self.usage.installations.iter().filter(|other| self.is_authoritative(other.device));
            let seen =
                self.account_of(old).or_else(|| installations.find_map(|other| other.account_of(&old.user)));
            seen.and_then(Account::sid).zip(sid).is_some_and(|(seen, sid)| seen != sid)
        };
        let blocks = |old: &&Assignment| {
            names.contains(&old.user) && old.blocks_reassignment(&source) && !has_other_sid(old)
        };
        let Some(removed_at) =
            self.assignments.iter().filter(blocks).filter_map(Assignment::ended_by_officer).max()
        else {
            return false;
        };
        let accounts = self.usage.of(sign_in.device).map_or(&[][..], |installation| &installation.accounts);
        let last = accounts.iter().find(|account| account.is_called(names)).map(|account| account.last);
        let away_since = last.unwrap_or_default().max(removed_at).max(self.usage.observed_since);
        // A leaver who has kept the laptop may still sign in on it, so an absence does not lift a release.
        let is_released = self
            .assignments
            .iter()
            .filter(blocks)
            .any(|old| matches!(old.end, Some((_, EndCause::Released))));
        let was_away = !is_released
            && sign_in.is_of_agent
            && sign_in.at.0 >= away_since.0.saturating_add(ABSENCE_DAYS * DAY_MS);
        let mut others =
            accounts.iter().map(|other| other.last).chain(self.last_use_by_next_user(sign_in.device, names));
        let was_with_others = others.any(|last| away_since < last && last < sign_in.at);
        !(was_away || was_with_others)
    }

    /// The last sign-in, before `device` was installed, of somebody who had taken the computer over from the account
    /// with these `names`.
    fn last_use_by_next_user(&self, device: Option<DeviceId>, names: &[UserName]) -> Option<Timestamp> {
        let authoritative =
            self.usage.installations.iter().filter(|installation| self.is_authoritative(installation.device));
        let accounts = authoritative
            .flat_map(|installation| &installation.accounts)
            .filter(|account| !account.is_from_importer);
        let (same_user, others): (Vec<_>, Vec<_>) =
            accounts.partition(|account| account.names.iter().any(|name| names.contains(name)));
        let last = others
            .iter()
            .map(|other| other.last)
            .filter(|last| *last <= self.first_check_in_at(device))
            .max()?;
        let has_returned = self.current().any(|assignment| {
            matches!(assignment.source, AssignedBy::Device(other) if self.is_authoritative(other))
                && names.contains(&assignment.user)
        });
        (has_returned || same_user.iter().all(|account| account.last < last)).then_some(last)
    }

    /// Records a sign-in on the account with these `names`, and ends the assignments under names that have changed
    /// hands or are no longer used.
    fn note_account(&mut self, sign_in: ReportedSignIn<'_>, names: &[UserName], now: Timestamp) {
        let ReportedSignIn { device, at, call, is_of_agent, .. } = sign_in;
        let installation = self.usage.entry(device);
        let place = installation.accounts.iter().position(|account| account.is_called(names));
        let mut account = place.map(|place| installation.accounts.remove(place)).unwrap_or_default();
        // A name that now comes with a different SID has gone to a new person, who inherits nothing.
        let (mut taken, mut given_up) = (Vec::new(), Vec::new());
        for other in &mut installation.accounts {
            let has_sid = other.sid().is_some();
            let shared = other.names.extract_if(.., |name| names.contains(name));
            taken.extend(shared.filter(|_| has_sid));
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
        let is_authoritative = self.is_authoritative(device);
        self.end(now, EndCause::Lapsed, |old| {
            let is_same_device = old.source == AssignedBy::Device(device);
            (is_same_device && given_up.contains(&old.user))
                || (taken.contains(&old.user)
                    && (is_same_device || (is_authoritative && old.source.is_import())))
        });
    }

    /// Extends the device's assignment of `user`, or makes a new one unless an officer's removal blocks it.
    fn assign(
        &mut self,
        sign_in: ReportedSignIn<'_>,
        (user, seen): (&UserName, Timestamp),
        is_blocked: bool,
        now: Timestamp,
    ) {
        let source = AssignedBy::Device(sign_in.device);
        let latest = self.assignments.iter().rfind(|old| old.user == *user && !old.is_undone());
        let has_ended = seen < self.new_volume_at || latest.is_some_and(|old| old.end.is_some());
        if has_ended && matches!(sign_in.call, Call::LateReport) {
            return;
        }
        match self.row.assignments.iter_mut().rfind(|old| old.user == *user && old.source == source) {
            Some(old) if old.end.is_none() => {
                old.extend_to(seen);
                old.user = user.clone();
            }
            _ if is_blocked => {}
            // The device only repeats what was known when the assignment ended.
            Some(old) if seen <= old.last && !matches!(old.end, Some((_, EndCause::DeviceGone))) => {}
            _ => self.row.assignments.push(Assignment::new(user.clone(), source, seen, now)),
        }
    }
}
