//! Brings the data of earlier releases into today's form. It is called only where a data directory or a backup is opened.
//!
//! | module | contents |
//! |---|---|
//! | `old` | decodes what releases up to 0.4.0 have stored into plain records |
//! | `load` | makes today's rows of those |
//! | `entries` | the log entries of those releases, which hold commands |
//! | `commands` | makes today's commands of those |
//! | `levels` | what the rows of their feature levels lack |
//! | `replay` | reads a state and its log in today's format, for a backup or an old disk |
//! | `directory` | converts a data directory, beside its old files |
//! | `old_log` | what the result remembers of the old log |
//! | [`agreement`] | how the nodes choose whose converted data the cluster goes on with |
//! | `cut_over` | what a node keeps on its disk until then |
//! | `tests` | among them the bytes that releases have stored, which must keep decoding |

pub mod agreement;
mod commands;
mod cut_over;
mod directory;
mod entries;
mod levels;
mod load;
mod old;
mod old_log;
mod replay;

use strongroom_store::StoreError;
use strongroom_util::task::spawn_blocking;

pub use self::cut_over::CutOver;
pub use self::directory::{KeepTail, convert, is_earlier};
pub use self::entries::OldEntry;
pub use self::load::{
    TABLES_WITH_KEYS, cut_off_keys, decode_row, is_of_earlier_release, keys_in_row, loaded, loaded_in_part,
};
pub use self::old_log::{Comparable, comparable_upto};
pub use self::replay::{Replay, converted, readable};

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    spawn_blocking(work).await.map_err(|panic| StoreError::Stopped(panic.to_string()))?
}

#[cfg(test)]
mod tests;
