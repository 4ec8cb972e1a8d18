//! Preserves a key's need for approval: when a change would stop an approval pattern from matching the key, the pattern
//! is stored with the key, computer or name. [`need`](super) has the rules.

use strongroom_values::ids::{Role, Timestamp, UserName};

use super::FormerUser;
use crate::callers::reason::EndCause;
use crate::computers::access::Access;
use crate::computers::lookup::access_of;
use crate::context::Context;
use crate::keys::KeyRecord;
use crate::keys::past::{FORMER_MACHINES_MAX, KEPT_PATTERNS_MAX, KeyPast};
use crate::policy::approval_patterns::ApprovalPatterns;
use crate::state::StateError;
use crate::state::keyed::KeyedRow as _;
use crate::ties::assignments::Assignment;
use crate::{approvals, policy};

/// Stores with `key` why it requires approval now. Call this before the key is taken out of use or, with `is_leaving`,
/// before it moves to another computer.
pub(crate) fn keep_with_key(
    context: &mut Context<'_>,
    key: &KeyRecord,
    is_leaving: bool,
) -> Result<(), StateError> {
    let (policy, before) = (policy::in_force(context.state)?, KeyPast::of(context.state, key.id)?);
    let (demands, computer, mut past) =
        (ApprovalPatterns::of(&policy), access_of(context, &key.machine)?, before.clone());
    demands.keep(&mut past.patterns, demands.on_machine(context.state, &computer, key)?);
    past.was_lost |= computer.life.loss.is_some();
    if is_leaving {
        add_machine(&mut past, key);
    }
    if past != before {
        past.put(context.state, &key.id.row_key());
    }
    Ok(())
}

/// Call this before a merge or rename moves `key` to another computer. Under two-person control, one officer's claim
/// does not prove that both are the same computer, so an approval for many keys that lists the other computer must not
/// cover this key.
pub(crate) fn note_former_machine(context: &mut Context<'_>, key: &KeyRecord) -> Result<(), StateError> {
    if context.by().role == Role::Officer && approvals::is_on(context.state)? {
        let mut past = KeyPast::of(context.state, key.id)?;
        add_machine(&mut past, key);
        past.put(context.state, &key.id.row_key());
    }
    Ok(())
}

fn add_machine(past: &mut KeyPast, key: &KeyRecord) {
    if !past.machines.contains(&key.machine) {
        past.machines.truncate(FORMER_MACHINES_MAX - 1);
        past.machines.push(key.machine.clone());
    }
}

/// Stores with the computer the approval patterns of users whose assignments are being dropped. Call this before
/// `computer` replaces a row that had the assignments `before`.
pub(crate) fn keep_with_machine(
    context: &Context<'_>,
    computer: &mut Access,
    before: &[Assignment],
) -> Result<(), StateError> {
    let mut pairs = before.iter().zip(computer.assignments.iter());
    if before.len() <= computer.assignments.len() && pairs.all(|(old, new)| old.user == new.user) {
        return Ok(());
    }
    let policy = policy::in_force(context.state)?;
    let demands = ApprovalPatterns::of(&policy);
    for old in before.iter().filter(|_| demands.names_people()) {
        let end = old.end.unwrap_or((context.at, EndCause::Removed));
        let is_kept = |new: &Assignment| {
            new.user == old.user && new.end.is_none_or(|(at, _)| at >= end.0 || old.end.is_none())
        };
        if !computer.assignments.iter().any(is_kept) {
            old.names().try_for_each(|name| keep_user(context, computer, &demands, (name, end)))?;
        }
    }
    Ok(())
}

/// Stores with the computer the approval patterns that match `user`, whose assignment has this `end`.
pub(crate) fn keep_user(
    context: &Context<'_>,
    computer: &mut Access,
    demands: &ApprovalPatterns<'_>,
    (user, end): (&UserName, (Timestamp, EndCause)),
) -> Result<(), StateError> {
    let former = &mut computer.former_users;
    for pattern in demands.on_user(context.state, user)? {
        former
            .retain(|entry| demands.has(&entry.pattern) && (entry.pattern != pattern || entry.end.0 > end.0));
        if former.len() < KEPT_PATTERNS_MAX && former.iter().all(|entry| entry.pattern != pattern) {
            former.push(FormerUser { pattern, end });
        }
    }
    Ok(())
}
