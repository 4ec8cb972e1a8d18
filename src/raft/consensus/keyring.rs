//! Opens the keyring with this node's key, and seals new generations of it to the members.

use std::sync::{Arc, Mutex, PoisonError};

use crate::domain::ids::NodeId;
use crate::domain::lookup;
use crate::domain::records::{KeyringRecord, NodeRecord};
use crate::seal::{Keyring, NodeKey, SealError};
use crate::store::view::View;

use super::Consensus;
use crate::raft::error::NodeError;

/// What happens to the data keys when the keyring is sealed again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::raft) enum DataKeys {
    /// All stay.
    Kept,
    /// All but the current one are dropped.
    OnlyCurrent,
    /// A new one is added and becomes the current one.
    Rotated,
}

impl Consensus {
    /// Opens this replica's keyring with this node's private key.
    ///
    /// # Errors
    /// - [`NodeError::NoCluster`] if there is no keyring yet.
    /// - [`NodeError::Excluded`] if it is not sealed to this node, or no longer.
    ///   The caller can ask another node.
    /// - [`NodeError::Keyring`] if it cannot be used.
    pub fn keyring(&self) -> Result<Arc<Keyring>, NodeError> {
        self.keyring_in(&self.view()?)
    }

    /// Opens the keyring in `view`. It fits the escrowed keys read through the same view; a later keyring
    /// may have dropped their data key.
    ///
    /// # Errors
    /// As [`Consensus::keyring`].
    pub fn keyring_in(&self, view: &View) -> Result<Arc<Keyring>, NodeError> {
        let record = lookup::keyring(view)?.ok_or(NodeError::NoCluster)?;
        self.core.keyring.open(&record).map_err(|error| match error {
            SealError::NotARecipient => NodeError::Excluded(
                "the keyring is not sealed to it: it was removed, or has lost its identity".into(),
            ),
            error => error.into(),
        })
    }

    /// The keyring cache of this node.
    pub(crate) fn keyring_cache(&self) -> &KeyringCache {
        &self.core.keyring
    }

    /// The public key that the keyring is sealed to for this node.
    pub fn recipient(&self) -> String {
        self.core.keyring.recipient()
    }

    /// Whether the replica already has a keyring of this generation or a later
    /// one: another command was faster.
    pub(in crate::raft) fn keyring_has_moved(&self, generation: u64) -> Result<bool, NodeError> {
        Ok(lookup::keyring(&self.view()?)?.is_some_and(|stored| stored.generation >= generation))
    }

    /// Seals the next generation of the keyring to every registered member and to `joins`, but not to
    /// `leaves`, nor to any node that was removed before.
    pub(in crate::raft) fn resealed(
        &self,
        joins: Option<&NodeRecord>,
        leaves: Option<NodeId>,
        data_keys: DataKeys,
    ) -> Result<KeyringRecord, NodeError> {
        // The view is dropped before the slow work: an open view holds back the store.
        let (cluster, current, nodes, departed) = {
            let view = self.view()?;
            let keyring = lookup::keyring(&view)?;
            (lookup::cluster(&view)?, keyring, lookup::nodes(&view)?, lookup::departed(&view)?)
        };
        let (cluster, current) = cluster.zip(current).ok_or(NodeError::NoCluster)?;
        let opened = self.core.keyring.open(&current)?;
        let is_removed = |id: NodeId| leaves == Some(id) || departed.iter().any(|departed| departed.id == id);
        // If a node joins again with a new key, the old key is left out.
        let remaining =
            nodes.iter().filter(|node| !is_removed(node.id) && joins.is_none_or(|joins| joins.id != node.id));
        let mut recipients: Vec<String> = remaining.map(|node| node.recipient.clone()).collect();
        recipients.extend(joins.map(|node| node.recipient.clone()));
        recipients.push(cluster.offline_recipient);
        let keyring = match data_keys {
            DataKeys::Kept => opened,
            DataKeys::OnlyCurrent => Arc::new(opened.without_old_data_keys()),
            DataKeys::Rotated => Arc::new(opened.rotated()?),
        };
        Ok(KeyringRecord {
            generation: current.generation + 1,
            current_key_version: keyring.current_version(),
            age_file: keyring.seal_to(&recipients)?,
        })
    }
}

/// Opens keyrings with this node's private key, and caches the last one.
pub struct KeyringCache {
    key: NodeKey,
    opened: Mutex<Option<(u64, Arc<Keyring>)>>,
}

impl KeyringCache {
    /// An empty cache that opens with `key`.
    pub fn new(key: NodeKey) -> Self {
        Self { key, opened: Mutex::default() }
    }

    /// The public half of this node's key.
    pub fn recipient(&self) -> String {
        self.key.recipient()
    }

    /// Empties the cache, for example because its keyring came from a wrong state.
    pub fn forget(&self) {
        *self.opened.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Opens a keyring of another history, without the cache: generations of two
    /// histories have the same numbers.
    ///
    /// # Errors
    /// As [`KeyringCache::open`].
    pub fn open_another(&self, record: &KeyringRecord) -> Result<Keyring, SealError> {
        Keyring::open(&record.age_file, &self.key)
    }

    /// Opens the keyring in `record`.
    ///
    /// # Errors
    /// [`SealError`] if it is not sealed to this node, or is not a keyring.
    pub fn open(&self, record: &KeyringRecord) -> Result<Arc<Keyring>, SealError> {
        let mut opened = self.opened.lock().unwrap_or_else(PoisonError::into_inner);
        match &*opened {
            Some((generation, keyring)) if *generation == record.generation => Ok(keyring.clone()),
            _ => {
                let keyring = Arc::new(Keyring::open(&record.age_file, &self.key)?);
                *opened = Some((record.generation, keyring.clone()));
                Ok(keyring)
            }
        }
    }
}
