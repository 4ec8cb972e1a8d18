//! The daily limit on imports. While two-person control is on, one person's imports may make only a limited number of
//! changes a day that take something from users: their computers, their keys, the links between their names, the group
//! that their help desk serves, or the right to a reveal without approval.
//!
//! A change over the limit is skipped and listed in a request for approval. The rest of its row still takes effect, so
//! escrowing a key never waits for an approver.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::MachineId;
use strongroom_values::tally::{DAY_MS, Slots};

use super::ImportLog;
use super::totals::ImportNotes;
use crate::approvals::consent::ControlledAction;
use crate::approvals::request::UserChange;
use crate::approvals::{self, RequestedAction};
use crate::callers::denial::Denial;
use crate::context::{ApplyError, Context};
use crate::state::keyed::KeyedRow;
use crate::state::{StateError, Table};

/// Under two-person control, on how many computers that already have users one person's imports may change the users
/// per day. The same limit applies separately to other changes that keep a key from its users.
pub const USER_CHANGES_PER_DAY: u64 = 100;
/// The refusal for an imported person whose change awaits approval.
pub const LINK_WAITS: &str = "this change of links waits for a second person";

/// A permit to make one change. Consume it with [`ChangePermit::use_up`] when the change is made.
#[must_use]
pub(crate) struct ChangePermit {
    /// The row key of the daily counter. `None` if the change is not counted.
    counter: Option<Vec<u8>>,
}

impl ChangePermit {
    /// Requests a permit to change the keys, groups or name links of `machine`. `what` describes the change to the
    /// approver.
    pub fn for_other(
        context: &mut Context<'_>,
        machine: &MachineId,
        what: String,
    ) -> Result<Option<Self>, StateError> {
        Self::ask(context, machine, &other_change(what), 1)
    }

    /// Whether an approver has granted the change that `what` describes.
    pub fn is_granted(context: &Context<'_>, machine: &MachineId, what: String) -> Result<bool, StateError> {
        let change = other_change(what);
        Ok(approvals::is_on(context.state)?
            && ControlledAction::of(context, RequestedAction::ImportUsers, Some(machine))
                .with_users(&change)
                .granted(context)?)
    }

    /// Requests a permit for `change`. If it is not approved and fewer than `needed` changes are left for today, lists
    /// it in a request for approval and returns `None`.
    pub fn ask(
        context: &mut Context<'_>,
        machine: &MachineId,
        change: &UserChange,
        needed: u64,
    ) -> Result<Option<Self>, StateError> {
        let (uncounted, deed) = (Some(Self { counter: None }), deed_of(context));
        if !approvals::is_on(context.state)? {
            return Ok(uncounted);
        }
        // An undo is approved as a whole, so its request lists no computers.
        let listed = (deed == RequestedAction::ImportUsers).then_some(machine);
        let action = ControlledAction::of(context, deed, listed).with_users(change);
        // The approval is not consumed but lasts until its request expires, because several rows may affect one
        // computer.
        if action.granted(context)? {
            return Ok(uncounted);
        }
        let counter = counter_key(context, change.other.is_empty() || !change.ended.is_empty());
        if remaining_today(context, &counter)? >= needed {
            return Ok(Some(Self { counter: Some(counter) }));
        }
        let denial = match action.ask(context) {
            Ok(denial) | Err(ApplyError::Denied(denial)) => denial,
            Err(other) => other.into_refusal().map(|_| Denial::QueueFull)?,
        };
        context.notes_mut::<ImportNotes>().waits = Some(denial);
        Ok(None)
    }

    /// Counts the change against the daily limit. Do not call this if the command first has to be resubmitted with a
    /// resealed secret, because the change has not been made yet.
    pub fn use_up(self, context: &mut Context<'_>) -> Result<(), StateError> {
        if let Some(counter) = self.counter {
            let mut changes = UserChanges::read(context.state, &counter)?.unwrap_or_default();
            changes.slots.count(context.at);
            changes.put(context.state, &counter);
        }
        Ok(())
    }
}

/// Counts one person's imported changes towards [`USER_CHANGES_PER_DAY`]. Each of the two kinds has its own row.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UserChanges {
    /// One count for each change.
    pub slots: Slots,
}

impl KeyedRow for UserChanges {
    const TABLE: Table = Table::UserChanges;
}

/// Requests a permit as [`ChangePermit::for_other`] does, and consumes it at once. Returns whether the change is allowed.
pub(crate) fn may_change(
    context: &mut Context<'_>,
    machine: &MachineId,
    what: String,
) -> Result<bool, StateError> {
    let Some(permit) = ChangePermit::for_other(context, machine, what)? else { return Ok(false) };
    permit.use_up(context).map(|()| true)
}

/// While two-person control is on, an undo that would exceed the daily limit requires approval before it withdraws its
/// first key.
pub(crate) fn guard_undo(context: &mut Context<'_>, log: &ImportLog) -> Result<(), ApplyError> {
    let fits = match log.undone_at {
        None => {
            log.keys <= remaining_today(context, &counter_key(context, false))?
                && log.machines <= remaining_today(context, &counter_key(context, true))?
        }
        Some(_) => log.keys.max(log.machines) <= USER_CHANGES_PER_DAY,
    };
    if fits || !approvals::is_on(context.state)? {
        return Ok(());
    }
    let action = ControlledAction::of(context, RequestedAction::UndoImport { import: log.id }, None);
    if action.granted(context)? { Ok(()) } else { Err(action.ask(context)?.into()) }
}

/// A change to something other than the users of a computer, described by `what`.
pub(crate) fn other_change(what: String) -> UserChange {
    UserChange { other: [what].into(), ..UserChange::default() }
}

pub(crate) fn deed_of(context: &Context<'_>) -> RequestedAction {
    match context.notes() {
        Some(&ImportNotes { import: Some(import), is_undo: true, .. }) => {
            RequestedAction::UndoImport { import }
        }
        _ => RequestedAction::ImportUsers,
    }
}

/// The row key of the caller's daily counter. Changes of users and all other changes have separate counters.
fn counter_key(context: &Context<'_>, is_of_users: bool) -> Vec<u8> {
    [context.by().person().as_bytes(), if is_of_users { b"" } else { b"\0" }].concat()
}

/// How many more changes `counter` allows today.
fn remaining_today(context: &Context<'_>, counter: &[u8]) -> Result<u64, StateError> {
    let changes = UserChanges::read(context.state, counter)?.unwrap_or_default();
    Ok(USER_CHANGES_PER_DAY.saturating_sub(changes.slots.within(DAY_MS, context.at)))
}
