//! Joins machines that are stored under several names, and adds the rows by which a machine is found under each of its
//! names.
//!
//! The leader does this whenever the [`ReviewRecord`] is missing, as after the policy has declared two domains to be one.
//! [`strongroom_domain::naming::review::due`] tells what to
//! do with each machine. No progress is stored: a new leader starts from the first machine, and finds nothing
//! to do for those that are done. Reading a million machines takes some seconds, with pauses in between.

use std::time::Duration;

use strongroom_domain::computers::{Computer, all_keys_of};
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::keys::StoredKey;
use strongroom_domain::naming::review::{self, MachineMigration, REVIEWED_PER_ENTRY_MAX};
use strongroom_domain::state::RowsExt as _;
use strongroom_domain::state::features::ReviewRecord;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_values::ids::MachineId;
use tokio::time::sleep;

use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::{on_own_thread, unexpected};

/// Shortest pause between two checks whether the machines are joined.
const CHECK_PAUSE: Duration = Duration::from_secs(1);
/// Machines that are read in one step.
const STEP_ROWS: usize = 1_024;
/// Most passes over all machines in one go. What is left after them is done later.
const PASSES_MAX: usize = 8;
/// Most commands for one join in a pass. Each moves some of the keys.
const ROUNDS_MAX: usize = 64;
/// Pause after each step.
const STEP_REST: Duration = Duration::from_millis(10);

/// The changes that one step proposes.
#[derive(Default)]
struct MigrationStep {
    /// The machines whose names are missing in the index.
    names: Vec<MachineId>,
    /// The machines to join with another.
    joins: Vec<MachineId>,
    /// The last machine of this step; `None` if no machines follow.
    last: Option<MachineId>,
}

pub(super) async fn watch(consensus: Consensus) {
    consensus.on_change(CHECK_PAUSE).repeat(|| join_machines(&consensus)).await;
}

/// Joins all machines that are the same, if this node leads and no leader has done so yet.
async fn join_machines(consensus: &Consensus) -> Result<(), NodeError> {
    let reader = consensus.clone();
    let is_due = on_own_thread(move || Ok(reader.view()?.row::<ReviewRecord>(ONLY_ROW)?.is_none()));
    if !consensus.leads() || consensus.quarantine().is_some() || !is_due.await? {
        return Ok(());
    }
    for _ in 0..PASSES_MAX {
        if !run_pass(consensus).await? {
            // An empty list records that every machine is done.
            return propose_migration(consensus, &[]).await;
        }
    }
    tracing::warn!(
        passes = PASSES_MAX,
        "the names of machines keep changing: the rest of them is joined later"
    );
    Ok(())
}

/// Goes through all machines once. Returns whether anything was due. If so, another pass is needed: joining
/// two machines may show that a third is the same.
async fn run_pass(consensus: &Consensus) -> Result<bool, NodeError> {
    let (mut after, mut was_due) = (None, false);
    loop {
        let reader = consensus.clone();
        let MigrationStep { names, joins, last } =
            on_own_thread(move || next_migration(&reader, after)).await?;
        for machines in names.chunks(REVIEWED_PER_ENTRY_MAX).chain(joins.chunks(1)) {
            propose_migration(consensus, machines).await?;
            was_due = true;
        }
        if last.is_none() {
            return Ok(was_due);
        }
        after = last;
        sleep(STEP_REST).await;
    }
}

async fn propose_migration(consensus: &Consensus, machines: &[MachineId]) -> Result<(), NodeError> {
    for _ in 0..ROUNDS_MAX {
        let committed = consensus.propose(&consensus.own_command(Action::Review(machines.to_vec()))).await?;
        match committed.reply {
            Reply::Done => return consensus.wait_applied(committed.position.index).await,
            Reply::Unfinished => {}
            other => return Err(unexpected(other)),
        }
    }
    Ok(())
}

/// The changes that are due for the machines after `after`.
fn next_migration(consensus: &Consensus, after: Option<MachineId>) -> Result<MigrationStep, NodeError> {
    let view = consensus.view()?;
    let from = after.as_ref().map(MachineId::row_key);
    let machines: Vec<Computer> = view.rows(&[], from.as_deref(), STEP_ROWS)?;
    let last = machines.get(STEP_ROWS - 1).map(|last| last.id.clone());
    let mut step = MigrationStep { last, ..MigrationStep::default() };
    for Computer { id, .. } in machines {
        match review::due(&view, &id)? {
            MachineMigration::Nothing => {}
            MachineMigration::Names => step.names.push(id),
            MachineMigration::Join(into) => {
                step.joins.extend(can_move_all_keys(consensus, &id, &into)?.then_some(id))
            }
        }
    }
    Ok(step)
}

/// Whether every key of `machine` opens. If not, the machine is not joined, because half a machine would be worse.
fn can_move_all_keys(
    consensus: &Consensus,
    machine: &MachineId,
    into: &MachineId,
) -> Result<bool, NodeError> {
    let view = consensus.view()?;
    let keyring = consensus.keyring_in(&view)?;
    for StoredKey { key, .. } in all_keys_of(&view, machine)? {
        if let Err(error) = keyring.seal_from(&keyring, &key, key.id, into) {
            tracing::error!(%error, key_id = %key.id, %machine, "a key does not open");
            return Ok(false);
        }
    }
    Ok(true)
}
