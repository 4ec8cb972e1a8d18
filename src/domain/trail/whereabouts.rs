//! The machines that the key of a reveal has belonged to.
//!
//! A record names the machine that had the key at that moment. If reports went by that alone, a person could move a key to their
//! own computer, look at it, and move it back unseen.

use strongroom_values::ids::{KeyId, MachineId};

use crate::computers::names::find_by_name;
use crate::computers::{self, recent_keys_of};
use crate::keys::KeyRecord;
use crate::keys::past::KeyPast;
use crate::keys::sources::{KeySources, SecretRecord};
use crate::state::{Rows, StateError};

/// The machines that have or have had the key `id`, which a record places on the machine `named`. One that was renamed or
/// merged is there with both ids. This reads three rows for a key that has never moved.
pub(crate) fn machines_of_key(
    rows: &dyn Rows,
    id: KeyId,
    named: Option<&MachineId>,
) -> Result<Vec<MachineId>, StateError> {
    let (mut machines, mut left) = (Vec::new(), Vec::from_iter(named.cloned()));
    for key in bearers(rows, id, named)? {
        left.extend(KeyPast::of(rows, key.id)?.machines);
        machines.push(key.machine);
    }
    for former in left {
        if !machines.contains(&former) {
            machines.extend(ids_of_today(rows, &former)?);
        }
    }
    Ok(machines)
}

/// The keys that have the id `id`, or had it before a correction gave them another.
fn bearers(rows: &dyn Rows, id: KeyId, named: Option<&MachineId>) -> Result<Vec<KeyRecord>, StateError> {
    let mut keys = Vec::from_iter(computers::key(rows, id)?);
    let mut others = KeySources::read(rows, id)?.rivals;
    // No row is left under the id that a key had while it was disputed.
    if let Some(named) = named.filter(|_| keys.is_empty()) {
        for machine in ids_of_today(rows, named)? {
            others.extend(recent_keys_of(rows, &machine)?.iter().map(|known| known.key.id));
        }
    }
    for other in others {
        if let Some(key) = computers::key(rows, other)?
            && SecretRecord::read(rows, key.fingerprint)?.former_ids.contains(&id)
        {
            keys.push(key);
        }
    }
    Ok(keys)
}

/// `id`, and the ids of the machines that had it before a rename or a merge.
fn ids_of_today(rows: &dyn Rows, id: &MachineId) -> Result<Vec<MachineId>, StateError> {
    let mut ids = vec![id.clone()];
    for machine in find_by_name(rows, id)? {
        if computers::access(rows, &machine)?.is_some_and(|access| access.former_ids.contains(id)) {
            ids.push(machine);
        }
    }
    Ok(ids)
}
