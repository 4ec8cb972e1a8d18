//! Work on all keys of a machine is done once for a command, however many of those keys the command names.
//!
//! A machine may have a thousand keys, and an import or an undo names hundreds at once. So such a command only notes
//! which machines need that work, and settles them at its end.

use std::collections::BTreeMap;

use super::access::AccessEdit;
use super::{ApplyContext, rotation};
use crate::ids::MachineId;
use crate::records::MachineRecord;
use crate::state::{State, StateError};

/// What a command remembers from one key to the next. None of it is stored.
#[derive(Default)]
pub(super) struct BatchNotes {
    /// The free places of machines with many keys: see [`take_place`](super::capacity::take_place).
    pub free_places: BTreeMap<MachineId, usize>,
    /// The machines that wait for the end of the command. `None` in a command that settles each change at once.
    unsettled: Option<BTreeMap<MachineId, MachineNews>>,
}

/// What has changed about a machine. The work for a later variant includes that for an earlier one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum MachineNews {
    /// An import has named a key or a user, and the machine has changed hands.
    Owners,
    /// A key has another place or state.
    Keys,
}

/// Runs `work`, and then settles each machine that it has changed. That happens after an error too: the steps before it
/// stay.
pub(super) fn run<'a, S: State, T, E: From<StateError>>(
    context: &mut ApplyContext<'a, S>,
    work: impl FnOnce(&mut ApplyContext<'a, S>) -> Result<T, E>,
) -> Result<T, E> {
    context.batch.unsettled = Some(BTreeMap::new());
    let result = work(context);
    for (id, news) in context.batch.unsettled.take().unwrap_or_default() {
        work_out(context, &id, news)?;
    }
    result
}

/// Notes `news` for the end of the command. Returns `false` if the caller must do the work now.
pub(super) fn postpone<S: State>(
    context: &mut ApplyContext<'_, S>,
    id: &MachineId,
    news: MachineNews,
) -> bool {
    let Some(unsettled) = &mut context.batch.unsettled else { return false };
    let known = unsettled.entry(id.clone()).or_insert(news);
    *known = news.max(*known);
    true
}

/// Works out again what depends on all keys of a machine, now or at the end of the command.
pub(super) fn keys_changed<S: State>(
    context: &mut ApplyContext<'_, S>,
    id: &MachineId,
) -> Result<(), StateError> {
    if postpone(context, id, MachineNews::Keys) { Ok(()) } else { work_out(context, id, MachineNews::Keys) }
}

/// Does the postponed work of a machine now. Call it before keys are set aside or the machine is merged: the work needs
/// the keys and users as they are. No [`AccessEdit`] may be open.
pub(super) fn settle<S: State>(context: &mut ApplyContext<'_, S>, id: &MachineId) -> Result<(), StateError> {
    let news = context.batch.unsettled.as_mut().and_then(|unsettled| unsettled.remove(id));
    news.map_or(Ok(()), |news| work_out(context, id, news))
}

fn work_out<S: State>(
    context: &mut ApplyContext<'_, S>,
    id: &MachineId,
    news: MachineNews,
) -> Result<(), StateError> {
    let machine: MachineRecord = context.state.required(&id.row_key())?;
    let mut edit = AccessEdit::without_caller(context, &machine)?;
    if news == MachineNews::Keys {
        let rotation_owed_since = rotation::still_owed(context, &machine)?;
        if rotation_owed_since != machine.rotation_owed_since {
            context.state.put(&MachineRecord { rotation_owed_since, ..machine });
        }
        edit.access.check_volume_again();
        edit.access.closed_keys.retain(|closed| !closed.by_import);
    }
    edit.access.close_keys_before_owners(context.state)?;
    edit.finish(context)
}
