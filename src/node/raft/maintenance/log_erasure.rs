//! Cuts the log after a purge of a machine or an erasure of a person. It still has their rows, and a small cluster may
//! take months to fill it.

use std::time::Duration;

use strongroom_domain::salvage::LastErasure;
use strongroom_domain::state::keyed::KeyedRow as _;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_protocol::clock::now;
use strongroom_store::StoreError;
use strongroom_values::ids::Timestamp;

use crate::raft::consensus::{Consensus, fatal};
use crate::raft::error::NodeError;
use crate::raft::on_own_thread;
use strongroom_duties::{Next, Schedule};
use strongroom_replication::storage::ErasureStep;

/// Between two checks whether erased data is left in the log.
const ERASURE_CHECK_EVERY: Duration = Duration::from_secs(60);
/// Between two steps. One purge removes a chunk of 16 MiB, and every fsync on the file system waits for it.
const STEP_EVERY: Duration = Duration::from_millis(250);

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
    Ok(if step == ErasureStep::Snapshot { Next::AsUsual } else { Next::After(STEP_EVERY) })
}
