//! Why a node refuses to start, or cannot go on.

use strongroom_domain::state::features::FeatureLevel;

use strongroom_replication::storage::HeldLog;

/// Why a node refuses to start, or cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum StopReason {
    /// The cluster has a feature level that this node does not support, or is configured not to support.
    #[error("{}", feature_level_text(*level, *supported))]
    FeatureLevel {
        /// The cluster's level, according to this node's replica.
        level: FeatureLevel,
        /// The highest level that this node supports.
        supported: FeatureLevel,
    },
    /// The cluster went on without entries that this node knows to be committed.
    #[error(
        "this node has stopped because it has changes that the rest of the cluster has lost. Start it \
         again, and do not wipe its disk: it will set its own data aside, rejoin the cluster, and return \
         the lost keys"
    )]
    Forked,
    /// This node has been quarantined so long that its log has outgrown its limit.
    #[error(
        "this node is quarantined and could not be repaired before its backlog of changes grew to {} MiB \
         (the limit is {} MiB): {}. Start the other voting nodes, then raise raft.snapshot_log_bytes in \
         this node's node.toml and start it again. Or replace it with `strongroom member invite --replace \
         ID` or `strongroom member replace` (see \"Replace a node\" in the manual)",
        .0.bytes >> 20, .0.max_bytes >> 20, .0.quarantine
    )]
    Unrepaired(HeldLog),
}

fn feature_level_text(level: FeatureLevel, supported: FeatureLevel) -> String {
    let release = FeatureLevel::SUPPORTED;
    if level > release {
        return format!(
            "this release ({}) is too old for this node's data: it supports feature levels up to {release}, \
             and the cluster is at level {level}. Install a release that supports level {level}, such as \
             the one on the other nodes",
            env!("CARGO_PKG_VERSION")
        );
    }
    if supported < FeatureLevel::FIRST {
        return format!(
            "the setting upgrade.hold_feature_level keeps this node at feature level {supported}, but this \
             release needs at least level {}. Remove the setting",
            FeatureLevel::FIRST
        );
    }
    format!(
        "the setting upgrade.hold_feature_level keeps this node at feature level {supported}, but the \
         cluster is already at level {level} and cannot go back. Remove the setting (this release supports \
         up to level {release})"
    )
}
