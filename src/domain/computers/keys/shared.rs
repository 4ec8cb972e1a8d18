//! Marks the keys whose secret is in use on two computers. That is reported as a finding.

use strongroom_rows::StateError;
use strongroom_values::key_state::KeyState;
use strongroom_values::sealed::Fingerprint;

use crate::computers::access::Access;
use crate::computers::edit::edit;
use crate::computers::{self, key_of, lookup};
use crate::context::Context;
use crate::keys::KeyRecord;
use crate::keys::sources::SecretRecord;

/// An escrow is compared with at most this many copies, the newest. A thousand clones of one image must not cost a
/// million reads.
pub(crate) const COMPARED_MAX: usize = 16;
/// Most keys of one computer that are marked as shared with another computer. The oldest mark is dropped first. The
/// limit exists because every change to the computer reads these keys.
const SHARED_KEYS_MAX: usize = 16;

/// The newest keys that have `secret`.
pub(crate) fn newest(context: &Context<'_>, secret: &SecretRecord) -> Result<Vec<KeyRecord>, StateError> {
    let ids = &secret.keys[secret.keys.len().saturating_sub(COMPARED_MAX)..];
    ids.iter().map(|id| Ok(key_of(context.state, *id)?.key)).collect()
}

/// Whether `key` may open a volume now.
pub(crate) fn is_live(key: &KeyRecord) -> bool {
    key.kind.opens_volume() && matches!(key.state, KeyState::Active | KeyState::Disclosed | KeyState::Pending)
}

/// Marks the copies of a secret as shared if they are in use on two computers, and unmarks the others.
pub(crate) fn update_shared_marks(
    context: &mut Context<'_>,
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
            edit(context, &key.machine, |access| {
                access.shared.retain(|id| *id != key.id);
                access.shared.extend(is_shared.then_some(key.id));
            })?;
        }
    }
    Ok(())
}

/// Unmarks the shared keys that are no longer in use on this computer, and returns their fingerprints.
pub(crate) fn unmark_unused_shared_keys(
    context: &Context<'_>,
    access: &mut Access,
) -> Result<Vec<Fingerprint>, StateError> {
    let mut unshared = Vec::new();
    access.shared.drain(..access.shared.len().saturating_sub(SHARED_KEYS_MAX));
    for id in std::mem::take(&mut access.shared) {
        match computers::key(context.state, id)? {
            Some(key) if is_live(&key) && access.life.retirement().is_none() => access.shared.push(id),
            key => unshared.extend(key.map(|key| key.fingerprint)),
        }
    }
    Ok(unshared)
}
