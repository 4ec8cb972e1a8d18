//! Tracks the *copies* of a secret: the keys that have it, under any id and on any computer. A reveal of one copy
//! discloses all of them. Copies that are in use on two computers are reported as a finding.
//!
//! Call these functions while no [`AccessEdit`](crate::apply::access::AccessEdit) is open.

use strongroom_values::ids::{KeyId, MachineId, Timestamp};
use strongroom_values::key_state::KeyState;
use strongroom_values::sealed::Fingerprint;

use super::capacity;
use crate::apply::ApplyContext;
use crate::apply::access::{edit_id, reveal};
use crate::keys::sources::{COPIES_MAX, SecretRecord};
use crate::keys::{KeyRecord, MachineKey};
use crate::reports::lookup;
use crate::state::{RowsExt as _, StateError, StateExt as _};

/// An escrow is compared with at most this many copies, the newest. A thousand clones of one image must not cost a
/// million reads.
const COMPARED_MAX: usize = 16;

/// The newest keys that have `secret`.
pub(crate) fn newest(
    context: &ApplyContext<'_>,
    secret: &SecretRecord,
) -> Result<Vec<KeyRecord>, StateError> {
    let ids = &secret.keys[secret.keys.len().saturating_sub(COMPARED_MAX)..];
    ids.iter().map(|id| context.state.required(&id.row_key())).collect()
}

/// The unarchived keys of `machine` that have this fingerprint, in the order of their ids.
pub(crate) fn unarchived_on(
    context: &ApplyContext<'_>,
    machine: &MachineId,
    fingerprint: Fingerprint,
) -> Result<Vec<MachineKey>, StateError> {
    let SecretRecord { mut keys, former_ids, .. } = SecretRecord::read(context.state, fingerprint)?;
    // Scan the computer's keys if the index of secrets may be incomplete: it drops copies when there are many.
    let mut listed = if keys.len() + former_ids.len() > COMPARED_MAX {
        capacity::unarchived(context, machine)?
    } else {
        keys.sort_unstable();
        let rows = keys.iter().map(|id| context.state.row(&MachineKey::row_key(machine, *id)));
        rows.filter_map(Result::transpose).collect::<Result<_, _>>()?
    };
    listed.retain(|row| row.fingerprint == fingerprint);
    Ok(listed)
}

/// Adds a key that was stored or sent again to the index of secrets. If the secret has been revealed, the key is marked
/// as disclosed.
pub(crate) fn note(
    context: &mut ApplyContext<'_>,
    id: KeyId,
    fingerprint: Fingerprint,
) -> Result<(), StateError> {
    let mut secret = SecretRecord::read(context.state, fingerprint)?;
    let is_new = !secret.keys.contains(&id);
    if is_new {
        secret.add(id);
        context.state.put(&secret);
    }
    if let Some(seen_at) = secret.seen_at {
        reveal::mark_seen(context, id, seen_at)?;
    }
    if is_new && secret.keys.len() > 1 { update_shared_marks(context, fingerprint) } else { Ok(()) }
}

/// Records that the secret of `key` was revealed at the time `at`, and marks every copy as disclosed.
pub(crate) fn disclose(
    context: &mut ApplyContext<'_>,
    key: &KeyRecord,
    at: Timestamp,
) -> Result<(), StateError> {
    reveal::mark_seen(context, key.id, at)?;
    let mut secret = SecretRecord::read(context.state, key.fingerprint)?;
    if secret.seen_at.is_none() {
        secret.seen_at = Some(at);
        context.state.put(&secret);
    }
    secret
        .keys
        .iter()
        .filter(|copy| **copy != key.id)
        .try_for_each(|copy| reveal::mark_seen(context, *copy, at))
}

/// Updates the index of secrets after `key` has got the id `new`, or has been purged if that is `None`.
pub(crate) fn replace(
    context: &mut ApplyContext<'_>,
    key: &KeyRecord,
    new: Option<KeyId>,
) -> Result<(), StateError> {
    let mut secret = SecretRecord::read(context.state, key.fingerprint)?;
    secret.keys.retain(|id| *id != key.id);
    secret.former_ids.push(key.id);
    secret.former_ids.drain(..secret.former_ids.len().saturating_sub(COPIES_MAX));
    new.into_iter().for_each(|new| secret.add(new));
    context.state.put(&secret);
    Ok(())
}

/// Whether `key` may open a volume now.
pub(crate) fn is_live(key: &KeyRecord) -> bool {
    key.kind.opens_volume() && matches!(key.state, KeyState::Active | KeyState::Disclosed | KeyState::Pending)
}

/// Marks the copies of a secret as shared if they are in use on two computers, and unmarks the others.
pub(crate) fn update_shared_marks(
    context: &mut ApplyContext<'_>,
    fingerprint: Fingerprint,
) -> Result<(), StateError> {
    let mut copies = Vec::new();
    for key in newest(context, &SecretRecord::read(context.state, fingerprint)?)? {
        let access = lookup::access(context.state, &key.machine)?;
        let is_used =
            is_live(&key) && access.as_ref().is_none_or(|access| access.life.retirement().is_none());
        let is_marked = access.is_some_and(|access| access.shared.contains(&key.id));
        copies.push((key, is_used, is_marked));
    }
    for (key, is_used, is_marked) in &copies {
        let is_shared =
            *is_used && copies.iter().any(|(other, is_used, _)| *is_used && other.machine != key.machine);
        if is_shared != *is_marked {
            edit_id(context, &key.machine, |access| {
                access.shared.retain(|id| *id != key.id);
                access.shared.extend(is_shared.then_some(key.id));
            })?;
        }
    }
    Ok(())
}
