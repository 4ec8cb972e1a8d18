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
use strongroom_upgrade::loaded;

use self::cut_off::CutOff;

/// Converts the data of an earlier release, and has `data` use the result. Any other data stays as it is.
///
/// # Errors
/// As [`strongroom_upgrade::convert`].
pub async fn convert(data: &mut DataDir, options: &StorageOptions) -> Result<(), StoreError> {
    let keeper = keeper(data);
    strongroom_upgrade::convert(data, options, &keeper, |data| {
        let cut_off = CutOff::of(data);
        Box::new(move |log, view, from| cut_off.keep(log, Ok(view), from))
    })
    .await
}

/// Opens the log and the state in `data`, which must be [converted](convert).
///
/// # Errors
/// As [`Storage::open`].
pub async fn open(data: &DataDir, options: StorageOptions) -> Result<Storage, StoreError> {
    Storage::open(data, options, keeper(data)).await
}

fn keeper(data: &DataDir) -> Keeper {
    let (cut_off, scratch) = (CutOff::of(data), data.path().to_owned());
    Keeper {
        has_more: replaced::has_more,
        before_cut: Arc::new(move |log, state, from| {
            cut_off.keep(log, state.view().and_then(|view| loaded(&view, &scratch)), from)
        }),
    }
}
