//! When a snapshot is due.

use super::StoreError;
use super::applied::Applied;
use super::log::Log;
use super::state_store::StateStore;

/// A snapshot is due when the log since the last one exceeds a share of the state that it holds. So all snapshots together
/// cost a constant factor of what is written, and the log never grows far beyond the state.
///
/// The sizes come from the disk, not from counters in memory. So a node that often restarts and seldom writes
/// still gets its snapshot, and its log is still purged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotPolicy {
    /// With a smaller log, in bytes, no snapshot is due.
    pub floor_bytes: u64,
    /// The share of the state's size, in percent.
    pub share_percent: u64,
}

/// Most log of a quarantined node, in multiples of the log that makes a snapshot due. Such a node makes no
/// snapshot of its wrong state, and a log is never purged on the strength of one, so the log shrinks only
/// when a repair installs a peer's snapshot. Past this bound the node stops: a disk full of log helps nobody.
pub const QUARANTINE_LOG_FACTOR: u64 = 8;

/// Bytes that must stay free on the disk beside a snapshot: for the log meanwhile, and so that a snapshot
/// never makes writes wait for disk space (`raft::admission::disk_space`).
const SPARE_BYTES: u64 = 128 * 1024 * 1024;

impl Default for SnapshotPolicy {
    fn default() -> Self {
        Self { floor_bytes: 64 * 1024 * 1024, share_percent: 50 }
    }
}

impl SnapshotPolicy {
    /// Whether a snapshot is due for a state of `state_bytes` with `log_bytes` of log since the last one.
    pub fn is_due(&self, log_bytes: u64, state_bytes: u64) -> bool {
        log_bytes >= self.due_log_bytes(state_bytes)
    }

    /// Most log that a quarantined node keeps since the last snapshot, which was of a state of `state_bytes`,
    /// in bytes.
    pub fn quarantine_log_max_bytes(&self, state_bytes: u64) -> u64 {
        self.due_log_bytes(state_bytes).saturating_mul(QUARANTINE_LOG_FACTOR)
    }

    fn due_log_bytes(&self, state_bytes: u64) -> u64 {
        let share = u128::from(state_bytes) * u128::from(self.share_percent) / 100;
        self.floor_bytes.max(u64::try_from(share).unwrap_or(u64::MAX))
    }

    /// Whether a snapshot of `state_store` is due, and there is space for it. A snapshot that does not fit
    /// would stop the node; a log that is too long does not.
    ///
    /// # Errors
    /// The log is broken by an earlier panic, or the file system does not say how much space there is.
    pub fn is_due_for(&self, state_store: &StateStore, log: &Log) -> Result<bool, StoreError> {
        let applied = state_store.applied();
        let snapshots = state_store.snapshots();
        let newest = snapshots.newest().and_then(|file| file.position());
        if applied.position == newest {
            return Ok(false);
        }
        let log_bytes = log.bytes_since(newest.map(|position| position.index)).map_err(StoreError::Log)?;
        // Not the size of the current state: new keys add more to that than to the log, which would never catch up.
        if !self.is_due(log_bytes, snapshots.newest().map_or(0, |file| file.applied().bytes)) {
            return Ok(false);
        }
        let needed = space_for_snapshot(&applied);
        let free = snapshots.free_bytes()?;
        if free < needed {
            tracing::warn!(
                free,
                needed,
                "there is not enough disk space to save a copy of the database (snapshot), so the node's \
                 change log keeps growing. Free some space or enlarge the disk"
            );
        }
        Ok(free >= needed)
    }
}

/// Bytes that must be free before a snapshot of the state at `applied` is written.
pub fn space_for_snapshot(applied: &Applied) -> u64 {
    applied.bytes + 8 * applied.rows + SPARE_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_must_outweigh_both_the_floor_and_the_share() {
        let policy = SnapshotPolicy { floor_bytes: 100, share_percent: 50 };
        assert!(!policy.is_due(99, 10));
        assert!(policy.is_due(100, 10));
        assert!(!policy.is_due(499, 1_000));
        assert!(policy.is_due(500, 1_000));
        assert!(!policy.is_due(u64::MAX / 4, u64::MAX));
    }

    #[test]
    fn a_quarantined_node_keeps_a_multiple_of_the_log_that_calls_for_a_snapshot() {
        let policy = SnapshotPolicy { floor_bytes: 100, share_percent: 50 };
        for state_bytes in [0, 10, 200, 1_000, u64::MAX] {
            let max = policy.quarantine_log_max_bytes(state_bytes);
            assert!(policy.is_due(max / QUARANTINE_LOG_FACTOR, state_bytes) || max == u64::MAX);
        }
        assert_eq!(policy.quarantine_log_max_bytes(10), 100 * QUARANTINE_LOG_FACTOR);
        assert_eq!(policy.quarantine_log_max_bytes(1_000), 500 * QUARANTINE_LOG_FACTOR);
    }
}
