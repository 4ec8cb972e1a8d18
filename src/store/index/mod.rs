//! The index: the [entries](strongroom_rows::terms) of the rows in the database. It is in memory only, and is built when the
//! database is opened.
//!
//! The entries of newer rows are [derived](derive) when those are applied. They pass through the memtable like rows of the table
//! [`INDEX`], so a view sees exactly the entries of its rows. A flush moves them here instead of into sled.

mod set;

use std::ops::Bound;
use std::sync::{Arc, PoisonError, RwLock};

use bytes::Bytes;
use strongroom_rows::terms::{self, INDEX, INDEXED};

use self::set::{PackedSet, Unsorted};
use crate::StoreError;
use crate::database::{Database, ShortKey};
use crate::filter::TermFilter;
use crate::memtable::Changes;

/// The entries of a database or of a snapshot. Clones share them.
#[derive(Clone)]
pub(crate) struct Index(Arc<Parts>);

struct Parts {
    set: RwLock<PackedSet>,
    /// It also has the entries in the memtable.
    filter: TermFilter,
}

/// Collects the entries of rows.
#[derive(Default)]
pub(crate) struct IndexBuilder(Unsorted);

impl IndexBuilder {
    /// Adds the entries of a row of any table.
    pub fn add(&mut self, key: &[u8], value: &[u8]) {
        if let Some(number) = terms::number_in(key[0], &key[1..]) {
            terms::of(value).for_each(|term| self.0.push(&[term, number]));
        }
    }

    /// The index, with a filter of about `filter_bytes`.
    pub fn finish(self, filter_bytes: u64) -> Index {
        let filter = TermFilter::new(filter_bytes);
        self.0.iter().for_each(|entry| filter.add(entry));
        Index(Arc::new(Parts { set: RwLock::new(self.0.into()), filter }))
    }
}

impl Index {
    /// Reads the indexed tables of `database`. Returns the entries of all blocks that can be read, and the first error.
    pub fn of(database: &Database) -> (Self, Result<(), StoreError>) {
        let (mut builder, mut read) = (IndexBuilder::default(), Ok(()));
        for block in database.blocks(&[*INDEXED.start()], &[INDEXED.end() + 1]) {
            let added = block.and_then(|block| {
                block.iter().try_for_each(|row| row.map(|(key, value)| builder.add(key, value)))
            });
            read = read.and(added);
        }
        (builder.finish(database.filter_bytes()), read)
    }

    /// Notes `entries` that are about to be added to the memtable.
    pub fn announce(&self, entries: &Changes) {
        entries.keys().for_each(|key| self.0.filter.add(&key[1..]));
    }

    /// Whether certainly no entry begins with `prefix`, neither here nor in the memtable. It has the table in front.
    pub fn lacks(&self, prefix: &[u8]) -> bool {
        self.0.filter.lacks_prefix(&prefix[1..])
    }

    /// Takes the entries that [`split_off`] has found in a flush.
    pub fn write(&self, entries: &Changes) {
        for (key, change) in entries {
            let mut set = self.0.set.write().unwrap_or_else(PoisonError::into_inner);
            if change.is_some() { set.insert(&key[1..]) } else { set.remove(&key[1..]) }
        }
    }

    /// The keys in the table [`INDEX`] from `lower` on that begin with `prefix`. Both have the table in front.
    pub fn keys<'a>(
        &'a self,
        lower: Bound<&[u8]>,
        prefix: &'a [u8],
    ) -> impl Iterator<Item = Bytes> + use<'a> {
        let mut lower = lower.map(ShortKey::from);
        std::iter::from_fn(move || {
            // A bound behind the whole table.
            if matches!(&lower, Bound::Included(key) if key[0] != INDEX) {
                return None;
            }
            let set = self.0.set.read().unwrap_or_else(PoisonError::into_inner);
            let entry = set.first(lower.as_ref().map(|key| &key[1..]))?;
            let key = entry.starts_with(&prefix[1..]).then(|| [&[INDEX], &entry[..]].concat())?;
            lower = Bound::Excluded(ShortKey::from(&key[..]));
            Some(key.into())
        })
    }
}

/// Adds to `entries` those that change with a row. If one row loses an entry and another gains it, the entry stays.
pub(crate) fn derive(entries: &mut Changes, key: &[u8], before: Option<&[u8]>, after: Option<&[u8]>) {
    let Some(number) = terms::number_in(key[0], &key[1..]) else { return };
    for (term, is_gained) in terms::changed(before, after) {
        let entry = entries.entry([&[INDEX], term, number].concat().into()).or_default();
        if is_gained {
            *entry = Some(Bytes::new());
        }
    }
}

/// Removes the entries from `changes`, and returns them.
pub(crate) fn split_off(changes: &mut Changes) -> Changes {
    changes.split_off(&[INDEX][..])
}
