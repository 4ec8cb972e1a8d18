//! The cluster itself: its identity, its members and its keyring.
//!
//! | file | contents |
//! |---|---|
//! | `members` | creates the cluster, and adds, moves and removes nodes |
//! | `keyring` | replaces the data key |
//! | `recipients` | the offline recipients, who can open the keyring without a node |
//! | `feature_level` | raises the feature level |
//! | `lineage` | the clusters that this one was restored from |

mod events;
pub(crate) mod feature_level;
pub(crate) mod keyring;
pub mod lineage;
pub mod lookup;
pub mod members;
pub mod recipients;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{ClusterId, ClusterName, KeyId, NodeId, Timestamp};
use uuid::Uuid;

pub use self::events::ClusterEvent;
pub use self::lookup::{cluster, departed, has_departed, is_member, keyring, node, nodes, resealing};
use crate::state::rows::{ONLY_ROW, number_key, row};

/// Most nodes registered in the life of a cluster, including those that left.
pub const NODES_MAX: usize = 1_024;

/// The cluster: one row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRecord {
    /// The identity of this history.
    pub id: ClusterId,
    /// The trust domain.
    pub name: ClusterName,
    /// When the cluster was initialised.
    pub created_at: Timestamp,
    /// The offline recipient that `init` was given. [`recipients::OfflineRecipients`] has the current ones.
    pub offline_recipient: String,
    /// `dev` or `demo` has created it, so it needs no limit on reveals.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_trial: bool,
}

/// A member of the cluster, as registered when it was admitted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// Its id.
    pub id: NodeId,
    /// Host and port for other nodes.
    pub peer_address: String,
    /// Host and port for clients.
    pub api_address: String,
    /// Its site or availability zone; clients prefer their own. May be empty.
    pub zone: String,
    /// The identity of its data directory, drawn when the directory was made. A wiped disk gets another one.
    pub storage: Uuid,
    /// The age X25519 public key that the keyring is sealed to for this node.
    pub recipient: String,
    /// When it was admitted.
    pub admitted_at: Timestamp,
}

/// A node that left the cluster. Its [`NodeRecord`] stays, because an id is never reused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DepartedNode {
    /// Its id.
    pub id: NodeId,
    /// When it left.
    pub at: Timestamp,
    /// Since when it may have revealed keys that are not on record, if it was removed without handing over its journal.
    #[serde(default)]
    pub journal_missing_since: Option<Timestamp>,
}

/// The progress of sealing all stored keys under one data key: one row, absent before the first pass.
///
/// A pass goes over all keys in the order of their ids. No new key is stored under an older data key, so keys
/// up to `after` need no second look.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResealRecord {
    /// The version of the data key.
    pub key_version: u32,
    /// The last key that the pass looked at; `None` if there was none.
    pub after: Option<KeyId>,
    /// How many keys were under older data keys when the pass began.
    pub to_do: u64,
    /// How many of them are sealed under the new one.
    pub resealed: u64,
    /// How many keys could not be resealed.
    pub left: u64,
    /// The pass has looked at all keys.
    pub done: bool,
    /// The older data keys were dropped.
    pub dropped: bool,
}

impl ResealRecord {
    /// How many keys are still under older data keys.
    pub fn remaining(&self) -> u64 {
        if self.done { self.left } else { self.to_do.saturating_sub(self.resealed) }
    }
}

row!(ClusterRecord, Cluster, |_| ONLY_ROW.to_vec());
row!(DepartedNode, DepartedNode, |node| number_key(node.id));
row!(NodeRecord, Node, |node| number_key(node.id));
row!(ResealRecord, Reseal, |_| ONLY_ROW.to_vec());
