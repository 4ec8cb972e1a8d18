//! Single rows out of damaged snapshots and databases.
//!
//! The files are searched for bytes that decode as a row, or as a [block](crate::block) of rows. No checksum
//! vouches for them, and a database also holds outdated versions of its rows. But a key that is damaged does not open.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use bytes::Buf as _;
use strongroom_domain::cluster::{ClusterRecord, KeyringRecord};
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::keys::sources::{KeySources, SecretRecord};
use strongroom_domain::state::{Row, Table};
use strongroom_values::ids::KeyId;
use strongroom_values::sealed::Fingerprint;

use super::sectors::search;
use crate::block::Block;
use crate::format;

/// Most bytes that a block is expected to unpack to.
const BLOCK_MAX_BYTES: usize = 2 * 1024 * 1024;
/// Longest key of the rows that are looked for: the table and a fingerprint.
const KEY_MAX_BYTES: usize = 33;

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
    /// Adds the rows in a snapshot.
    pub(super) fn search_snapshot(&mut self, path: &Path) -> io::Result<()> {
        search(path, |mut bytes| {
            let (key, value) = (bytes.try_get_u32_le().ok()? as usize, bytes.try_get_u32_le().ok()? as usize);
            let (key, rest) = bytes.split_at_checked(key).filter(|_| key <= KEY_MAX_BYTES)?;
            self.add(key, rest.get(..value)?).then_some(8 + key.len() + value)
        })
    }

    /// Adds the rows in a file of sled, which writes each value behind its length.
    pub(super) fn search_database(&mut self, path: &Path) -> io::Result<()> {
        search(path, |bytes| {
            let (length, rest) = sled_length(bytes)?;
            let packed = rest.get(..length)?;
            let size = u32::from_le_bytes(*packed.first_chunk()?) as usize;
            if size == 0 || size > BLOCK_MAX_BYTES || length > 2 * size {
                return None;
            }
            let block = Block::unpack(packed).ok()?;
            let mut rows = block.iter().map_while(Result::ok).peekable();
            rows.peek()?;
            for (key, value) in rows {
                self.add(key, value);
            }
            Some(bytes.len() - rest.len() + length)
        })
    }

    /// Returns whether this is one of the rows that are looked for.
    fn add(&mut self, key: &[u8], value: &[u8]) -> bool {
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

/// The row, if it is one of this table. The key of a [`KeyRecord`] may be damaged: its sealing vouches for its id.
fn decoded<R: Row>(key: &[u8], value: &[u8]) -> Option<R> {
    let (_, key) = key.split_first().filter(|(table, _)| **table == R::TABLE as u8)?;
    format::decode::<R>(value).ok().filter(|row| R::TABLE == Table::Key || row.key() == key)
}

fn add_once<T: PartialEq>(all: &mut Vec<T>, one: T) {
    if !all.contains(&one) {
        all.push(one);
    }
}

/// A length below 16 MiB as sled 0.34 writes it, and the bytes behind it.
fn sled_length(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let number = |bytes: [u8; 3]| bytes.iter().fold(0, |number, byte| number << 8 | usize::from(*byte));
    match bytes {
        [first @ 0..=240, rest @ ..] => Some((usize::from(*first), rest)),
        [first @ 241..=248, low, rest @ ..] => Some((240 + number([0, first - 241, *low]), rest)),
        [249, high, low, rest @ ..] => Some((2288 + number([0, *high, *low]), rest)),
        [250, low, middle, high, rest @ ..] => Some((number([*high, *middle, *low]), rest)),
        _ => None,
    }
}
