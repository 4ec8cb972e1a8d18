//! Reads the disk of a stopped node, and tries to decrypt the secrets on it.

use std::fs;
use std::path::PathBuf;

use strongroom_domain::computers::Computer;
use strongroom_domain::computers::keys::stored::KeyApart;
use strongroom_domain::keys::{KeyRecord, KeyringRecord};
use strongroom_domain::state::{Row, decode_row};
use strongroom_node::seal::{Keyring, NodeKey, Part, SealContext, SealError};
use strongroom_values::ids::{KeyId, NodeId};
use strongroom_values::sealed::Sealed;
use strongroom_values::secret::Secret;

use crate::common::*;

pub fn data(test: &TestCluster, node: NodeId) -> PathBuf {
    test.cluster.layout().node(node).expect("a node").data_path()
}

/// Every row of a type in the database of a cleanly stopped node.
fn rows<R: Row>(test: &TestCluster, node: NodeId) -> Vec<R> {
    let base = data(test, node).join("base");
    let current = fs::read_to_string(base.join("current")).expect("a base is in use");
    let rows = StoppedDatabase::open(&base.join(current.trim())).rows();
    let rows = rows.into_iter().filter(|(key, _)| key[0] == R::TABLE as u8);
    rows.map(|(_, value)| decode_row(&value).expect("a row")).collect()
}

/// What a stopped node holds, and what it can open with.
pub struct Stored {
    pub keys: Vec<KeyRecord>,
    pub record: KeyringRecord,
    pub keyring: Keyring,
}

pub fn stored(test: &TestCluster, node: NodeId) -> Stored {
    let [record]: [KeyringRecord; 1] = rows(test, node).try_into().expect("one keyring");
    let key = NodeKey::load(&data(test, node).join("identity.key")).expect("its private identity");
    let keyring = Keyring::open(&record.age_file, &key).expect("its own keyring");
    let in_rows = rows(test, node).into_iter().flat_map(|computer: Computer| computer.keys);
    let apart = rows(test, node).into_iter().map(|apart: KeyApart| apart.stored);
    let mut keys = Vec::from_iter(in_rows.chain(apart).map(|stored| stored.key));
    keys.sort_by_key(|key| key.id);
    Stored { keys, record, keyring }
}

impl Stored {
    pub fn key(&self, id: KeyId) -> &KeyRecord {
        self.keys.iter().find(|key| key.id == id).expect("a key that was acknowledged")
    }
}

/// Opens the secret of `key` with `keyring`.
pub fn open(keyring: &Keyring, key: &KeyRecord, sealed: &Sealed, part: Part) -> Result<Secret, SealError> {
    let KeyRecord { machine, volume, id, kind, .. } = key;
    keyring.open_sealed(&SealContext { machine, volume, key_id: *id, kind: *kind, part }, sealed)
}
