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
//!
//! A small cluster may take months to fill its log. So a purge of a machine, or an erasure of a person, also has the log cut.

use std::time::Duration;

use strongroom_domain::salvage::LastErasure;
use strongroom_domain::state::growth::AddedRow as _;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_protocol::clock::now;
use strongroom_store::StoreError;
use strongroom_values::ids::Timestamp;

use crate::duties::{Next, Schedule};
use crate::raft::consensus::{Consensus, fatal};
use crate::raft::error::NodeError;
use crate::raft::on_own_thread;
use crate::raft::storage::ErasureStep;

/// Between two checks of the log's size, and between two purges. One purge removes a chunk of 16 MiB, which
/// is more than is written in this time.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// Between two checks whether erased data is left in the log.
const ERASURE_CHECK_EVERY: Duration = Duration::from_secs(60);

/// Triggers snapshots, purges the log before the newest one, and syncs the index up to which it is committed.
pub(super) async fn trim_log(consensus: Consensus) {
    Schedule::every(CHECK_EVERY).repeat(|| trim_once(&consensus)).await;
}

/// Each of the three parts runs even if another fails.
async fn trim_once(consensus: &Consensus) -> Result<(), NodeError> {
    let (raft, storage) = (consensus.raft(), consensus.storage());
    let is_due = storage
        .snapshot_is_due()
        .inspect_err(|error| tracing::error!(%error, "cannot tell whether a snapshot is due"));
    if matches!(is_due, Ok(true)) {
        // openraft ignores this while it is building a snapshot.
        raft.trigger().snapshot().await.map_err(fatal)?;
    }
    let cut = storage
        .next_cut(consensus.options().keep_entries)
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

/// Removes the log up to the last erasure, once that is due.
pub(super) async fn cut_erased(consensus: Consensus) {
    // A snapshot that cannot be written must not be tried again at once after each restart.
    let schedule = Schedule::every(ERASURE_CHECK_EVERY).first_after(ERASURE_CHECK_EVERY);
    schedule.repeat(|| cut_erased_once(&consensus, now())).await;
}

pub(super) async fn cut_erased_once(consensus: &Consensus, at: Timestamp) -> Result<Next, NodeError> {
    let node = consensus.clone();
    let next_step = move || {
        let due = LastErasure::read(&node.view()?, ONLY_ROW)?.filter(|last| last.due <= at);
        Ok(due.map_or(Ok(None), |last| node.storage().next_erasure_step(last.position))?)
    };
    let Some(step) = on_own_thread(next_step).await? else { return Ok(Next::AsUsual) };
    // Through openraft, which purges nothing that its snapshot lacks, or that it is sending to a follower.
    match step {
        ErasureStep::FillChunk => consensus.storage().log.fill_chunk().await.map_err(StoreError::Log)?,
        ErasureStep::Snapshot => consensus.raft().trigger().snapshot().await.map_err(fatal)?,
        ErasureStep::Purge(upto) => consensus.raft().trigger().purge_log(upto).await.map_err(fatal)?,
    }
    // The trigger does not say whether the snapshot gets written.
    Ok(if step == ErasureStep::Snapshot { Next::AsUsual } else { Next::After(CHECK_EVERY) })
}
