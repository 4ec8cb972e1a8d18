//! Keeps the log short: takes a snapshot when the log has grown by enough bytes, and purges the
//! entries before it.
//!
//! openraft's own policy counts entries. This one counts bytes, so that all snapshots together cost a
//! constant factor of what is written, however large the entries are. The rule is in
//! [`store::policy`](strongroom_store::policy).
//!
//! openraft would purge everything before a snapshot at once. That is hundreds of megabytes, and
//! every fsync on the file system waits for it. So openraft is configured to keep everything, and is
//! told to purge one chunk at a time.

use std::time::Duration;

use strongroom_duties::Schedule;
use strongroom_store::StoreError;

use super::Replica;
use crate::ReplicaError;
use crate::error::fatal;

/// Between two checks of the log's size, and between two purges. One purge removes a chunk of 16 MiB, which
/// is more than is written in this time.
const CHECK_EVERY: Duration = Duration::from_millis(250);

impl Replica {
    /// Triggers snapshots, purges the log before the newest one, and syncs the index up to which it is committed.
    pub(super) async fn trim_log(self) {
        Schedule::every(CHECK_EVERY).repeat(|| trim_once(&self)).await;
    }
}

/// Each of the three parts runs even if another fails.
async fn trim_once(replica: &Replica) -> Result<(), ReplicaError> {
    let (raft, storage) = (replica.raft(), replica.storage());
    let is_due = storage
        .snapshot_is_due()
        .inspect_err(|error| tracing::error!(%error, "cannot tell whether a snapshot is due"));
    if matches!(is_due, Ok(true)) {
        // openraft ignores this while it is building a snapshot.
        raft.trigger().snapshot().await.map_err(fatal)?;
    }
    let cut = storage
        .next_cut(replica.options().keep_entries)
        .inspect_err(|error| tracing::error!(%error, "cannot tell which chunks of the log to purge"));
    if let Ok(Some(upto)) = cut {
        raft.trigger().purge_log(upto).await.map_err(fatal)?;
    }
    // After a power cut this node may be the only one that has an entry. It must then know
    // that it was committed.
    let synced = storage.log.sync_committed().await;
    synced
        .inspect_err(|error| tracing::error!(%error, "syncing the commit index of the log failed"))
        .map_err(StoreError::Log)?;
    is_due?;
    cut?;
    Ok(())
}
