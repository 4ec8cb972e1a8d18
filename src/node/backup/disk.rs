//! Takes the state on the disk of a stopped node as a backup, so that one restore serves both.

use std::path::Path;

use strongroom_domain::cluster;
use strongroom_protocol::signed::{Manifest, Signed};
use strongroom_store::StoreError;
use strongroom_store::directory::DataDir;
use strongroom_store::snapshot::SnapshotRows;
use strongroom_values::ids::{Identity, Role};
use tempfile::TempDir;

use super::{Backup, BackupContents, BackupError};
use crate::disk::remains::Remains;
use crate::raft::recovery::Survivor;
use crate::raft::{NodeError, now};

/// The state of a disk. Nobody has signed its manifest.
pub struct DiskState {
    /// The state, with every entry up to the first gap in the log.
    pub contents: BackupContents,
    /// What could not be read, and why the state may be old or wrong.
    pub doubts: Vec<String>,
    /// It holds the snapshot, in which the secrets are sealed.
    pub scratch: TempDir,
}

impl DiskState {
    /// Reads a data directory, which may be damaged or read-only, and changes nothing in it. Blocks.
    pub fn read(data_dir: &Path) -> Result<Self, BackupError> {
        let remains = Remains::read(data_dir)?;
        let scratch = super::temporary_folder()?;
        let snapshot = remains.snapshot(scratch.path())?.ok_or_else(|| StoreError::Directory {
            path: data_dir.to_owned(),
            reason: "it has no intact copy of the database. Restore from another disk or a backup, and keep \
                 this disk, because `strongroom salvage` can still recover keys from it"
                .to_owned(),
        })?;
        let rows = SnapshotRows::open(snapshot.clone())?;
        let cluster = cluster::cluster(&rows)?.ok_or(NodeError::NoCluster)?;
        let owner = DataDir::inspect(data_dir).ok().flatten().and_then(|found| found.owner);
        let node = owner.map_or(0, |owner| owner.node);
        let statement = Manifest {
            cluster: cluster.id,
            node: Identity { cluster: cluster.name, role: Role::Node, name: node.to_string() },
            at: now(),
            quorum: false,
            index: snapshot.applied().index(),
            digest: snapshot.applied().digest.to_string(),
            bytes: snapshot.bytes(),
            sha256: snapshot.sha256(),
        };
        let manifest =
            Signed { statement, signature: Vec::new(), certificates: Vec::new(), proof: Vec::new() };
        let unfit =
            Survivor::of_remains(&remains, node).map_or_else(|error| Some(error.to_string()), |it| it.unfit);
        let unfit = unfit.map(|why| {
            format!("use another node's disk if you can, because this node was out of service: {why}")
        });
        let doubts = remains
            .unread
            .iter()
            .map(|what| format!("part of the disk could not be read: {what}"))
            .chain(unfit)
            .collect();
        Ok(Self { contents: BackupContents::verify(Backup { manifest, snapshot })?, doubts, scratch })
    }
}
