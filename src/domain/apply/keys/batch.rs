//! Work on all keys of a machine is done once for a command, however many of those keys the command names.
//!
//! A machine may have a thousand keys, and an import or an undo names hundreds at once. So such a command only notes
//! which machines need that work, and settles them at its end.

use std::collections::{BTreeMap, BTreeSet};

use super::rotation;
use crate::access::disks::OwnerChange;
use crate::apply::ApplyContext;
use crate::apply::access::AccessEdit;
use crate::machines::MachineRecord;
use crate::state::{State, StateError};
use crate::values::ids::MachineId;

/// What a command remembers from one key to the next. None of it is stored.
#[derive(Default)]
pub(crate) struct BatchNotes {
    /// The free places of machines with many keys: see [`take_place`](super::capacity::take_place).
    pub free_places: BTreeMap<MachineId, usize>,
    /// The machines that wait for the end of the command. `None` in a command that settles each change at once.
    unsettled: Option<BTreeMap<MachineId, MachineNews>>,
}

/// What has changed about a machine.
#[derive(Default)]
struct MachineNews {
    /// A key has another place or state.
    has_other_keys: bool,
    /// Each change of owner that a row has shown since. A later row may move or hide one, which must not open a key.
    owners: BTreeSet<OwnerChange>,
}

/// Runs `work`, and then settles each machine that it has changed. That happens after an error too: the steps before it
/// stay.
pub(crate) fn run<'a, S: State, T, E: From<StateError>>(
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

/// Closes keys at the machine's changes of owner, now or at the end of the command.
pub(crate) fn owners_changed<S: State>(
    context: &mut ApplyContext<'_, S>,
    edit: &mut AccessEdit,
) -> Result<(), StateError> {
    let changes = edit.access.changes_of_owner();
    match &mut context.batch.unsettled {
        Some(unsettled) if !changes.is_empty() => {
            unsettled.entry(edit.access.machine.clone()).or_default().owners.extend(changes);
            Ok(())
        }
        _ => edit.access.close_keys_at(context.state, &changes),
    }
}

/// Works out again what depends on all keys of a machine, now or at the end of the command.
pub(crate) fn keys_changed<S: State>(
    context: &mut ApplyContext<'_, S>,
    id: &MachineId,
) -> Result<(), StateError> {
    let Some(unsettled) = &mut context.batch.unsettled else {
        return work_out(context, id, MachineNews { has_other_keys: true, owners: BTreeSet::new() });
    };
    unsettled.entry(id.clone()).or_default().has_other_keys = true;
    Ok(())
}

/// Does the postponed work of a machine now. Call it before keys are set aside or the machine is merged: the work needs
/// the keys and users as they are. No [`AccessEdit`] may be open.
pub(crate) fn settle<S: State>(context: &mut ApplyContext<'_, S>, id: &MachineId) -> Result<(), StateError> {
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
    if news.has_other_keys {
        let rotation_owed_since = rotation::still_owed(context, &machine)?;
        if rotation_owed_since != machine.rotation_owed_since {
            context.state.put(&MachineRecord { rotation_owed_since, ..machine });
        }
        edit.access.check_volume_again();
        edit.access.close_keys_again(context.state)?;
    }
    let mut owners = news.owners;
    if !news.has_other_keys || !owners.is_empty() {
        owners.extend(edit.access.changes_of_owner());
    }
    edit.access.close_keys_at(context.state, &Vec::from_iter(owners))?;
    edit.finish(context)
}
