//! Finds the keys that have a secret.

use strongroom_values::ids::KeyId;
use strongroom_values::sealed::Fingerprint;

use super::stored::key;
use crate::computers::lookup;
use crate::keys::sources::{COPIES_MAX, SecretRecord};
use crate::state::terms::{Hit, TermKind};
use crate::state::{Rows, RowsExt as _, StateError};

/// A term has its fingerprint folded to so many bytes. That is a keyed hash, so nobody can make terms collide, and each hit is
/// confirmed.
const TERM_BYTES: usize = 6;

/// The term of a secret. `apart` is the id of its key, unless that is in the row of its computer.
pub(crate) fn term(fingerprint: Fingerprint, apart: Option<KeyId>) -> Vec<u8> {
    let id = apart.as_ref().map_or(&[][..], |id| id.0.as_bytes());
    let mut folded = [0; TERM_BYTES];
    fingerprint.0.iter().enumerate().for_each(|(at, byte)| folded[at % TERM_BYTES] ^= byte);
    TermKind::Secret.of(&[&folded, id])
}

impl SecretRecord {
    /// The record of a secret; an empty one if no key has ever had it.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read(rows: &dyn Rows, fingerprint: Fingerprint) -> Result<Self, StateError> {
        rows.row(&fingerprint.0)?.map_or_else(|| Self::derived(rows, fingerprint), Ok)
    }

    /// The record of a secret that has no row.
    pub(crate) fn derived(rows: &dyn Rows, fingerprint: Fingerprint) -> Result<Self, StateError> {
        let (prefix, mut keys) = (term(fingerprint, None), Vec::new());
        for hit in rows.rows::<Hit>(&prefix, None, COPIES_MAX)? {
            match hit.term[prefix.len()..].try_into() {
                Ok(id) => keys.extend(key(rows, KeyId(uuid::Uuid::from_bytes(id)))?),
                Err(_) => {
                    keys.extend(lookup::required(rows, &hit.machine)?.keys.iter().map(|own| own.key.clone()))
                }
            }
        }
        keys.retain(|key| key.fingerprint == fingerprint);
        keys.sort_unstable_by_key(|key| (key.position, key.id));
        let keys = keys.iter().map(|key| key.id).collect();
        Ok(Self { fingerprint, keys, seen_at: None, former_ids: Vec::new() })
    }
}
