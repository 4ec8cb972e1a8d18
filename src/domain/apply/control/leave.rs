//! With the control on, one person's imports may take only so much from users in a day: their machines, their keys, the links of
//! their names, the group of their desk, or a reveal without an approval.
//!
//! A change beyond that is left out, and listed in a request. The rest of its row takes effect, so no key waits for anybody.

use super::consent::Wish;
use crate::access::control::request::UserChange;
use crate::access::control::{self, Deed, USER_CHANGES_PER_DAY, UserChanges};
use crate::access::usage::WaitingTime;
use crate::apply::machines::imports;
use crate::apply::{ApplyContext, ApplyError};
use crate::command::Action;
use crate::command::filing::{Correction, Filing};
use crate::keys::sources::ImportLog;
use crate::latest::Denial;
use crate::mutation::Mutation;
use crate::state::growth::AddedRow as _;
use crate::state::{State, StateError};
use crate::values::ids::{MachineId, Role, Timestamp};
use crate::values::tally::{DAY_MS, REQUEST_DAYS};

/// The leave for one change.
#[must_use]
pub(crate) struct Leave {
    /// The row that counts it, unless it is free.
    tally: Option<Vec<u8>>,
}

impl Leave {
    /// The leave for a change of the keys, the groups or the links of `machine`, which `what` describes.
    pub fn for_other<S: State>(
        context: &mut ApplyContext<'_, S>,
        machine: &MachineId,
        what: String,
    ) -> Result<Option<Self>, StateError> {
        Self::ask(context, machine, &other(what), 1)
    }

    /// Whether a second person has granted that change.
    pub fn is_granted<S: State>(
        context: &ApplyContext<'_, S>,
        machine: &MachineId,
        what: String,
    ) -> Result<bool, StateError> {
        let change = other(what);
        Ok(control::is_on(context.state)?
            && Wish::of(context, Deed::ImportUsers, Some(machine))?.with_users(&change).granted(context)?)
    }

    /// `None` if the change must wait, because fewer than `needed` are left for today. It is then listed in a request.
    pub fn ask<S: State>(
        context: &mut ApplyContext<'_, S>,
        machine: &MachineId,
        change: &UserChange,
        needed: u64,
    ) -> Result<Option<Self>, StateError> {
        let (free, deed) = (Some(Self { tally: None }), deed_of(context));
        if !control::is_on(context.state)? || Mutation::LetImportsChangeAll.is_active() {
            return Ok(free);
        }
        // An undo is granted whole.
        let listed = (deed == Deed::ImportUsers).then_some(machine);
        let wish = Wish::of(context, deed, listed)?.with_users(change);
        // A consent lasts until its request expires, because several rows may be about one machine.
        if wish.granted(context)? {
            return Ok(free);
        }
        let tally = tally_of(context, change.other.is_empty() || !change.ended.is_empty());
        if room(context, &tally)? >= needed {
            return Ok(Some(Self { tally: Some(tally) }));
        }
        context.imported.waits = Some(match wish.ask(context) {
            Ok(denial) | Err(ApplyError::Denied(denial)) => denial,
            Err(other) => other.into_refusal().map(|_| Denial::QueueFull)?,
        });
        Ok(None)
    }

    /// Counts the change. A command that must come again with a sealing has not made it yet.
    pub fn use_up<S: State>(self, context: &mut ApplyContext<'_, S>) -> Result<(), StateError> {
        if let Some(tally) = self.tally {
            let mut changes = UserChanges::read(context.state, &tally)?.unwrap_or_default();
            changes.slots.count(context.at);
            changes.put(context.state, &tally);
        }
        Ok(())
    }
}

/// Whether the caller may make the change of [`Leave::for_other`] now. If so, it is counted.
pub(crate) fn may_change<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
    what: String,
) -> Result<bool, StateError> {
    let Some(leave) = Leave::for_other(context, machine, what)? else { return Ok(false) };
    leave.use_up(context).map(|()| true)
}

/// With the control on, an undo that would not get through needs a second person before it withdraws the first key.
pub(crate) fn guard_undo<S: State>(
    context: &mut ApplyContext<'_, S>,
    log: &ImportLog,
) -> Result<(), ApplyError> {
    let fits = match log.undone_at {
        None => {
            log.keys <= room(context, &tally_of(context, false))?
                && log.machines <= room(context, &tally_of(context, true))?
        }
        Some(_) => log.keys.max(log.machines) <= USER_CHANGES_PER_DAY,
    };
    if fits || !control::is_on(context.state)? {
        return Ok(());
    }
    let wish = Wish::of(context, Deed::UndoImport { import: log.id }, None)?;
    if wish.granted(context)? { Ok(()) } else { Err(wish.ask(context)?.into()) }
}

/// Whether the caller is an importer, and not a device with that role.
pub(crate) fn is_importer<S: State>(context: &ApplyContext<'_, S>) -> bool {
    context.by().role == Role::Importer && context.command.source.device().is_none()
}

/// When this import began, but at most a day ago: an importer may use the id of an old one again.
pub(crate) fn began_at<S: State>(context: &ApplyContext<'_, S>) -> Result<Timestamp, StateError> {
    let began = imports::log(context)?.map_or(context.at, |log| log.began_at);
    Ok(began.max(Timestamp(context.at.0.saturating_sub(DAY_MS))))
}

/// From the start of this import until a request of now would expire.
pub(super) fn waiting_time<S: State>(context: &ApplyContext<'_, S>) -> Result<WaitingTime, StateError> {
    Ok(WaitingTime {
        since: began_at(context)?,
        until: Timestamp(context.at.0.saturating_add(REQUEST_DAYS * DAY_MS)),
    })
}

/// A change that is none of the users, as `what` describes it.
pub(super) fn other(what: String) -> UserChange {
    UserChange { other: [what].into(), ..UserChange::default() }
}

pub(super) fn deed_of<S: State>(context: &ApplyContext<'_, S>) -> Deed {
    match context.command.action.released() {
        Some(Action::Filing(Filing::Correct(Correction::UndoImport { import, .. }), _)) => {
            Deed::UndoImport { import: *import }
        }
        _ => Deed::ImportUsers,
    }
}

/// The key of the row that counts the caller's changes of users, or their other changes.
fn tally_of<S: State>(context: &ApplyContext<'_, S>, is_of_users: bool) -> Vec<u8> {
    [context.by().person().as_bytes(), if is_of_users { b"" } else { b"\0" }].concat()
}

/// How many more changes the row `tally` takes today.
fn room<S: State>(context: &ApplyContext<'_, S>, tally: &[u8]) -> Result<u64, StateError> {
    let changes = UserChanges::read(context.state, tally)?.unwrap_or_default();
    Ok(USER_CHANGES_PER_DAY.saturating_sub(changes.slots.within(DAY_MS, context.at)))
}
