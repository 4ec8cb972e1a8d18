//! Keys that may be stored under the wrong computer, because a restore has lost their move, or an import has renamed their
//! computer on the evidence of one other key. Such a key [outlasts a purge](crate::computers::keys::in_use) until an officer moves, accepts or withdraws
//! it, or until it reaches its *home*: the computer that the lost changes or the import had for it.

use strongroom_values::ids::{KeyId, MachineId};

use crate::audit::decisions::Subject;
use crate::computers::edit::edit;
use crate::computers::keys::in_use::{self, awaits_move};
use crate::computers::{Access, access_of, first_keys_of};
use crate::context::Context;
use crate::import_log;
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyRecord};
use crate::state::{Rows, StateError};

/// Marks `key` as misfiled, and returns whether the mark is new.
pub(crate) fn mark(
    context: &mut Context<'_>,
    key: KeyId,
    home: Option<&MachineId>,
) -> Result<bool, StateError> {
    if let Some(home) = home {
        Subject::Home(key, home).decide(context.state, context.at);
    }
    in_use::note_misfiled(context.state, key)
}

/// Marks and withholds the other imported keys of a computer that an import is about to rename because of `evidence`, and returns
/// them. If the source has misfiled that one key, they belong to a computer that still has the old name.
pub(crate) fn mark_other_imports(
    context: &mut Context<'_>,
    evidence: &KeyRecord,
) -> Result<Vec<KeyId>, StateError> {
    let access = access_of(context, &evidence.machine)?;
    let keys = first_keys_of(context.state, &evidence.machine, KEYS_PER_MACHINE_MAX)?;
    let is_unproved = |key: &&KeyRecord| key.id != evidence.id && access.rests_on_imports(key);
    let mut marked = Vec::new();
    for key in keys.iter().filter(is_unproved) {
        marked.extend(mark(context, key.id, None)?.then_some(key.id));
    }
    edit(context, &evidence.machine, |access| access.withhold(&marked))?;
    Ok(marked)
}

pub(crate) fn is_home(rows: &dyn Rows, key: KeyId, machine: &MachineId) -> Result<bool, StateError> {
    Ok(Subject::Home(key, machine).decided_at(rows)?.is_some())
}

/// An import lists `key` under the computer that has it. That settles the key if the computer is its home.
pub(crate) fn note_listed(context: &mut Context<'_>, key: &KeyRecord) -> Result<(), StateError> {
    if in_use::is_misfiled(context.state, key.id)? && is_home(context.state, key.id, &key.machine)? {
        note_moved(context, key, key)?;
    }
    Ok(())
}

/// A key has moved to another computer. An import may be outdated, so its move settles the key only at its home.
pub(crate) fn note_moved(
    context: &mut Context<'_>,
    old: &KeyRecord,
    new: &KeyRecord,
) -> Result<(), StateError> {
    if import_log::current(context).is_none() || is_home(context.state, new.id, &new.machine)? {
        release(context, &new.machine, new.id)?;
        return settle(context, new);
    }
    if awaits_move(context, old)? {
        edit(context, &new.machine, |access| access.withhold(&[new.id]))?;
    }
    in_use::note_key(context.state, new).map(drop)
}

/// A rename or a merge is about to take `key` from `from`. `key.machine` is already the new computer.
pub(crate) fn note_merged(
    context: &mut Context<'_>,
    from: &Access,
    key: &KeyRecord,
) -> Result<(), StateError> {
    // A record that is renamed back to one of its former ids is still not the computer that the lost changes meant.
    if is_home(context.state, key.id, &key.machine)? && !from.former_ids.contains(&key.machine) {
        release(context, &from.machine, key.id)?;
        release(context, &key.machine, key.id)?;
        settle(context, key)?;
    } else if !in_use::is_covered(context.state, &from.life, key.id)? {
        in_use::note_key(context.state, key)?;
    }
    Ok(())
}

/// Clears the mark of `key`, whose computer is now decided. A retirement from before that decision does not cover it.
pub(crate) fn settle(context: &mut Context<'_>, key: &KeyRecord) -> Result<(), StateError> {
    in_use::clear(context.state, key.id)?;
    in_use::note_key(context.state, key).map(drop)
}

/// Stops withholding a misfiled `key` from the users of `machine`.
fn release(context: &mut Context<'_>, machine: &MachineId, key: KeyId) -> Result<(), StateError> {
    if in_use::is_misfiled(context.state, key)? {
        edit(context, machine, |access| _ = access.release_if_without_sender(key))?;
    }
    Ok(())
}
