//! Lost marks of disabled accounts. Names whose person is lost too get a [stand-in](Disabled::is_of_stand_in).

use std::collections::BTreeSet;

use super::people::revoke;
use crate::access::accounts::{ENDED_ACCOUNTS_MAX, Stakes};
use crate::access::approval::{APPROVALS_MAX, Approval};
use crate::access::leavers::{Disabled, FormerHolder, is_built_in, would_stop_staff};
use crate::access::people::{PERSON_NAMES_MAX, Person};
use crate::access::releases::NameDigest;
use crate::apply::access::{invitations, leavers, people};
use crate::apply::control::endings;
use crate::apply::{ApplyContext, ApplyError};
use crate::salvage::Cost;
use crate::state::{Rows, State, StateError};
use crate::values::ids::{Identity, RequestId, Role, Timestamp, UserName, person_of};

/// Whom a lost mark concerns.
pub(super) struct LostMark<'a> {
    mark: &'a Disabled,
    sid: Option<UserName>,
    /// The people, each with the name that has found them.
    holders: Vec<(UserName, Person)>,
    /// The names that nobody holds, unless an officer has released or erased them since, or the account is built in.
    unheld: Vec<UserName>,
    /// The names that were released or erased since, each with that time.
    freed: Vec<(UserName, Timestamp)>,
}

impl<'a> LostMark<'a> {
    /// The `mark` of the person who had `name` and the `other_names`.
    pub fn of<R: Rows>(
        rows: &R,
        (name, other_names): (&UserName, &[UserName]),
        mark: &'a Disabled,
    ) -> Result<Self, StateError> {
        let names = Vec::from_iter([name].into_iter().chain(other_names).take(PERSON_NAMES_MAX).cloned());
        let sid = names.iter().find(|own| own.is_sid()).cloned();
        let mut lost = Self { mark, sid, holders: Vec::new(), unheld: Vec::new(), freed: Vec::new() };
        // No import could end a mark without an account.
        if mark.accounts.is_empty() {
            return Ok(lost);
        }
        let is_of_person = !names.iter().any(is_built_in);
        for own in &names {
            if let Some(at) = NameDigest::of(own).freed_after(rows, mark.since)? {
                lost.freed.extend(is_of_person.then(|| (own.clone(), at)));
                continue;
            }
            let Some(person) = Person::named(rows, own)? else {
                lost.unheld.extend(is_of_person.then(|| own.clone()));
                continue;
            };
            // A further holder with other names is somebody else, from whom this name has passed to the leaver.
            let is_meant = own == name
                || (lost.holders.is_empty() && !person.has_other_sid(&names))
                || person.names.iter().all(|held| names.contains(&held.name));
            if is_meant && lost.holders.iter().all(|(_, known)| known.id != person.id) {
                lost.holders.push((own.clone(), person));
            }
        }
        Ok(lost)
    }

    /// Whether its names have no person, machine or profile.
    pub fn is_of_stranger<R: Rows>(&self, rows: &R) -> Result<bool, StateError> {
        Ok(self.holders.is_empty()
            && self.freed.is_empty()
            && !self.unheld.is_empty()
            && Stakes::default().of(rows, &self.unheld)?.is_none())
    }

    /// Each further account name may be that of another member of staff.
    pub fn cost(&self) -> Cost {
        let account = |name: &UserName| (!name.is_sid()).then(|| person_of(name.name()));
        let held = self.holders.iter().flat_map(|(_, person)| &person.names);
        let held = BTreeSet::from_iter(held.filter_map(|own| account(&own.name)));
        let others = self.unheld.iter().chain(self.freed.iter().map(|(name, _)| name));
        let further = BTreeSet::from_iter(others.filter_map(account)).difference(&held).count();
        Cost::People((self.holders.len() + further).max(1) as u64)
    }

    /// Marks them again, or adds the lost accounts to their marks. Returns whether it has ended further certificates.
    pub fn apply<S: State>(mut self, context: &mut ApplyContext<'_, S>) -> Result<bool, ApplyError> {
        if let Some(stand_in) = Person::with_names(&self.unheld, context.at) {
            people::save(context, &stand_in)?;
            self.holders.push((self.unheld[0].clone(), stand_in));
        }
        for (name, person) in &self.holders {
            let old = Disabled::of(context.state, person)?;
            let mut merged = old.clone().unwrap_or_else(|| Disabled {
                since: self.mark.since.min(context.at),
                is_of_stand_in: self.unheld.contains(name),
                spared_staff: self.mark.spared_staff.iter().take(PERSON_NAMES_MAX).cloned().collect(),
                ..Disabled::default()
            });
            merged.spared_staff.retain(|own| self.mark.spared_staff.contains(own));
            add_new(&mut merged.accounts, &self.mark.accounts, ENDED_ACCOUNTS_MAX);
            let parts = self.holders.iter().map(|(other, _)| other).chain(&self.mark.parts);
            let is_of_other = |other: &&UserName| person.names.iter().all(|own| own.name != **other);
            add_new(&mut merged.parts, parts.filter(is_of_other), PERSON_NAMES_MAX);
            if old.as_ref() != Some(&merged) {
                let staff = leavers::switch(context, person, name, Some(merged))?;
                leavers::end_consents(context, &staff)?;
            }
        }
        self.end_former_holder(context)
    }

    /// Ends what the release or the erasure would have ended, had it found the mark. Later profiles are a successor's, and stay.
    fn end_former_holder<S: State>(&self, context: &mut ApplyContext<'_, S>) -> Result<bool, ApplyError> {
        let mut is_news = false;
        for (name, at) in &self.freed {
            let account = person_of(name.name());
            if !name.is_sid()
                && !self.mark.spared_staff.contains(&account)
                && would_stop_staff(context.state, &account, self.sid.as_ref())?
            {
                revoke(context, &account, &[], *at)?;
                if end_certificates(context, FormerHolder::digest_of_staff(&account), self.mark.since)? {
                    people::end_sessions_and_requests(context, &account)?;
                    is_news = true;
                }
            }
            revoke(context, &invitations::self_service_name(name), &[], *at)?;
            is_news |= end_certificates(context, FormerHolder::digest_of_user(name), self.mark.since)?;
        }
        Ok(is_news)
    }
}

/// Ends the certificates from before the time `until` under the name with this `digest`, and what staff have asked for or agreed to
/// under it. Returns whether that is news.
pub(super) fn end_certificates<S: State>(
    context: &mut ApplyContext<'_, S>,
    digest: RequestId,
    until: Timestamp,
) -> Result<bool, StateError> {
    let is_news = FormerHolder { until }.note(context.state, digest)?;
    if is_news && FormerHolder::is_of_staff(digest) {
        let is_meant =
            |by: &Identity| by.role != Role::Node && FormerHolder::digest_of_staff(&by.person()) == digest;
        let approvals: Vec<Approval> = context.state.rows(&[], None, APPROVALS_MAX)?;
        if let Some(own) = approvals.iter().find(|own| is_meant(&own.asked_by)) {
            people::end_sessions_and_requests(context, &own.asked_by.person())?;
        }
        endings::end_consents(context, &is_meant)?;
    }
    Ok(is_news)
}

/// Adds those of `more` that `all` lacks, until it has `max`.
fn add_new<'a, T: Clone + PartialEq + 'a>(
    all: &mut Vec<T>,
    more: impl IntoIterator<Item = &'a T>,
    max: usize,
) {
    for new in more {
        if all.len() < max && !all.contains(new) {
            all.push(new.clone());
        }
    }
}
