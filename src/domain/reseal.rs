//! Seals the stored keys again under the current data key, and then drops the older data keys.
//!
//! The leader opens some keys, seals them again and proposes them. Each replaces only the exact stored key that it was
//! made from. The domain cannot see the secret, so it skips a change that could lose one: a different length, or a key
//! package that appears or disappears.
//!
//! A *pass* goes through all keys in the order of their ids. Each step covers the next keys, and checks which of them
//! are still under older data keys. So the state, not the leader, decides when a pass is complete: no
//! [escrow](crate::escrow) stores a new key under an older data key, and the pass has checked all the others.

use serde::{Deserialize, Serialize};
use strongroom_values::digest::Canonical;
use strongroom_values::ids::{Invalid, KeyId};
use strongroom_values::refusal::Refusal;
use strongroom_values::sealed::Sealed;

use crate::callers::Operation;
use crate::cluster::{ClusterEvent, ResealRecord, keyring, lookup};
use crate::computers::{self, change_key};
use crate::context::{ApplyError, Context};
use crate::keys::{KeyRecord, KeyringRecord};
use crate::state::rows::ONLY_ROW;
use crate::state::{RowsExt as _, StateExt as _};

/// Most keys that a step covers.
pub const RESEAL_ROWS_MAX: u32 = 256;
/// The hash label, with the version of its layout. The digest is compared only within commands of one release.
const SEALED_LABEL: &str = "strongroom sealed key v1";

/// One step of a pass that seals all stored keys under the current data key, in the order of their ids.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reseal {
    /// The version of the data key; must be the current one.
    pub key_version: u32,
    /// The last key of the step before; `None` begins a new pass.
    pub after: Option<KeyId>,
    /// How many keys are under older data keys, if this step begins a pass.
    pub to_do: u64,
    /// How many keys after `after` this step covers, whether they need resealing or not; at most
    /// [`RESEAL_ROWS_MAX`].
    pub rows: u32,
    /// Those of them that were sealed under the new data key.
    pub keys: Vec<ResealedKey>,
}

/// A stored key, sealed under another data key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResealedKey {
    /// The key.
    pub key_id: KeyId,
    /// [`sealed_digest`] of the stored key that this was made from. Nothing else
    /// is replaced.
    pub was: [u8; 32],
    /// The same secret.
    pub sealed: Sealed,
    /// The same package, if there is one.
    pub sealed_package: Option<Sealed>,
}

/// A digest of the sealed secret and package of a key.
pub fn sealed_digest(key: &KeyRecord) -> [u8; 32] {
    let part = |canonical: Canonical, sealed: &Sealed| {
        canonical.number(u64::from(sealed.key_version)).bytes(&sealed.nonce).bytes(&sealed.ciphertext)
    };
    let canonical = part(Canonical::new(SEALED_LABEL), &key.sealed);
    match &key.sealed_package {
        None => canonical.number(0).sha256(),
        Some(package) => part(canonical.number(1), package).sha256(),
    }
}

pub(crate) fn apply(context: &mut Context<'_>, step: &Reseal) -> Result<ResealRecord, ApplyError> {
    context.check_role(Operation::Reseal, "seal keys anew")?;
    if !(1..=RESEAL_ROWS_MAX).contains(&step.rows) {
        return Err(Invalid::new("rows", format!("1 to {RESEAL_ROWS_MAX}, not {}", step.rows)).into());
    }
    let current = context.state.required::<KeyringRecord>(ONLY_ROW)?.current_key_version;
    if step.key_version != current {
        return Err(ApplyError::OldDataKey { current });
    }
    let mut pass = begin_or_continue_pass(context, step)?;
    let keys = computers::keys_after(context.state, step.after, step.rows as usize)?;
    pass.done = keys.len() < step.rows as usize;
    pass.after = keys.last().map(|key| key.id).or(pass.after);
    for key in keys.into_iter().filter(|key| !key.is_sealed_under(current)) {
        let resealed = step.keys.iter().find(|resealed| resealed.key_id == key.id);
        match resealed.and_then(|resealed| with_new_sealing(key, resealed, current)) {
            None => pass.left += 1,
            Some(key) => {
                change_key(context.state, key.id, |stored| stored.key = key)?;
                pass.resealed += 1;
            }
        }
    }
    context.state.put(&pass);
    Ok(pass)
}

/// The pass that `step` begins or continues. A repeated step is refused, since the pass has moved on.
fn begin_or_continue_pass(context: &Context<'_>, step: &Reseal) -> Result<ResealRecord, ApplyError> {
    let key_version = step.key_version;
    let pass = lookup::resealing(context.state)?.filter(|pass| pass.key_version == key_version);
    match (pass, step.after) {
        (Some(pass), Some(after)) if pass.after == Some(after) && !pass.done => Ok(pass),
        (Some(pass), None) if !pass.done || pass.left == 0 => Err(Refusal::Conflict(format!(
            "the cluster is already re-encrypting its recovery keys with encryption key {key_version}. \
                 No action is needed"
        ))
        .into()),
        (_, None) => {
            let (resealed, left, done, dropped) = (0, 0, false, false);
            Ok(ResealRecord { key_version, after: None, to_do: step.to_do, resealed, left, done, dropped })
        }
        (_, Some(_)) => Err(Refusal::Conflict(format!(
            "this step of re-encrypting the recovery keys with encryption key {key_version} is out of \
                 date, and was skipped. No action is needed"
        ))
        .into()),
    }
}

/// Returns `key` with the new sealing; `None` if that sealing cannot be of the same secret, or is not under `current`.
pub fn with_new_sealing(key: KeyRecord, resealed: &ResealedKey, current: u32) -> Option<KeyRecord> {
    if resealed.was != sealed_digest(&key) {
        return None;
    }
    let fits = |old: &Sealed, new: &Sealed| {
        new.key_version == current && new.ciphertext.len() == old.ciphertext.len()
    };
    let package_fits = match (&key.sealed_package, &resealed.sealed_package) {
        (None, None) => true,
        (Some(old), Some(new)) => fits(old, new),
        _ => false,
    };
    if !fits(&key.sealed, &resealed.sealed) || !package_fits {
        return None;
    }
    Some(KeyRecord {
        sealed: resealed.sealed.clone(),
        sealed_package: resealed.sealed_package.clone(),
        ..key
    })
}

/// Drops the older data keys, once a pass for the current data key has resealed every stored key.
///
/// A lagging replica, a snapshot or a backup may still hold keys under older data keys, but each also holds the keyring
/// of its own time.
pub(crate) fn apply_drop(context: &mut Context<'_>, keyring: &KeyringRecord) -> Result<(), ApplyError> {
    context.check_role(Operation::Reseal, "seal keys anew")?;
    keyring::check_keyring(keyring)?;
    let stored: KeyringRecord = context.state.required(ONLY_ROW)?;
    let current = stored.current_key_version;
    let is_complete =
        |pass: &ResealRecord| pass.key_version == current && pass.done && pass.left == 0 && !pass.dropped;
    let Some(pass) = lookup::resealing(context.state)?.filter(is_complete) else {
        let why = format!(
            "the cluster's encryption keys before version {current} were not deleted now, because they are \
             still in use or already deleted. No action is needed"
        );
        return Err(Refusal::Conflict(why).into());
    };
    keyring::check_follows(&stored, keyring)?;
    if keyring.current_key_version != current {
        return Err(Refusal::Conflict(format!(
            "the cluster's old encryption keys were not deleted, because its current one (version \
             {current}) would not have been kept. Report this as a bug"
        ))
        .into());
    }
    context.state.put(keyring);
    context.state.put(&ResealRecord { dropped: true, ..pass });
    context.audit(ClusterEvent::DataKeysDropped { key_version: current });
    Ok(())
}
