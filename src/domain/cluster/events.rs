//! The audit events about the cluster, its members and its keyring.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, NodeId, Timestamp};
use strum::VariantNames;

use crate::audit::{Event, EventKind, Facts};
use crate::state::features::FeatureLevel;

/// An audit event about the cluster, its members and its keyring.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, VariantNames)]
#[serde(rename = "$named")]
pub enum ClusterEvent {
    /// The cluster was initialised.
    ClusterInitialized,
    /// The cluster goes on with the data that one node has converted from release 0.4.0 or earlier.
    ClusterUpgraded {
        /// The feature level of the old data.
        from_level: u32,
        /// How many entries of the old log that node has executed by the new rules.
        executed_again: u64,
    },
    /// The feature level was raised: every member runs a release that supports it.
    FeatureLevelRaised {
        /// The new level.
        level: FeatureLevel,
    },
    /// A node was admitted.
    NodeAdmitted {
        /// The node.
        node: NodeId,
    },
    /// A member has new addresses or a new zone.
    NodeMoved {
        /// The member.
        node: NodeId,
        /// Host and port of its peer service.
        peer_address: String,
        /// Host and port of its API.
        api_address: String,
        /// Its zone.
        zone: String,
    },
    /// A node was removed.
    NodeRemoved {
        /// The node.
        node: NodeId,
    },
    /// A node was removed without having handed over its journal. Keys that it has revealed without a quorum may have no record.
    JournalMissing {
        /// The node.
        node: NodeId,
        /// The beginning of the period in question, which ends with this record.
        since: Timestamp,
    },
    /// Root on a node gave the cluster a CA of its own.
    AuthorityAdopted,
    /// The data key was rotated on its own. A removal also rotates it, under its own record.
    KeyringRotated {
        /// The version of the new data key.
        key_version: u32,
    },
    /// Old data keys were dropped, since no stored key was sealed under them any more.
    DataKeysDropped {
        /// The version of the data key that remains.
        key_version: u32,
    },
    /// An officer asked for another offline recipient.
    RecipientRequested {
        /// The recipient.
        recipient: String,
    },
    /// A second officer agreed, and the keyring is sealed to the recipient.
    RecipientAdded {
        /// The recipient.
        recipient: String,
        /// The officer who asked for it.
        asked_by: Identity,
    },
    /// An officer removed an offline recipient, or the request for one.
    RecipientRemoved {
        /// The recipient.
        recipient: String,
        /// The new data key; `None` if it was only asked for.
        key_version: Option<u32>,
    },
}

impl Event for ClusterEvent {
    fn facts(&self) -> Facts<'_> {
        match self {
            Self::NodeRemoved { .. } => Facts::of(EventKind::Cluster).ending_if(true),
            Self::RecipientRequested { .. } | Self::RecipientAdded { .. } => Facts::of(EventKind::Access),
            Self::RecipientRemoved { .. } => Facts::of(EventKind::Access).ending_if(true),
            Self::ClusterInitialized
            | Self::ClusterUpgraded { .. }
            | Self::FeatureLevelRaised { .. }
            | Self::NodeAdmitted { .. }
            | Self::NodeMoved { .. }
            | Self::JournalMissing { .. }
            | Self::AuthorityAdopted
            | Self::KeyringRotated { .. }
            | Self::DataKeysDropped { .. } => Facts::of(EventKind::Cluster),
        }
    }
}
