//! The changes of consecutive entries, in one ordered map that keeps every version of a row. A reader names
//! the number of entries that it may see, so nothing is copied for it.
//!
//! The rows of an entry share one buffer, and short keys lie in the map itself. So there is little to free when the
//! whole is dropped.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use bytes::Bytes;

use super::memtable::{Changes, RowChange, changed_bytes};

/// Memory of a version beyond its key and value: its record, and its place in a half-full node of the map.
const VERSION_OVERHEAD_BYTES: usize = 112;

/// Bytes of a key that lie in the map itself.
const HEAD_BYTES: usize = 23;

/// Rows with their versions.
#[derive(Default)]
pub(super) struct VersionedRows {
    /// For each key, the place of its newest version.
    newest: BTreeMap<MapKey, u32>,
    versions: Vec<RowVersion>,
    /// For each entry, its keys and values.
    entries: Vec<Bytes>,
}

/// A key of the map, in the order of its bytes. Nearly every comparison is one of numbers within the node.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct MapKey {
    /// Its first bytes, filled up with zeros, and how many they are.
    head: [u64; 3],
    tail: Box<[u8]>,
}

impl MapKey {
    fn new(key: &[u8]) -> Self {
        let (first, tail) = key.split_at(key.len().min(HEAD_BYTES));
        let mut head = [[0; 8]; 3];
        let bytes = head.as_flattened_mut();
        bytes[..first.len()].copy_from_slice(first);
        bytes[HEAD_BYTES] = first.len() as u8;
        Self { head: head.map(u64::from_be_bytes), tail: tail.into() }
    }

    fn len(&self) -> usize {
        usize::from(self.head[2] as u8) + self.tail.len()
    }
}

struct RowVersion {
    entry: u32,
    /// Its place in the buffer of the entry, right behind its key.
    value: Range<u32>,
    is_removed: bool,
    older: Option<u32>,
}

impl VersionedRows {
    /// Adds the changes of the next entry. Returns their approximate memory, in bytes.
    pub fn push(&mut self, changes: &Changes) -> usize {
        let bytes = changed_bytes(changes);
        let (entry, mut buffer) = (place(self.entries.len()), Vec::with_capacity(bytes));
        for (key, change) in changes {
            buffer.extend_from_slice(key);
            let start = place(buffer.len());
            buffer.extend_from_slice(change.as_deref().unwrap_or_default());
            let older = self.newest.insert(MapKey::new(key), place(self.versions.len()));
            self.versions.push(RowVersion {
                entry,
                value: start..place(buffer.len()),
                is_removed: change.is_none(),
                older,
            });
        }
        self.entries.push(buffer.into());
        bytes + changes.len() * VERSION_OVERHEAD_BYTES
    }

    /// The number of rows.
    pub fn len(&self) -> usize {
        self.newest.len()
    }

    /// The last change of a row by the first so many `entries`.
    pub fn get(&self, key: &[u8], entries: usize) -> Option<RowChange> {
        Some(self.row(key.len(), *self.newest.get(&MapKey::new(key))?, entries)?.1)
    }

    /// The rows in `range` that the first so many `entries` changed, in order.
    pub fn range(
        &self,
        range: (Bound<&[u8]>, Bound<&[u8]>),
        entries: usize,
    ) -> impl Iterator<Item = (Bytes, RowChange)> {
        let rows = self.newest.range((range.0.map(MapKey::new), range.1.map(MapKey::new)));
        rows.filter_map(move |(key, newest)| self.row(key.len(), *newest, entries))
    }

    fn row(&self, key_bytes: usize, newest: u32, entries: usize) -> Option<(Bytes, RowChange)> {
        let mut version = &self.versions[newest as usize];
        while version.entry as usize >= entries {
            version = &self.versions[version.older? as usize];
        }
        let (buffer, start) = (&self.entries[version.entry as usize], version.value.start as usize);
        let value = (!version.is_removed).then(|| buffer.slice(start..version.value.end as usize));
        Some((buffer.slice(start - key_bytes..start), value))
    }
}

fn place(index: usize) -> u32 {
    u32::try_from(index).expect("the overlay is far smaller than four gigabytes")
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn keys_of_the_map_have_the_order_and_length_of_their_bytes(key in vec(0..3_u8, 2 * HEAD_BYTES)) {
            let beginnings = (0..=key.len()).map(|length| key[..length].to_vec());
            let keys: Vec<_> = beginnings.flat_map(|key| [[&key[..], &[1]].concat(), key]).collect();
            for (one, other) in keys.iter().flat_map(|one| keys.iter().map(move |other| (one, other))) {
                prop_assert_eq!(MapKey::new(one).cmp(&MapKey::new(other)), one.cmp(other));
                prop_assert_eq!(MapKey::new(one).len(), one.len());
            }
        }
    }
}
