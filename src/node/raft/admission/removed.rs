//! Finds out whether this node was removed from its cluster.
//!
//! A node that is removed while it is down, or that misses the last entries, still has all its data. It
//! must not go on serving that data as if it were a replica. So a node without contact to a quorum asks
//! the nodes it knows: once before it serves clients, and repeatedly from then on. A node that has the
//! removal in its replica says so.
//!
//! The answer rests on the committed record that the node left, which is never taken back. So one answer is
//! enough, and a node that lags or is cut off cannot shut out a member by mistake. A node that reaches
//! nobody continues to serve: it may be the last survivor. A removed node notes the removal in its data
//! directory, and need not ask again.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::join_all;
use strongroom_domain::cluster;
use strongroom_duties::{Next, Schedule};
use strongroom_protocol::metadata::REMOVED_KEY;
use strongroom_replication::network::peers::describe;
use strongroom_store::directory::{DataDir, RemovalMark};
use strongroom_values::ids::NodeId;
use tokio::sync::watch;
use tonic::Status;

use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;

/// Longest that one round of questions takes. It delays the start of a node whose peers do not answer.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);
/// Between two checks of whether a quorum is in contact.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// The message of a node that release 0.2.0 has ended for a restored cluster.
const ENDED: &str = "an earlier release took this node out of service because its cluster was replaced by \
    a restored one. Its data is intact: copy its keys into the new cluster with `strongroom salvage`, or \
    restore a cluster from it with `strongroom restore`";

/// Whether this node was removed, and which removed nodes it has told of their own removal.
pub struct Removal {
    mark: RemovalMark,
    reason: watch::Sender<Option<Arc<str>>>,
    told: Mutex<BTreeSet<NodeId>>,
}

impl Removal {
    /// Reads the note in the data directory.
    ///
    /// # Errors
    /// [`NodeError::Store`] if it cannot be read: it may say that the node was removed.
    pub(in crate::raft) fn load(directory: &DataDir) -> Result<Self, NodeError> {
        let mark = directory.removal_mark();
        let reason = directory.successor().exists().then(|| ENDED.into()).or(mark.read()?.map(Arc::from));
        if let Some(reason) = &reason {
            tracing::error!("this node serves no clients: {reason}");
        }
        Ok(Self { mark, reason: watch::Sender::new(reason), told: Mutex::default() })
    }

    /// The message that tells clients why this node does not serve them; `None` if it was not removed.
    pub fn reason(&self) -> Option<Arc<str>> {
        self.reason.borrow().clone()
    }

    /// Resolves once this node knows that it was removed.
    pub async fn noticed(&self) {
        // This cannot fail: the sender lives as long as `self`.
        drop(self.reason.subscribe().wait_for(Option::is_some).await);
    }

    /// Returns whether this process tells node `id` of its removal for the first time.
    pub fn tells_first(&self, id: NodeId) -> bool {
        self.told.lock().unwrap_or_else(PoisonError::into_inner).insert(id)
    }

    /// Notes the removal of this node if a peer's answer says so.
    pub(in crate::raft) fn heed(&self, answer: &Status) {
        if answer.metadata().contains_key(REMOVED_KEY) {
            self.set(answer.message());
        }
    }

    pub(in crate::raft) fn set(&self, reason: &str) {
        let is_new = self.reason.send_if_modified(|known| {
            let is_new = known.is_none();
            known.get_or_insert_with(|| reason.into());
            is_new
        });
        if !is_new {
            return;
        }
        tracing::error!("this node serves no clients from now on: {reason}");
        if let Err(error) = self.mark.write(reason) {
            // The node has to ask again after a restart.
            tracing::warn!(%error, "cannot write the note that this node was removed");
        }
    }
}

/// The message to a node that was removed.
pub fn sentence(node: NodeId) -> String {
    format!(
        "node {node} was removed from the cluster. Keep its disk until you have checked it for missing keys \
         with `strongroom salvage`. Its host can join again as a new node"
    )
}

/// Looks for the removal of this node in its own replica, then asks every other node that it knows, and notes
/// the result. This takes two seconds at most.
pub async fn ask_whether_removed(consensus: &Consensus) {
    // The error is logged.
    let _ = ask(consensus).await;
}

async fn ask(consensus: &Consensus) -> Result<(), NodeError> {
    let removal = consensus.removal();
    if removal.reason().is_some() {
        return Ok(());
    }
    if has_departed(consensus) {
        removal.set(&sentence(consensus.options().id));
        return Ok(());
    }
    let others = consensus
        .registered_others()
        .inspect_err(|error| tracing::warn!(%error, "cannot read the other nodes from the replica"))?;
    let requests = others.into_iter().map(|(_, mut other)| async move {
        if let Err(status) = describe(&mut other, ASK_TIMEOUT).await {
            removal.heed(&status);
        }
    });
    join_all(requests).await;
    Ok(())
}

/// Asks again and again while no quorum is in contact.
pub(in crate::raft) async fn watch(consensus: Consensus) {
    Schedule::every(CHECK_EVERY).first_after(CHECK_EVERY).repeat(|| check(&consensus)).await;
}

async fn check(consensus: &Consensus) -> Result<Next, NodeError> {
    if consensus.leader_in_contact().is_none() || has_departed(consensus) {
        ask(consensus).await?;
    }
    Ok(if consensus.removal().reason().is_some() { Next::Never } else { Next::AsUsual })
}

/// Whether this node's own replica says that it was removed. A provisional state may say so of a removal that never took
/// place.
fn has_departed(consensus: &Consensus) -> bool {
    let departed = consensus.view().map(|view| cluster::has_departed(&view, consensus.options().id));
    matches!(departed, Ok(Ok(true))) && !consensus.waiting().holds()
}
