//! The state in a backup: checked, and read straight from the file. That of an earlier release is read from a
//! converted copy.

use strongroom_domain::cluster::ClusterRecord;
use strongroom_domain::cluster::recipients::OfflineRecipients;
use strongroom_domain::keys::{KeyRecord, KeyringRecord};
use strongroom_domain::state::RowsExt as _;
use strongroom_domain::state::features::{self, FeatureLevel};
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_domain::state::terms::TermKind;
use strongroom_domain::{audit, computers, trail};
use strongroom_store::snapshot::{SnapshotFile, SnapshotRows};
use strongroom_trail::ChainHead;
use strongroom_upgrade::is_of_earlier_release;
use strongroom_values::ids::KeyId;
use tempfile::TempDir;

use super::{Backup, BackupError};
use crate::disk::remains::Remains;
use crate::seal::Keyring;

/// Keys that are read at once.
const PAGE_KEYS: usize = 512;
/// Most keys that an error names.
const NAMED_MAX: usize = 5;

/// A backup whose state has the digest that its manifest names.
pub struct BackupContents {
    /// The backup.
    pub backup: Backup,
    /// Its state, in today's format.
    pub rows: SnapshotRows,
    /// The cluster in that state.
    pub cluster: ClusterRecord,
    /// The sealed keyring.
    pub keyring: KeyringRecord,
    /// The offline recipients.
    pub recipients: Vec<String>,
    /// The end of the audit trail.
    pub audit: ChainHead,
    /// The copy that `rows` are read from, if an earlier release has made the backup.
    converted: Option<(SnapshotFile, TempDir)>,
}

impl BackupContents {
    /// Checks the hash of the file and the digest of all rows. Blocks.
    ///
    /// # Errors
    /// [`BackupError::Damaged`], [`BackupError::Newer`]; others if the file cannot be read.
    pub fn verify(backup: Backup) -> Result<Self, BackupError> {
        let mut rows = SnapshotRows::open(backup.snapshot.clone()).map_err(BackupError::of_snapshot)?;
        // Only now, because the manifest vouches for the bytes that the earlier release has written.
        let converted = is_of_earlier_release(&rows)?.then(|| convert(&backup.snapshot)).transpose()?;
        if let Some((copy, _)) = &converted {
            rows = SnapshotRows::open(copy.clone())?;
        }
        if features::feature_level(&rows)? > FeatureLevel::SUPPORTED {
            return Err(BackupError::Newer);
        }
        let cluster: ClusterRecord = rows.required(ONLY_ROW)?;
        if (cluster.id, &cluster.name) != (backup.manifest.cluster, &backup.manifest.node.cluster) {
            return Err(BackupError::Damaged(
                "its data belongs to a different cluster than its header says".to_owned(),
            ));
        }
        Ok(Self {
            keyring: rows.required(ONLY_ROW)?,
            recipients: OfflineRecipients::in_use(&rows)?,
            audit: audit::heads(&rows)?.audit,
            cluster,
            rows,
            backup,
            converted,
        })
    }

    /// The number of its keys.
    pub fn count_keys(&self) -> u64 {
        self.rows.count_terms(&TermKind::Key.of(&[]))
    }

    /// The file of [`BackupContents::rows`].
    pub(super) fn snapshot(&self) -> &SnapshotFile {
        self.converted.as_ref().map_or(&self.backup.snapshot, |(copy, _)| copy)
    }

    /// Follows the chain of the audit trail to its end. Blocks.
    ///
    /// # Errors
    /// [`BackupError::Damaged`] if it is broken.
    pub fn verify_audit_chain(&self) -> Result<(), BackupError> {
        let mut head = ChainHead::default();
        while head != self.audit {
            head = trail::follow_stored(&self.rows, head)?
                .map_err(|broken| BackupError::Damaged(broken.to_string()))?;
        }
        Ok(())
    }

    /// Opens every key, and compares it with its fingerprint. Blocks.
    ///
    /// # Errors
    /// [`BackupError::Damaged`] with the number of those that do not open.
    pub fn verify_keys(&self, keyring: &Keyring) -> Result<(), BackupError> {
        let (mut closed, mut named) = (0, Vec::new());
        self.for_each_key(|key| {
            if keyring.check_kept(key).is_err() {
                closed += 1;
                named.extend((closed <= NAMED_MAX).then(|| key.id.to_string()));
            }
        })?;
        if closed == 0 {
            return Ok(());
        }
        Err(BackupError::Damaged(format!(
            "{closed} of its keys cannot be decrypted, including {}",
            named.join(", ")
        )))
    }

    pub(super) fn for_each_key(&self, mut visit: impl FnMut(&KeyRecord)) -> Result<(), BackupError> {
        let mut after: Option<KeyId> = None;
        loop {
            let page = computers::keys_after(&self.rows, after, PAGE_KEYS)?;
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(last.id);
            page.iter().for_each(&mut visit);
        }
    }
}

/// Writes the state of an earlier release in today's format to a temporary folder. Its secrets stay sealed.
fn convert(old: &SnapshotFile) -> Result<(SnapshotFile, TempDir), BackupError> {
    let remains = Remains::of_snapshots(std::slice::from_ref(old), Vec::new())?;
    if let Some(why) = remains.unread.first() {
        return Err(BackupError::Damaged(why.clone()));
    }
    let folder = super::temporary_folder()?;
    let copy = remains.snapshot(folder.path())?;
    Ok((copy.ok_or_else(|| BackupError::Damaged("it contains no data".to_owned()))?, folder))
}
