//! The changes of consecutive entries, in one ordered map that keeps every version of a row. A reader names
//! the number of entries that it may see, so nothing is copied for it.
//!
//! The rows of an entry share one buffer, and short keys lie in the map itself. So there is little to free when the
//! whole is dropped.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use bytes::Bytes;
use sled::IVec;

use super::memtable::{Changes, RowChange};

/// Memory of a version beyond its key and value: its record, and its place in a half-full node of the map.
const VERSION_OVERHEAD_BYTES: usize = 112;

/// Rows with their versions.
#[derive(Default)]
pub(super) struct VersionedRows {
    /// For each key, the place of its newest version.
    newest: BTreeMap<IVec, u32>,
    versions: Vec<RowVersion>,
    /// For each entry, its keys and values.
    entries: Vec<Bytes>,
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
        let bytes =
            changes.iter().map(|(key, change)| key.len() + change.as_ref().map_or(0, Bytes::len)).sum();
        let (entry, mut buffer) = (place(self.entries.len()), Vec::with_capacity(bytes));
        for (key, change) in changes {
            buffer.extend_from_slice(key);
            let start = place(buffer.len());
            buffer.extend_from_slice(change.as_deref().unwrap_or_default());
            let older = self.newest.insert(key[..].into(), place(self.versions.len()));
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
        Some(self.row(key, *self.newest.get(key)?, entries)?.1)
    }

    /// The rows in `range` that the first so many `entries` changed, in order.
    pub fn range(
        &self,
        range: (Bound<&[u8]>, Bound<&[u8]>),
        entries: usize,
    ) -> impl Iterator<Item = (Bytes, RowChange)> {
        self.newest.range::<[u8], _>(range).filter_map(move |(key, newest)| self.row(key, *newest, entries))
    }

    fn row(&self, key: &[u8], newest: u32, entries: usize) -> Option<(Bytes, RowChange)> {
        let mut version = &self.versions[newest as usize];
        while version.entry as usize >= entries {
            version = &self.versions[version.older? as usize];
        }
        let (buffer, start) = (&self.entries[version.entry as usize], version.value.start as usize);
        let value = (!version.is_removed).then(|| buffer.slice(start..version.value.end as usize));
        Some((buffer.slice(start - key.len()..start), value))
    }
}

fn place(index: usize) -> u32 {
    u32::try_from(index).expect("the overlay is far smaller than four gigabytes")
}
