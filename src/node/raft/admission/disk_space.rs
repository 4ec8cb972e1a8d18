//! Refuses routine writes while no majority of the voters has space on its disk.
//!
//! A node that cannot write its log stops: openraft treats that as fatal, because nobody knows what is on
//! the disk then. The others continue, but disks of the same size fill up at the same time. All nodes would
//! stop, and none could show a key.
//!
//! So once no majority has more than [`RESERVE_BYTES`] free, every node refuses the escrows, imports and
//! reports that machines send all day, and says why. The rest of the disk is kept for what people do, above
//! all reveals, and for the log's own records. When there is space again, the next comparison
//! ([`divergence`](crate::raft::maintenance::divergence)) finds it and writes resume.
//!
//! A minority without space changes nothing: it costs no more than nodes that are down, while
//! refusing writes would cost everybody.

use std::collections::BTreeSet;
use std::sync::Mutex;

use strongroom_domain::dispatch::Action;
use strongroom_util::mutex::lock;
use strongroom_values::ids::NodeId;

use crate::raft::error::NodeError;

/// A disk with less free space than this counts as full. It is more than a bulk import writes between two
/// measurements and two comparisons, and holds the reveals of years.
pub const RESERVE_BYTES: u64 = strongroom_store::reserve::KEEP_FREE_BYTES;

/// Which voters have full disks.
#[derive(Debug, Default)]
pub(in crate::raft) struct DiskSpace {
    /// Those that answer, while the others are no majority; otherwise empty.
    blocking: Mutex<Vec<NodeId>>,
    /// Those whose last answer said so, however long ago.
    last_heard: Mutex<BTreeSet<NodeId>>,
}

impl DiskSpace {
    /// Notes which of the voters that have `answered` are `full`.
    pub(in crate::raft) fn hear(&self, answered: impl Fn(&NodeId) -> bool, full: &[NodeId]) {
        let mut last_heard = lock(&self.last_heard);
        last_heard.retain(|id| !answered(id));
        last_heard.extend(full);
    }

    /// The voters whose disks were full when they last answered.
    pub(in crate::raft) fn last_heard(&self) -> BTreeSet<NodeId> {
        lock(&self.last_heard).clone()
    }

    /// Takes the result of a comparison, and logs when the refusal of writes starts or ends.
    pub(in crate::raft) fn note(&self, full: &[NodeId], voters: usize) {
        if self.update(full, voters) {
            match &self.full()[..] {
                [] => tracing::info!("a majority of the voters has room on its disks again"),
                full => tracing::error!(
                    ?full,
                    "no majority of the voters has room on its disk: machines and imports cannot write"
                ),
            }
        }
    }

    /// Stores which of `voters` voters have `full` disks. Returns whether that starts or ends the
    /// refusal of writes.
    fn update(&self, full: &[NodeId], voters: usize) -> bool {
        let full = if has_majority_with_space(full.len(), voters) { Vec::new() } else { full.to_vec() };
        let mut known = lock(&self.blocking);
        let is_changed = known.is_empty() != full.is_empty();
        *known = full;
        is_changed
    }

    /// Refuses routine actions while no majority has space.
    ///
    /// # Errors
    /// [`NodeError::DiskFull`].
    pub(in crate::raft) fn check(&self, action: &Action) -> Result<(), NodeError> {
        let full = self.full();
        if full.is_empty() || !action.is_routine() { Ok(()) } else { Err(NodeError::DiskFull(full)) }
    }

    /// The voters with full disks, if routine writes are refused because of them.
    pub(in crate::raft) fn full(&self) -> Vec<NodeId> {
        lock(&self.blocking).clone()
    }
}

/// Whether the voters without full disks are a majority. A voter that did not answer counts as having space:
/// it takes no part in a majority anyway.
fn has_majority_with_space(full: usize, voters: usize) -> bool {
    voters.saturating_sub(full) > voters / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routine_writes_are_refused_while_no_majority_has_space() {
        let space = DiskSpace::default();
        assert!(!space.update(&[2], 3), "two of three have room");
        assert!(space.full().is_empty());
        assert!(space.update(&[2, 3], 3));
        assert!(!space.update(&[1, 2, 3], 3), "writes were refused before");
        assert_eq!(space.full(), [1, 2, 3]);
        assert!(space.update(&[], 3));
        assert!(space.full().is_empty());
        assert!(!space.update(&[1, 2], 5));
        assert!(space.update(&[1, 2, 3], 5));
        assert!(DiskSpace::default().update(&[1, 2], 4), "two of four are no majority");
        assert!(DiskSpace::default().update(&[1], 1));
    }
}
