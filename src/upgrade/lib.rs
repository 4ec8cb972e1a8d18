//! Brings the data of earlier releases into today's form. It is called only where a data directory or a backup is opened.
//!
//! | module | contents |
//! |---|---|
//! | `entries` | the log entries of releases up to 0.4.0, which hold commands |
//! | `levels` | the rows of their feature levels |
//! | `replay` | reads both in today's format, for a backup or an old disk |
//! | `directory` | converts a data directory, beside its old files |
//! | [`agreement`] | how the nodes choose whose converted data the cluster goes on with |
//! | `cut_over` | what a node keeps on its disk until then |
//! | `tests` | among them the bytes that releases have stored, which must keep decoding |

pub mod agreement;
mod cut_over;
mod directory;
mod entries;
mod levels;
mod replay;

use strongroom_store::StoreError;
use strongroom_util::task::spawn_blocking;

pub use self::cut_over::CutOver;
pub use self::directory::{convert, is_earlier};
pub use self::entries::OldEntry;
pub use self::replay::{Replay, are_old, converted, readable};

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    spawn_blocking(work).await.map_err(|panic| StoreError::Stopped(panic.to_string()))?
}

#[cfg(test)]
mod tests;
