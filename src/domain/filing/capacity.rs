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

use strongroom_values::ids::{KeyId, MachineId};
use strongroom_values::order::Order as _;
use strongroom_values::tally::DAY_MS;

use crate::computers::keys::batch;
use crate::computers::{self, Computer, add_key, recent_keys_of, remove_key};
use crate::context::Context;
use crate::keys::KEYS_PER_MACHINE_MAX;
use crate::state::{Rows, StateError};

/// Replaced keys are archived whenever the number of unarchived keys is a multiple of this.
const ARCHIVE_INTERVAL_KEYS: usize = 32;
/// Most keys of a computer that are archived within a day. After that, the computer can still fill its
/// [`KEYS_PER_MACHINE_MAX`] slots, and further keys are refused until the day is over.
const ARCHIVED_PER_DAY_MAX: usize = 4_096;

/// The computers whose keys a command has read for archiving. It does so again only if one is full.
#[derive(Default)]
struct Tidied(BTreeSet<MachineId>);

/// Archives old keys of the known computer `id` if that is due, and returns whether one more key fits.
pub(crate) fn make_room(context: &mut Context<'_>, id: &MachineId) -> Result<bool, StateError> {
    let computer = computers::required(context.state, id)?;
    // An unverified device gets half of the daily limit, so that an impostor leaves some for the real device.
    let is_authoritative = computer.access.is_authoritative(context.source.device());
    let limit = if is_authoritative { ARCHIVED_PER_DAY_MAX } else { ARCHIVED_PER_DAY_MAX / 2 };
    let today = computer.archived.filter(|(since, _)| context.at.0 < since.0.saturating_add(DAY_MS));
    let ((since, archived), count) = (today.unwrap_or((context.at, 0)), computer.key_count());
    let has_room = count < KEYS_PER_MACHINE_MAX;
    if count == 0
        || !count.is_multiple_of(ARCHIVE_INTERVAL_KEYS)
        || archived >= limit
        || (has_room && !context.notes_mut::<Tidied>().0.insert(id.clone()))
    {
        return Ok(has_room);
    }
    batch::flush(context, id)?;
    let mut keys = due_for_archive(context.state, &computer)?;
    keys.truncate(limit - archived);
    for id in &keys {
        let (stored, _) = remove_key(context.state, *id)?;
        add_key(context.state, stored, true)?;
    }
    if !keys.is_empty() {
        computers::change(context.state, id, |computer| {
            computer.archived = Some((since, archived + keys.len()))
        })?;
    }
    Ok(count - keys.len() < KEYS_PER_MACHINE_MAX)
}

/// The keys of `computer` that should be archived, the oldest first.
fn due_for_archive(rows: &dyn Rows, computer: &Computer) -> Result<Vec<KeyId>, StateError> {
    let (mut due, mut others): (Vec<_>, Vec<_>) = recent_keys_of(rows, &computer.id)?
        .into_iter()
        .partition(|stored| stored.history.replaced_by.is_some());
    if due.is_empty() && others.len() >= KEYS_PER_MACHINE_MAX {
        // Withheld keys, such as those of an unverified device, are archived first. Disclosed keys come last, because
        // their rotation is due.
        let withheld = BTreeSet::from_iter(&computer.access.withheld);
        others.order_by_key(|stored| {
            (!withheld.contains(&stored.key.id), stored.history.disclosed_at.is_some(), stored.key.position)
        });
        others.truncate(KEYS_PER_MACHINE_MAX / 4);
        due = others;
    }
    due.order_by_key(|stored| stored.key.position);
    Ok(due.iter().map(|stored| stored.key.id).collect())
}
