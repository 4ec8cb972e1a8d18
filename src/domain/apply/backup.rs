//! Records backups and drills, and turns the state of a backup into that of a new cluster.

use super::{APPROVALS_MAX, Halt, Turn, audit_expiry, nodes, recipients, reconcile, requests};
use crate::domain::backup::{BackupAction, BackupRecord, DrillOutcome, FAULT_MAX_CHARS, RestoreCluster};
use crate::domain::command::Reply;
use crate::domain::legacy;
use crate::domain::lineage::{Fork, Lineage};
use crate::domain::lookup;
use crate::domain::policy::Operation;
use crate::domain::records::{Approval, AuditEvent, ClusterRecord, NodeRecord};
use crate::domain::rows::{ONLY_ROW, number_key};
use crate::domain::state::{Row as _, State};

pub(super) fn apply<S: State>(turn: &mut Turn<'_, S>, action: &BackupAction) -> Result<Reply, Halt> {
    let is_ordered = match action {
        BackupAction::Export => true,
        BackupAction::Drilled(_) => turn.by().node_id().is_none(),
        BackupAction::Restore(_) | BackupAction::RestoreCopy(_) | BackupAction::Verified(_) => false,
        BackupAction::Inherit(entry) => return reconcile::inherit(turn, entry),
    };
    let operation = if is_ordered { Operation::BackUp } else { Operation::KeepBackups };
    turn.check_role(operation, &format!("may not {operation}"))?;
    if let Some(reply) = requests::answered(turn)? {
        return Ok(reply);
    }
    let node = turn.command.source.node;
    let record =
        turn.state.row(&number_key(node))?.unwrap_or(BackupRecord { node, ..BackupRecord::default() });
    match action {
        BackupAction::Verified(backup) => turn.state.put(&BackupRecord { verified: Some(*backup), ..record }),
        BackupAction::Export => {
            turn.audit(AuditEvent::BackupExported);
        }
        BackupAction::Drilled(outcome) => {
            let DrillOutcome { backup_index, keys_opened, .. } = *outcome;
            let fault: Option<String> =
                outcome.fault.as_ref().map(|fault| fault.chars().take(FAULT_MAX_CHARS).collect());
            turn.audit(AuditEvent::BackupDrilled { backup_index, keys_opened, fault: fault.clone() });
            let drill = Some((turn.at, DrillOutcome { backup_index, keys_opened, fault }));
            turn.state.put(&BackupRecord { drill, ..record });
        }
        BackupAction::Restore(restore) => begin_cluster(turn, restore, false)?,
        BackupAction::RestoreCopy(restore) => begin_cluster(turn, restore, true)?,
        BackupAction::Inherit(_) => unreachable!("answered above"),
    }
    requests::remember(turn, Reply::BackupRecorded)
}

/// The ids of the old members become free, so that their configurations serve again. That is safe because no
/// data directory of the old cluster is part of the new one, and nodes address each other by their directories.
fn begin_cluster<S: State>(
    turn: &mut Turn<'_, S>,
    restore: &RestoreCluster,
    is_copy: bool,
) -> Result<(), Halt> {
    let RestoreCluster { cluster, backup, node, keyring } = restore;
    nodes::check_node(node)?;
    nodes::check_keyring(keyring)?;
    nodes::check_rotates(&turn.state.required(ONLY_ROW)?, keyring)?;
    nodes::check_has_not_departed(turn, node.id)?;
    let stored: ClusterRecord = turn.state.required(ONLY_ROW)?;
    if is_copy {
        // With the ancestors of the original it would be its rival.
        turn.state.delete::<Lineage>(ONLY_ROW);
    } else if !legacy::NO_LINEAGE.holds(turn.state)? {
        let fork = Fork { cluster: stored.id, index: backup.index, at: turn.at };
        Lineage::extend(turn.state, fork, turn.command.request)?;
    }
    for old in lookup::nodes(turn.state)? {
        turn.state.delete::<BackupRecord>(&old.key());
        if !lookup::has_departed(turn.state, old.id)? {
            turn.state.delete::<NodeRecord>(&old.key());
        }
    }
    // An approval is good for one reveal, which may have happened after the backup.
    for approval in turn.state.rows::<Approval>(&[], None, APPROVALS_MAX)? {
        turn.state.delete::<Approval>(&approval.key());
    }
    recipients::drop_requests(turn)?;
    // The backup may be restored for its old audit records, or hold a period that was taken back since.
    if lookup::policy(turn.state)?.retention.audit_days().is_some() {
        audit_expiry::pause(turn)?;
    }
    turn.audit(AuditEvent::ClusterRestored {
        previous: stored.id,
        backup_index: backup.index,
        backup_at: backup.at,
    });
    turn.state.put(&ClusterRecord { id: *cluster, ..stored });
    turn.state.put(&NodeRecord { admitted_at: turn.at, ..node.clone() });
    turn.state.put(keyring);
    Ok(())
}
