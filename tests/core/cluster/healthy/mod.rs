//! Tests that inject no fault. They share a cluster, so each uses keys of its own and leaves the policy as it is.

mod roles;
mod services;
mod writes;

use std::sync::{Arc, LazyLock, Weak};

use tokio::runtime::Runtime;
use tokio::sync::Mutex;

use crate::common::{TestCluster, three_nodes};

/// The cluster of the tests that are running. The last of them stops it, because a static value is never dropped.
async fn shared_cluster() -> Arc<TestCluster> {
    static RUNNING: Mutex<Weak<TestCluster>> = Mutex::const_new(Weak::new());
    // A node ends with the thread that started it, so that thread must outlive the first test.
    static OWNER: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().expect("a runtime"));

    let mut running = RUNNING.lock().await;
    if let Some(test) = running.upgrade() {
        return test;
    }
    let test = Arc::new(OWNER.spawn(three_nodes()).await.expect("a cluster forms"));
    *running = Arc::downgrade(&test);
    test
}
