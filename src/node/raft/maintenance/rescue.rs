//! Starts a node whose state is lost, by fetching the state of another member.
//!
//! The state is lost if neither database nor snapshot reaches up to the start of the log. The node still has its log
//! and its vote, so it may remain a voter. It fetches the other state before consensus starts.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use strongroom_protocol::tls::Tls;
use strongroom_store::StoreError;
use strongroom_store::directory::DataDir;
use strongroom_store::snapshot::Snapshots;
use strongroom_util::task::spawn_blocking;
use strongroom_values::ids::NodeId;
use tokio::time::{Instant, sleep};

use crate::raft::error::NodeError;
use strongroom_replication::disk_loss::member_list::MemberList;
use strongroom_replication::network::PeerError;
use strongroom_replication::network::fetch::fetch;
use strongroom_replication::network::peers::Peers;
use strongroom_replication::storage::{Storage, StorageOptions};
use strongroom_store::replaced;
use strongroom_store::watermark::{RecoveringNote, Shortfall};

/// How long a node asks the other members before it stops with an error. Its service manager then
/// starts it again.
const FETCH_TIMEOUT: Duration = Duration::from_secs(120);
/// Between two rounds in which every member is asked.
const FETCH_EVERY: Duration = Duration::from_secs(1);

/// Opens the storage in `directory`. Fetches the state of another member if this node's own is lost.
///
/// # Errors
/// [`StoreError::Unrecoverable`] if the state is lost and no other member is known. [`PeerError::Transfer`]
/// if it is lost and no member sent another within two minutes. Otherwise as [`Storage::open`].
pub async fn open_storage(
    id: NodeId,
    directory: &DataDir,
    options: StorageOptions,
    tls: &Tls,
) -> Result<Storage, NodeError> {
    set_aside(directory, &options).await?;
    let lost = match crate::disk::open(directory, options.clone()).await {
        Err(lost @ StoreError::Unrecoverable { .. }) => lost,
        opened => return Ok(opened?),
    };
    tracing::error!(error = %lost, "the state of this node is lost: fetching that of another member");
    let StoreError::Unrecoverable { purged, .. } = &lost else { return Err(lost.into()) };
    let min_index = purged.unwrap_or(0).max(1);
    let Some(list) = DataDir::read_file::<MemberList>(&directory.members())? else {
        tracing::error!("this node has no list of the other members either");
        return Err(lost.into());
    };
    fetch_state(id, directory, list, tls, min_index).await?;
    Ok(crate::disk::open(directory, options).await?)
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
                    last = error.into();
                }
            }
        }
        if Instant::now() >= deadline {
            return Err(last);
        }
        sleep(FETCH_EVERY).await;
    }
}

/// Sets the state in `directory` aside and puts its replacement in its place, if the last run of the node gave way to
/// another history.
///
/// # Errors
/// As [`Storage::open`]; [`StoreError::Io`].
pub async fn set_aside(directory: &DataDir, options: &StorageOptions) -> Result<(), StoreError> {
    let note = RecoveringNote::open(&directory.recovering_note())?;
    if let Some(forked) = note.current().filter(|shortfall| shortfall.is_forked) {
        let storage = crate::disk::open(directory, options.clone()).await?;
        // If this fails, the log stays: it may have entries that no other node has.
        let replayed = storage.replay_all().await;
        let closed = storage.close().await;
        let other_history = storage.other_history.clone();
        drop(storage);
        replayed.and(closed)?;
        replaced::begin_anew(directory)?;
        other_history.lift()?;
        tracing::warn!(
            "the state of this node is set aside: the keys in it that the cluster lacks will be returned"
        );
        // Before the replacement moves in: after a crash, it would otherwise be set aside too.
        note.set(Shortfall { is_forked: false, ..forked })?;
    }
    replaced::take_replacement(directory)
}
