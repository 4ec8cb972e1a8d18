//! The keys of the rows that have changed, for a reader that derives something from the state.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::LogPosition;

use crate::StoreError;
use crate::database::DatabaseId;
use crate::format::Payload;
use crate::log::Log;
use crate::state_store::StateStore;
use crate::view::View;

/// Bytes of the log that are read at once.
const READ_BYTES: usize = 1024 * 1024;
/// Most bytes that are noted. Beyond that, all rows count as changed.
const NOTED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The keys of changed rows. Every write passes here, so it only copies bytes. The default means that all rows have
/// changed, as in a state that was just opened or replaced.
#[derive(Debug, Default)]
pub struct ChangedKeys {
    is_listed: bool,
    /// Each key is behind its length.
    keys: Vec<u8>,
}

impl ChangedKeys {
    /// The table and the key of each changed row, some of them several times. `None` if any row may have changed.
    pub fn listed(&self) -> Option<impl Iterator<Item = (u8, &[u8])>> {
        let mut rest = &self.keys[..];
        self.is_listed.then_some(std::iter::from_fn(move || {
            let length = u32::from_ne_bytes(*rest.split_off(..4)?.first_chunk()?);
            rest.split_off(..length as usize)?.split_first().map(|(table, key)| (*table, key))
        }))
    }

    /// Returns the keys, and begins again without any.
    pub(super) fn take(&mut self) -> Self {
        std::mem::replace(self, Self { is_listed: true, keys: Vec::new() })
    }

    pub(super) fn note(&mut self, key: &[u8]) {
        if self.keys.len() + key.len() > NOTED_BYTES_MAX {
            *self = Self::default();
        }
        if self.is_listed {
            self.keys.extend_from_slice(&(key.len() as u32).to_ne_bytes());
            self.keys.extend_from_slice(key);
        }
    }
}

/// A state up to which a reader has followed the changes. With it, the reader can go on after a restart.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bookmark {
    position: LogPosition,
    /// A repair changes rows without any entry, but it makes a new database.
    database: DatabaseId,
}

impl Bookmark {
    /// Whether only the entries of the log lie between the two states.
    pub fn has_database_of(&self, other: &Self) -> bool {
        self.database == other.database
    }
}

impl View {
    /// The bookmark of this state.
    pub fn bookmark(&self) -> Bookmark {
        Bookmark { position: self.position.unwrap_or_default(), database: self.database.id() }
    }
}

impl StateStore {
    /// As [`StateStore::take_changes`], but with the changes of `tables` since `bookmark`, which are read from `log`. If it cannot tell, all
    /// rows count as changed. Blocks.
    ///
    /// # Errors
    /// [`StoreError::Log`], [`StoreError::Entry`], [`StoreError::Closed`].
    pub fn changes_since(
        &self,
        bookmark: &Bookmark,
        tables: &[u8],
        log: &Log,
    ) -> Result<(ChangedKeys, View), StoreError> {
        let (_, view) = self.take_changes()?;
        let (from, now) = (bookmark.position, view.bookmark());
        let purged = log.state().map_err(StoreError::Log)?.purged;
        let is_in_log =
            Some(from) >= purged && from <= now.position && log.holds(from).map_err(StoreError::Log)?;
        if !is_in_log || !bookmark.has_database_of(&now) {
            return Ok((ChangedKeys::default(), view));
        }
        let (mut changed, mut entries) = (ChangedKeys { is_listed: true, keys: Vec::new() }, 0);
        for entry in log.entries(from.index + 1, now.position.index + 1, READ_BYTES) {
            let (position, record) = entry.map_err(StoreError::Log)?;
            if let Payload::Decision(decision) = Payload::of_entry(position, &record)? {
                decision
                    .rows()
                    .filter(|(key, _)| tables.contains(&key[0]))
                    .for_each(|(key, _)| changed.note(key));
            }
            entries += 1;
            if !changed.is_listed {
                break;
            }
        }
        // The log may have been purged meanwhile.
        changed.is_listed &= from.index + entries == now.position.index;
        Ok((changed, view))
    }

    /// Whether `bookmark` is of no more use, or will not be once the log is purged.
    ///
    /// # Errors
    /// [`StoreError::Closed`].
    pub fn has_outrun(&self, bookmark: &Bookmark) -> Result<bool, StoreError> {
        let (snapshot, now) =
            (self.snapshots().newest().and_then(|file| file.position()), self.view()?.bookmark());
        // A snapshot that is being installed is ahead of any bookmark.
        let is_passed =
            snapshot.is_some_and(|snapshot| bookmark.position < snapshot && snapshot <= now.position);
        Ok(is_passed || !bookmark.has_database_of(&now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_listed_from_the_first_take_until_they_are_too_many() {
        let mut changed = ChangedKeys::default();
        changed.note(b"\x05before");
        assert!(changed.take().listed().is_none());
        [&b"\x05one"[..], b"\x06"].into_iter().for_each(|key| changed.note(key));
        assert_eq!(Vec::from_iter(changed.take().listed().unwrap()), [(5, &b"one"[..]), (6, b"")]);
        (0..3).for_each(|_| changed.note(&vec![5; NOTED_BYTES_MAX / 2]));
        assert!(changed.take().listed().is_none());
    }
}
