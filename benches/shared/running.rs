//! A cluster of three real processes to measure.

use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use strongroom_local_cluster::LocalCluster;
use tempfile::TempDir;

use crate::common::{self, TestCluster};

/// A cluster of `program` in `dir`, with additional lines in the configuration of its nodes.
pub async fn form(program: PathBuf, dir: TempDir, config: &str) -> TestCluster {
    let mut cluster =
        LocalCluster::open_or_create(dir.path(), &common::plan(config), program).expect("a layout");
    cluster.form().await.expect("a cluster forms");
    TestCluster { cluster, dir }
}

/// Milliseconds since 1970.
pub fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis();
    u64::try_from(now).expect("before the end of time")
}
