//! Tables of encoded rows. This is all that the rules and the store know of each other: the rules read and write through
//! these traits, the store implements them, and neither depends on the other.
//!
//! A table is a number from 1 to 253. Its rows are ordered by the bytes of their keys. Some are also found by [terms].

pub mod encoding;
pub mod record;
pub mod terms;

use std::ops::Range;

use bytes::Bytes;

/// Read access to the state after one log entry.
pub trait Tables {
    /// The value under `key`, if there is one.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    fn get(&self, table: u8, key: &[u8]) -> Result<Option<Bytes>, StateError>;

    /// At most `limit` values whose keys begin with `prefix` and come after `after`, in the order of keys.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    fn range(
        &self,
        table: u8,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError>;

    /// The lowest number of a row that has this [term](terms). No other term may begin with it.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    fn number(&self, term: &[u8]) -> Result<Option<terms::Number>, StateError> {
        Ok(self.range(terms::INDEX, term, None, 1)?.first().and_then(|entry| entry.last_chunk().copied()))
    }
}

/// Tables whose rows can also be read with their keys.
pub trait KeyedTables: Tables {
    /// At most `limit` rows with these `keys`, in their order. Each is a key and a value.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    fn between(&self, table: u8, keys: Range<&[u8]>, limit: usize)
    -> Result<Vec<(Bytes, Bytes)>, StateError>;
}

/// A state that is being changed. Reads see the writes before them.
pub trait TablesMut: Tables {
    /// Sets the value under `key` to what `encode` appends to its buffer.
    fn set(&mut self, table: u8, key: &[u8], encode: &dyn Fn(&mut Vec<u8>));

    /// Removes the value under `key`, if there is one.
    fn unset(&mut self, table: u8, key: &[u8]);

    /// Notes that a write was left out, because it had to read something first and could not. The changes must then not be
    /// committed.
    fn fail(&mut self, error: StateError);
}

/// A failure of the storage, or a row that does not decode. It is never the fault of a caller.
#[derive(Debug, thiserror::Error)]
#[error("the database cannot be read: {0}")]
pub struct StateError(#[from] pub Box<dyn std::error::Error + Send + Sync>);
