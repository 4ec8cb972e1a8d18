//! Backups: a snapshot of the whole state behind a signed manifest, in one file.
//!
//! A backup is the snapshot that a node writes for Raft anyway. So it holds everything at one index, its secrets
//! are sealed as in the state, and making it holds up no write.
//!
//! | file | what it does |
//! |---|---|
//! | `file` | the format: makes a backup, and checks that one is whole and signed |
//! | `contents` | checks the state in a backup, and reads it |
//! | `signer` | checks that a member has signed it, and no removed node |
//! | `disk` | takes the disk of a stopped node as a backup |
//! | `listing` | tells a disk from a folder of backups, and lists that |
//! | `restore` | makes the data directory of a new cluster from it |
//! | `drill` | restores one for practice, and compares it with the running cluster |
//! | `folder` | the files that a node keeps, and their bounds |
//! | `keeper` | a node's part: writes and tests backups, and freezes for an image of its machine |
//! | `schedule` | decides when |

mod contents;
mod disk;
mod drill;
mod file;
mod folder;
mod keeper;
mod listing;
mod restore;
mod schedule;
mod signer;

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use strongroom_domain::backups::BackupPoint;
use strongroom_domain::state::StateError;
use strongroom_duties::Failure;
use strongroom_protocol::signed::{Manifest, StatementError};
use strongroom_protocol::tls::TlsError;
use strongroom_store::StoreError;
use strongroom_util::error::chain;
use strongroom_util::task::pass_on_panic;

pub use self::contents::BackupContents;
pub use self::disk::DiskState;
pub use self::file::Backup;
pub use self::keeper::{BackupKeeper, FREEZE_MAX};
pub use self::listing::{files_in, is_disk};
pub(crate) use self::restore::restore_as;
pub use self::restore::{FirstMember, restore};
use crate::raft::NodeError;
use crate::seal::SealError;

/// Why a backup was not made, or cannot be used.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum BackupError {
    #[error(
        "the file is not a Strongroom backup. Specify a file from `strongroom backup create` or from a \
         node's backup folder"
    )]
    NotABackup,
    #[error("the backup is damaged: {0}. Copy the file again from its source, or use another backup")]
    Damaged(String),
    /// The file is a true copy of a state that has a fault.
    #[error("the backup found damage in this node's data: {why}. Everything else is saved in {}. Check this \
         node's disk, and create a backup on another node", path.display())]
    Flawed { why: String, path: PathBuf },
    #[error(
        "the backup was made by a newer release of Strongroom. Install that release or a later one to read \
         it"
    )]
    Newer,
    #[error("the signature of the backup cannot be verified: {0}")]
    Signature(#[from] StatementError),
    #[error("the backup does not match the running cluster: {0}")]
    Differs(String),
    #[error("this node has no backup in {}", .0.display())]
    Missing(PathBuf),
    #[error(
        "the backup was not created: together with the previous one it needs {} MiB, but backup.max_bytes \
         allows only {} MiB. Raise backup.max_bytes in the node's configuration (node.toml), and restart \
         the node",
        needed.div_ceil(1 << 20),
        max >> 20
    )]
    TooLarge { needed: u64, max: u64 },
    #[error("{}: {}", path.display(), strongroom_store::with_advice(source))]
    Io { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error(transparent)]
    Seal(#[from] SealError),
    #[error(transparent)]
    State(#[from] StateError),
    #[error(transparent)]
    Tls(#[from] TlsError),
}

fn temporary_folder() -> Result<tempfile::TempDir, BackupError> {
    tempfile::Builder::new().prefix("strongroom-").tempdir().map_err(BackupError::io(&std::env::temp_dir()))
}

impl BackupError {
    /// Makes an error out of one of the file system, for `map_err`.
    fn io(path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |source| Self::Io { path: path.to_owned(), source }
    }

    /// Rewords an error about the snapshot inside a backup.
    fn of_snapshot(error: StoreError) -> Self {
        match error {
            StoreError::Snapshot { reason, .. } => Self::Damaged(reason),
            StoreError::Newer { .. } => Self::Newer,
            error if error.is_damage() => Self::Damaged(error.to_string()),
            error => error.into(),
        }
    }
}

impl From<StoreError> for BackupError {
    fn from(error: StoreError) -> Self {
        Self::Node(error.into())
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Node(error) => error.into(),
            error => Self::new(chain(&error)),
        }
    }
}

/// Runs blocking work on a thread that a stopping process does not wait for. A large backup takes longer than a
/// node may take to stop, and its folder may be on a network that hangs.
async fn apart<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, BackupError> + Send + 'static,
) -> Result<T, BackupError> {
    let (done, result) = tokio::sync::oneshot::channel();
    let work: Box<dyn FnOnce() + Send> =
        Box::new(move || drop(done.send(catch_unwind(AssertUnwindSafe(work)))));
    // A thread that does not start drops its work, and with it the sender.
    drop(std::thread::Builder::new().name("strongroom-backup".to_owned()).spawn(work));
    let result = result.await.ok().and_then(|result| result.map_err(pass_on_panic).ok());
    result.ok_or_else(|| StoreError::Stopped("the backup task crashed or could not be started".to_owned()))?
}

/// The state in the backup that `manifest` describes.
fn point_of(manifest: &Manifest) -> BackupPoint {
    BackupPoint { index: manifest.index, at: manifest.at }
}
