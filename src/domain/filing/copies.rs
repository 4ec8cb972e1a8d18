//! Tracks the *copies* of a secret: the keys that have it, under any id and on any computer. A reveal of one copy
//! discloses all of them. Copies that are in use on two computers are reported as a finding.
//!
//! Call these functions while no [`AccessEdit`](crate::computers::edit::AccessEdit) is open.

use strongroom_values::ids::{KeyId, MachineId, Timestamp};
use strongroom_values::key_state::KeyState;
use strongroom_values::sealed::Fingerprint;

use crate::computers::keys::shared::{COMPARED_MAX, update_shared_marks};
use crate::computers::keys::stored::unarchived_key;
use crate::computers::{self, change_key, recent_keys_of};
use crate::context::Context;
use crate::keys::sources::{COPIES_MAX, SecretRecord};
use crate::keys::{KeyRecord, StoredKey};
use crate::state::{RowsExt as _, StateError, StateExt as _};

/// The unarchived keys of `machine` that have this fingerprint, in the order of their ids.
pub(crate) fn unarchived_on(
    context: &Context<'_>,
    machine: &MachineId,
    fingerprint: Fingerprint,
) -> Result<Vec<KeyRecord>, StateError> {
    let SecretRecord { mut keys, former_ids, .. } = SecretRecord::read(context.state, fingerprint)?;
    // Scan the computer's keys if the index of secrets may be incomplete: it drops copies when there are many.
    let listed = if keys.len() + former_ids.len() > COMPARED_MAX {
        recent_keys_of(context.state, machine)?
    } else {
        keys.sort_unstable();
        let rows = keys.iter().map(|id| unarchived_key(context.state, machine, *id));
        rows.filter_map(Result::transpose).collect::<Result<_, _>>()?
    };
    Ok(listed.into_iter().map(|stored| stored.key).filter(|key| key.fingerprint == fingerprint).collect())
}

/// Adds a key that was stored or sent again to the index of secrets. If the secret has been revealed, the key is marked
/// as disclosed.
pub(crate) fn note(context: &mut Context<'_>, id: KeyId, fingerprint: Fingerprint) -> Result<(), StateError> {
    let stored: Option<SecretRecord> = context.state.row(&fingerprint.0)?;
    let is_new = stored.as_ref().is_none_or(|stored| !stored.keys.contains(&id));
    let mut secret = stored.map_or_else(|| SecretRecord::derived(context.state, fingerprint), Ok)?;
    if is_new {
        secret.add(id);
        if secret.needs_row() {
            context.state.put(&secret);
        }
    }
    if let Some(seen_at) = secret.seen_at {
        mark_seen(context, id, seen_at)?;
    }
    if is_new && secret.keys.len() > 1 { update_shared_marks(context, fingerprint) } else { Ok(()) }
}

/// Records that the secret of `key` was revealed at the time `at`, and marks every copy as disclosed.
pub(crate) fn disclose(context: &mut Context<'_>, key: &KeyRecord, at: Timestamp) -> Result<(), StateError> {
    mark_seen(context, key.id, at)?;
    let mut secret = SecretRecord::read(context.state, key.fingerprint)?;
    if secret.seen_at.is_none() {
        secret.seen_at = Some(at);
        context.state.put(&secret);
    }
    secret.keys.iter().filter(|copy| **copy != key.id).try_for_each(|copy| mark_seen(context, *copy, at))
}

/// Updates the index of secrets after `key` has got the id `new`, or has been purged if that is `None`.
pub(crate) fn replace(
    context: &mut Context<'_>,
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

/// Records that a person saw the key at `shown_at`, and that its device must rotate it. No rotation is due for a replaced,
/// disputed or withdrawn key: such a key opens no drive in use, so no rotation could ever retire it.
pub(crate) fn mark_seen(context: &mut Context<'_>, id: KeyId, shown_at: Timestamp) -> Result<(), StateError> {
    let owing = change_key(context.state, id, |StoredKey { key, history, .. }| {
        if key.state != KeyState::Disclosed {
            history.disclosed_at.get_or_insert(shown_at);
        }
        if key.state == KeyState::Active {
            key.state = KeyState::Disclosed;
        }
        (history.replaced_by.is_none() && !key.state.is_disputed_or_withdrawn()).then(|| key.machine.clone())
    })?;
    owing.map_or(Ok(()), |machine| {
        computers::change(context.state, &machine, |computer| {
            computer.rotation_owed_since.get_or_insert(shown_at);
        })
    })
}
