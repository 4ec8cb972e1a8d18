//! Builds the index of secrets. No key changes: if a secret was revealed before the upgrade, a copy is marked as
//! disclosed when it is next sent.

use serde::{Deserialize, Serialize};
use strongroom_domain::computers::{self, key_of};
use strongroom_domain::keys::StoredKey;
use strongroom_domain::keys::sources::SecretRecord;
use strongroom_domain::state::keyed::KeyedRow;
use strongroom_domain::state::{State, StateError, StateExt as _, Table};
use strongroom_values::ids::{KeyId, Timestamp};
use strongroom_values::key_state::KeyState;

const PAGE_KEYS: usize = 512;

/// How far an earlier release had come in building the index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IndexProgress {
    /// The last key that is in it.
    pub after: KeyId,
}

impl IndexProgress {
    pub const KEY: &[u8] = b"index of secrets";
}

impl KeyedRow for IndexProgress {
    const TABLE: Table = Table::Upgrade;
}

/// Indexes all keys if the index `is_missing`. Otherwise it finishes an index that an old release has begun.
pub(super) fn index(state: &mut dyn State, is_missing: bool, at: Timestamp) -> Result<(), StateError> {
    let mut after = IndexProgress::read(state, IndexProgress::KEY)?.map(|progress| progress.after);
    if after.is_some() {
        IndexProgress::delete(state, IndexProgress::KEY);
    } else if !is_missing {
        return Ok(());
    }
    while let keys = computers::keys_after(state, after, PAGE_KEYS)?
        && let Some(last) = keys.last()
    {
        after = Some(last.id);
        for key in keys {
            let mut secret = SecretRecord::read(state, key.fingerprint)?;
            let StoredKey { key, history, .. } = key_of(state, key.id)?;
            let seen_at = history.disclosed_at.or((key.state == KeyState::Disclosed).then_some(at));
            secret.seen_at = secret.seen_at.or(seen_at);
            if is_missing || !secret.keys.contains(&key.id) {
                secret.add(key.id);
            }
            if secret.needs_row() {
                state.put(&secret);
            }
        }
    }
    Ok(())
}
