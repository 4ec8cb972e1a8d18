//! Opens a node's storage as the server does, with the log that the simulated disk has kept.
//!
//! A simulated node has its log in memory. This module writes it to real log files. The product's own code then finds
//! log, snapshots and database as the crash left them, and reconciles them.

use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use strongroom_replication::storage::log_store::LogStore;
use strongroom_replication::storage::{Storage, StorageOptions};
use strongroom_replication::types::TypeConfig;
use strongroom_store::directory::DataDir;
use strongroom_store::log::{Log, LogOptions};
use strongroom_store::state_store::StateStoreOptions;
use strongroom_store::watermark::{LogWatermark, WatermarkFile};

use crate::disk::Content;

/// The database is written only when the seed says so. Its position at a crash must not depend on threads.
fn options() -> StorageOptions {
    let never = Duration::from_secs(3_600);
    StorageOptions {
        machine: StateStoreOptions {
            cache_bytes: 1024 * 1024,
            drain_every: never,
            generation_max_bytes: usize::MAX,
            ..StateStoreOptions::default()
        },
        ..StorageOptions::default()
    }
}

/// Opens the storage in `dir` over a log of this content, whose node had `promised` so much, and says what the log holds then.
///
/// # Errors
/// As [`Storage::open`], and as the log.
pub async fn open(
    dir: &Path,
    kept: Content,
    promised: LogWatermark,
) -> io::Result<(DataDir, Storage, Content)> {
    let data = DataDir::open_or_create(dir)?;
    lay_down(&data.log(), kept).await?;
    WatermarkFile::open(&data.watermark_file())?.set(promised)?;
    strongroom_node::raft::set_aside(&data, &options()).await?;
    let storage = strongroom_node::disk::open(&data, options()).await?;
    let content = read_back(&mut storage.log_store()).await?;
    Ok((data, storage, content))
}

/// Writes a log into `dir`, in the place of the one that is there.
async fn lay_down(dir: &Path, kept: Content) -> io::Result<()> {
    if dir.exists() {
        fs::remove_dir_all(dir)?;
    }
    let log = Log::open(dir, &LogOptions::default())?;
    let mut store = LogStore::new(log.clone());
    if let Some(purged) = kept.purged {
        RaftLogStorage::<TypeConfig>::purge(&mut store, purged).await?;
    }
    if let Some(vote) = kept.vote {
        RaftLogStorage::<TypeConfig>::save_vote(&mut store, &vote).await?;
    }
    RaftLogStorage::<TypeConfig>::append(&mut store, kept.entries.into_values(), IOFlushed::noop()).await?;
    RaftLogStorage::<TypeConfig>::save_committed(&mut store, kept.committed).await?;
    log.sync().await
}

async fn read_back(store: &mut LogStore) -> io::Result<Content> {
    let state = RaftLogStorage::<TypeConfig>::get_log_state(store).await?;
    let entries = RaftLogReader::<TypeConfig>::try_get_log_entries(store, ..).await?;
    Ok(Content {
        committed: RaftLogStorage::<TypeConfig>::read_committed(store).await?,
        entries: entries.into_iter().map(|entry| (entry.log_id.index, entry)).collect(),
        purged: state.last_purged_log_id,
        vote: RaftLogReader::<TypeConfig>::read_vote(store).await?,
    })
}
