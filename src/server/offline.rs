//! The disk of one node, opened without a running node: with the organisation's offline identity, or any
//! other identity that the keyring is sealed to.
//!
//! This is the last resort when no node is left. There is no authorisation and no audit; keeping the offline
//! identity locked away takes their place.

use std::path::Path;

use super::ServerError;
use crate::domain::apply::salvaged;
use crate::domain::command::SalvagedKey;
use crate::domain::features::FeatureLevel;
use crate::domain::ids::KeyId;
use crate::domain::lookup::{self, FoundKeys, LookupError, Query};
use crate::domain::records::{ClusterRecord, KeyRecord, KeyringRecord, LogPosition};
use crate::raft::storage::{Storage, StorageOptions};
use crate::raft::{NodeError, StopReason};
use crate::seal::{Keyring, OfflineIdentity, Part, SealError, context_of};
use crate::secret::Secret;
use crate::store::StoreError;
use crate::store::directory::{DataDir, holds_data};
use crate::store::replaced::Replaced;
use crate::store::view::{Transaction, View};

/// Keys in one page.
const PAGE: usize = 256;

/// The state on a disk, and its keyring.
pub struct OfflineCopy {
    storage: Storage,
    keyring: Keyring,
    cluster: ClusterRecord,
    identity: OfflineIdentity,
    /// Locked for as long as the storage is open.
    directory: DataDir,
}

/// A key, opened to be restored to its cluster.
pub struct LostKey {
    /// The key and its history, as stored on the disk.
    pub found: SalvagedKey,
    /// Its plaintext.
    pub opened: OpenedKey,
}

/// One of the states on a disk. Drop it before the copy is closed.
pub struct OfflineState {
    rows: Transaction,
    keyring: Keyring,
}

/// The plaintext of a key.
pub struct OpenedKey {
    /// The secret.
    pub secret: Secret,
    /// The key package, if there is one.
    pub package: Option<Secret>,
}

impl OfflineCopy {
    /// Opens the data directory of a stopped node, or a copy of one. Like a start of the node, this applies
    /// all entries known to be committed. It changes no entry, vote or member.
    ///
    /// # Errors
    /// [`ServerError::Seal`] if the identity does not open the keyring;
    /// [`ServerError::Store`] if the directory holds no storage, or one that is in use or cannot be opened;
    /// [`ServerError::Node`] if it belongs to no cluster, or to one whose commands this release cannot apply.
    pub async fn open(data_dir: &Path, key: OfflineIdentity) -> Result<Self, ServerError> {
        // A wrong path must not become an empty data directory.
        if !holds_data(data_dir) {
            let reason = "holds no data of a node".to_owned();
            return Err(StoreError::Directory { path: data_dir.to_owned(), reason }.into());
        }
        let directory = DataDir::open_or_create(data_dir)?;
        let storage = Storage::open(&directory, StorageOptions::default()).await?;
        match Self::read(&directory, &storage, &key).await {
            Ok((cluster, keyring)) => Ok(Self { storage, keyring, cluster, identity: key, directory }),
            Err(error) => {
                storage.close().await?;
                Err(error)
            }
        }
    }

    async fn read(
        directory: &DataDir,
        storage: &Storage,
        key: &OfflineIdentity,
    ) -> Result<(ClusterRecord, Keyring), ServerError> {
        storage.replay_committed().await?;
        let mut found = Self::records_in(&storage.machine.view()?)?;
        // The current state may be empty while an earlier one, set aside, still has keys.
        for replaced in Replaced::all(directory)? {
            if found.is_none() {
                found = Self::records_in(&replaced.view()?)?;
            }
        }
        let (cluster, record) = found.ok_or(NodeError::NoCluster)?;
        Ok((cluster, Keyring::open(&record.age_file, key)?))
    }

    fn records_in(view: &View) -> Result<Option<(ClusterRecord, KeyringRecord)>, NodeError> {
        let level = lookup::feature_level(view)?;
        if level > FeatureLevel::SUPPORTED {
            return Err(StopReason::FeatureLevel { level, supported: FeatureLevel::SUPPORTED }.into());
        }
        Ok(lookup::cluster(view)?.zip(lookup::keyring(view)?))
    }

    /// The current state.
    fn current(&self) -> Result<View, NodeError> {
        let view = self.storage.machine.view()?;
        if lookup::cluster(&view)?.is_none() { Err(NodeError::NoCluster) } else { Ok(view) }
    }

    /// The cluster that the keys belong to.
    pub fn cluster(&self) -> &ClusterRecord {
        &self.cluster
    }

    /// The version of the current data key.
    pub fn key_version(&self) -> u32 {
        self.keyring.current_version()
    }

    /// The last applied entry. Later ones are not on this disk.
    pub fn position(&self) -> LogPosition {
        self.storage.machine.applied().position.unwrap_or_default()
    }

    /// Looks keys up.
    ///
    /// # Errors
    /// [`NodeError::Invalid`] if the query is not well formed, [`NodeError::State`] if the storage fails.
    pub fn find(&self, query: &Query) -> Result<FoundKeys, NodeError> {
        lookup::find(&self.current()?, query).map_err(|error| match error {
            LookupError::Invalid(invalid) => NodeError::Invalid(invalid),
            LookupError::State(error) => NodeError::State(error),
        })
    }

    /// The next keys after `after`, in the order of ids; empty at the end.
    pub fn page(&self, after: Option<KeyId>) -> Result<Vec<KeyRecord>, NodeError> {
        Ok(lookup::keys_after(&self.current()?, after, PAGE)?)
    }

    /// Opens a key.
    pub fn open_key(&self, key: &KeyRecord) -> Result<OpenedKey, SealError> {
        open_key(&self.keyring, key)
    }

    /// Every state on the disk that has keys, opened one by one: the current one, and earlier ones that have
    /// [more keys](crate::store::replaced). The current state includes every entry of the log: the last ones
    /// may be committed and acknowledged without the node knowing.
    ///
    /// # Errors
    /// [`ServerError::Store`] if the disk cannot be read; for each state also [`ServerError::Seal`] if its
    /// keyring does not open.
    pub fn states(&self) -> Result<impl Iterator<Item = Result<OfflineState, ServerError>>, ServerError> {
        let current = std::iter::once_with(|| self.storage.machine.preview(&self.storage.log));
        let replaced = Replaced::all(&self.directory)?.into_iter();
        let states = current.chain(replaced.map(|replaced| replaced.view().map(Transaction::over)));
        Ok(states.filter_map(|rows| OfflineState::open(rows, &self.identity).transpose()))
    }

    /// Closes the storage in order.
    pub async fn close(self) -> Result<(), ServerError> {
        Ok(self.storage.close().await?)
    }
}

impl OfflineState {
    /// `None` for a state without a keyring, which has no keys.
    fn open(
        rows: Result<Transaction, StoreError>,
        identity: &OfflineIdentity,
    ) -> Result<Option<Self>, ServerError> {
        let rows = rows?;
        let Some(record) = lookup::keyring(&rows).map_err(NodeError::from)? else { return Ok(None) };
        Ok(Some(Self { keyring: Keyring::open(&record.age_file, identity)?, rows }))
    }

    /// Identifies the cluster that the keys belong to: see [`Keyring::mark`].
    pub fn mark(&self) -> [u8; 32] {
        self.keyring.mark()
    }

    /// As [`OfflineCopy::page`].
    pub fn page(&self, after: Option<KeyId>) -> Result<Vec<KeyRecord>, NodeError> {
        Ok(lookup::keys_after(&self.rows, after, PAGE)?)
    }

    /// Opens a key to be restored to its cluster.
    ///
    /// # Errors
    /// [`ServerError::Seal`] if the key does not open, or is not what was escrowed; [`ServerError::Node`] if
    /// the storage fails.
    pub fn lost_key(&self, key: KeyRecord) -> Result<LostKey, ServerError> {
        self.keyring.check_kept(&key)?;
        let opened = open_key(&self.keyring, &key)?;
        Ok(LostKey { found: salvaged(&self.rows, key).map_err(NodeError::from)?, opened })
    }
}

/// Opens `key` and its package.
pub fn open_key(keyring: &Keyring, key: &KeyRecord) -> Result<OpenedKey, SealError> {
    let secret = keyring.open_sealed(&context_of(key, Part::Secret), &key.sealed)?;
    let package = key.sealed_package.as_ref();
    let package = package.map(|sealed| keyring.open_sealed(&context_of(key, Part::Package), sealed));
    Ok(OpenedKey { secret, package: package.transpose()? })
}
