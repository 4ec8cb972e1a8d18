//! The members that this node has found at another address than the recorded one.
//!
//! The cluster needs a quorum to record an address, and may need the address to have a quorum. So each node keeps what it
//! has checked itself. Nothing is stored: a member announces its address until the cluster has recorded it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use strongroom_util::mutex::lock;
use strongroom_values::ids::NodeId;

/// One route at most for each member. Clones share them.
#[derive(Clone, Default)]
pub struct Routes(Arc<Mutex<BTreeMap<NodeId, Route>>>);

struct Route {
    /// The route ends when the cluster records another address than this one.
    recorded: String,
    found: String,
}

impl Routes {
    /// The address at which to call member `id`, for which the cluster has `recorded`.
    pub fn address(&self, id: NodeId, recorded: &str) -> String {
        let routes = lock(&self.0);
        let route = routes.get(&id).filter(|route| route.recorded == recorded);
        route.map_or(recorded, |route| &route.found).to_owned()
    }

    /// From now on member `id` is called at `found`.
    pub fn set(&self, id: NodeId, recorded: &str, found: &str) {
        lock(&self.0).insert(id, Route { recorded: recorded.to_owned(), found: found.to_owned() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_replaces_only_the_record_that_it_was_made_for() {
        let routes = Routes::default();
        routes.set(2, "old:1", "new:1");
        assert_eq!(routes.address(2, "old:1"), "new:1");
        assert_eq!(routes.address(2, "newer:1"), "newer:1");
        assert_eq!(routes.address(3, "old:1"), "old:1");
        routes.set(2, "old:1", "old:1");
        assert_eq!(routes.address(2, "old:1"), "old:1");
    }
}
