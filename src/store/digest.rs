//! The incremental digest of the state: a sum of hashes. A changed row costs two hashes, however large the
//! state is, and the order of changes does not matter. Replicas that applied the same entries have the same
//! digest. It detects faults, not forgery: whoever can write to a replica's disk can make any sum.

use std::fmt;

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

/// A digest is kept at every multiple of this index, so that replicas can compare at the same index.
pub const MILESTONE_EVERY: u64 = 1_024;
/// How many of those are kept.
pub const MILESTONES_MAX: usize = 16;

/// How many of the last entries have their digests in memory. So replicas that are close to each other have
/// an index in common even if there was no milestone since.
pub const RECENT_MAX: usize = 1_024;

/// The sum, modulo 2^64 in each of four lanes, of SHA-256 over each row's key and value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DigestValue(pub [u64; 4]);

impl DigestValue {
    /// Adds a row.
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) {
        for (lane, hash) in self.0.iter_mut().zip(row_hash(key, value)) {
            *lane = lane.wrapping_add(hash);
        }
    }

    /// Removes a row that was added before.
    pub(super) fn remove(&mut self, key: &[u8], value: &[u8]) {
        for (lane, hash) in self.0.iter_mut().zip(row_hash(key, value)) {
            *lane = lane.wrapping_sub(hash);
        }
    }

    /// The lanes, little endian, one after the other.
    pub fn to_bytes(self) -> [u8; 32] {
        let mut bytes = [0; 32];
        for (chunk, lane) in bytes.as_chunks_mut().0.iter_mut().zip(self.0) {
            *chunk = lane.to_le_bytes();
        }
        bytes
    }

    /// The value that [`DigestValue::to_bytes`] made `bytes` from.
    pub fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(std::array::from_fn(|lane| u64::from_le_bytes(bytes.as_chunks().0[lane])))
    }
}

impl fmt::Display for DigestValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|lane| write!(f, "{lane:016x}"))
    }
}

/// The digest of the state after the entry at `index`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest {
    /// The last entry in the state; 0 before the first.
    pub index: u64,
    /// The sum.
    pub value: DigestValue,
}

/// SHA-256 over the length of the key, the key and the value. With the length, different rows never have the
/// same input.
fn row_hash(key: &[u8], value: &[u8]) -> [u64; 4] {
    // In one call: to set up a context takes longer than to copy and hash a row.
    let mut row = SmallVec::<u8, 1_024>::new();
    [&(key.len() as u64).to_le_bytes(), key, value].iter().for_each(|part| row.extend_from_slice_copy(part));
    let hash = digest(&SHA256, &row);
    DigestValue::from_bytes(hash.as_ref().try_into().expect("SHA-256 has 32 bytes")).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_does_not_matter_and_content_does() {
        let mut one = DigestValue::default();
        one.add(b"a", b"1");
        one.add(b"b", b"2");
        let mut other = DigestValue::default();
        other.add(b"b", b"2");
        other.add(b"a", b"old");
        other.remove(b"a", b"old");
        assert_ne!(one, other);
        other.add(b"a", b"1");
        assert_eq!(one, other);
        let mut shifted = DigestValue::default();
        shifted.add(b"a1", b"");
        shifted.add(b"b", b"2");
        assert_ne!(one, shifted);
    }

    /// Releases compare this value: it must not change.
    #[test]
    fn the_digest_of_a_known_row_is_known() {
        let mut digest = DigestValue::default();
        digest.add(b"key", b"value");
        assert_eq!(digest.to_string(), KNOWN);
        assert_eq!(DigestValue::from_bytes(digest.to_bytes()), digest);
    }

    /// `sha256(u64le(3) + "key" + "value")`, read as four little-endian numbers; computed with another
    /// program.
    const KNOWN: &str = "4bd721e60ceb13559642243dfd7e03eaf14268fa45530492af6420f5091a3517";
}
