//! The rows about keys in damaged snapshots and databases. No checksum vouches for them, and a database also holds
//! outdated versions of its rows. But a key that is damaged does not open.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_domain::cluster::ClusterRecord;
use strongroom_domain::computers::Computer;
use strongroom_domain::keys::sources::{KeySources, SecretRecord};
use strongroom_domain::keys::{KeyRecord, KeyringRecord};
use strongroom_domain::state::Table;
use strongroom_upgrade::decode_row;
use strongroom_values::ids::KeyId;
use strongroom_values::sealed::Fingerprint;

use crate::disk::entries::{decoded, keys_in};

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
        let keys = keys_in(key, value);
        if keys.is_empty() {
            return self.add_other(key, value);
        }
        keys.into_iter().for_each(|key| self.add_key(key));
        // A row that is damaged behind its keys may have a wrong length, so the search must go on inside it.
        key[0] != Table::Computer as u8 || decode_row::<Computer>(value).is_ok()
    }

    pub(super) fn add_key(&mut self, key: KeyRecord) {
        add_once(self.keys.entry(key.id).or_default(), key);
    }

    /// As [`Fragments::add`], for the rows that hold no keys.
    pub(super) fn add_other(&mut self, key: &[u8], value: &[u8]) -> bool {
        if let Some(keyring) = decoded(key, value) {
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
