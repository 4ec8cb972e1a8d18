//! Postpones the work that reads all keys of a computer, so that a command does it once for each computer.
//!
//! A computer may have a thousand keys, and an import or an undo names hundreds at once. Such a command only notes
//! which computers need that work, and does the work at the end.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_values::ids::MachineId;

use super::rotation;
use crate::access::updates::import::owner_changes::OwnerChange;
use crate::apply::ApplyContext;
use crate::apply::access::AccessEdit;
use crate::machines::MachineRecord;
use crate::state::{RowsExt as _, StateError, StateExt as _};

/// What a command remembers from one key to the next. None of it is stored.
#[derive(Default)]
pub(crate) struct BatchNotes {
    /// The free slots of computers with many keys: see [`reserve_slot`](super::capacity::reserve_slot).
    pub free_slots: BTreeMap<MachineId, usize>,
    /// The work to do at the end of the command. `None` in a command that postpones nothing.
    postponed: Option<BTreeMap<MachineId, PostponedWork>>,
}

/// What has changed about a computer.
#[derive(Default)]
struct PostponedWork {
    /// A key has moved, or changed its state.
    has_changed_keys: bool,
    /// Every change of owner that a row of this command has shown. A later row may shift or hide a change, and that
    /// must not reopen a key.
    owner_changes: BTreeSet<OwnerChange>,
}

/// Runs `steps`, and then the postponed work of each computer. That work is also done after an error, because the steps
/// before the error stay in effect.
pub(crate) fn run<'a, T, E: From<StateError>>(
    context: &mut ApplyContext<'a>,
    steps: impl FnOnce(&mut ApplyContext<'a>) -> Result<T, E>,
) -> Result<T, E> {
    context.batch.postponed = Some(BTreeMap::new());
    let result = steps(context);
    for (id, work) in context.batch.postponed.take().unwrap_or_default() {
        recompute(context, &id, work)?;
    }
    result
}

/// Closes the keys of the computer's previous owners, so that later users do not get them. This happens now, or at the
/// end of a command that postpones work.
pub(crate) fn owners_changed(
    context: &mut ApplyContext<'_>,
    edit: &mut AccessEdit,
) -> Result<(), StateError> {
    let changes = edit.access.changes_of_owner();
    match &mut context.batch.postponed {
        Some(postponed) if !changes.is_empty() => {
            postponed.entry(edit.access.machine.clone()).or_default().owner_changes.extend(changes);
            Ok(())
        }
        _ => edit.access.close_keys_at(context.state, &changes),
    }
}

/// Recomputes what depends on all keys of a computer, now or at the end of the command.
pub(crate) fn keys_changed(context: &mut ApplyContext<'_>, id: &MachineId) -> Result<(), StateError> {
    let Some(postponed) = &mut context.batch.postponed else {
        return recompute(
            context,
            id,
            PostponedWork { has_changed_keys: true, owner_changes: BTreeSet::new() },
        );
    };
    postponed.entry(id.clone()).or_default().has_changed_keys = true;
    Ok(())
}

/// Does the postponed work of a computer now. Call this before keys are archived or the computer is merged, because the
/// work needs the keys and users as they are. No [`AccessEdit`] may be open.
pub(crate) fn flush(context: &mut ApplyContext<'_>, id: &MachineId) -> Result<(), StateError> {
    let work = context.batch.postponed.as_mut().and_then(|postponed| postponed.remove(id));
    work.map_or(Ok(()), |work| recompute(context, id, work))
}

fn recompute(context: &mut ApplyContext<'_>, id: &MachineId, work: PostponedWork) -> Result<(), StateError> {
    let machine: MachineRecord = context.state.required(&id.row_key())?;
    let mut edit = AccessEdit::without_caller(context, &machine)?;
    if work.has_changed_keys {
        let rotation_owed_since = rotation::rotation_due_since(context, &machine)?;
        if rotation_owed_since != machine.rotation_owed_since {
            context.state.put(&MachineRecord { rotation_owed_since, ..machine });
        }
        edit.access.request_volume_check();
        edit.access.recompute_closed_keys(context.state)?;
    }
    let mut owner_changes = work.owner_changes;
    if !work.has_changed_keys || !owner_changes.is_empty() {
        owner_changes.extend(edit.access.changes_of_owner());
    }
    edit.access.close_keys_at(context.state, &Vec::from_iter(owner_changes))?;
    edit.finish(context)
}
