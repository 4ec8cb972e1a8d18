//! Records backups and restore tests (drills), and turns the state of a backup into that of a new cluster.

use serde::{Deserialize, Serialize};
use strongroom_values::lineage::Fork;

use super::{BackupPoint, BackupRecord, DrillOutcome, FAULT_MAX_CHARS, RestoreCluster};
use crate::approvals::endings;
use crate::approvals::reveal::{APPROVALS_MAX, Approval};
use crate::audit::expiry;
use crate::backups::BackupEvent;
use crate::callers::Operation;
use crate::cluster::lineage::Lineage;
use crate::cluster::{self, ClusterRecord, NodeRecord, keyring, members};
use crate::context::{ApplyError, Context};
use crate::notify::ReceiverRecord;
use crate::people::invitations::revoke::revoke_at_restore;
use crate::policy;
use crate::reveals::journal::JournalEntry;
use crate::state::rows::{ONLY_ROW, number_key};
use crate::state::{Row as _, RowsExt as _, StateExt as _};
use crate::ties::suspension;

/// The commands about backups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupAction {
    /// The proposing node has a verified backup in its folder.
    Verified(BackupPoint),
    /// The caller is about to receive a backup.
    Export,
    /// The proposing node has tried to restore its newest backup.
    Drilled(DrillOutcome),
    /// Begin a new cluster on this state. It is applied to a restored copy, and is never proposed.
    Restore(Box<RestoreCluster>),
    /// As [`BackupAction::Restore`], for a cluster that replaces no other.
    RestoreCopy(Box<RestoreCluster>),
    /// Record what a node of a replaced cluster has decided.
    Inherit(Box<JournalEntry>),
}

pub(crate) fn apply(context: &mut Context<'_>, action: &BackupAction) -> Result<(), ApplyError> {
    let is_manual = match action {
        BackupAction::Export => true,
        BackupAction::Drilled(_) => context.by().node_id().is_none(),
        _ => false,
    };
    let operation = if is_manual { Operation::BackUp } else { Operation::KeepBackups };
    context.check_role(operation, &operation.to_string())?;
    let node = context.source.node;
    let record =
        context.state.row(&number_key(node))?.unwrap_or(BackupRecord { node, ..BackupRecord::default() });
    match action {
        BackupAction::Verified(backup) => {
            context.state.put(&BackupRecord { verified: Some(*backup), ..record })
        }
        BackupAction::Export => {
            context.audit(BackupEvent::BackupExported);
        }
        BackupAction::Drilled(outcome) => {
            let DrillOutcome { backup_index, keys_opened, .. } = *outcome;
            let fault: Option<String> =
                outcome.fault.as_ref().map(|fault| fault.chars().take(FAULT_MAX_CHARS).collect());
            context.audit(BackupEvent::BackupDrilled { backup_index, keys_opened, fault: fault.clone() });
            let drill = Some((context.at, DrillOutcome { backup_index, keys_opened, fault }));
            context.state.put(&BackupRecord { drill, ..record });
        }
        BackupAction::Restore(restore) => begin_cluster(context, restore, false)?,
        BackupAction::RestoreCopy(restore) => begin_cluster(context, restore, true)?,
        BackupAction::Inherit(_) => unreachable!("`dispatch` hands it to the journal"),
    }
    Ok(())
}

/// Turns a restored state into a new cluster with one node.
///
/// The ids of the old members become free, so that their configuration files can be used again. That is safe because no
/// data directory of the old cluster is part of the new one, and nodes identify each other by their data directories.
fn begin_cluster(
    context: &mut Context<'_>,
    restore: &RestoreCluster,
    is_copy: bool,
) -> Result<(), ApplyError> {
    let RestoreCluster { cluster, backup, node, keyring, revoked } = restore;
    members::check_node(node)?;
    keyring::check_keyring(keyring)?;
    keyring::check_rotates(&context.state.required(ONLY_ROW)?, keyring)?;
    members::check_has_not_departed(context, node.id)?;
    let stored: ClusterRecord = context.state.required(ONLY_ROW)?;
    if is_copy {
        // If the copy kept the lineage, it would compete with the original as the successor of the same clusters.
        context.state.delete::<Lineage>(ONLY_ROW);
        // A copy usually lacks the notification receivers of the original, and must not send them its backlog.
        for receiver in ReceiverRecord::all(context.state)? {
            context.state.delete::<ReceiverRecord>(&receiver.key());
        }
    } else {
        let fork = Fork { cluster: stored.id, index: backup.index, at: context.at };
        Lineage::extend(context.state, fork, context.request)?;
    }
    for old_node in cluster::nodes(context.state)? {
        context.state.delete::<BackupRecord>(&old_node.key());
        if !cluster::has_departed(context.state, old_node.id)? {
            context.state.delete::<NodeRecord>(&old_node.key());
        }
    }
    // An approval is good for one reveal, which may have happened after the backup.
    for approval in context.state.rows::<Approval>(&[], None, APPROVALS_MAX)? {
        context.state.delete::<Approval>(&approval.key());
    }
    // Any other approval may also have been used or withdrawn since the backup.
    endings::end_consents(context, &|_| true)?;
    suspension::suspend_all(context, context.heads.last_stamp.max(backup.at));
    // Pause expiry: the backup may be restored for its old audit records, or have a retention period that was changed
    // since.
    if policy::in_force(context.state)?.retention.audit_days().is_some() {
        expiry::pause(context.state, context.at)?;
    }
    context.audit(BackupEvent::ClusterRestored {
        previous: stored.id,
        backup_index: backup.index,
        backup_at: backup.at,
    });
    context.state.put(&ClusterRecord { id: *cluster, ..stored });
    context.state.put(&NodeRecord { admitted_at: context.at, ..node.clone() });
    context.state.put(keyring);
    revoke_at_restore(context, revoked)
}
