//! The leader deletes audit records that are older than the policy keeps them.
//!
//! Apply decides what is deleted, and stores the progress. So a new leader continues where the last one stopped.

use std::time::Duration;

use strongroom_domain::audit;
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::trail::expiry;
use strongroom_duties::Schedule;
use tokio::time::{Instant, sleep};

use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::{now, on_own_thread, unexpected};

/// Between two checks whether anything is due.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// Shortest pause after a step. A step that took longer is followed by a pause of the same length.
const STEP_REST: Duration = Duration::from_millis(50);

pub(super) async fn watch(consensus: Consensus) {
    Schedule::every(CHECK_EVERY).repeat(|| delete_expired(&consensus)).await;
}

/// Proposes steps until nothing is due, or this node no longer leads.
async fn delete_expired(consensus: &Consensus) -> Result<(), NodeError> {
    while consensus.leads() && consensus.quarantine().is_none() {
        let (reader, began) = (consensus.clone(), Instant::now());
        let is_due = on_own_thread(move || {
            let view = reader.view()?;
            Ok(audit::audit_expiry(&view)?.has_rows_left() || expiry::last_due(&view, now())?.is_some())
        });
        if !is_due.await? {
            break;
        }
        let committed = consensus.propose(&consensus.own_command(Action::ExpireAudit)).await?;
        match committed.reply {
            Reply::Done => consensus.wait_applied(committed.position.index).await?,
            other => return Err(unexpected(other)),
        }
        sleep(STEP_REST.max(began.elapsed())).await;
    }
    Ok(())
}
