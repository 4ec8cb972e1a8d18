//! Adds the keys that older releases stored to the index of secrets, and stores their released names. Apply has the position
//! and does the work; the leader only asks for the next step.

use std::time::Duration;

use strongroom_domain::audit::earlier_releases::ReleaseProgress;
use strongroom_domain::command::filing::Filing;
use strongroom_domain::command::{Action, Reply};
use strongroom_domain::keys::sources::IndexProgress;
use strongroom_domain::state::RowsExt as _;
use strongroom_domain::state::growth::AddedRow as _;
use strongroom_domain::state::rows::ONLY_ROW;
use tokio::time::sleep;

use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::on_own_thread;

/// Shortest pause between two checks whether the index is complete.
const CHECK_PAUSE: Duration = Duration::from_secs(1);
/// Pause after each step.
const STEP_REST: Duration = Duration::from_millis(10);

pub(super) async fn watch(consensus: Consensus) {
    consensus.on_change(CHECK_PAUSE).repeat(|| index_secrets(&consensus)).await;
}

/// Completes the index, if this node leads.
async fn index_secrets(consensus: &Consensus) -> Result<(), NodeError> {
    let reader = consensus.clone();
    let is_due = move || {
        let view = reader.view()?;
        Ok::<_, NodeError>(
            view.row::<IndexProgress>(ONLY_ROW)?.is_some()
                || ReleaseProgress::read(&view, ONLY_ROW)?.is_some(),
        )
    };
    if !consensus.leads() || consensus.quarantine().is_some() || !on_own_thread(is_due).await? {
        return Ok(());
    }
    let step = || consensus.own_command(Action::Filing(Filing::IndexSecrets, Vec::new()));
    while consensus.leads() {
        match consensus.propose(&step()).await?.reply {
            Reply::Unfinished => sleep(STEP_REST).await,
            Reply::Refused(refusal) => return Err(refusal.into()),
            _ => break,
        }
    }
    Ok(())
}
