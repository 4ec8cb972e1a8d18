//! Starts a node whose state cannot be used, by fetching the state of another member.
//!
//! A state cannot be used in two cases: it is lost, so that neither database nor snapshot reaches up to the
//! start of the log; or a committed entry cannot be applied to it. The node still has its log and its vote,
//! so it may remain a voter. It fetches the other state before consensus starts.
//!
//! If an entry cannot be applied to a state, that state was wrong before. So the node stays quarantined with
//! its new state until a majority agrees with it. If every replica fails at the same entry, no node has a
//! state to send, and each stops with an error. Once a release is installed that can apply the entry, all
//! continue and end the quarantine.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use strongroom_domain::state::StateError;
use strongroom_protocol::tls::Tls;
use strongroom_store::StoreError;
use strongroom_store::directory::DataDir;
use strongroom_store::quarantine::{Cause, Quarantine, Stage};
use strongroom_store::snapshot::Snapshots;
use strongroom_util::task::spawn_blocking;
use strongroom_values::ids::NodeId;
use tokio::time::{Instant, sleep};

use crate::metrics::RaftMetrics;
use crate::raft::StopReason;
use crate::raft::disk_loss::fork;
use crate::raft::disk_loss::member_list::MemberList;
use crate::raft::error::NodeError;
use crate::raft::network::PeerError;
use crate::raft::network::fetch::fetch;
use crate::raft::network::peers::Peers;
use crate::raft::storage::{Storage, StorageOptions};

/// How long a node asks the other members before it stops with an error. Its service manager then
/// starts it again.
const FETCH_TIMEOUT: Duration = Duration::from_secs(120);
/// Between two rounds in which every member is asked.
const FETCH_EVERY: Duration = Duration::from_secs(1);

/// Opens the storage in `directory` and applies every entry that is known to be committed. Fetches the
/// state of another member if this node's own is lost or an entry cannot be applied to it. `metrics`
/// counts the quarantine that follows.
///
/// # Errors
/// [`StoreError::Unrecoverable`] if the state is lost and no other member is known. [`PeerError::Transfer`]
/// if it is lost and no member sent another within two minutes. [`StopReason::Inapplicable`] if an entry
/// cannot be applied and no member sent another state in that time. Otherwise as [`Storage::open`].
pub async fn open_storage(
    id: NodeId,
    directory: &DataDir,
    options: StorageOptions,
    tls: &Tls,
    metrics: &RaftMetrics,
) -> Result<Storage, NodeError> {
    fork::set_aside(directory, &options).await?;
    let lost = match Storage::open(directory, options.clone()).await {
        Err(lost @ StoreError::Unrecoverable { .. }) => lost,
        opened => return replay_or_fetch(opened?, id, directory, options, tls, metrics).await,
    };
    tracing::error!(error = %lost, "the state of this node is lost: fetching that of another member");
    let StoreError::Unrecoverable { purged, .. } = &lost else { return Err(lost.into()) };
    let min_index = purged.unwrap_or(0).max(1);
    let Some(list) = DataDir::read_file::<MemberList>(&directory.members())? else {
        tracing::error!("this node has no list of the other members either");
        return Err(lost.into());
    };
    fetch_state(id, directory, list, tls, min_index).await?;
    Ok(Storage::open(directory, options).await?)
}

/// Applies every entry that is known to be committed, as every start does. If one cannot be applied, fetches
/// the state of another member and quarantines this node.
async fn replay_or_fetch(
    storage: Storage,
    id: NodeId,
    directory: &DataDir,
    options: StorageOptions,
    tls: &Tls,
    metrics: &RaftMetrics,
) -> Result<Storage, NodeError> {
    let failure = match storage.replay_committed().await {
        Err(StoreError::State(error)) if is_wrong_state(&error) => error,
        // Any other error occurs again when consensus starts, and is reported there.
        Err(_) => return Ok(storage),
        Ok(()) => {
            // An earlier release could not apply the entry, and this one can.
            if let Some(Quarantine { cause: Cause::Apply, stage: Stage::Waiting, .. }) =
                storage.quarantine.current()
            {
                storage.quarantine.lift()?;
            }
            return Ok(storage);
        }
    };
    let index = storage.state_store.applied_index() + 1;
    tracing::error!(
        %failure, index,
        "a committed entry cannot be applied to the state of this node: fetching another one"
    );
    let quarantine =
        |index, stage| Quarantine { cause: Cause::Apply, index, since_ms: crate::raft::now().0, stage };
    if storage.quarantine.current().is_none() {
        metrics.quarantines.inc();
    }
    storage.quarantine.set(quarantine(index, Stage::Waiting))?;
    // Closing reports the same failure again. It releases the directory all the same.
    drop(storage.close().await);
    drop(storage);
    let inapplicable = |reason: String| {
        NodeError::from(StopReason::Inapplicable { index, failure: failure.to_string(), reason })
    };
    let Some(list) = DataDir::read_file::<MemberList>(&directory.members())? else {
        return Err(inapplicable("this node has no list of the other members".to_owned()));
    };
    // A snapshot that covers the entry is newer than everything this node has, so the database is
    // rebuilt from it.
    let fetched = fetch_state(id, directory, list, tls, index).await;
    fetched.map_err(|error| inapplicable(strongroom_util::error::chain(&error)))?;
    let storage = Storage::open(directory, options).await?;
    storage.quarantine.set(quarantine(storage.state_store.applied_index(), Stage::Replaced))?;
    Ok(storage)
}

/// Whether the state is wrong, and not only unreadable because of a disk error.
fn is_wrong_state(error: &StateError) -> bool {
    !error.0.is::<StoreError>()
}

/// Fetches the state of any other member as the newest snapshot of this node. It must cover `min_index`.
async fn fetch_state(
    id: NodeId,
    directory: &DataDir,
    list: MemberList,
    tls: &Tls,
    min_index: u64,
) -> Result<(), NodeError> {
    let path = directory.snapshots();
    let opened = spawn_blocking(move || Snapshots::open(&path)).await;
    let snapshots = opened.map_err(|panic| StoreError::Stopped(panic.to_string()))??;
    let peers = Peers::new(tls.clone(), Arc::new(OnceLock::from(list.cluster)));
    let deadline = Instant::now() + FETCH_TIMEOUT;
    loop {
        let mut last = NodeError::from(PeerError::Transfer("this node knows no other node".to_owned()));
        for other in list.members.iter().filter(|other| other.id != id) {
            match fetch(peers.member(other.id, &other.member), &snapshots, min_index).await {
                Ok(file) => {
                    let (snapshots, node) = (snapshots.clone(), other.id);
                    let stored = spawn_blocking(move || snapshots.keep(file)).await;
                    let stored = stored.map_err(|panic| StoreError::Stopped(panic.to_string()))??;
                    let index = stored.position().map_or(0, |position| position.index);
                    tracing::info!(node, index, "the state was fetched");
                    return Ok(());
                }
                Err(error) => {
                    tracing::warn!(
                        node = other.id,
                        error = strongroom_util::error::chain(&error),
                        "cannot fetch the state of this member"
                    );
                    last = error;
                }
            }
        }
        if Instant::now() >= deadline {
            return Err(last);
        }
        sleep(FETCH_EVERY).await;
    }
}
