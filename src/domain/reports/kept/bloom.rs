//! A Bloom filter over the names in a segment. A search skips the segments that cannot have what it looks for.

use serde::{Deserialize, Serialize};

use super::entry::TextKind;

/// Bits of a filter. The names, serial numbers and users of a full segment set less than half of them.
const BITS: usize = 8_192;

/// The filter sets one bit for each run of three bytes, and three bits for each whole name. Each kind of text uses its
/// own hash.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct BloomFilter(#[serde(with = "serde_bytes")] Vec<u8>);

impl BloomFilter {
    pub fn empty() -> Self {
        Self(vec![0; BITS / 8])
    }

    pub fn add(&mut self, places: impl IntoIterator<Item = usize>) {
        for place in places {
            self.0[place / 8] |= 1 << (place % 8);
        }
    }

    pub fn has_all(&self, places: &[usize]) -> bool {
        places.iter().all(|place| self.0[place / 8] & (1 << (place % 8)) != 0)
    }
}

/// The bits for finding `text`, or any part of it.
pub(super) fn substring_bits(kind: TextKind, text: &[u8]) -> impl Iterator<Item = usize> {
    text.windows(3).map(move |run| (hash(kind, run) >> (u64::BITS - BITS.ilog2())) as usize)
}

/// The bits for finding `name` as a whole.
pub(super) fn whole_name_bits(kind: TextKind, name: &[u8]) -> [usize; 3] {
    let hash = hash(kind, name);
    [2, 3, 4].map(|nth| (hash >> (u64::BITS - nth * BITS.ilog2())) as usize % BITS)
}

/// Names that collide on purpose only make a search read their segment.
fn hash(kind: TextKind, bytes: &[u8]) -> u64 {
    let mix =
        |hash: u64, byte: &u8| (hash.rotate_left(23) ^ u64::from(*byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    bytes.iter().fold(kind as u64 + 1, mix)
}
