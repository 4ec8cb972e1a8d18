//! Metrics of a node.

use strongroom_values::ids::NodeId;

use crate::common::{TestCluster, try_page};

/// The value of a metric; `name` includes its labels.
pub async fn metric(test: &TestCluster, node: NodeId, name: &str) -> f64 {
    try_metric(test, node, name).await.unwrap_or_else(|| panic!("{name} of node {node}"))
}

/// As [`metric`]; `None` if the node does not answer or has no such metric yet.
pub async fn try_metric(test: &TestCluster, node: NodeId, name: &str) -> Option<f64> {
    let (_, page) = try_page(&test.admin(node), "/metrics", "*/*").await?;
    let line = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line?.parse().ok()
}
