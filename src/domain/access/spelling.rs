//! Sources spell one person differently: MBAM has `CORP\ada`, and Entra has `ada@corp.example`. The rules for imports compare
//! names, so they take that for a change of owner. This corrects both results: she keeps her older keys, and she does not come
//! back after a lapse or a removal.
//!
//! A link between two names may come late, or be wrong. So what it gives is decided at each reveal, and never stored.

use super::assignments::{AssignedBy, Assignment, EndCause};
use super::imports::dated_users;
use super::people::UserNames;
use super::rights::Rights;
use crate::policy;
use crate::state::{Rows, StateError};
use crate::values::ids::{Timestamp, UserName};

fn names_of<R: Rows>(rows: &R, user: &UserName) -> Result<UserNames, StateError> {
    UserNames::of(rows, &policy::lookup::policy(rows)?.domains, user)
}

/// The names that the person who is called `user` has now. A former name has none, because it may mean a successor.
pub(super) fn linked_names<R: Rows>(rows: &R, user: &UserName) -> Result<Vec<UserName>, StateError> {
    let current = Vec::from_iter(names_of(rows, user)?.current().cloned());
    Ok(if current.contains(user) { current } else { Vec::new() })
}

impl Rights {
    /// The current assignment `own`, with the time in which imports had other `names` for its user.
    pub(super) fn with_earlier_names(&self, names: &UserNames, own: &Assignment) -> Assignment {
        let mut whole = own.clone();
        if self.is_by_name || !own.source.is_import() {
            return whole;
        }
        let imported = self.assignments.iter().filter(|old| old.source.is_import() && !old.is_undone());
        let (theirs, breaks): (Vec<_>, Vec<_>) = imported.partition(|old| {
            names.have(old)
                && old.end.is_none_or(|(_, cause)| cause == EndCause::NewerImport)
                && !self.sid_of(old).is_some_and(|sid| names.lack_sid(sid))
        });
        if theirs.iter().all(|old| old.user == own.user) {
            return whole;
        }
        let without_them =
            dated_users(&self.imports).filter(|(_, users)| !users.iter().any(|user| names.contains(user)));
        let unimported = self.assignments.iter().filter(|other| {
            let account = self.account_of(other).map_or(&[][..], |account| &account.names);
            let is_theirs = names.have(other) || account.iter().any(|name| names.contains(name));
            !is_theirs
                && !other.source.is_import()
                && other.first <= own.first
                && self.is_authoritative(other.source.device())
        });
        let others = unimported.chain(breaks.iter().copied()).map(|other| other.last);
        let seen_with_others = without_them.map(|(at, _)| at).chain(others).max();
        if seen_with_others.is_none() {
            // A row does not move the start of an assignment that a list without dates has made.
            let dates = dated_users(&self.imports).map(|(at, _)| at).filter(|at| *at >= self.new_volume_at);
            whole.first = dates.fold(whole.first, Timestamp::min);
        }
        for old in theirs.into_iter().filter(|old| seen_with_others < Some(old.first)) {
            // The row of an earlier owner ends as it is imported.
            let is_earlier = |other: &&Assignment| {
                other.end.is_some_and(|(at, _)| at <= old.rights_from.max(other.rights_from))
            };
            if breaks.iter().all(is_earlier) {
                whole.first = whole.first.min(old.first);
                whole.rights_from = whole.rights_from.min(old.rights_from);
            }
        }
        whole
    }

    /// As [`Rights::with_earlier_names`], for whoever has the name in `own`.
    pub(super) fn with_earlier_names_of_user<R: Rows>(
        &self,
        rows: &R,
        own: &Assignment,
    ) -> Result<Assignment, StateError> {
        let names = if own.source.is_import() { names_of(rows, &own.user)? } else { UserNames::default() };
        Ok(if names.have(own) { self.with_earlier_names(&names, own) } else { own.clone() })
    }

    /// The `users` of an imported row. One who is barred under another name gets that name.
    pub(crate) fn under_barred_names<R: Rows>(
        &self,
        rows: &R,
        users: &[UserName],
    ) -> Result<Vec<UserName>, StateError> {
        users.iter().map(|user| Ok(self.barred_name(rows, user)?.unwrap_or(user).clone())).collect()
    }

    /// Another name of `user`, under which no import can make that person a user again.
    fn barred_name<R: Rows>(&self, rows: &R, user: &UserName) -> Result<Option<&UserName>, StateError> {
        let believed = || self.assignments.iter().filter(|own| self.is_authoritative(own.source.device()));
        let is_bar = |own: &Assignment| match (&own.source, own.end) {
            (_, None) => false,
            (AssignedBy::Device(_), Some((_, cause))) => cause.is_about_user(),
            (source, Some((_, cause))) => {
                own.is_blocked_by_officer() || (source.is_import() && cause == EndCause::Lapsed)
            }
        };
        let is_settled = believed().any(|own| own.user == *user && (own.end.is_none() || is_bar(own)));
        if self.is_by_name || is_settled || !believed().any(is_bar) {
            return Ok(None);
        }
        let names = linked_names(rows, user)?;
        let has_other_sid = |own: &Assignment| {
            self.sid_of(own).is_some_and(|sid| names.iter().any(UserName::is_sid) && !names.contains(sid))
        };
        let theirs = || believed().filter(|own| names.contains(&own.user));
        if theirs().any(|own| own.end.is_none()) {
            return Ok(None);
        }
        Ok(theirs().rfind(|own| is_bar(own) && !has_other_sid(own)).map(|own| &own.user))
    }
}
