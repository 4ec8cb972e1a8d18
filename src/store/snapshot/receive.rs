//! Receiving a snapshot from a peer.

use aws_lc_rs::digest::{Context, SHA256};
use tokio::fs::File;
use tokio::io::AsyncWriteExt;

use super::file::{TemporaryPath, damaged};
use super::{HASH_BYTES, SnapshotFile, Snapshots};
use crate::StoreError;
use crate::files::create_file;

/// Size of a fresh database, in lengths of the snapshot file that fills it.
const DATABASE_SHARE: u64 = 3;
/// Bytes that must stay free for the log and the database in use.
const SPARE_BYTES: u64 = 32 * 1024 * 1024;

/// A snapshot that is being received. Chunks go to a temporary file and are never collected in memory. If it
/// is dropped before it is installed, it leaves nothing.
pub struct SnapshotReceiver {
    announced_bytes: u64,
    announced_sha256: [u8; 32],
    hash: SnapshotHash,
    file: File,
    path: TemporaryPath,
    received: u64,
}

impl Snapshots {
    /// Begins to receive a snapshot of the announced length and hash (see [`SnapshotFile::sha256`]).
    ///
    /// # Errors
    /// [`StoreError::Snapshot`] if the file and the database made of it would not fit on the disk;
    /// [`StoreError::Io`].
    pub async fn receive(&self, bytes: u64, sha256: [u8; 32]) -> Result<SnapshotReceiver, StoreError> {
        let path = self.temporary();
        // If the disk filled up during the installation, a healthy replica would stop.
        let needed = bytes.saturating_mul(1 + DATABASE_SHARE).saturating_add(SPARE_BYTES);
        let free = self.free_bytes()?;
        if needed > free {
            let (needed, free) = (needed.div_ceil(1 << 20), free >> 20);
            let reason =
                format!("installing it needs {needed} MiB of disk space, and only {free} MiB are free");
            return Err(damaged(&path.0, &reason));
        }
        let file = create_file(&path.0).map_err(StoreError::io("creating", &path.0))?;
        Ok(SnapshotReceiver {
            announced_bytes: bytes,
            announced_sha256: sha256,
            hash: SnapshotHash::new(bytes),
            file: File::from_std(file),
            path,
            received: 0,
        })
    }
}

impl SnapshotReceiver {
    /// Bytes received so far.
    pub fn received(&self) -> u64 {
        self.received
    }

    /// Writes the next bytes.
    ///
    /// # Errors
    /// [`StoreError::Snapshot`] if there are more than announced; [`StoreError::Io`].
    pub async fn write(&mut self, chunk: &[u8]) -> Result<(), StoreError> {
        let end = self.received + chunk.len() as u64;
        if end > self.announced_bytes {
            return Err(damaged(&self.path.0, "the sending node sent more data than it announced"));
        }
        self.hash.update(chunk);
        self.received = end;
        let written = self.file.write_all(chunk).await;
        written.map_err(StoreError::io("writing", &self.path.0))
    }

    /// Brings the bytes so far to the disk. One large sync at the end would delay those of a log beside it.
    pub async fn sync(&mut self) -> Result<(), StoreError> {
        self.file.sync_data().await.map_err(StoreError::io("writing", &self.path.0))
    }

    /// Ends the file, which must have the announced length and hash. It may then be installed; its rows are
    /// checked there.
    ///
    /// # Errors
    /// [`StoreError::Snapshot`] if it is not the announced file, or not a snapshot; [`StoreError::Io`].
    pub async fn finish(mut self) -> Result<SnapshotFile, StoreError> {
        if self.received != self.announced_bytes {
            return Err(damaged(&self.path.0, "the transfer ended before the file was complete"));
        }
        if !self.hash.is(&self.announced_sha256) {
            return Err(damaged(
                &self.path.0,
                "its checksum does not match, so it was damaged in transfer or on the sending node",
            ));
        }
        let io = StoreError::io("writing", &self.path.0);
        self.file.flush().await.map_err(io)?;
        // Without this, a power loss could take the file after the log was purged on the strength of it.
        self.file.sync_all().await.map_err(io)?;
        let file = SnapshotFile::open_temporary(self.path)?;
        if file.sha256() != self.announced_sha256 {
            return Err(damaged(
                file.path(),
                "the checksum in the file is not the one that the sending node announced",
            ));
        }
        Ok(file)
    }
}

/// The hash of a snapshot, computed while its bytes pass.
pub struct SnapshotHash {
    context: Context,
    /// Bytes that are still to come before the hash at the end of the file.
    left: u64,
}

impl SnapshotHash {
    /// For a file of this length.
    pub fn new(bytes: u64) -> Self {
        Self { context: Context::new(&SHA256), left: bytes.saturating_sub(HASH_BYTES) }
    }

    /// Takes the next bytes.
    pub fn update(&mut self, chunk: &[u8]) {
        let hashed = self.left.min(chunk.len() as u64);
        self.context.update(&chunk[..hashed as usize]);
        self.left -= hashed;
    }

    /// Whether the bytes so far have the hash `sha256`.
    pub fn is(self, sha256: &[u8; 32]) -> bool {
        self.context.finish().as_ref() == sha256
    }
}
