//! Tracks when each other member was last heard from.
//!
//! A member is heard from when it calls this node or answers it. Either proves that it runs and is reachable
//! in at least one direction. The leader sends heartbeats all the time. The other members are heard from when
//! they forward a command, at elections, and when a status is requested.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use strongroom_util::mutex::lock;
use strongroom_values::ids::NodeId;

/// Maximum number of nodes. Further ones are ignored. No cluster ever has nearly as many members.
const CONTACTS_MAX: usize = 256;

/// Time of the last contact with each node. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Contacts(Arc<Mutex<BTreeMap<NodeId, Instant>>>);

impl Contacts {
    /// Records a contact with node `id`.
    pub fn heard(&self, id: NodeId) {
        let mut last = lock(&self.0);
        if last.len() < CONTACTS_MAX || last.contains_key(&id) {
            last.insert(id, Instant::now());
        }
    }

    /// Time since the last contact with node `id`; `None` if there was none since this process started.
    pub fn age(&self, id: NodeId) -> Option<Duration> {
        lock(&self.0).get(&id).map(Instant::elapsed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_contact_counts_and_the_number_of_nodes_is_bounded() {
        let contacts = Contacts::default();
        assert_eq!(contacts.age(2), None);
        contacts.heard(2);
        let first = contacts.0.lock().unwrap()[&2];
        assert!(contacts.age(2).is_some_and(|age| age <= first.elapsed()));
        (1_000..2_000).for_each(|id| contacts.heard(id));
        assert!(contacts.0.lock().unwrap().len() <= CONTACTS_MAX);
        contacts.heard(2);
        assert!(contacts.0.lock().unwrap()[&2] >= first, "nodes already recorded are still updated");
        assert_eq!(contacts.age(1_999), None);
    }
}
