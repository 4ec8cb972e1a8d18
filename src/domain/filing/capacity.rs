//! Keeps a slot free for the next key of a computer.
//!
//! An escrow reads those keys of its computer that may still open a volume. Each rotation leaves a key behind, so from
//! time to time the replaced keys are *archived*. They are stored and found as before, but escrows no longer read them,
//! and no later owner gets them.
//!
//! If a computer never confirms its keys, none is known to be replaced. Its oldest keys are archived once all its slots
//! are used.
//!
//! A daily limit stops a device that stores new keys endlessly.

use std::collections::BTreeSet;

use strongroom_values::ids::{KeyId, MachineId, Timestamp};
use strongroom_values::order::Order as _;
use strongroom_values::tally::DAY_MS;

use crate::computers;
use crate::computers::keys::batch::{self, BatchNotes};
use crate::context::Context;
use crate::keys::rotation::{MachineKeyState, key_of};
use crate::keys::{KEYS_PER_MACHINE_MAX, MachineKey, OlderKey};
use crate::state::{Row, RowsExt as _, StateError, StateExt as _};

/// Replaced keys are archived whenever the number of unarchived keys is a multiple of this.
const ARCHIVE_INTERVAL_KEYS: usize = 32;
/// Most keys of a computer that are archived within a day. After that, the computer can still fill its
/// [`KEYS_PER_MACHINE_MAX`] slots, and further keys are refused until the day is over.
const ARCHIVED_PER_DAY_MAX: u64 = 4_096;

/// The keys of a computer that are not archived.
pub(crate) fn unarchived(context: &Context<'_>, id: &MachineId) -> Result<Vec<MachineKey>, StateError> {
    context.state.rows(&MachineKey::prefix(id), None, KEYS_PER_MACHINE_MAX)
}

/// Reserves a slot for one more key of a computer, and returns whether one was free.
///
/// If a computer has many keys, a command counts them once, and again only when it has used up the free slots. The
/// count stays right only if the command reserves a slot here for every key that it adds.
pub(crate) fn reserve_slot(context: &mut Context<'_>, id: &MachineId) -> Result<bool, StateError> {
    let free = match context.notes_mut::<BatchNotes>().free_slots.remove(id) {
        Some(free) => free,
        None => {
            let mut keys = unarchived(context, id)?;
            if keys.len() < ARCHIVE_INTERVAL_KEYS {
                return Ok(true);
            }
            batch::flush(context, id)?;
            archive_if_due(context, &mut keys)?;
            KEYS_PER_MACHINE_MAX - keys.len()
        }
    };
    // After the last slot, the count is dropped, so that the next key triggers archiving. A count of zero means that
    // archiving has freed no slot.
    if free != 1 {
        context.notes_mut::<BatchNotes>().free_slots.insert(id.clone(), free.saturating_sub(1));
    }
    Ok(free > 0)
}

/// Archives old keys if that is due, and returns whether one more key fits. `keys` are the unarchived keys of one
/// computer, and are updated.
pub(crate) fn archive_if_due(
    context: &mut Context<'_>,
    keys: &mut Vec<MachineKey>,
) -> Result<bool, StateError> {
    let has_free_slot = |keys: &Vec<MachineKey>| keys.len() < KEYS_PER_MACHINE_MAX;
    let Some(first) = keys.first().filter(|_| keys.len().is_multiple_of(ARCHIVE_INTERVAL_KEYS)) else {
        return Ok(has_free_slot(keys));
    };
    let id = first.machine.clone();
    let access = computers::access(context.state, &id)?;
    // An unverified device gets half of the daily limit, so that an impostor leaves some for the real device.
    let is_authoritative =
        access.as_ref().is_none_or(|access| access.is_authoritative(context.source.device()));
    let daily_limit = if is_authoritative { ARCHIVED_PER_DAY_MAX } else { ARCHIVED_PER_DAY_MAX / 2 };
    let states: Result<Vec<MachineKeyState>, _> =
        keys.iter().map(|row| key_of(context.state, row.key_id)).collect();
    let (mut to_archive, mut others): (Vec<_>, Vec<_>) =
        states?.into_iter().partition(|stored| stored.history.replaced_by.is_some());
    if to_archive.is_empty() && !has_free_slot(keys) {
        // Withheld keys, such as those of an unverified device, are archived first. Disclosed keys come last, because
        // their rotation is due.
        let withheld = BTreeSet::from_iter(access.iter().flat_map(|access| &access.withheld));
        others.order_by_key(|stored| {
            (!withheld.contains(&stored.key.id), stored.history.disclosed_at.is_some(), stored.key.position)
        });
        others.truncate(KEYS_PER_MACHINE_MAX / 4);
        to_archive = others;
    }
    to_archive.order_by_key(|stored| stored.key.position);
    for MachineKeyState { key, .. } in to_archive {
        if has_archived_today(context, &id, daily_limit)? {
            break;
        }
        archive(context, &id, key.id)?;
        let index = keys.iter().position(|row| row.key_id == key.id);
        if let Some(row) = index.map(|index| keys.remove(index)) {
            context.state.delete::<MachineKey>(&row.key());
        }
    }
    Ok(has_free_slot(keys))
}

/// Adds a key to its computer's archive. The caller deletes the key's [`MachineKey`] row.
pub(crate) fn archive(
    context: &mut Context<'_>,
    machine: &MachineId,
    key_id: KeyId,
) -> Result<(), StateError> {
    let number = last_number(context, machine)? + 1;
    context.state.put_new(&OlderKey { machine: machine.clone(), number, key_id, at: context.at });
    Ok(())
}

fn last_number(context: &Context<'_>, id: &MachineId) -> Result<u64, StateError> {
    let last: Vec<OlderKey> = context.state.rows(&OlderKey::prefix(id), None, 1)?;
    Ok(last.first().map_or(0, |row| row.number))
}

/// Whether at least `count` keys of the computer were archived within the last day.
fn has_archived_today(context: &Context<'_>, id: &MachineId, count: u64) -> Result<bool, StateError> {
    let Some(number) = (last_number(context, id)? + 1).checked_sub(count).filter(|number| *number > 0) else {
        return Ok(false);
    };
    let row: Option<OlderKey> = context.state.row(&OlderKey::row_key(id, number))?;
    Ok(row.is_some_and(|row| context.at < Timestamp(row.at.0.saturating_add(DAY_MS))))
}
