//! Joins machines that are stored under several names, and adds the rows by which a machine is found under each of its
//! names.
//!
//! The leader does this whenever the [`ReviewRecord`] is missing, as after the policy has declared two domains to be one.
//! [`strongroom_domain::naming::review::due`] tells what to
//! do with each machine. No progress is stored: a new leader starts from the first machine, and finds nothing
//! to do for those that are done. Reading a million machines takes some seconds, with pauses in between.

use std::time::Duration;

use strongroom_domain::cluster::reseal::{ResealedKey, sealed_digest};
use strongroom_domain::computers::MachineRecord;
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::keys::SEALED_PER_ENTRY_MAX_BYTES;
use strongroom_domain::keys::rotation::{MachineKeyState, all_keys_of};
use strongroom_domain::keys::sealer::Resealed;
use strongroom_domain::naming::review::{self, MachineMigration, REVIEWED_PER_ENTRY_MAX, ReviewedMachine};
use strongroom_domain::state::RowsExt as _;
use strongroom_domain::state::features::ReviewRecord;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_values::ids::MachineId;
use strongroom_values::limits::SALVAGED_PER_ENTRY_MAX;
use strongroom_values::sealed::sealed_bytes;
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
/// Pause after each step.
const STEP_REST: Duration = Duration::from_millis(10);

/// The changes that one step proposes.
struct MigrationStep {
    due: Vec<ReviewedMachine>,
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
            return propose_migration(consensus, Vec::new()).await;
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
    let (mut after, mut was_due, mut joined) = (None, false, None);
    loop {
        let (reader, from) = (consensus.clone(), after.clone());
        let MigrationStep { due, last } = on_own_thread(move || next_migration(&reader, from)).await?;
        after = last;
        if !due.is_empty() {
            was_due = true;
            let joining = due.last().filter(|last| last.into.is_some()).map(|last| {
                (last.machine.clone(), last.keys.iter().map(|key| key.key_id).collect::<Vec<_>>())
            });
            if joining.is_some() && joining == joined {
                // The same keys were proposed just now and refused, because they had changed. The
                // next pass tries again.
                after = joining.map(|(machine, _)| machine);
                continue;
            }
            propose_migration(consensus, due).await?;
            joined = joining;
        }
        if after.is_none() {
            return Ok(was_due);
        }
        sleep(STEP_REST).await;
    }
}

async fn propose_migration(consensus: &Consensus, machines: Vec<ReviewedMachine>) -> Result<(), NodeError> {
    let committed = consensus.propose(&consensus.own_command(Action::Review(machines))).await?;
    match committed.reply {
        Reply::Done => consensus.wait_applied(committed.position.index).await,
        other => Err(unexpected(other)),
    }
}

/// The changes that are due for the machines after `after`. A machine that is to be joined with another one
/// ends the step: a command moves only some of its keys, so it must be looked at again.
fn next_migration(consensus: &Consensus, after: Option<MachineId>) -> Result<MigrationStep, NodeError> {
    let view = consensus.view()?;
    let from = after.as_ref().map(MachineId::row_key);
    let machines: Vec<MachineRecord> = view.rows(&[], from.as_deref(), STEP_ROWS)?;
    let is_last = machines.len() < STEP_ROWS;
    let mut step = MigrationStep { due: Vec::new(), last: after };
    for machine in machines {
        let id = machine.id.clone();
        match review::due(&view, &id)? {
            MachineMigration::Nothing => {}
            MachineMigration::Names => {
                step.due.push(ReviewedMachine { machine: id.clone(), into: None, keys: Vec::new() });
            }
            MachineMigration::Join(into) => {
                if let Some(keys) = seal_keys_for(consensus, &into, &machine)? {
                    tracing::info!(machine = %into, name = %id, keys = keys.len(), "joining two machines");
                    step.due.push(ReviewedMachine { machine: id, into: Some(into), keys });
                    return Ok(step);
                }
            }
        }
        step.last = Some(id);
        if step.due.len() == REVIEWED_PER_ENTRY_MAX {
            return Ok(step);
        }
    }
    if is_last {
        step.last = None;
    }
    Ok(step)
}

/// The next keys of `machine`, sealed again for the machine `into`. `None` if any of its keys does not open:
/// then the machine is not joined, because half a machine would be worse.
fn seal_keys_for(
    consensus: &Consensus,
    into: &MachineId,
    machine: &MachineRecord,
) -> Result<Option<Vec<ResealedKey>>, NodeError> {
    let view = consensus.view()?;
    let keyring = consensus.keyring_in(&view)?;
    let (mut sealed, mut bytes) = (Vec::new(), 0);
    for MachineKeyState { key, .. } in all_keys_of(&view, &machine.id)? {
        match keyring.seal_from(&keyring, &key, key.id, into) {
            Ok(Resealed { sealed: secret, sealed_package }) => {
                bytes += sealed_bytes(&key.sealed, &key.sealed_package);
                let is_full = sealed.len() == SALVAGED_PER_ENTRY_MAX || bytes > SEALED_PER_ENTRY_MAX_BYTES;
                if is_full && !sealed.is_empty() {
                    // The rest is only checked.
                    continue;
                }
                sealed.push(ResealedKey {
                    key_id: key.id,
                    was: sealed_digest(&key),
                    sealed: secret,
                    sealed_package,
                });
            }
            Err(error) => {
                tracing::error!(%error, key_id = %key.id, machine = %machine.id, "a key does not open");
                return Ok(None);
            }
        }
    }
    Ok(Some(sealed))
}
