//! A Bloom filter over the database, for rows that are often missing when they are looked up: a new key and
//! its secret, origin and sources, its machine, and the access, report and other names of that machine. Each such lookup
//! would read a random page of sled.
//!
//! The filter is in memory only. A new database adds every row that it writes. After a restart the
//! [scrub](super::scrub) adds the rows that it reads, and a table is filtered once the scrub is past it. The size
//! is fixed: with more rows, more lookups go to sled in vain.

use std::hash::BuildHasher as _;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

use hashbrown::DefaultHashBuilder;
use strongroom_domain::state::Table;

/// Bits set for each row. All are in one word, so that a lookup misses the processor's cache at most once.
const BITS_PER_ROW: u32 = 4;
/// The tables whose rows are filtered by their whole key.
const WHOLE_KEYS: [Table; 7] = [
    Table::Key,
    Table::Secret,
    Table::KeyOrigin,
    Table::KeySources,
    Table::Machine,
    Table::Access,
    Table::Compliance,
];

/// Tells of some rows that the database does not have them.
pub(super) struct RowFilter {
    words: Box<[AtomicU64]>,
    hasher: DefaultHashBuilder,
    /// All rows of the tables before this number were added.
    complete_before: AtomicU8,
}

impl RowFilter {
    /// A filter of about `bytes` that knows no table yet.
    pub fn new(bytes: u64) -> Self {
        let words = (0..=bytes / 8).map(|_| AtomicU64::new(0)).collect();
        Self { words, hasher: DefaultHashBuilder::default(), complete_before: AtomicU8::new(0) }
    }

    /// Adds a row. Call it before the row leaves the memtable.
    pub fn add(&self, key: &[u8]) {
        if let Some(stem) = stem(key) {
            let (word, bits) = self.place(stem);
            word.fetch_or(bits, Ordering::Release);
        }
    }

    /// Notes that all rows before `key` were added; for `None`, all rows of the database.
    pub fn complete_before(&self, key: Option<&[u8]>) {
        let table = key.map_or(u8::MAX, |key| key.first().copied().unwrap_or(0));
        self.complete_before.fetch_max(table, Ordering::Release);
    }

    /// Whether the database certainly has no row with this key.
    pub fn lacks(&self, key: &[u8]) -> bool {
        stem(key).filter(|stem| stem[0] < self.complete_before.load(Ordering::Acquire)).is_some_and(|stem| {
            let (word, bits) = self.place(stem);
            word.load(Ordering::Acquire) & bits != bits
        })
    }

    /// Whether the database certainly has no row whose key begins with `prefix`.
    pub fn lacks_prefix(&self, prefix: &[u8]) -> bool {
        prefix.first() == Some(&(Table::MachineName as u8)) && self.lacks(prefix)
    }

    fn place(&self, stem: &[u8]) -> (&AtomicU64, u64) {
        let hash = self.hasher.hash_one(stem);
        let bits = (0..BITS_PER_ROW).fold(0, |bits, nth| bits | 1 << ((hash >> (6 * nth)) % 64));
        (&self.words[(hash >> 32) as usize % self.words.len()], bits)
    }
}

/// The part of a key that the filter knows; `None` in other tables. Names are looked up by the host name, which
/// ends in a zero byte.
fn stem(key: &[u8]) -> Option<&[u8]> {
    match *key.first()? {
        table if WHOLE_KEYS.iter().any(|filtered| *filtered as u8 == table) => Some(key),
        table if table == Table::MachineName as u8 => Some(&key[..key.iter().position(|byte| *byte == 0)?]),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(table: Table, rest: impl ToString) -> Vec<u8> {
        [&[table as u8], rest.to_string().as_bytes()].concat()
    }

    #[test]
    fn added_rows_are_never_denied_and_most_others_are() {
        let filter = RowFilter::new(14_000);
        filter.complete_before(None);
        (0..10_000).for_each(|number| filter.add(&key(Table::Key, number)));
        let denied =
            |numbers: std::ops::Range<u32>| numbers.filter(|n| filter.lacks(&key(Table::Key, n))).count();
        assert_eq!(denied(0..10_000), 0);
        assert!(denied(10_000..20_000) > 9_500);
    }

    #[test]
    fn only_complete_tables_and_whole_host_names_are_denied() {
        let filter = RowFilter::new(1024 * 1024);
        assert!(!filter.lacks(&key(Table::Machine, "PC-1")));
        filter.complete_before(Some(&key(Table::Key, 5)));
        assert!(filter.lacks(&key(Table::Machine, "PC-1")) && !filter.lacks(&key(Table::Key, 7)));
        filter.complete_before(None);
        filter.add(&key(Table::MachineName, "pc-1\0\0pc-1.corp"));
        for (prefix, is_denied) in [("pc-1\0\0", false), ("pc-", false), ("", false), ("pc-2\0\0", true)] {
            assert_eq!(filter.lacks_prefix(&key(Table::MachineName, prefix)), is_denied, "{prefix:?}");
        }
        assert!(!filter.lacks_prefix(&key(Table::Machine, "PC-")) && !filter.lacks(&key(Table::Audit, 1)));
    }
}
