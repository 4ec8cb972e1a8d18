//! Makes the data directory of a new cluster from a backup. A restore and a drill both do this.

use strongroom_domain::backups::RestoreCluster;
use strongroom_domain::backups::commands::BackupAction;
use strongroom_domain::callers::source::Source;
use strongroom_domain::cluster::NodeRecord;
use strongroom_domain::dispatch::{Action, Command};
use strongroom_replication::storage::{Storage, StorageOptions};
use strongroom_replication::types::Member;
use strongroom_store::StoreError;
use strongroom_store::directory::{DataDir, Owner};
use strongroom_store::snapshot::SnapshotFile;
use strongroom_values::ids::{ClusterId, Identity, NodeId, RequestId, Role};
use uuid::Uuid;

use super::file::CHUNK_BYTES;
use super::{BackupContents, BackupError};
use crate::raft::now;
use crate::raft::recovery::{next_keyring, restored_keyring};
use crate::seal::Keyring;

/// The only member of a restored cluster.
pub struct FirstMember {
    /// Its id.
    pub id: NodeId,
    /// Its addresses, its zone and the identity of its data directory.
    pub member: Member,
    /// The public half of its private identity.
    pub recipient: String,
}

/// Fills the new `directory` with the state of a backup, whose `keyring` is open. Returns the id of the new
/// cluster, which is a copy and replaces no other. After an error the directory must not be used.
///
/// # Errors
/// [`BackupError::Node`] if the disk has no space or fails, or the id of the member was removed.
pub async fn restore(
    contents: &BackupContents,
    keyring: &Keyring,
    directory: &DataDir,
    first: FirstMember,
) -> Result<ClusterId, BackupError> {
    restore_as(contents, keyring, directory, first, true, &[]).await
}

/// As [`restore`]. Unless it `is_copy`, the new cluster replaces the one that made the backup. The `revoked`
/// people have no profile in it.
pub(crate) async fn restore_as(
    contents: &BackupContents,
    keyring: &Keyring,
    directory: &DataDir,
    first: FirstMember,
    is_copy: bool,
    revoked: &[String],
) -> Result<ClusterId, BackupError> {
    contents.check_space(directory.path())?;
    let cluster = ClusterId(Uuid::new_v4());
    let command = first_command(contents, keyring, &first, cluster, is_copy, revoked)?;
    directory.claim(&Owner { cluster: contents.cluster.name.clone(), node: first.id })?;
    let storage = crate::disk::open(directory, StorageOptions::default()).await?;
    install(contents.snapshot(), &storage).await?;
    crate::raft::recovery::begin_history(&storage, first.id, first.member, &[command]).await?;
    storage.close().await?;
    Ok(cluster)
}

impl BackupContents {
    /// Checks that the file system of `path` has space for a restore: two snapshots, a database of three times
    /// that size, and some log.
    ///
    /// # Errors
    /// [`StoreError::DiskFull`], [`StoreError::Io`].
    pub fn check_space(&self, path: &std::path::Path) -> Result<(), StoreError> {
        super::folder::check_space(path, 5 * self.snapshot().bytes())
    }
}

/// Copies the snapshot as if a peer had sent it. That checks its hash again, in case the file has changed.
async fn install(snapshot: &SnapshotFile, storage: &Storage) -> Result<(), BackupError> {
    let mut copy = storage.state_store.snapshots().receive(snapshot.bytes(), snapshot.sha256()).await?;
    while copy.received() < snapshot.bytes() {
        let chunk = snapshot.chunk(copy.received(), CHUNK_BYTES).await;
        copy.write(&chunk.map_err(BackupError::io(snapshot.path()))?).await?;
        copy.sync().await?;
    }
    storage.state_store.install(copy.finish().await?).await?;
    Ok(())
}

fn first_command(
    contents: &BackupContents,
    keyring: &Keyring,
    first: &FirstMember,
    cluster: ClusterId,
    is_copy: bool,
    revoked: &[String],
) -> Result<Command, BackupError> {
    let (id, at, recipient) = (first.id, now(), first.recipient.clone());
    let Member { peer_address, api_address, zone, storage } = first.member.clone();
    let recipients = [vec![recipient.clone()], contents.recipients.clone()].concat();
    // A copy inherits neither the clients of the original nor the addresses of its members.
    let keyring = if is_copy { keyring.rotated()? } else { restored_keyring(keyring, &contents.rows)? };
    let restore = RestoreCluster {
        cluster,
        revoked: revoked.to_vec(),
        backup: super::point_of(&contents.backup.manifest),
        node: NodeRecord { id, peer_address, api_address, zone, storage, recipient, admitted_at: at },
        keyring: next_keyring(&keyring, &contents.keyring, &recipients)?.0,
    };
    let begin = if is_copy { BackupAction::RestoreCopy } else { BackupAction::Restore };
    Ok(Command {
        request: RequestId(Uuid::new_v4()),
        at,
        by: Identity { cluster: contents.cluster.name.clone(), role: Role::Node, name: id.to_string() },
        source: Source::new(id, ""),
        action: Action::Backup(begin(restore.into())),
    })
}
