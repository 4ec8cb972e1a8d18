//! The keys on the disk of one node, opened without a running node: with the organisation's offline identity, or any
//! other identity that the keyring is sealed to. The disk may be damaged, and [is not changed](crate::disk::remains).
//!
//! This is the last resort when no node is left. There is no authorisation and no audit; keeping the offline
//! identity locked away takes their place.

mod backups;

use std::path::Path;

use strongroom_domain::cluster::ClusterRecord;
use strongroom_domain::computers::names::find_by_name;
use strongroom_domain::computers::need;
use strongroom_domain::keys::{KeyHistory, KeyRecord, KeyringRecord};
use strongroom_domain::salvage::LostChange;
pub use strongroom_domain::salvage::keys::{LostKey, OpenedKey};
use strongroom_domain::search;
use strongroom_domain::search::find::{FIND_LIMIT_DEFAULT, FoundKey, FoundKeys, LookupError, Query};
use strongroom_store::StoreError;
use strongroom_values::ids::LogPosition;

use super::ServerError;
use crate::disk::remains::Remains;
use crate::raft::NodeError;
use crate::raft::salvage::disk::Disk;
pub use crate::raft::salvage::disk::open_key;
use crate::seal::{Keyring, OfflineIdentity, SealError};

/// The keys on a disk, and the keyrings that open them.
pub struct OfflineDisk(Disk);

impl OfflineDisk {
    /// Reads the data directory of a stopped node, or a copy of one. Blocks.
    ///
    /// # Errors
    /// [`ServerError::Seal`] if the identity does not open the keyring;
    /// [`ServerError::Store`] if the directory holds no storage, is in use, or no keyring is left in it;
    /// [`ServerError::Node`] if it belongs to no cluster, or to one whose rows this release cannot read.
    pub fn open(data_dir: &Path, key: OfflineIdentity) -> Result<Self, ServerError> {
        Self::of(Remains::read(data_dir)?, data_dir, key)
    }

    /// As [`OfflineDisk::open`], also for a backup or a folder of backups.
    pub fn open_source(path: &Path, key: OfflineIdentity) -> Result<Self, ServerError> {
        Self::of(backups::read(path, &key)?.map_or_else(|| Remains::read(path), Ok)?, path, key)
    }

    fn of(remains: Remains, path: &Path, key: OfflineIdentity) -> Result<Self, ServerError> {
        let opener = Box::new(move |record: &KeyringRecord| Keyring::open(&record.age_file, &key));
        match Disk::open(remains, opener) {
            Ok(Ok(disk)) => Ok(Self(disk)),
            Ok(Err(unread)) if unread.is_empty() => Err(NodeError::NoCluster.into()),
            Ok(Err(unread)) => {
                let unread = unread.join("; ");
                let reason = format!(
                    "the cluster's encryption keys (the keyring) cannot be read from this disk, so the \
                     recovery keys cannot be decrypted ({unread}). Keep this disk, and try the disk of \
                     another node"
                );
                Err(StoreError::Directory { path: path.to_owned(), reason }.into())
            }
            Err(NodeError::Keyring(error)) => Err(error.into()),
            Err(error) => Err(error.into()),
        }
    }

    /// The cluster that the keys belong to, if that is readable.
    pub fn cluster(&self) -> Option<&ClusterRecord> {
        self.0.cluster.as_ref()
    }

    /// Identifies the cluster that the keys belong to: see [`Keyring::mark`].
    pub fn mark(&self) -> [u8; 32] {
        self.0.keyrings.newest().mark()
    }

    /// The version of the newest data key.
    pub fn key_version(&self) -> u32 {
        self.0.keyrings.newest().current_version()
    }

    /// The entry up to which nothing is missing. It need not be known to be committed.
    pub fn position(&self) -> LogPosition {
        self.0.remains.position.unwrap_or_default()
    }

    /// What could not be read, and why.
    pub fn unread(&self) -> &[String] {
        &self.0.remains.unread
    }

    /// Whether that may hold keys that no readable file has.
    pub fn may_hide_keys(&self) -> bool {
        self.0.remains.may_hide_keys
    }

    /// Looks keys up by id and machine.
    ///
    /// # Errors
    /// [`NodeError::Invalid`] if the query is not well formed, [`NodeError::State`] if the storage fails.
    pub fn find(&self, query: &Query) -> Result<FoundKeys, NodeError> {
        let mut found = search::find(&self.0.remains.state, query).map_err(|error| match error {
            LookupError::Invalid(invalid) => NodeError::Invalid(invalid),
            LookupError::State(error) => NodeError::State(error),
        })?;
        let machines = query.machine.as_ref().map(|name| find_by_name(&self.0.remains.state, name));
        let machines = machines.transpose()?.unwrap_or_default();
        let mut loose_keys = self.0.loose_keys.keys().filter(|key| {
            let has_id = |digits| key.id.0.simple().to_string().starts_with(digits);
            // The state may not know the machine, and so none of its other names.
            let has_name = |name: &str| {
                [key.machine.as_str(), key.machine.parts().0].iter().any(|own| own.eq_ignore_ascii_case(name))
            };
            query.key_id_prefix.as_ref().is_none_or(|prefix| has_id(prefix.digits()))
                && query
                    .machine
                    .as_ref()
                    .is_none_or(|name| machines.contains(&key.machine) || has_name(name.as_str()))
        });
        found.keys.extend(loose_keys.by_ref().take(FIND_LIMIT_DEFAULT).map(|key| FoundKey {
            key: key.clone(),
            history: KeyHistory::default(),
            made_at: None,
            owes_since: None,
            users: Vec::new(),
            rotation_owed_since: None,
            is_on_disk: None,
        }));
        found.truncated |= loose_keys.next().is_some();
        Ok(found)
    }

    /// Whether the newest state on this disk says that `key` unlocks a lost machine.
    pub fn is_lost(&self, key: &KeyRecord) -> Result<bool, NodeError> {
        Ok(need::is_lost(&self.0.remains.state, key)?)
    }

    /// All keys, page by page: those of the newest state, then those that only other files have.
    pub fn pages(&self) -> impl Iterator<Item = Result<Vec<KeyRecord>, NodeError>> {
        self.0.pages()
    }

    /// All reveals, enrolments and endings of rights, page by page.
    pub fn changes(&self) -> impl Iterator<Item = Result<Vec<LostChange>, NodeError>> {
        self.0.changes()
    }

    /// What must reach the cluster before `keys`: their need for approval.
    pub fn needs_of(&self, keys: &[LostKey]) -> Result<Vec<LostChange>, NodeError> {
        Ok(self.0.needs_of(keys.iter().map(|lost| &lost.found.key))?)
    }

    /// Opens a key.
    pub fn open_key(&self, key: &KeyRecord) -> Result<OpenedKey, SealError> {
        self.0.keyrings.open_key(key).map(|(opened, _)| opened)
    }

    /// Opens a key to be restored to its cluster.
    ///
    /// # Errors
    /// [`ServerError::Seal`] if the key does not open, or is not what was escrowed; [`ServerError::Node`] if
    /// the storage fails.
    pub fn lost_key(&self, key: KeyRecord) -> Result<LostKey, ServerError> {
        let (opened, keyring) = self.0.keyrings.open_key(&key)?;
        keyring.check_kept(&key)?;
        let found = self.0.found(key).map_err(NodeError::from)?;
        Ok(LostKey { found, opened })
    }
}
