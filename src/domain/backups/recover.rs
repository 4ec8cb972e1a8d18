//! Begins a new history on what one node has, after the quorum is lost for ever.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{ClusterId, NodeId};
use strongroom_values::lineage::Fork;
use strongroom_values::refusal::Refusal;

use crate::approvals::endings;
use crate::backups::BackupEvent;
use crate::callers::Operation;
use crate::cluster::keyring::{check_keyring, check_rotates};
use crate::cluster::lineage::Lineage;
use crate::cluster::{self, ClusterRecord, members};
use crate::context::{ApplyError, Context};
use crate::keys::KeyringRecord;
use crate::people::invitations::revoke::revoke_at_restore;
use crate::state::rows::ONLY_ROW;
use crate::state::{RowsExt as _, StateExt as _};
use crate::ties::suspension;

/// A new history on what one node has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoverCluster {
    /// The identity of the new history.
    pub cluster: ClusterId,
    /// The node that goes on. Every other registered node has departed.
    pub survivor: NodeId,
    /// The keyring with a new data key, sealed to the survivor and the offline recipients alone. It must
    /// directly follow the stored generation.
    pub keyring: KeyringRecord,
    /// The people whose profiles are revoked before the cluster serves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revoked: Vec<String>,
}

/// Begins a new cluster from the state of one surviving node, after the quorum was permanently lost.
///
/// Everything stays except the cluster's id and its members. All other nodes are marked as departed, so that none of
/// them can come back with a diverging log.
pub(crate) fn recover(context: &mut Context<'_>, recover: &RecoverCluster) -> Result<(), ApplyError> {
    context.check_role(Operation::RecoverCluster, "recover clusters")?;
    let RecoverCluster { cluster, survivor, keyring, revoked } = recover;
    check_keyring(keyring)?;
    let stored: ClusterRecord = context.state.required(ONLY_ROW)?;
    // A retry.
    if stored.id == *cluster {
        return Ok(());
    }
    check_rotates(&context.state.required(ONLY_ROW)?, keyring)?;
    let lost = members_without(context, *survivor)?;
    let fork = Fork { cluster: stored.id, index: context.position.index, at: context.at };
    Lineage::extend(context.state, fork, context.request)?;
    for id in &lost {
        let since = cluster::node(context.state, *id)?.map(|node| node.admitted_at);
        members::depart(context, *id, since);
    }
    context.state.put(keyring);
    endings::end_consents(context, &|_| true)?;
    suspension::suspend_all(context, context.heads.last_stamp);
    let previous = stored.id;
    context.state.put(&ClusterRecord { id: *cluster, ..stored });
    context.audit(BackupEvent::ClusterRecovered { survivor: *survivor, lost, previous });
    revoke_at_restore(context, revoked)?;
    Ok(())
}

/// The members other than `survivor`. Fails if `survivor` is not a member.
fn members_without(context: &Context<'_>, survivor: NodeId) -> Result<Vec<NodeId>, ApplyError> {
    let mut members = Vec::new();
    for node in cluster::nodes(context.state)? {
        if !cluster::has_departed(context.state, node.id)? {
            members.push(node.id);
        }
    }
    let Some(index) = members.iter().position(|member| *member == survivor) else {
        return Err(Refusal::NotFound(format!(
            "node {survivor} is not a member of the cluster. `strongroom member list` shows the members"
        ))
        .into());
    };
    members.remove(index);
    Ok(members)
}
