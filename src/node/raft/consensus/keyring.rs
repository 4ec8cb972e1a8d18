//! Opens the keyring with this node's key, and seals new generations of it to the members.

use std::sync::{Arc, Mutex, PoisonError};

use strongroom_domain::cluster::recipients::{OfflineRecipients, RecipientChange};
use strongroom_domain::cluster::{self, NodeRecord};
use strongroom_domain::keys::KeyringRecord;
use strongroom_store::view::View;
use strongroom_values::ids::{ClusterName, NodeId};

use super::Consensus;
use crate::raft::error::NodeError;
use crate::raft::on_own_thread;
use crate::seal::{Keyring, NodeKey, SealError};

/// The reason to seal the keyring again. If it loses a recipient, it gets a new data key and a new CA.
#[derive(Debug, Clone)]
pub(in crate::raft) enum KeyringChange {
    /// A node is admitted.
    Joins(NodeRecord),
    /// A node is removed.
    Leaves(NodeId),
    /// The offline recipients change.
    Offline(RecipientChange),
    /// A new data key is added and becomes the current one.
    Rotate(AuthorityChange),
    /// All data keys but the current one are dropped.
    DropOldDataKeys,
    /// This cluster gets its first CA.
    Adopt(ClusterName),
    /// The offline recipients that have no root get one. Every other change tries that too.
    AddRoots,
    /// The CA with this descent takes the place of the inherited one.
    Inherit(Vec<u8>),
}

/// What a rotation of the data key does to the cluster's own CA.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuthorityChange {
    /// Nothing.
    None,
    /// It is replaced.
    Authority,
    /// It is replaced, and so are its roots.
    Roots,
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
        let record = cluster::keyring(view)?.ok_or(NodeError::NoCluster)?;
        self.core.keyring.open(&record).map_err(|error| match error {
            SealError::NotARecipient => NodeError::Excluded(
                "its private key cannot decrypt the cluster's encryption keys, because the node was \
                 removed or its key was replaced. Use another node, and check `strongroom member list`"
                    .into(),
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
        Ok(cluster::keyring(&self.view()?)?.is_some_and(|stored| stored.generation >= generation))
    }

    /// Seals the next generation of the keyring to the members and the offline recipients, as they will be after
    /// `change`. It runs on a thread for blocking work, because of plugins.
    pub(in crate::raft) async fn resealed(&self, change: KeyringChange) -> Result<KeyringRecord, NodeError> {
        let consensus = self.clone();
        on_own_thread(move || consensus.seal_next(&change)).await
    }

    fn seal_next(&self, change: &KeyringChange) -> Result<KeyringRecord, NodeError> {
        // One view, so that the recipients are those of this generation. It is dropped before the slow work: an open
        // view holds back the store.
        let (current, mut nodes, departed, mut offline) = {
            let view = self.view()?;
            let keyring = cluster::keyring(&view)?.ok_or(NodeError::NoCluster)?;
            (keyring, cluster::nodes(&view)?, cluster::departed(&view)?, OfflineRecipients::in_use(&view)?)
        };
        let opened = self.core.keyring.open(&current)?;
        nodes.retain(|node| departed.iter().all(|departed| departed.id != node.id));
        // If all members had only stand-ins, none could open the next keyring.
        let key = self.core.keyring.key();
        for own in nodes.iter_mut().filter(|node| node.id == self.options().id && key.is_replacement()) {
            own.recipient = key.recipient();
        }
        let mut replaces_last = false;
        let keyring = match change {
            KeyringChange::Joins(joins) => {
                // If a node joins again with a new key, the old key is left out.
                nodes.retain(|node| node.id != joins.id);
                nodes.push(joins.clone());
                opened
            }
            KeyringChange::Leaves(leaves) => {
                nodes.retain(|node| node.id != *leaves);
                Arc::new(opened.rotated()?)
            }
            KeyringChange::Offline(RecipientChange::Add(added)) => {
                // The only recipient cannot be removed first, so its broken plugin must not keep another one out.
                replaces_last = offline.len() == 1;
                if replaces_last {
                    opened.seal_to(std::slice::from_ref(added))?;
                }
                offline.push(added.clone());
                opened
            }
            KeyringChange::Offline(RecipientChange::Remove(removed)) => {
                offline.retain(|recipient| !removed.contains(recipient));
                Arc::new(opened.rotated()?)
            }
            KeyringChange::Adopt(cluster) => Arc::new(opened.with_authority(cluster)?),
            KeyringChange::Rotate(AuthorityChange::None) => Arc::new(opened.with_new_data_key()?),
            KeyringChange::Rotate(AuthorityChange::Authority) => Arc::new(opened.rotated()?),
            KeyringChange::Rotate(AuthorityChange::Roots) => Arc::new(opened.rotated()?.without_roots()),
            KeyringChange::AddRoots => opened,
            KeyringChange::Inherit(descent) => Arc::new(opened.inheriting(descent)?),
            KeyringChange::DropOldDataKeys => Arc::new(opened.without_old_data_keys()),
        };
        // In the same entry as a new recipient, so that every backup that it opens has its root.
        let (keyring, failures) = keyring.with_roots(&offline)?;
        if let (KeyringChange::AddRoots, Some(failure)) = (change, failures.into_iter().next()) {
            return Err(failure.into());
        }
        let recipients: Vec<String> = nodes.into_iter().map(|node| node.recipient).chain(offline).collect();
        Ok(KeyringRecord {
            generation: current.generation + 1,
            current_key_version: keyring.current_version(),
            age_file: if replaces_last {
                keyring.seal_despite_plugins(&recipients)?.0
            } else {
                keyring.seal_to(&recipients)?
            },
        })
    }
}

/// Opens keyrings with this node's private key, and caches the last one.
pub struct KeyringCache {
    key: NodeKey,
    opened: Mutex<Option<(KeyringRecord, Arc<Keyring>)>>,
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

    /// This node's key.
    pub(crate) fn key(&self) -> &NodeKey {
        &self.key
    }

    /// Opens a keyring of another history, and leaves the cache as it is.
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
            // The generation would not do: the leader also opens keyrings that may never be committed.
            Some((cached, keyring)) if cached == record => Ok(keyring.clone()),
            _ => {
                let keyring = Arc::new(Keyring::open(&record.age_file, &self.key)?);
                *opened = Some((record.clone(), keyring.clone()));
                Ok(keyring)
            }
        }
    }
}
