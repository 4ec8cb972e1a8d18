//! Why a node refuses to start, or cannot go on.

use strongroom_domain::state::features::FeatureLevel;

use super::storage::HeldLog;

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
        "the cluster went on without entries that this node had: at its next start it sets its own data aside, follows \
         the cluster, and gives back the lost keys; do not wipe its disk before that"
    )]
    Forked,
    /// A committed entry cannot be applied to this node's state, and no other member could provide a state.
    #[error(
        "the state of this node is wrong: entry {index} cannot be applied to it ({failure}), and no other member \
         provided a correct one ({reason}); start the other members and then this node, or replace it \
         (`member invite --replace` or `member replace`)"
    )]
    Inapplicable {
        /// Index of the entry.
        index: u64,
        /// Why the entry cannot be applied.
        failure: String,
        /// Why no other member could provide a state.
        reason: String,
    },
    /// This node has been quarantined so long that its log has outgrown its limit.
    #[error(
        "this node is quarantined and could not be repaired; its log has grown to {} bytes, and may have at most {}: {}; \
         bring the other voters back and raise raft.snapshot_log_bytes for the repair, or replace the node (`member \
         invite --replace` or `member replace`)",
        .0.bytes, .0.max_bytes, .0.quarantine
    )]
    Unrepaired(HeldLog),
}

fn feature_level_text(level: FeatureLevel, supported: FeatureLevel) -> String {
    let release = FeatureLevel::SUPPORTED;
    if level > release {
        return format!(
            "this release ({}) supports feature levels up to {release}, and the data of this node is of a cluster at level {level}: install a release that supports level {level}",
            env!("CARGO_PKG_VERSION")
        );
    }
    format!(
        "upgrade.hold_feature_level keeps this node at feature level {supported}, but its cluster is at level {level} already, and a level never goes back: remove the setting (this release supports up to level {release})"
    )
}
