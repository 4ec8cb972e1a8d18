//! Postpones the work that reads all keys of a computer, so that a command does it once for each computer.
//!
//! A computer may have a thousand keys, and an import or an undo names hundreds at once. Such a command only notes
//! which computers need that work, and does the work at the end.

use std::collections::BTreeSet;

use strongroom_values::ids::{KeyId, MachineId};

use super::owed;
use crate::computers::Access;
use crate::computers::edit::edit;
use crate::context::Context;
use crate::state::StateError;
use crate::ties::drives::DriveKey;

/// What a command remembers from one key to the next. None of it is stored.
#[derive(Default)]
pub(crate) struct BatchNotes {
    /// The computers whose keys have changed. `None` in a command that postpones nothing.
    postponed: Option<BTreeSet<MachineId>>,
    /// The last answer of [`drive_keys`].
    drive_keys: Option<(MachineId, Vec<DriveKey>)>,
    /// The keys that have been stored, moved, dated or given another state since that answer.
    pub changed_keys: BTreeSet<KeyId>,
}

/// Runs `steps`, and then the postponed work of each computer. That work is also done after an error, because the steps
/// before the error stay in effect.
pub(crate) fn run<'a, T, E: From<StateError>>(
    context: &mut Context<'a>,
    steps: impl FnOnce(&mut Context<'a>) -> Result<T, E>,
) -> Result<T, E> {
    context.notes_mut::<BatchNotes>().postponed = Some(BTreeSet::new());
    let result = steps(context);
    for id in context.notes_mut::<BatchNotes>().postponed.take().unwrap_or_default() {
        recompute(context, &id)?;
    }
    result
}

/// Recomputes what depends on all keys of a computer, now or at the end of the command.
pub(crate) fn keys_changed(context: &mut Context<'_>, id: &MachineId) -> Result<(), StateError> {
    let Some(postponed) = &mut context.notes_mut::<BatchNotes>().postponed else {
        return recompute(context, id);
    };
    postponed.insert(id.clone());
    Ok(())
}

/// Does the postponed work of a computer now. Call this before keys are archived or the computer is merged, because the
/// work needs the keys and users as they are. No [`AccessEdit`] may be open.
pub(crate) fn flush(context: &mut Context<'_>, id: &MachineId) -> Result<(), StateError> {
    context.notes_mut::<BatchNotes>().drive_keys = None;
    let is_due =
        context.notes_mut::<BatchNotes>().postponed.as_mut().is_some_and(|postponed| postponed.remove(id));
    if is_due { recompute(context, id) } else { Ok(()) }
}

/// The keys of the drives of `machine`. Consecutive rows about one computer read only the keys that have changed.
pub(crate) fn drive_keys(
    context: &mut Context<'_>,
    machine: &MachineId,
) -> Result<Vec<DriveKey>, StateError> {
    let changed = std::mem::take(&mut context.notes_mut::<BatchNotes>().changed_keys);
    let keys = match context.notes_mut::<BatchNotes>().drive_keys.take() {
        Some((last, mut keys))
            if last == *machine && context.notes_mut::<BatchNotes>().postponed.is_some() =>
        {
            keys.retain(|key| !changed.contains(&key.id));
            for id in changed {
                keys.extend(DriveKey::read(context.state, machine, id)?);
            }
            keys
        }
        _ => DriveKey::all_of(context.state, machine)?,
    };
    context.notes_mut::<BatchNotes>().drive_keys = Some((machine.clone(), keys.clone()));
    Ok(keys)
}

fn recompute(context: &mut Context<'_>, id: &MachineId) -> Result<(), StateError> {
    owed::update(context.state, id)?;
    edit(context, id, Access::request_volume_check)
}
