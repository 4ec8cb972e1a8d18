//! The people behind the old assignments of a computer, and what the sign-ins of others say about each of them.

use std::collections::BTreeSet;

use strongroom_domain::state::{Rows, StateError};
use strongroom_domain::ties::SIGN_IN_DAYS;
use strongroom_domain::ties::account::Account;
use strongroom_domain::ties::assignments::{AssignedBy, Assignment};
use strongroom_values::ids::{Timestamp, UserName};
use strongroom_values::limits::USERS_MAX;
use strongroom_values::tally::DAY_MS;

use super::ties::Records;
use crate::old::access::{Evidence, OldAccount, OldAssignment, OldSource};

/// The users of one report got times a millisecond apart, to keep their order.
const SAME_REPORT_MS: u64 = USERS_MAX as u64;
/// Whoever had signed in on most of so many last days of use was the primary user, and did not expire.
const DAYS_OF_USE: usize = 10;

/// One account, as one source has named it.
pub(super) struct User<'a> {
    /// Today's assignment, without ties.
    pub own: Assignment,
    pub account: Account,
    /// The old assignment of the name that lists show.
    pub old: &'a OldAssignment,
    /// What its device has seen of it. Levels up to 12 did not store that.
    pub seen: Option<&'a OldAccount>,
}

/// What today's rule makes of the sign-ins of others since a person's last.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HandOver {
    None,
    Possible,
    Certain,
}

/// Joins the assignments that a device has made for the names of one account.
pub(super) fn of<'a>(rows: &dyn Rows, evidence: &'a Evidence) -> Result<Vec<User<'a>>, StateError> {
    let observed_since = evidence.usage.as_ref().map(|usage| usage.observed_since).unwrap_or_default();
    let (mut rest, mut users) = (Vec::from_iter(&evidence.assignments), Vec::new());
    while let Some(&first) = rest.first() {
        let seen = account_of(evidence, first);
        let is_alike = |other: &OldAssignment| {
            other.source == first.source && other.end.map(|end| end.1) == first.end.map(|end| end.1)
        };
        let is_same = |other: &&OldAssignment| match seen {
            Some(account) => is_alike(other) && account.names.contains(&other.user),
            None => is_alike(other) && other.last.0.abs_diff(first.last.0) <= SAME_REPORT_MS,
        };
        let mut names = Vec::from_iter(rest.iter().copied().filter(is_same));
        if seen.is_none() && !(matches!(first.source, OldSource::Device(_)) && are_one_account(&names)) {
            names = vec![first];
        }
        rest.retain(|other| !names.iter().any(|name| std::ptr::eq(*name, *other)));
        names.sort_by_key(|name| {
            let place = seen.and_then(|account| account.names.iter().position(|own| *own == name.user));
            (!name.user.is_sid(), place, name.last)
        });
        let old = names.pop().unwrap_or(first);
        let mut own = old.converted(&evidence.imports);
        own.other_names = names.iter().map(|name| name.user.clone()).collect();
        own.first = names.iter().map(|name| name.rights_from).fold(own.first, Timestamp::min);
        if let Some(account) = seen.filter(|account| !account.is_from_importer) {
            own.last = own.last.max(account.last);
            // The hour of an earlier day's sign-in is unknown. The start of the day counts for the fewest keys.
            let time_on =
                |day: &u64| if *day == own.last.0 / DAY_MS { own.last } else { Timestamp(day * DAY_MS) };
            own.days = account.days.iter().map(time_on).filter(|at| *at >= observed_since).collect();
            own.days.drain(..own.days.len().saturating_sub(SIGN_IN_DAYS));
        }
        let account = Account::of(rows, &own)?;
        if own.source.is_device() {
            let names = seen.iter().flat_map(|account| &account.names);
            let sid = names.chain(own.names()).find(|name| name.is_sid()).cloned();
            own.sid = sid.or_else(|| account.sid.clone());
        }
        users.push(User { own, account, old, seen });
    }
    Ok(users)
}

fn account_of<'a>(evidence: &'a Evidence, old: &OldAssignment) -> Option<&'a OldAccount> {
    let installations = &evidence.usage.as_ref().filter(|_| old.end.is_none())?.installations;
    let installation = installations.iter().find(|own| old.source == OldSource::Device(own.device))?;
    installation.accounts.iter().find(|account| account.names.contains(&old.user))
}

/// A Windows agent reports one user as a SID and at most two names with different domains.
fn are_one_account(names: &[&OldAssignment]) -> bool {
    let domains = BTreeSet::from_iter(names.iter().map(|name| name.user.domain().to_lowercase()));
    names.iter().any(|name| name.user.is_sid()) && names.len() <= 3 && domains.len() == names.len()
}

impl User<'_> {
    pub fn has_signed_in(&self) -> bool {
        self.own.source.is_device()
            && !self.account.is_excluded
            && !self.seen.is_some_and(|seen| seen.is_from_importer)
    }

    pub fn is(&self, other: &Self) -> bool {
        let (one, two) = (&self.own.sid, &other.own.sid);
        (one.is_none() || two.is_none() || one == two) && self.account.is(&other.own)
    }

    /// The days of use among those from `first_day` on, and the last sign-in.
    fn score(&self, first_day: u64) -> (usize, Timestamp) {
        let days = self.seen.iter().flat_map(|seen| &seen.days);
        (days.filter(|day| **day >= first_day).count(), self.own.last)
    }
}

impl Records<'_> {
    /// The sign-ins that say something about `user`: those on its own device, and on authoritative ones.
    fn sign_ins<'u>(&self, user: &User<'_>, all: &'u [User<'u>]) -> impl Iterator<Item = &'u User<'u>> {
        all.iter().filter(|other| {
            other.has_signed_in()
                && (other.own.source == user.own.source
                    || self.computer.is_authoritative(other.own.source.device()))
        })
    }

    /// The last sign that `user` has the computer, from any source that would have renewed the assignment.
    pub(super) fn last_sign(&self, user: &User<'_>, all: &[User<'_>]) -> Timestamp {
        let theirs = self.sign_ins(user, all).filter(|other| user.is(other));
        theirs.map(|other| other.own.last).fold(user.own.last, Timestamp::max)
    }

    /// The SID of the account that has signed in under the name which an import or an officer gave. An officer may mean a new
    /// holder of the name, so only a later sign-in counts.
    pub(super) fn sid_of(&self, user: &User<'_>, all: &[User<'_>]) -> Option<UserName> {
        let theirs = self
            .sign_ins(user, all)
            .filter(|other| other.own.is_called(std::slice::from_ref(&user.own.user)));
        let mut theirs =
            theirs.filter(|other| user.own.source.is_import() || other.own.last >= user.own.last);
        theirs.find_map(|other| other.own.sid.clone())
    }

    /// Those who have signed in since `user` was last seen.
    fn newcomers<'u>(&self, user: &User<'_>, all: &'u [User<'u>]) -> Vec<&'u User<'u>> {
        let since = self.last_sign(user, all).0.saturating_add(SAME_REPORT_MS);
        self.sign_ins(user, all).filter(|other| other.own.last.0 > since && !user.is(other)).collect()
    }

    pub(super) fn hand_over(&self, user: &User<'_>, all: &[User<'_>]) -> HandOver {
        let (last, newcomers) = (self.last_sign(user, all), self.newcomers(user, all));
        match newcomers
            .iter()
            .any(|other| has_taken_over(other, last) || self.is_lapse_between(last, other.own.last))
        {
            true => HandOver::Certain,
            false if newcomers.is_empty() => HandOver::None,
            false => HandOver::Possible,
        }
    }

    /// Whether the earlier release had certainly let the assignment expire, without storing that.
    pub(super) fn had_expired(&self, user: &User<'_>, all: &[User<'_>]) -> bool {
        let (now, newcomers) = (self.upgrade.at, self.newcomers(user, all));
        let is_old = self.is_lapse_between(self.last_sign(user, all).max(user.old.last), now);
        match user.own.source {
            AssignedBy::Officer(_) => false,
            AssignedBy::Device(device)
                if self.computer.replaced_since(device).is_some_and(|at| self.is_lapse_between(at, now)) =>
            {
                true
            }
            _ if self.evidence.usage.is_none() => is_old && !newcomers.is_empty(),
            AssignedBy::Device(_) => is_old && !newcomers.is_empty() && !self.is_primary(user, all),
            AssignedBy::Import { .. } => {
                let mut theirs =
                    self.sign_ins(user, all).filter(|other| other.own.end.is_none() && user.is(other));
                self.is_lapse_between(user.own.first, now)
                    && newcomers.iter().any(|other| has_taken_over(other, user.own.first))
                    && theirs.all(|other| self.had_expired(other, all))
            }
        }
    }

    /// Whether the earlier release had certainly not let the sign-ins of `user` expire.
    pub(super) fn was_in_force(&self, user: &User<'_>, all: &[User<'_>]) -> bool {
        let is_only_device =
            all.iter().all(|other| !other.has_signed_in() || other.own.source == user.own.source);
        !self.is_lapse_between(user.own.last, self.upgrade.at)
            || (is_only_device && self.is_primary(user, all))
    }

    fn is_primary(&self, user: &User<'_>, all: &[User<'_>]) -> bool {
        let rivals =
            || all.iter().filter(|other| other.own.source == user.own.source && !other.account.is_excluded);
        let days = BTreeSet::from_iter(rivals().flat_map(|other| other.seen).flat_map(|seen| &seen.days));
        let first_day = days.into_iter().rev().take(DAYS_OF_USE).next_back().copied().unwrap_or_default();
        rivals()
            .filter(|other| other.own.end.is_none())
            .all(|other| other.score(first_day) <= user.score(first_day))
    }

    pub(super) fn is_lapse_between(&self, from: Timestamp, to: Timestamp) -> bool {
        from.0.saturating_add(self.lapse_ms) < to.0
    }
}

fn has_taken_over(newcomer: &User<'_>, since: Timestamp) -> bool {
    newcomer.own.days.len() == SIGN_IN_DAYS && newcomer.own.days[0] > since
}
