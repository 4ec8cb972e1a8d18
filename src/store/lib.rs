//! Storage: the only crate that names sled and raft-log. It stores rows as bytes, and does not know what they mean.
//!
//! # Writes
//!
//! 1. [`log`]: the entry, a [`decision`] with the rows that change, is appended to the Raft log and fsynced; one fsync covers many entries. The log is
//!    the truth. An acknowledgement rests on the logs of a majority and on nothing else.
//! 2. [`state_store`]: once committed, the entry is applied. Its rows, the applied position and the digest
//!    take effect together, in memory: in the *memtable*.
//! 3. In the background, the *flusher* thread moves the rows of whole entries from the memtable to the
//!    *database*, which is sled. Such a *flush* takes effect with its position, or not at all. The database
//!    is never fsynced for an acknowledgement: it is a cache of snapshot and log, and saves replaying
//!    everything at a restart.
//! 4. [`snapshot`]: now and then ([`policy`]) the flusher scans the database as it is at one index and writes
//!    it to a file, fsynced. Between the slices of the scan it goes on with step 3. The log is purged on the
//!    strength of this file alone.
//!
//! # Reads
//!
//! A [`view::View`] is the memtable at one index (it keeps the versions of its rows) over the database.
//! The database must not run ahead of a view, so a flush begins only after all views from before its last
//! entry are dropped. Views are therefore for requests. A report scans the database once ([`export`]) into
//! temporary files ([`spool`]), and its reader, however slow, reads those.
//!
//! Some rows are also found by [terms](strongroom_rows::terms). That index is derived from the rows, in memory.
//!
//! Tables with a single row stay in the memtable: nearly every entry and request
//! reads one, and never waits for the disk.
//!
//! # Crashes
//!
//! What the node does when it starts after:
//!
//! - *a kill:* The database stands at some earlier entry, once an interrupted flush is finished. The log is
//!   applied from there.
//! - *a power loss:* The database may hold anything, so it is read through. With a wrong digest it counts as
//!   damaged.
//! - *a database that is damaged, older than the snapshot, or of another history than the log:* It is moved
//!   aside and rebuilt from the newest snapshot. The log is applied from there.
//! - *a database ahead of the log:* Applied entries are committed, so a snapshot is made of the database, and
//!   the log begins there.
//! - *a log that is lost, cut short or older:* The node is [recovering](watermark). The `raft` module lets it
//!   vote again once it has caught up.
//! - *a cluster that went on without entries that were committed here:* The state is set [aside](replaced).
//!   The node begins with nothing, and is recovering.
//! - *a log, database or snapshot that cannot be read at the moment:* The start fails with the name of the
//!   file. Nothing is moved or begun anew.
//! - *a database that could not be synced when it was closed:* It is read through, as after a power loss.
//! - *a purged log without a snapshot:* The start fails with [`StoreError::Unrecoverable`], and the `raft`
//!   module fetches a snapshot from a peer.
//! - *rows that changed on the disk during use:* The scrub finds them, and the `raft` module replaces the
//!   state by a peer's.
//! - *a kill while the state was replaced:* The old database is in use, or the new one. [`quarantine`] says
//!   that the repair is not complete.
//! - *a kill while a snapshot was installed:* The old state is in use, or the database is rebuilt from the
//!   new snapshot.
//! - *a kill while a snapshot was written or received:* The temporary file is removed.
//! - *a kill while the database was compacted:* The old database is in use, or the new one. The other is
//!   removed.
//! - *a kill while a report was made:* Its temporary files have no names, so nothing is left.
//! - *a torn record at the end of the log:* It was never acknowledged, and is cut off.
//! - *other damage to the log:* The start fails with [`StoreError::Log`]. Acknowledged entries may be lost,
//!   so the node must be replaced. The offline tools still read its [`remains`].
//! - *a newer release:* The start fails with [`StoreError::Newer`] and changes nothing. The newer release has
//!   to come back.
//! - *a build before the first release:* The start fails with [`StoreError::Unreleased`] and changes nothing.
//!   The node must be set up anew.
//!
//! # Files
//!
//! | file | contents |
//! |---|---|
//! | [`directory`] | the data directory, its identity and lock |
//! | [`files`] | durable file operations |
//! | [`mod@format`] | how values and log entries are stored |
//! | [`decision`] | a log entry with rows |
//! | [`log`] | the Raft log, over raft-log |
//! | [`state_store`] | the replicated state: apply, view, snapshot, install |
//! | `shared`, `memtable`, `versions`, `database`, `database_dir`, `flusher`, `rebuild`, [`scan`], `scrub` | its parts |
//! | `index` | finds rows by their terms, in memory |
//! | `filter` | rows and terms that certainly do not exist |
//! | `removal` | removal of large files in small steps |
//! | [`compaction`] | rewriting the database when its files have grown far beyond its rows |
//! | [`block`] | how rows are packed into sled's values |
//! | [`view`] | reading at one index |
//! | [`transaction`] | changes over a view, which become a decision |
//! | [`changed`] | the keys of changed rows, for what is derived from them |
//! | [`applied`], [`digest`] | the applied position, and the digest of all rows |
//! | [`snapshot`] | snapshot files: write, read, receive |
//! | [`policy`] | when a snapshot is due |
//! | [`export`] | whole tables at one index, from one scan |
//! | [`spool`] | temporary files of reports, and sorting in them |
//! | [`metrics`] | counters and timers |
//! | [`note`] | notes that must outlive a restart |
//! | [`quarantine`] | why this node has taken itself out of service |
//! | [`watermark`] | how far the log went, and that it came back shorter |
//! | [`other_history`] | that a leader's log contradicts this node's |
//! | [`rewritten`] | a temporary copy of a state with converted rows |
//! | [`replaced`] | old states with rows that their replacement lacks |
//! | [`remains`] | reading whatever is left on a damaged disk |
//! | [`recovery`] | an unfinished restore from this node's own data |
//! | `aside` | moves a node's data out of the way of a restore |
//! | [`staging`] | filling an empty data directory from a backup |

pub mod applied;
pub mod aside;
pub mod block;
pub mod changed;
pub mod compaction;
mod database;
mod database_dir;
pub mod decision;
pub mod digest;
pub mod directory;
pub mod export;
pub mod files;
mod filter;
mod flusher;
pub mod format;
mod index;
pub mod log;
mod memtable;
pub mod metrics;
pub mod note;
pub mod other_history;
pub mod policy;
pub mod quarantine;
mod rebuild;
pub mod recovery;
pub mod remains;
mod removal;
pub mod replaced;
pub mod reserve;
pub mod rewritten;
pub mod scan;
mod scrub;
mod shared;
pub mod snapshot;
pub mod spool;
pub mod staging;
pub mod state_store;
pub mod transaction;
mod versions;
pub mod view;
pub mod watermark;

use std::io;
use std::path::{Path, PathBuf};

use strongroom_rows::StateError;

/// A failure of this node's storage: of its disk or of this program, never of a caller.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum StoreError {
    /// sled failed. If need be, the database is rebuilt when the node opens again.
    #[error(
        "the database of this node reported an error: {0}. Check the disk and its free space, then restart \
         the node"
    )]
    Base(#[from] sled::Error),
    /// Writes are so heavy that a report would delay them.
    #[error(
        "this node is too busy with writes to run a report at the moment. Try again later, or use another \
         node"
    )]
    Crowded,
    /// A reader kept an old view for too long.
    #[error("the database cannot be written while a long-running read is in progress. Try again in a moment")]
    Busy,
    #[error(
        "the request was cancelled because the client disconnected. Run it again if you still need the \
         result"
    )]
    Abandoned,
    #[error(
        "the database is closed, because the node is shutting down. Use another node, or try again after \
         the restart"
    )]
    Closed,
    /// The database does not hold what was written to it. It is rebuilt when the node opens again.
    #[error(
        "the database of this node is damaged: {0}. Look for disk errors with `journalctl -k`, then run \
         `systemctl restart strongroom` on that node. The database is rebuilt when the node is restarted"
    )]
    Damaged(String),
    /// This release may not open the data directory.
    #[error("data directory {}: {reason}", path.display())]
    Directory { path: PathBuf, reason: String },
    /// This release cannot apply a committed entry.
    #[error(
        "this node cannot apply change {index} of the cluster's change log (Raft log) to its database: \
         {reason}"
    )]
    Entry { index: u64, reason: String },
    /// The file system failed.
    #[error("error while {action} {}: {}", path.display(), with_advice(source))]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    /// Too little disk is free for work that can wait.
    #[error("there is not enough disk space: {} MiB are needed, and {} MiB are free. Free some space or enlarge \
         the disk", needed.div_ceil(1 << 20), free >> 20)]
    DiskFull { needed: u64, free: u64 },
    /// A report has used up its share of the disk.
    #[error("this node cannot write the temporary files of a report: {0}")]
    SpoolFull(String),
    #[error("the data directory {} is in use by another process, probably a running node. Stop that node first \
         (`systemctl stop strongroom` for the service)", .0.display())]
    Locked(PathBuf),
    /// The Raft log cannot be opened or written.
    #[error(
        "the change log (Raft log) in the node's data directory cannot be read or written: {0}. Check the \
         disk and its free space. If the log is damaged, keep the data directory and replace the node (see \
         \"Replace a node\" in the manual)"
    )]
    Log(#[source] io::Error),
    /// A snapshot file is damaged, or not the announced one.
    #[error(
        "the saved copy of the database (snapshot) {} cannot be used: {reason}. If this error repeats, \
         check the node's disk for errors and free space",
        path.display()
    )]
    Snapshot { path: PathBuf, reason: String },
    /// A newer release wrote something on the disk. It is left as it is.
    #[error(
        "{} {what} of format {found}, but this release reads only up to format {supported}. Install the \
         newer release of Strongroom that wrote it, or a later one. Nothing was changed",
        path.display()
    )]
    Newer { path: PathBuf, what: &'static str, found: u32, supported: u32 },
    /// A row could not be read.
    #[error(transparent)]
    State(#[from] StateError),
    /// An earlier failure ended applying.
    #[error(
        "a storage operation failed on this node: {0}. Look for the cause with `journalctl -u strongroom` \
         on that node, and restart the node if the error persists"
    )]
    Stopped(String),
    /// A build before the first release wrote the data directory. It is left as it is.
    #[error(
        "the data directory {} is of format {found}, from a build before the first release, and this \
         release reads only format {oldest} and newer. Replace this node with a new one that has an empty \
         data directory and copies the data from the other nodes (see \"Replace a node\" in the manual). \
         Nothing was changed",
        path.display()
    )]
    Unreleased { path: PathBuf, found: u32, oldest: u32 },
    /// Neither database nor snapshot reaches up to the beginning of the log.
    #[error(
        "the database of this node cannot be rebuilt, because part of its data is missing (last entry \
         removed from the log: {}, last entry in the newest snapshot: {}). Replace the node, and keep this \
         data directory so that `strongroom salvage` can recover keys from it. See \"Replace a node\" in \
         the manual",
        index_text(purged),
        index_text(snapshot)
    )]
    Unrecoverable { purged: Option<u64>, snapshot: Option<u64> },
}

fn index_text(index: &Option<u64>) -> String {
    index.map_or_else(|| "none".to_owned(), |index| index.to_string())
}

/// Whether the disk or its file system failed, as opposed to what the file holds or who may use it.
pub fn is_of_the_disk(error: &io::Error) -> bool {
    use rustix::io::Errno;
    // The standard library has no names for them. A read-only file system is not among them: a systemd unit
    // may have made it so on purpose.
    [Errno::IO, Errno::UCLEAN, Errno::BADMSG].iter().any(|of| error.raw_os_error() == Some(of.raw_os_error()))
}

/// An error of the file system, followed by what to do about it. Other errors bring their own advice.
pub fn with_advice(error: &io::Error) -> String {
    use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied, ReadOnlyFilesystem, StorageFull};
    let cause = strongroom_util::error::without_number(error);
    let advice = match error.kind() {
        _ if error.raw_os_error().is_none() => return cause,
        _ if is_of_the_disk(error) => "The disk may be failing. Look for disk errors with `journalctl -k`",
        NotADirectory | NotFound => "Check the path, and that its disk is mounted",
        PermissionDenied => "Give the user that runs Strongroom access to this path and its folders",
        ReadOnlyFilesystem => {
            "Mount the disk for writing, or add the path to ReadWritePaths in the service's systemd unit"
        }
        StorageFull => "Free some space on that disk, or enlarge it",
        _ => "Check this path and its disk, then try again",
    };
    format!("{cause}. {advice}")
}

impl StoreError {
    /// Makes an error out of one of the file system, for `map_err`.
    pub fn io(action: &'static str, path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |source| Self::Io { action, path: path.to_owned(), source }
    }

    /// For bytes by [`format`](mod@format) that a newer release wrote.
    pub fn newer(path: &Path, what: &'static str, found: u8) -> Self {
        Self::Newer { path: path.to_owned(), what, found: found.into(), supported: format::VERSION.into() }
    }

    /// As the function [`is_of_the_disk`]: such a failure may pass.
    pub fn is_of_the_disk(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_of_the_disk(source))
    }

    /// Whether the database cannot be relied on any more.
    pub fn is_of_the_database(&self) -> bool {
        matches!(self, Self::Base(_) | Self::Damaged(_))
    }

    /// Whether the database or a snapshot does not hold what was written to it, as opposed to being
    /// unreadable for now.
    pub fn is_damage(&self) -> bool {
        use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
        match self {
            Self::Base(sled::Error::Io(error)) => {
                matches!(error.kind(), InvalidData | NotFound | UnexpectedEof)
            }
            Self::Io { source, .. } => matches!(source.kind(), InvalidData | UnexpectedEof),
            Self::Base(_) | Self::Damaged(_) | Self::Snapshot { .. } => true,
            _ => false,
        }
    }

    /// Rewords an error that occurred while a fresh database was filled from the snapshot at `path`: the
    /// database in use is not affected.
    fn of_a_fresh_database(self, path: &Path) -> Self {
        let why = match self {
            Self::Base(sled::Error::Io(error)) => return Self::io("loading", path)(error),
            Self::Base(error) => error.to_string(),
            Self::Damaged(why) => why,
            other => return other,
        };
        Self::Snapshot { path: path.to_owned(), reason: format!("loading it into a database failed: {why}") }
    }
}

impl From<StoreError> for io::Error {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Log(error) => error,
            StoreError::Io { ref source, .. } => Self::new(source.kind(), error),
            error => Self::other(error),
        }
    }
}
