//! Tracks the *copies* of a secret: the keys that have it, under any id and on any computer. A reveal of one copy
//! discloses all of them. Copies that are in use on two computers are reported as a finding.
//!
//! Call these functions while no [`AccessEdit`](crate::computers::edit::AccessEdit) is open.

use strongroom_values::ids::{KeyId, MachineId, Timestamp};
use strongroom_values::key_state::KeyState;
use strongroom_values::sealed::Fingerprint;

use super::capacity;
use crate::computers::MachineRecord;
use crate::computers::keys::shared::{COMPARED_MAX, update_shared_marks};
use crate::context::Context;
use crate::keys::sources::{COPIES_MAX, SecretRecord};
use crate::keys::{self, KeyHistory, KeyRecord, MachineKey};
use crate::state::{RowsExt as _, StateError, StateExt as _};

/// The unarchived keys of `machine` that have this fingerprint, in the order of their ids.
pub(crate) fn unarchived_on(
    context: &Context<'_>,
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
pub(crate) fn note(context: &mut Context<'_>, id: KeyId, fingerprint: Fingerprint) -> Result<(), StateError> {
    let mut secret = SecretRecord::read(context.state, fingerprint)?;
    let is_new = !secret.keys.contains(&id);
    if is_new {
        secret.add(id);
        context.state.put(&secret);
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

/// Records that a person saw the key at `shown_at`, and that its device must rotate it.
pub(crate) fn mark_seen(context: &mut Context<'_>, id: KeyId, shown_at: Timestamp) -> Result<(), StateError> {
    let key: KeyRecord = context.state.required(&id.row_key())?;
    note_disclosure(context, &key, shown_at)?;
    require_rotation(context, key, shown_at)
}

/// Marks `key` as disclosed, and its computer as due for a rotation. No rotation is due for a replaced, disputed or
/// withdrawn key: such a key opens no drive in use, so no rotation could ever retire it.
fn require_rotation(
    context: &mut Context<'_>,
    mut key: KeyRecord,
    shown_at: Timestamp,
) -> Result<(), StateError> {
    let mut machine: MachineRecord = context.state.required(&key.machine.row_key())?;
    if key.state == KeyState::Active {
        key.state = KeyState::Disclosed;
        context.state.put(&key);
    }
    let was_replaced = keys::history(context.state, key.id)?.replaced_by.is_some();
    if machine.rotation_owed_since.is_none() && !was_replaced && !key.state.is_disputed_or_withdrawn() {
        machine.rotation_owed_since = Some(shown_at);
        context.state.put(&machine);
    }
    Ok(())
}

/// Stores when `key` was first revealed.
pub(crate) fn note_disclosure(
    context: &mut Context<'_>,
    key: &KeyRecord,
    shown_at: Timestamp,
) -> Result<(), StateError> {
    if key.state == KeyState::Disclosed {
        return Ok(());
    }
    let history = keys::history(context.state, key.id)?;
    if history.disclosed_at.is_none() {
        context.state.put(&KeyHistory { disclosed_at: Some(shown_at), ..history });
    }
    Ok(())
}
