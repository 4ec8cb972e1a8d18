//! Salvages the marks of disabled accounts. If the person's record is lost too, the names get a
//! [placeholder](Disabled::is_of_stand_in).

use std::collections::BTreeSet;

use strongroom_values::ids::{Identity, RequestId, Role, Timestamp, UserName, person_of};

use super::people::revoke;
use crate::approvals::endings;
use crate::approvals::reveal::{APPROVALS_MAX, Approval};
use crate::context::{ApplyError, Context};
use crate::directory::accounts;
use crate::directory::lookup::AccessFinder;
use crate::people::accounts::ENDED_ACCOUNTS_MAX;
use crate::people::departures::freed_after;
use crate::people::invitations::revoke;
use crate::people::leavers::{Disabled, FormerHolder, is_built_in, would_block_staff};
use crate::people::person::PERSON_NAMES_MAX;
use crate::people::{self, Person, sessions};
use crate::salvage::decisions::Cost;
use crate::state::{Rows, RowsExt as _, StateError};

/// A salvaged mark of a disabled account, with the people and names in the cluster that it applies to.
pub(super) struct DisabledAccount<'a> {
    mark: &'a Disabled,
    sid: Option<UserName>,
    /// The matching people, each with the name by which they were found.
    holders: Vec<(UserName, Person)>,
    /// The names that nobody holds, unless an officer has released or erased them since, or the account is built in.
    unheld: Vec<UserName>,
    /// The names that were released or erased since, each with that time.
    freed: Vec<(UserName, Timestamp)>,
}

impl<'a> DisabledAccount<'a> {
    /// Looks up whom `mark` applies to. In the source, its person had `name` and the `other_names`.
    pub fn of(
        rows: &dyn Rows,
        (name, other_names): (&UserName, &[UserName]),
        mark: &'a Disabled,
    ) -> Result<Self, StateError> {
        let names = Vec::from_iter([name].into_iter().chain(other_names).take(PERSON_NAMES_MAX).cloned());
        let sid = names.iter().find(|candidate| candidate.is_sid()).cloned();
        let mut lost = Self { mark, sid, holders: Vec::new(), unheld: Vec::new(), freed: Vec::new() };
        // Ignore a mark without an account, because no import could ever clear it.
        if mark.accounts.is_empty() {
            return Ok(lost);
        }
        let is_of_person = !names.iter().any(is_built_in);
        for candidate in &names {
            if let Some(at) = freed_after(rows, candidate, mark.since)? {
                lost.freed.extend(is_of_person.then(|| (candidate.clone(), at)));
                continue;
            }
            let Some(person) = Person::named(rows, candidate)? else {
                lost.unheld.extend(is_of_person.then(|| candidate.clone()));
                continue;
            };
            // An additional holder who also has other names is a different person, from whom this name passed to the
            // leaver.
            let is_same_person = candidate == name
                || (lost.holders.is_empty() && !person.has_other_sid(&names))
                || person.names.iter().all(|held| names.contains(&held.name));
            if is_same_person && lost.holders.iter().all(|(_, holder)| holder.id != person.id) {
                lost.holders.push((candidate.clone(), person));
            }
        }
        Ok(lost)
    }

    /// Whether the cluster has no person, computer or profile under any of the names.
    pub fn is_unknown(&self, rows: &dyn Rows) -> Result<bool, StateError> {
        Ok(self.holders.is_empty()
            && self.freed.is_empty()
            && !self.unheld.is_empty()
            && AccessFinder::default().of(rows, &self.unheld)?.is_none())
    }

    /// The quota cost. Each additional account name counts, because it may belong to another member of staff.
    pub fn cost(&self) -> Cost {
        let account = |name: &UserName| (!name.is_sid()).then(|| person_of(name.name()));
        let held = self.holders.iter().flat_map(|(_, person)| &person.names);
        let held = BTreeSet::from_iter(held.filter_map(|entry| account(&entry.name)));
        let others = self.unheld.iter().chain(self.freed.iter().map(|(name, _)| name));
        let further = BTreeSet::from_iter(others.filter_map(account)).difference(&held).count();
        Cost::People((self.holders.len() + further).max(1) as u64)
    }

    /// Marks the people as disabled again, or adds the lost accounts to their existing marks. Returns whether that
    /// invalidated more certificates.
    pub fn apply(mut self, context: &mut Context<'_>) -> Result<bool, ApplyError> {
        if let Some(stand_in) = Person::with_names(&self.unheld, context.at) {
            people::store::save(context, &stand_in)?;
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
            merged.is_provisional &= self.mark.is_provisional;
            merged.spared_staff.retain(|account| self.mark.spared_staff.contains(account));
            add_new(&mut merged.accounts, &self.mark.accounts, ENDED_ACCOUNTS_MAX);
            let parts = self.holders.iter().map(|(other, _)| other).chain(&self.mark.parts);
            let is_of_other = |other: &&UserName| person.names.iter().all(|entry| entry.name != **other);
            add_new(&mut merged.parts, parts.filter(is_of_other), PERSON_NAMES_MAX);
            if old.as_ref() != Some(&merged) {
                let staff = accounts::set_disabled(context, person, name, Some(merged))?;
                accounts::end_consents(context, &staff)?;
            }
        }
        self.end_former_holder(context)
    }

    /// Revokes what the release or erasure of a name would have revoked if the account had been marked as disabled
    /// then. Later profiles belong to the name's next holder, and stay.
    fn end_former_holder(&self, context: &mut Context<'_>) -> Result<bool, ApplyError> {
        let mut has_changed = false;
        for (name, at) in &self.freed {
            let account = person_of(name.name());
            if !name.is_sid()
                && !self.mark.spared_staff.contains(&account)
                && would_block_staff(context.state, &account, self.sid.as_ref())?
            {
                revoke(context, &account, &[], *at)?;
                if end_certificates(context, FormerHolder::digest_of_staff(&account), self.mark.since)? {
                    sessions::end_sessions_and_requests(context, &account)?;
                    has_changed = true;
                }
            }
            revoke(context, &revoke::self_service_name(name), &[], *at)?;
            has_changed |= end_certificates(context, FormerHolder::digest_of_user(name), self.mark.since)?;
        }
        Ok(has_changed)
    }
}

/// Invalidates the certificates issued before `until` for the name with this `digest`. For staff, also cancels their
/// requests and grants. Returns whether anything changed.
pub(super) fn end_certificates(
    context: &mut Context<'_>,
    digest: RequestId,
    until: Timestamp,
) -> Result<bool, StateError> {
    let has_changed = FormerHolder { until }.note(context.state, digest)?;
    if has_changed && FormerHolder::is_of_staff(digest) {
        let is_former_holder =
            |by: &Identity| by.role != Role::Node && FormerHolder::digest_of_staff(&by.person()) == digest;
        let approvals: Vec<Approval> = context.state.rows(&[], None, APPROVALS_MAX)?;
        if let Some(approval) = approvals.iter().find(|approval| is_former_holder(&approval.asked_by)) {
            sessions::end_sessions_and_requests(context, &approval.asked_by.person())?;
        }
        endings::end_consents(context, &is_former_holder)?;
    }
    Ok(has_changed)
}

/// Appends the items of `more` that `list` lacks, up to a length of `max`.
fn add_new<'a, T: Clone + PartialEq + 'a>(
    list: &mut Vec<T>,
    more: impl IntoIterator<Item = &'a T>,
    max: usize,
) {
    for new in more {
        if list.len() < max && !list.contains(new) {
            list.push(new.clone());
        }
    }
}
