//! A drill: restores a backup into a scratch directory, and compares the result with the running cluster.
//!
//! The restored node never starts, so it can neither serve a key nor call a member.

use std::path::Path;

use strongroom_domain::computers::{self, key_of};
use strongroom_domain::state::RowsExt as _;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_domain::{audit, trail};
use strongroom_replication::storage::StorageOptions;
use strongroom_replication::types::Member;
use strongroom_store::directory::DataDir;
use strongroom_store::view::View;
use strongroom_trail::ChainHead;
use strongroom_values::ids::KeyId;
use uuid::Uuid;

use super::folder::check_space;
use super::{Backup, BackupContents, BackupError, FirstMember, apart, restore};
use crate::raft::Node;
use crate::seal::plugin_of;

/// Most keys that a drill opens.
const SAMPLE_KEYS: u64 = 1_000;

/// Restores `backup` in the new directory `scratch`, and returns how many keys were opened and compared. The caller
/// removes the directory.
pub(super) async fn rehearse(node: &Node, backup: Backup, scratch: &Path) -> Result<u64, BackupError> {
    let scratch = scratch.to_owned();
    let (sample, contents, directory) = apart(move || {
        // More than a restore needs: the node may write a snapshot and a backup meanwhile.
        check_space(&scratch, 7 * backup.snapshot.bytes())?;
        let mut contents = BackupContents::verify(backup)?;
        // A plugin that hangs would block a thread of the running node, for a keyring that is thrown away.
        contents.recipients.retain(|recipient| plugin_of(recipient).is_none());
        contents.verify_audit_chain()?;
        Ok((draw_sample(&contents)?, contents, DataDir::open_or_create(scratch)?))
    })
    .await?;
    let keyring = node.keyring_cache().open_another(&contents.keyring)?;
    let member = Member { storage: directory.storage(), ..node.options().member.clone() };
    let first = FirstMember { id: node.options().id, member, recipient: node.recipient() };
    restore(&contents, &keyring, &directory, first).await?;

    // Opened anew, as the first start of the restored node would.
    let restored = crate::disk::open(&directory, StorageOptions::default()).await?;
    let node = node.clone();
    apart(move || {
        compare(&restored.state_store.view()?, &node, &sample, contents.audit)?;
        Ok(sample.len() as u64)
    })
    .await
}

/// Every n-th key from a random one on, so that drills cover all keys over time.
fn draw_sample(contents: &BackupContents) -> Result<Vec<KeyId>, BackupError> {
    let stride = contents.count_keys().div_ceil(SAMPLE_KEYS).max(1);
    let (mut place, mut sample) = (Uuid::new_v4().as_u64_pair().1 % stride, Vec::new());
    contents.for_each_key(|key| {
        sample.extend(place.is_multiple_of(stride).then_some(key.id));
        place += 1;
    })?;
    Ok(sample)
}

/// The cluster must still have the keys, and the last audit record unless that has expired.
fn compare(restored: &View, node: &Node, sample: &[KeyId], audit: ChainHead) -> Result<(), BackupError> {
    let keyring = node.keyring_cache().open_another(&restored.required(ONLY_ROW)?)?;
    for id in sample {
        let key = key_of(restored, *id)?.key;
        keyring.check_kept(&key)?;
        if computers::key(&node.view()?, *id)?.is_none_or(|live| live.fingerprint != key.fingerprint) {
            return Err(BackupError::Differs(format!(
                "key {id} is in the backup, but is missing or different in the cluster. Keep this backup, \
                 and check in the audit trail whether the key was purged"
            )));
        }
    }
    let live = node.view()?;
    let has_expired = audit.sequence < audit::audit_expiry(&live)?.last.sequence;
    if !has_expired && trail::audit_head_at(&live, audit.sequence)? != Some(audit) {
        return Err(BackupError::Differs(format!(
            "audit record {} differs, so the audit trail may have been altered or restored. Keep this \
             backup, and run `strongroom audit verify`",
            audit.sequence
        )));
    }
    Ok(())
}
