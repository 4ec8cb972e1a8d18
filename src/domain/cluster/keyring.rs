//! Replaces the keyring. The leader opens it and seals it again, outside of the domain. A new keyring must be the next
//! generation of the stored one, so that two concurrent changes cannot undo each other.

use strongroom_values::ids::Invalid;
use strongroom_values::refusal::Refusal;

use crate::callers::Operation;
use crate::cluster::ClusterEvent;
use crate::context::{ApplyError, Context};
use crate::keys::KeyringRecord;
use crate::state::rows::ONLY_ROW;
use crate::state::{RowsExt as _, StateExt as _};

/// Largest keyring, in bytes: tens of thousands of data keys, sealed to more members than a cluster has.
pub const KEYRING_MAX_BYTES: usize = 1 << 20;

/// Gives the keyring a new data key. Stored keys stay sealed under the older ones until they are
/// [resealed](crate::reseal).
pub(crate) fn rotate_keyring(context: &mut Context<'_>, keyring: &KeyringRecord) -> Result<(), ApplyError> {
    context.check_role_or_member(Operation::RotateKeyring, "rotate the data key")?;
    check_keyring(keyring)?;
    check_rotates(&context.state.required(ONLY_ROW)?, keyring)?;
    context.state.put(keyring);
    let key_version = keyring.current_key_version;
    context.audit(ClusterEvent::KeyringRotated { key_version });
    Ok(())
}

/// Checks that `keyring` was made from the stored one. Otherwise data keys that only the stored keyring has would be
/// lost, and with them every secret that they seal.
pub(crate) fn check_follows(stored: &KeyringRecord, keyring: &KeyringRecord) -> Result<(), Refusal> {
    if keyring.generation != stored.generation + 1 {
        return Err(Refusal::Conflict(String::from(
            "another operation changed the cluster's encryption keys at the same time, so this one changed nothing. Try \
             again",
        )));
    }
    if keyring.current_key_version < stored.current_key_version {
        return Err(Refusal::Conflict(format!(
            "this would replace the cluster's encryption key (version {}) with an older one (version {}), \
             so nothing was changed. Try again. If it happens again, report it as a bug",
            stored.current_key_version, keyring.current_key_version
        )));
    }
    Ok(())
}

/// As [`check_follows`], and checks that `keyring` seals with a new data key.
pub(crate) fn check_rotates(stored: &KeyringRecord, keyring: &KeyringRecord) -> Result<(), Refusal> {
    check_follows(stored, keyring)?;
    if keyring.current_key_version > stored.current_key_version {
        return Ok(());
    }
    Err(Refusal::Conflict(format!(
        "this operation must replace the cluster's encryption key (version {}) but did not, so nothing was \
         changed. Try again. If it happens again, report it as a bug",
        stored.current_key_version
    )))
}

pub(crate) fn check_keyring(keyring: &KeyringRecord) -> Result<(), Invalid> {
    if (1..=KEYRING_MAX_BYTES).contains(&keyring.age_file.len()) {
        return Ok(());
    }
    Err(Invalid::new("keyring", format!("1 to {KEYRING_MAX_BYTES} bytes, not {}", keyring.age_file.len())))
}
