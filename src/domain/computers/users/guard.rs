//! The changes that imports make to the users of computers. All are audited, and some need a [permit](ChangePermit).

use std::collections::BTreeSet;

use strongroom_values::ids::{MachineId, UserName};
use strongroom_values::tally::DAY_MS;

use crate::approvals::request::UserChange;
use crate::approvals::{self, Listed, RequestedAction};
use crate::computers::access::Access;
use crate::computers::need::names::new_needs;
use crate::context::Context;
use crate::import_log::limit::{ChangePermit, deed_of};
use crate::import_log::totals::ImportNotes;
use crate::keys::KeyRecord;
use crate::keys::past::KeyPast;
use crate::policy::approval_patterns::ApprovalPatterns;
use crate::state::StateError;
use crate::state::keyed::KeyedRow as _;
use crate::ties::assignments::{Assignment, Assignments};
use crate::{import_log, policy};

/// The users of a computer before an imported row is applied.
pub(crate) struct UsersBefore {
    users: BTreeSet<UserName>,
    /// Whether every change of users counts against the daily limit. If not, a change counts only if a new user makes
    /// existing keys require approval.
    counts_all_changes: bool,
    /// What to roll back to if the change has to wait for approval. `None` while two-person control is off.
    assignments: Option<Assignments>,
}

impl UsersBefore {
    pub fn of(context: &Context<'_>, computer: &Access) -> Result<Self, StateError> {
        // One import may add the users of a computer row by row. That does not count as changing existing users.
        let is_from_this_import = |assignment: &Assignment| {
            import_log::current(context).is_some_and(|import| assignment.source.has_import(import))
                && context.at.0 < assignment.first.0.saturating_add(DAY_MS)
        };
        let is_on = approvals::is_on(context.state)?;
        let assignments = is_on.then(|| computer.assignments.clone());
        Ok(Self {
            users: users_of(computer),
            counts_all_changes: is_on && !computer.current().all(is_from_this_import),
            assignments,
        })
    }

    /// Accepts the change of users in `computer`, or rolls it back if it has to wait for approval. Returns whether it was
    /// accepted.
    pub fn settle(self, context: &mut Context<'_>, computer: &mut Access) -> Result<bool, StateError> {
        let after = users_of(computer);
        let mut change =
            UserChange { added: &after - &self.users, ended: &self.users - &after, ..UserChange::default() };
        // Even a user whose assignment ends at once, such as an earlier owner, can make the existing keys require
        // approval.
        let needs = self.needs_by_new_users(context, computer)?;
        change.other.extend(needs.clone().filter(|_| change.count() == 0));
        let is_allowed = self.allow(context, &computer.machine, change, needs.is_some())?;
        if let Some(before) = self.assignments.filter(|_| !is_allowed) {
            computer.assignments = before;
        }
        Ok(is_allowed)
    }

    /// Like [`new_needs`], for the approval patterns that match the newly assigned users in `computer`.
    fn needs_by_new_users(
        &self,
        context: &Context<'_>,
        computer: &Access,
    ) -> Result<Option<String>, StateError> {
        let Some(before) = &self.assignments else { return Ok(None) };
        let is_new = |assignment: &&Assignment| {
            assignment.end.is_none_or(|(at, _)| at >= context.at)
                && !before.iter().any(|old| (&old.user, old.end) == (&assignment.user, assignment.end))
        };
        let users =
            Vec::from_iter(computer.assignments.iter().filter(is_new).map(|assignment| &assignment.user));
        if users.is_empty() {
            return Ok(None);
        }
        let policy = policy::in_force(context.state)?;
        let (demands, mut found) = (ApprovalPatterns::of(&policy), BTreeSet::new());
        for user in users.into_iter().filter(|_| !demands.is_empty()) {
            found.extend(demands.on_user(context.state, user)?);
        }
        new_needs(context, &computer.machine, &demands, &found)
    }

    /// Whether the caller may end all assignments by retiring the computer.
    pub fn may_end(&self, context: &mut Context<'_>, machine: &MachineId) -> Result<bool, StateError> {
        self.allow(context, machine, UserChange { ended: self.users.clone(), ..UserChange::default() }, false)
    }

    fn allow(
        &self,
        context: &mut Context<'_>,
        machine: &MachineId,
        users: UserChange,
        adds_need: bool,
    ) -> Result<bool, StateError> {
        if users.count() == 0 {
            return Ok(true);
        }
        if self.counts_all_changes || adds_need {
            let Some(permit) = ChangePermit::ask(context, machine, &users, 1)? else { return Ok(false) };
            permit.use_up(context)?;
        }
        // An undo writes its own audit records.
        if deed_of(context) == RequestedAction::ImportUsers && users.other.is_empty() {
            context.notes_mut::<ImportNotes>().changed.push(Listed { machine: machine.clone(), users });
        }
        Ok(true)
    }
}

/// While the `user` in the imported row of the new `key` awaits approval, the key requires approval as if they had been assigned.
pub(crate) fn note_waiting_user(
    context: &mut Context<'_>,
    key: &KeyRecord,
    user: &UserName,
) -> Result<(), StateError> {
    let (mut past, policy) = (KeyPast::of(context.state, key.id)?, policy::in_force(context.state)?);
    let demands = ApprovalPatterns::of(&policy);
    demands.keep(&mut past.patterns, demands.on_user(context.state, user)?);
    past.put(context.state, &key.id.row_key());
    Ok(())
}

fn users_of(computer: &Access) -> BTreeSet<UserName> {
    computer.current().map(|assignment| assignment.user.clone()).collect()
}
