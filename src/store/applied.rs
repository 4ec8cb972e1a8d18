//! The applied position, the digest and the counts. Every batch, snapshot and comparison carries them.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::LogPosition;

use super::digest::{Digest, DigestValue, MILESTONE_EVERY, MILESTONES_MAX};
use super::memtable::Changes;

/// The position and digest of the state. Written in the same batch as the rows it describes: kept apart, a
/// crash between the two would apply an entry twice or never (seen in etcd 3.5.0 to 3.5.2).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// The last entry applied.
    pub position: Option<LogPosition>,
    /// The last membership applied and its entry; only the `raft` module decodes the bytes.
    pub membership: Option<(LogPosition, Vec<u8>)>,
    /// The digest of all rows.
    pub digest: DigestValue,
    /// The digests at the last multiples of [`MILESTONE_EVERY`], the newest last.
    pub milestones: Vec<Digest>,
    /// The number of rows.
    pub rows: u64,
    /// Bytes of all keys and values.
    pub bytes: u64,
}

impl Applied {
    /// The index of the last entry applied; 0 before the first.
    pub fn index(&self) -> u64 {
        self.position.map_or(0, |position| position.index)
    }

    /// The digest with its index.
    pub fn digest(&self) -> Digest {
        Digest { index: self.index(), value: self.digest }
    }

    /// Accounts for one changed row: its value before and after.
    pub(super) fn change(&mut self, key: &[u8], before: Option<&[u8]>, after: Option<&[u8]>) {
        let size = |value: &[u8]| (key.len() + value.len()) as u64;
        if let Some(before) = before {
            self.digest.remove(key, before);
            // A scrub may count fewer rows than there should be. The sums are wrong then, which is the
            // finding.
            self.rows = self.rows.wrapping_sub(1);
            self.bytes = self.bytes.wrapping_sub(size(before));
        }
        if let Some(after) = after {
            self.digest.add(key, after);
            self.rows = self.rows.wrapping_add(1);
            self.bytes = self.bytes.wrapping_add(size(after));
        }
    }

    /// Moves on to the entry at `position`, whose changes are all accounted for.
    pub(super) fn advance(&mut self, position: LogPosition) {
        self.position = Some(position);
        if position.index.is_multiple_of(MILESTONE_EVERY) {
            self.milestones.push(self.digest());
            let surplus = self.milestones.len().saturating_sub(MILESTONES_MAX);
            self.milestones.drain(..surplus);
        }
    }

    /// Whether the rows behind `counted` are those that this describes.
    pub(super) fn describes(&self, counted: &Self) -> bool {
        (self.digest, self.rows, self.bytes) == (counted.digest, counted.rows, counted.bytes)
    }
}

/// The effect of one entry on the state.
#[derive(Debug, Default)]
pub(super) struct Effect {
    pub changes: Changes,
    /// The changes of the index.
    pub entries: Changes,
    pub applied: Applied,
}
