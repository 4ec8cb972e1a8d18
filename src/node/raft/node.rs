//! Starts a node: the consensus core, membership changes and the background tasks.

use std::ops::Deref;
use std::sync::Arc;

use strongroom_protocol::tls::Tls;
use strongroom_store::directory::DataDir;

use super::consensus::{Consensus, NodeOptions, check_start};
use super::error::NodeError;
use super::maintenance::{Maintenance, MaintenanceFiles};
use super::membership::Membership;
use crate::seal::NodeKey;
use strongroom_replication::storage::Storage;

/// A member of the cluster. Clones share it. It dereferences to [`Consensus`].
#[derive(Clone)]
pub struct Node {
    consensus: Consensus,
    /// Changes the members and the leader.
    pub membership: Membership,
    /// The background tasks.
    pub maintenance: Arc<Maintenance>,
}

impl Deref for Node {
    type Target = Consensus;

    fn deref(&self) -> &Consensus {
        &self.consensus
    }
}

impl Node {
    /// Starts the consensus core on `storage`, and the background tasks.
    ///
    /// # Errors
    /// [`NodeError::Stopped`] if the node must not start on this storage; [`NodeError::Fatal`] if openraft
    /// does not start; [`NodeError::Journal`] if the journal of reveals cannot be read.
    pub async fn start(
        options: NodeOptions,
        directory: DataDir,
        storage: Storage,
        tls: Tls,
        key: NodeKey,
    ) -> Result<Self, NodeError> {
        // Checked before anything is written: the next log entry may be one that this release cannot apply.
        check_start(&storage, &options)?;
        // Opened before the core starts: a failed start must not leave a task that holds the storage.
        let files = MaintenanceFiles::open(&directory)?;
        let consensus = Consensus::start(options, directory, storage, tls, key).await?;
        let membership = Membership::start(&consensus);
        let maintenance = Arc::new(Maintenance::start(&consensus, &membership, files));
        Ok(Self { consensus, membership, maintenance })
    }

    /// Resolves when this node cannot go on, and returns the reason: openraft has stopped, the log of a
    /// quarantined node has outgrown its limit, the cluster went on without entries that this node has, or a
    /// background duty that it needs has panicked.
    pub async fn stopped(&self) -> NodeError {
        tokio::select! {
            // First, because the end of a duty may look like the end of the core.
            biased;
            duty = self.duties().panicked() => NodeError::Fatal(format!("the background task {duty} has crashed")),
            error = self.maintenance.divergence.log_overflow() => error,
            () = self.forked() => super::StopReason::Forked.into(),
            error = self.ended() => error,
        }
    }

    /// Gives up this handle of a stopped node, and waits until nothing else holds the node: until then its data
    /// directory is locked. Tasks that were running when it stopped release it one by one.
    pub async fn released(self) {
        let released = self.consensus.released();
        drop(self);
        released.await;
    }
}
