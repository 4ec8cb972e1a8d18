//! The options of a node's consensus core.

use std::ops::Deref;

use strongroom_domain::state::features::FeatureLevel;
use strongroom_replication::ReplicaOptions;

use crate::metrics::Metrics;

/// The options of a node. They dereference to its identity, addresses and timing.
#[derive(Debug, Clone)]
pub struct NodeOptions {
    /// Those of its replica.
    pub replica: ReplicaOptions,
    /// Highest feature level that this node reports as supported: that of its release, or a
    /// lower one from the configuration.
    pub feature_level: FeatureLevel,
    /// The metrics that this node updates.
    pub metrics: Metrics,
}

impl Deref for NodeOptions {
    type Target = ReplicaOptions;

    fn deref(&self) -> &ReplicaOptions {
        &self.replica
    }
}
