//! Lends this node's keyring to the rules, for the keys that one log entry moves.

use std::cell::Cell;

use strongroom_domain::keys::sealer::{KeyPlace, Sealer, Sealing};
use strongroom_domain::keys::{KeyRecord, KeyringRecord};
use strongroom_domain::state::StateError;
use strongroom_values::sealed::sealed_bytes;

use super::keyring::KeyringCache;

/// An entry moves no further keys at this size. One command may rename hundreds of computers.
const MOVED_FULL_BYTES: usize = 1024 * 1024;
/// About the size of the rows that change with a moved key, beside its secret and its package.
const ROWS_BYTES: usize = 2 * 1024;

/// The sealer of one log entry.
#[derive(Clone)]
pub(crate) struct EntrySealer<'a> {
    keyrings: &'a KeyringCache,
    moved_bytes: Cell<usize>,
}

impl KeyringCache {
    /// A sealer for the next entry.
    pub(crate) fn sealer(&self) -> EntrySealer<'_> {
        EntrySealer { keyrings: self, moved_bytes: Cell::new(0) }
    }
}

impl Sealer for EntrySealer<'_> {
    fn seal(&self, keyring: &KeyringRecord, moves: &[(&KeyRecord, KeyPlace)]) -> Result<Sealing, StateError> {
        if self.moved_bytes.get() >= MOVED_FULL_BYTES {
            return Ok(Sealing::Later);
        }
        let keyring = self.keyrings.open(keyring).map_err(|error| StateError(error.into()))?;
        let mut sealed = Vec::new();
        for (key, to) in moves {
            self.moved_bytes
                .update(|bytes| bytes + ROWS_BYTES + sealed_bytes(&key.sealed, &key.sealed_package));
            match keyring.seal_for(&keyring, key, to) {
                Ok(resealed) => sealed.push(resealed),
                Err(error) => {
                    tracing::error!(%error, key_id = %key.id, machine = %key.machine, "a key does not open");
                    return Ok(Sealing::Unreadable(key.id));
                }
            }
        }
        Ok(Sealing::Done(sealed))
    }
}

#[cfg(test)]
mod tests;
