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

use crate::raft::consensus::Consensus;
use crate::raft::every;

/// Between two checks of the log's size, and between two purges. One purge removes a chunk of 16 MiB, which
/// is more than is written in this time.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// Triggers snapshots, purges the log before the newest one, and syncs the index up to which it is committed.
pub(super) async fn trim_log(consensus: Consensus) {
    let (raft, storage) = (consensus.raft(), consensus.storage());
    let mut ticks = every(CHECK_EVERY);
    loop {
        ticks.tick().await;
        match storage.snapshot_is_due() {
            Ok(false) => {}
            // openraft ignores this while it is building a snapshot.
            Ok(true) => {
                if raft.trigger().snapshot().await.is_err() {
                    return;
                }
            }
            Err(error) => tracing::error!(%error, "cannot tell whether a snapshot is due"),
        }
        match storage.next_cut(consensus.options().keep_entries) {
            Ok(None) => {}
            Ok(Some(upto)) => {
                if raft.trigger().purge_log(upto).await.is_err() {
                    return;
                }
            }
            Err(error) => tracing::error!(%error, "cannot tell which chunks of the log to purge"),
        }
        // After a power cut this node may be the only one that has an entry. It must then know
        // that it was committed.
        if let Err(error) = storage.log.sync_committed().await {
            tracing::error!(%error, "syncing the commit index of the log failed");
        }
    }
}
