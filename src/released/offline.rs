//! The offline reader of 5651a1f, on top of [`OfflineDisk`].
#![allow(deprecated)]

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use strongroom_domain::cluster::ClusterRecord;
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::reports::lookup::{FoundKeys, Query};
use strongroom_domain::state::LogPosition;
use strongroom_domain::values::ids::KeyId;
use strongroom_node::raft::NodeError;
use strongroom_node::seal::{NodeKey, SealError};
use strongroom_node::server::ServerError;
use strongroom_node::server::offline::{LostKey, OfflineDisk, OpenedKey};
use strongroom_util::mutex::lock;

/// Keys in one page.
const PAGE: usize = 256;

#[deprecated(note = "use `OfflineDisk`")]
pub struct OfflineCopy {
    cluster: ClusterRecord,
    /// Never empty. A disk may hold several secrets under one id; each further one is in a further state.
    states: Vec<OfflineState>,
}

#[deprecated(note = "use `OfflineDisk`")]
#[derive(Clone)]
pub struct OfflineState {
    /// Behind a lock, because the released types could be shared between threads.
    disk: Arc<Mutex<OfflineDisk>>,
    keys: Arc<BTreeMap<KeyId, KeyRecord>>,
}

impl OfflineCopy {
    pub async fn open(data_dir: &Path, identity: &Path) -> Result<Self, ServerError> {
        let disk = OfflineDisk::open(data_dir, NodeKey::load(identity)?.into())?;
        let cluster = disk.cluster().ok_or(NodeError::NoCluster)?.clone();
        let mut states = vec![BTreeMap::new()];
        for page in disk.pages() {
            for key in page? {
                match states.iter_mut().find(|keys| !keys.contains_key(&key.id)) {
                    Some(keys) => drop(keys.insert(key.id, key)),
                    None => states.push(BTreeMap::from([(key.id, key)])),
                }
            }
        }
        let disk = Arc::new(Mutex::new(disk));
        let states = states.into_iter().map(|keys| OfflineState { disk: disk.clone(), keys: keys.into() });
        Ok(Self { cluster, states: states.collect() })
    }

    pub fn cluster(&self) -> &ClusterRecord {
        &self.cluster
    }

    pub fn key_version(&self) -> u32 {
        self.disk().key_version()
    }

    pub fn position(&self) -> LogPosition {
        self.disk().position()
    }

    pub fn find(&self, query: &Query) -> Result<FoundKeys, NodeError> {
        self.disk().find(query)
    }

    pub fn page(&self, after: Option<KeyId>) -> Result<Vec<KeyRecord>, NodeError> {
        self.states[0].page(after)
    }

    pub fn open_key(&self, key: &KeyRecord) -> Result<OpenedKey, SealError> {
        self.disk().open_key(key)
    }

    pub fn states(&self) -> Result<impl Iterator<Item = Result<OfflineState, ServerError>>, ServerError> {
        Ok(self.states.iter().cloned().map(Ok))
    }

    pub async fn close(self) -> Result<(), ServerError> {
        Ok(())
    }

    fn disk(&self) -> MutexGuard<'_, OfflineDisk> {
        lock(&self.states[0].disk)
    }
}

impl OfflineState {
    pub fn mark(&self) -> [u8; 32] {
        lock(&self.disk).mark()
    }

    pub fn page(&self, after: Option<KeyId>) -> Result<Vec<KeyRecord>, NodeError> {
        let keys = self.keys.range((after.map_or(Unbounded, Excluded), Unbounded));
        Ok(keys.map(|(_, key)| key.clone()).take(PAGE).collect())
    }

    pub fn lost_key(&self, key: KeyRecord) -> Result<LostKey, ServerError> {
        lock(&self.disk).lost_key(key)
    }
}
