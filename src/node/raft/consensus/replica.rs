//! Reads this node's replica without blocking other tasks.

use std::sync::OnceLock;
use std::time::Duration;

use strongroom_domain::cluster::{self, ClusterRecord};
use strongroom_domain::reports::kept::ChangedRows;
use strongroom_domain::state::Table;
use strongroom_domain::state::features::{self, FeatureLevel};
use strongroom_replication::storage::blocking::run_blocking;
use strongroom_store::changed::Bookmark;
use strongroom_store::metrics::StateWork;
use strongroom_store::view::View;
use strongroom_values::ids::{ClusterId, NodeId};

use super::{Consensus, NodeOptions};
use crate::raft::error::NodeError;

/// Longest a reader waits for this replica to apply the index it needs.
pub const APPLY_TIMEOUT: Duration = Duration::from_secs(3);

impl Consensus {
    /// A consistent view of the replica as it is now.
    ///
    /// # Errors
    /// [`NodeError::Store`] if it cannot be read.
    pub fn view(&self) -> Result<View, NodeError> {
        Ok(self.storage().state_store.view()?)
    }

    /// The reads and writes of the replica so far.
    pub(crate) fn work(&self) -> &StateWork {
        self.storage().state_store.work()
    }

    /// The rows that have changed since the last call, or else since `bookmark`, and the state right after those changes.
    pub(crate) fn take_changes(&self, bookmark: Option<&Bookmark>) -> Result<(ChangedRows, View), NodeError> {
        let (store, log) = (&self.storage().state_store, &self.storage().log);
        let (changed, view) = bookmark.map_or_else(
            || store.take_changes(),
            |mark| store.changes_since(mark, &ChangedRows::TABLES.map(|table| table as u8), log),
        )?;
        // If they cannot be told, all rows count as changed.
        let listed = changed.listed().and_then(|rows| ChangedRows::of(rows, &view).ok());
        Ok((listed.unwrap_or_default(), view))
    }

    /// See [`StateStore::view_with_changes`](strongroom_store::state_store::StateStore::view_with_changes).
    pub(crate) fn view_with_changes(&self, table: Table) -> Result<(View, u64), NodeError> {
        Ok(self.storage().state_store.view_with_changes(table as u8)?)
    }

    /// See [`StateStore::has_outrun`](strongroom_store::state_store::StateStore::has_outrun).
    pub(crate) fn has_outrun(&self, bookmark: &Bookmark) -> Result<bool, NodeError> {
        Ok(self.storage().state_store.has_outrun(bookmark)?)
    }

    /// Runs a short read of this replica, such as a few rows or the keyring: on the current thread while the
    /// disk is fast, otherwise on a blocking thread.
    ///
    /// # Errors
    /// The error of `read`.
    pub(crate) async fn read_briefly<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Self) -> Result<T, NodeError> + Send + 'static,
    ) -> Result<T, NodeError> {
        let (consensus, storage) = (self.clone(), self.storage());
        let read = move || read(&consensus);
        let read = if storage.state_store.reads_at_once() {
            storage.blocking.run(read).await
        } else {
            run_blocking(read).await
        };
        read.map_err(NodeError::cut_off)?
    }

    /// Waits until this replica has applied `index`.
    ///
    /// # Errors
    /// [`NodeError::Behind`] after [`APPLY_TIMEOUT`].
    pub async fn wait_applied(&self, index: u64) -> Result<(), NodeError> {
        if self.applied() >= index {
            return Ok(());
        }
        let wait = self.raft().wait(Some(APPLY_TIMEOUT));
        let waited = wait.applied_index_at_least(Some(index), "reading").await;
        waited.map(drop).map_err(|_| NodeError::Behind { applied: self.applied(), wanted: index })
    }

    /// The cluster in this node's replica; `None` if there is none yet.
    ///
    /// # Errors
    /// [`NodeError::State`] if the replica cannot be read.
    pub fn cluster(&self) -> Result<Option<ClusterRecord>, NodeError> {
        let view = self.view()?;
        bind(&view, &self.core.options, self.own_cluster())?;
        Ok(cluster::cluster(&view)?)
    }

    /// The id of this node's cluster. `None` until [`Consensus::cluster`] has found it.
    pub(in crate::raft) fn cluster_id(&self) -> Option<ClusterId> {
        self.own_cluster().get().copied()
    }

    /// The feature level of the cluster, according to this replica.
    ///
    /// # Errors
    /// [`NodeError::Store`], [`NodeError::State`] if the replica cannot be read.
    pub fn feature_level(&self) -> Result<FeatureLevel, NodeError> {
        Ok(features::feature_level(&self.view()?)?)
    }

    /// Whether `id` was removed and is no longer in the configuration. While it still is, its vote may be
    /// needed to complete the removal.
    ///
    /// # Errors
    /// [`NodeError::State`] if the replica cannot be read.
    pub fn has_left(&self, id: NodeId) -> Result<bool, NodeError> {
        Ok(!self.is_member(id) && cluster::has_departed(&self.view()?, id)?)
    }

    /// Checks that this node was not removed, according to its own replica.
    ///
    /// # Errors
    /// [`NodeError::Excluded`] if it was; [`NodeError::State`] if the replica cannot be read.
    pub fn check_stays(&self) -> Result<(), NodeError> {
        let id = self.options().id;
        if cluster::has_departed(&self.view()?, id)? {
            return Err(NodeError::Excluded(format!(
                "node {id} was removed from the cluster. Use another node"
            )));
        }
        Ok(())
    }
}

/// Sets the cluster that this node belongs to, once the cluster's register names the node.
///
/// A node that joins a recovered cluster first applies entries from before the recovery, when the
/// cluster had another id. The node was not a member then. Were it bound to the old id, it would refuse
/// calls of the cluster it is joining.
pub(super) fn bind(
    view: &View,
    options: &NodeOptions,
    cluster: &OnceLock<ClusterId>,
) -> Result<(), NodeError> {
    if cluster.get().is_none()
        && let Some(record) = cluster::cluster(view)?
        && cluster::node(view, options.id)?.is_some_and(|node| node.storage == options.member.storage)
    {
        let _ = cluster.set(record.id);
    }
    Ok(())
}
