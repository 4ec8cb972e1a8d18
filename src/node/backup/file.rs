//! The backup file.
//!
//! ```text
//! strongroom backup 2   a line, with the version of this layout
//! {"cluster":…}         a line: the signed manifest, which names the hash of the snapshot and carries the CA
//! snapshot              see `store::snapshot`
//! ```
//!
//! Each block of the snapshot is compressed by itself. So one key is read without unpacking the file, and backup software
//! finds the blocks that two backups share. Version 1 differs only in its snapshot, which is not compressed.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use strongroom_protocol::signed::{Manifest, Signed};
use strongroom_protocol::tls::{Tls, TrustAnchors};
use strongroom_store::snapshot::SnapshotFile;

use super::BackupError;
use crate::raft::{Node, NodeError, now};

const MAGIC: &str = "strongroom backup ";
const VERSION: u32 = 2;
/// Longest heading: the manifest has up to eight certificates.
const HEADING_MAX_BYTES: u64 = 128 * 1024;
/// Bytes that are copied at once.
pub(super) const CHUNK_BYTES: usize = 1024 * 1024;

/// Longest wait for a certificate of a new CA, and the pause between two looks.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(10);
const RENEWAL_POLL: Duration = Duration::from_millis(20);

/// A backup: in a file, or ready to be written to one.
#[derive(Debug, Clone)]
pub struct Backup {
    /// What the backup says about itself.
    pub manifest: Signed<Manifest>,
    /// The state.
    pub snapshot: SnapshotFile,
}

impl Backup {
    /// Makes a backup of the replica of `node`, with or without a quorum.
    ///
    /// # Errors
    /// [`BackupError::Node`] if the replica may be wrong, or no snapshot can be written.
    pub async fn take(node: &Node, tls: &Tls) -> Result<Self, BackupError> {
        // First, so that the quorum confirms everything that was acknowledged before this time.
        let at = now();
        let quorum = match node.read_index().await {
            Ok(index) => node.wait_applied(index).await.is_ok(),
            Err(_) => false,
        };
        let cluster = node.cluster()?.ok_or(NodeError::NoCluster)?.id;
        let snapshot = node.maintenance.snapshots.covering(node.applied()).await?;
        wait_for_current_ca(node, tls).await?;
        let manifest = Manifest {
            cluster,
            node: tls.identity(),
            at,
            quorum,
            index: snapshot.applied().index(),
            digest: snapshot.applied().digest.to_string(),
            bytes: snapshot.bytes(),
            sha256: snapshot.sha256(),
        };
        Ok(Self { manifest: Signed::carrying_ca(manifest, tls)?, snapshot })
    }

    /// The two lines before the snapshot.
    pub fn heading(&self) -> Bytes {
        let manifest = serde_json::to_string(&self.manifest).expect("text and numbers, and no I/O");
        format!("{MAGIC}{VERSION}\n{manifest}\n").into()
    }

    /// The length of the file.
    pub fn bytes(&self) -> u64 {
        self.heading().len() as u64 + self.snapshot.bytes()
    }

    /// The file, piece by piece. Each step blocks.
    pub(super) fn chunks(&self) -> impl Iterator<Item = io::Result<Bytes>> {
        let end = self.snapshot.bytes();
        let read =
            move |offset| self.snapshot.read_at(offset, (end - offset).min(CHUNK_BYTES as u64) as usize);
        std::iter::once(Ok(self.heading())).chain((0..end).step_by(CHUNK_BYTES).map(read))
    }

    /// Opens a file, and reads its beginning and its end. With `trust`, it checks the signature. The rest is checked
    /// by [`Backup::verify_hash`] or [`BackupContents::verify`](super::BackupContents::verify).
    ///
    /// # Errors
    /// [`BackupError::NotABackup`], [`BackupError::Newer`], [`BackupError::Damaged`],
    /// [`BackupError::Signature`], [`BackupError::Io`].
    pub fn open(path: &Path, trust: Option<&TrustAnchors>) -> Result<Self, BackupError> {
        let io = BackupError::io(path);
        let metadata = path.metadata().map_err(io)?;
        if !metadata.is_file() {
            return Err(io(io::Error::other(
                "this is not a regular file. Specify the backup file itself, not a folder, pipe or device",
            )));
        }
        let file = File::open(path).map_err(io)?;
        let mut reader = BufReader::new(&file).take(HEADING_MAX_BYTES);
        let mut heading = Vec::new();
        for _ in 0..2 {
            reader.read_until(b'\n', &mut heading).map_err(io)?;
        }
        let manifest = Self::manifest_in(&heading)?;
        trust.map_or(Ok(()), |trust| manifest.verify(trust))?;
        let start = heading.len() as u64;
        let (found, named) = (metadata.len(), start.saturating_add(manifest.bytes));
        if found != named {
            return Err(BackupError::Damaged(format!("the file has {found} bytes instead of {named}")));
        }
        let snapshot = SnapshotFile::within(file, path, start).map_err(BackupError::of_snapshot)?;
        let applied = snapshot.applied();
        if (snapshot.sha256(), applied.index(), &applied.digest.to_string())
            != (manifest.sha256, manifest.index, &manifest.digest)
        {
            return Err(BackupError::Damaged(
                "its data does not match the checksum in its header".to_owned(),
            ));
        }
        Ok(Self { manifest, snapshot })
    }

    /// The manifest in a [heading](Backup::heading), not verified.
    ///
    /// # Errors
    /// [`BackupError::NotABackup`], [`BackupError::Newer`], [`BackupError::Damaged`].
    pub fn manifest_in(heading: &[u8]) -> Result<Signed<Manifest>, BackupError> {
        let heading = String::from_utf8_lossy(heading);
        let rest = heading.strip_prefix(MAGIC).ok_or(BackupError::NotABackup)?;
        let (version, manifest) = rest.split_once('\n').unwrap_or_default();
        let damaged = |why: &str| BackupError::Damaged(why.to_owned());
        match version.parse() {
            Ok(1..=VERSION) => {
                serde_json::from_str(manifest).map_err(|_| damaged("its header cannot be read"))
            }
            Ok(version) if version > VERSION => Err(BackupError::Newer),
            _ if version.ends_with('\r') => Err(damaged(
                "it was copied in text mode instead of binary mode, which changed its line endings",
            )),
            _ => Err(damaged("its first line has no version")),
        }
    }

    /// Checks that the file is whole. Blocks.
    ///
    /// # Errors
    /// [`BackupError::Damaged`]; [`BackupError::Node`] if it cannot be read.
    pub fn verify_hash(&self) -> Result<(), BackupError> {
        self.snapshot.verify_hash().map_err(BackupError::of_snapshot)
    }
}

/// Waits until the node has a certificate of the CA in its keyring. A restore takes a backup for forged if its own keyring
/// has withdrawn the CA of its signer.
async fn wait_for_current_ca(node: &Node, tls: &Tls) -> Result<(), BackupError> {
    let lags = || {
        let (Ok(keyring), replicated) = (node.keyring(), tls.replicated()) else { return false };
        let current = keyring.authority().map(|authority| authority.certificate());
        !replicated.own.is_empty()
            && replicated.authority.is_some()
            && replicated.authority.as_deref() != current
    };
    let renewed = async {
        while lags() {
            tokio::time::sleep(RENEWAL_POLL).await;
        }
    };
    let late = |_| {
        BackupError::Differs(
            "the cluster has a new CA, and this node has not renewed its certificate yet. \
             Try again in a few minutes"
                .to_owned(),
        )
    };
    tokio::time::timeout(RENEWAL_TIMEOUT, renewed).await.map_err(late)
}
