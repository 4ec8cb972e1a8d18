//! What a node keeps on its disk beside the replicated state, and what it reads from a damaged disk. Unlike the store,
//! these know what the rows mean.
//!
//! | file | contents |
//! |---|---|
//! | [`journal`] | reveals without a quorum, until they are in the audit trail |
//! | [`cut_off`] | the keys of entries that Raft has removed from the log |
//! | [`remains`] | whatever is left on a damaged disk |
//! | `entries` | the rows and keys in log entries that were not applied |
//! | `replaced` | whether a state has keys that its replacement lacks |
//! | [`census`] | the saved index of lists and totals |
//! | [`machines`] | the rows of a report, joined in temporary files |

pub mod census;
pub mod cut_off;
mod entries;
pub mod journal;
pub mod machines;
pub mod remains;
mod replaced;

use std::sync::Arc;

use strongroom_replication::storage::{Keeper, Storage, StorageOptions};
use strongroom_store::StoreError;
use strongroom_store::directory::DataDir;
use strongroom_store::replaced::set_database_aside;
use strongroom_upgrade::{apply_committed, convert_log, has_old_entries, take_over};

use self::cut_off::CutOff;

/// Opens the log and the state in `data`, and converts the log of an earlier release.
///
/// # Errors
/// As [`Storage::open`] and [`convert_log`].
pub async fn open(data: &DataDir, options: StorageOptions) -> Result<Storage, StoreError> {
    let mut storage = Storage::open(data, options.clone(), keeper(data)).await?;
    take_over(data)?;
    if !has_old_entries(&storage.log)? {
        return Ok(storage);
    }
    // The conversion puts the state in the place of the log, so a state that is in doubt is rebuilt first.
    if storage.quarantine.current().is_some() && storage.can_rebuild()? {
        storage.close().await?;
        drop(storage);
        set_database_aside(data)?;
        storage = Storage::open(data, options.clone(), keeper(data)).await?;
    }
    let converted = convert_log(data, &storage.log, &storage.state_store).await;
    converted.and(storage.state_store.close().await)?;
    drop(storage);
    Storage::open(data, options, keeper(data)).await
}

/// Opens the log and the state in `data` to look at them, with all committed entries applied. An earlier release can
/// still open its directory afterwards. Nothing may be appended.
///
/// # Errors
/// As [`open`].
pub async fn open_to_inspect(data: &DataDir, options: StorageOptions) -> Result<Storage, StoreError> {
    let storage = Storage::open(data, options, keeper(data)).await?;
    apply_committed(&storage.log, &storage.state_store).await?;
    Ok(storage)
}

fn keeper(data: &DataDir) -> Keeper {
    let cut_off = CutOff::of(data);
    Keeper {
        has_more: replaced::has_more,
        before_cut: Arc::new(move |log, state, from| cut_off.keep(log, state, from)),
    }
}
