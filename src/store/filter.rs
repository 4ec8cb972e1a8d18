//! Bloom filters over the database and the index. Most rows and terms that an entry writes are new, and each is looked up first:
//! by the rules, and for the digest. Each such lookup would read a random page of sled, or search several large trees.
//!
//! The filter of rows knows each key, and its *stem*: the part up to its first zero byte, which separates the parts of a key. So
//! it also denies ranges of keys with a whole stem.
//!
//! It is in memory only. A new database adds every row that it writes. After a restart the
//! [scrub](super::scrub) adds the rows that it reads, and a table is filtered once the scrub is past it. The size
//! is fixed: with more rows, more lookups go to sled in vain.

use std::hash::BuildHasher as _;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

use hashbrown::DefaultHashBuilder;
use strongroom_rows::terms::Number;

/// Bits set for each row. All are in one word, so that a lookup misses the processor's cache at most once.
const BITS_PER_ROW: u32 = 4;

/// So many first bytes tell apart the terms that are no names: their kind, and six bytes of an id.
const HEAD_BYTES: usize = 7;

/// A Bloom filter.
struct Bits {
    words: Box<[AtomicU64]>,
    hasher: DefaultHashBuilder,
}

impl Bits {
    fn new(bytes: u64) -> Self {
        Self {
            words: (0..=bytes / 8).map(|_| AtomicU64::new(0)).collect(),
            hasher: DefaultHashBuilder::default(),
        }
    }

    fn add(&self, known: [Option<&[u8]>; 2]) {
        for (word, bits) in known.into_iter().flatten().map(|known| self.place(known)) {
            word.fetch_or(bits, Ordering::Release);
        }
    }

    fn lacks(&self, known: &[u8]) -> bool {
        let (word, bits) = self.place(known);
        word.load(Ordering::Acquire) & bits != bits
    }

    fn place(&self, known: &[u8]) -> (&AtomicU64, u64) {
        let hash = self.hasher.hash_one(known);
        let bits = (0..BITS_PER_ROW).fold(0, |bits, nth| bits | 1 << ((hash >> (6 * nth)) % 64));
        (&self.words[(hash >> 32) as usize % self.words.len()], bits)
    }
}

/// Tells of some terms that no row has ever had them, neither in the database nor in the memtable.
pub(super) struct TermFilter(Bits);

impl TermFilter {
    /// An empty filter of about `bytes`.
    pub fn new(bytes: u64) -> Self {
        Self(Bits::new(bytes))
    }

    /// Adds an entry, without its table. Call it before any view can see the entry.
    pub fn add(&self, entry: &[u8]) {
        self.0.add([entry.get(..HEAD_BYTES), up_to_zero(entry)]);
    }

    /// Whether certainly no entry begins with `prefix`.
    pub fn lacks_prefix(&self, prefix: &[u8]) -> bool {
        up_to_zero(prefix).or(prefix.get(..HEAD_BYTES)).is_some_and(|known| self.0.lacks(known))
    }
}

/// Tells of some rows that the database does not have them.
pub(super) struct RowFilter {
    bits: Bits,
    /// All rows of the tables before this number were added.
    complete_before: AtomicU8,
}

impl RowFilter {
    /// A filter of about `bytes` that knows no table yet.
    pub fn new(bytes: u64) -> Self {
        Self { bits: Bits::new(bytes), complete_before: AtomicU8::new(0) }
    }

    /// Adds a row. Call it before the row leaves the memtable.
    pub fn add(&self, key: &[u8]) {
        self.bits.add([Some(key), stem(key)]);
    }

    /// Notes that all rows before `key` were added; for `None`, all rows of the database.
    pub fn complete_before(&self, key: Option<&[u8]>) {
        let table = key.map_or(u8::MAX, |key| key.first().copied().unwrap_or(0));
        self.complete_before.fetch_max(table, Ordering::Release);
    }

    /// Whether the database certainly has no row with this key.
    pub fn lacks(&self, key: &[u8]) -> bool {
        key[0] < self.complete_before.load(Ordering::Acquire) && self.bits.lacks(key)
    }

    /// Whether the database certainly has no row whose key begins with `prefix`.
    pub fn lacks_prefix(&self, prefix: &[u8]) -> bool {
        stem(prefix).is_some_and(|stem| self.lacks(stem))
    }
}

/// A key up to and including its first zero byte, if it has one. If that begins a small number, the stem ends with the number.
fn stem(key: &[u8]) -> Option<&[u8]> {
    match up_to_zero(key)? {
        [_, _] => key.get(..=size_of::<Number>()),
        stem => Some(stem),
    }
}

fn up_to_zero(bytes: &[u8]) -> Option<&[u8]> {
    Some(&bytes[..=bytes.iter().position(|byte| *byte == 0)?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_beginning_of_an_entry_is_denied_and_other_terms_are() {
        let filter = TermFilter::new(1_024);
        for entry in [
            &b"\x01DESKTOP-0001\0\0\0\0\x07"[..],
            b"\x02abcdefghijklmnop\x01\x02\0\0\0\x07",
            b"\x03a\0cdef\0\0\0\x07",
        ] {
            filter.add(entry);
            assert!((0..=entry.len()).all(|length| !filter.lacks_prefix(&entry[..length])), "{entry:?}");
        }
        assert!(filter.lacks_prefix(b"\x01DESKTOP-0002\0") && filter.lacks_prefix(b"\x03abcdef"));
    }

    fn key(table: u8, rest: impl ToString) -> Vec<u8> {
        [&[table], rest.to_string().as_bytes()].concat()
    }

    #[test]
    fn added_rows_are_never_denied_and_most_others_are() {
        let filter = RowFilter::new(14_000);
        filter.complete_before(None);
        (0..10_000).for_each(|number| filter.add(&key(6, number)));
        let denied = |numbers: std::ops::Range<u32>| numbers.filter(|n| filter.lacks(&key(6, n))).count();
        assert_eq!(denied(0..10_000), 0);
        assert!(denied(10_000..20_000) > 9_500);
    }

    #[test]
    fn only_complete_tables_and_whole_stems_are_denied() {
        let filter = RowFilter::new(1024 * 1024);
        assert!(!filter.lacks(&key(5, "PC-1")));
        filter.complete_before(Some(&key(6, 5)));
        assert!(filter.lacks(&key(5, "PC-1")) && !filter.lacks(&key(6, 7)));
        filter.complete_before(None);
        filter.add(&key(30, "pc-1\0\0pc-1.corp"));
        for (prefix, is_denied) in [("pc-1\0\0", false), ("pc-", false), ("", false), ("pc-2\0\0", true)] {
            assert_eq!(filter.lacks_prefix(&key(30, prefix)), is_denied, "{prefix:?}");
        }
        assert!(!filter.lacks_prefix(&key(5, "PC-")));
        filter.add(&key(22, "\0\0\0\x07\0rest"));
        for (prefix, is_denied) in [("\0\0\0\x07\0", false), ("\0\0", false), ("\0\0\0\x08\0", true)] {
            assert_eq!(filter.lacks_prefix(&key(22, prefix)), is_denied, "{prefix:?}");
        }
    }
}
