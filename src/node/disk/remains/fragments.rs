//! The rows about keys in damaged snapshots and databases. No checksum vouches for them, and a database also holds
//! outdated versions of its rows. But a key that is damaged does not open.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_domain::cluster::ClusterRecord;
use strongroom_domain::keys::sources::{KeySources, SecretRecord};
use strongroom_domain::keys::{KeyRecord, KeyringRecord};
use strongroom_values::ids::KeyId;
use strongroom_values::sealed::Fingerprint;

use crate::disk::entries::decoded;

/// The rows about keys that were found. They are in memory.
#[derive(Debug, Default)]
pub struct Fragments {
    /// Every version of each key.
    pub keys: BTreeMap<KeyId, Vec<KeyRecord>>,
    /// Every keyring.
    pub keyrings: Vec<KeyringRecord>,
    /// The cluster.
    pub cluster: Option<ClusterRecord>,
    /// For each id, the last entry that moved or purged its key.
    pub refiled_at: BTreeMap<KeyId, u64>,
    /// Ids that a secret has lost at some time.
    pub former: BTreeSet<(KeyId, Fingerprint)>,
    /// Those of them whose secret was purged.
    pub purged: BTreeSet<(KeyId, Fingerprint)>,
}

impl Fragments {
    /// Returns whether this is one of the rows that are looked for.
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) -> bool {
        if let Some(record) = decoded::<KeyRecord>(key, value) {
            add_once(self.keys.entry(record.id).or_default(), record);
        } else if let Some(keyring) = decoded(key, value) {
            add_once(&mut self.keyrings, keyring);
        } else if let Some(cluster) = decoded(key, value) {
            self.cluster = Some(cluster);
        } else if let Some(KeySources { key_id, refiled_at, .. }) = decoded(key, value) {
            if refiled_at > self.refiled_at.get(&key_id).copied().unwrap_or(0) {
                self.refiled_at.insert(key_id, refiled_at);
            }
        } else if let Some(secret) = decoded::<SecretRecord>(key, value) {
            let former = secret.former_ids.iter().map(|id| (*id, secret.fingerprint));
            self.purged.extend(former.clone().filter(|_| secret.is_purged()));
            self.former.extend(former);
        } else {
            return false;
        }
        true
    }
}

fn add_once<T: PartialEq>(all: &mut Vec<T>, one: T) {
    if !all.contains(&one) {
        all.push(one);
    }
}
