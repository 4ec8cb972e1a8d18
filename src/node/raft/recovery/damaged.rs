//! Describes a node whose storage cannot be opened.

use strongroom_domain::{audit, cluster};
use strongroom_replication::storage::log_store::decode_membership;
use strongroom_store::StoreError;
use strongroom_store::quarantine::QuarantineNote;
use strongroom_values::ids::NodeId;

use super::{KnownMembership, Survivor, known_membership};
use crate::disk::remains::Remains;
use crate::raft::error::NodeError;

impl Survivor {
    /// Describes what is readable of the node `id`. It counts as recovering: it cannot start, so it is part
    /// of no quorum.
    ///
    /// # Errors
    /// [`NodeError::Store`], [`NodeError::State`] if that cannot be read.
    pub fn of_remains(remains: &Remains, id: NodeId) -> Result<Self, NodeError> {
        let membership = match &remains.membership {
            Some(bytes) => known_membership(&decode_membership(bytes).map_err(StoreError::Log)?),
            None => KnownMembership::default(),
        };
        let directory = remains.directory();
        let quarantine = QuarantineNote::open(&directory.quarantine())?.current();
        Ok(Self {
            storage: membership.members.get(&id).map(|member| member.storage).unwrap_or_default(),
            cluster: cluster::cluster(&remains.state)?.map(|cluster| cluster.id),
            last: remains.position.unwrap_or_default(),
            committed: remains.committed(),
            applied: remains.committed(),
            last_write: audit::heads(&remains.state).ok().map(|heads| heads.last_stamp),
            leader: None,
            quorum_age_ms: None,
            unfit: directory.removal_mark().read()?.or(quarantine.map(|why| why.to_string())),
            can_rebuild: false,
            in_doubt: true,
            membership,
        })
    }
}
