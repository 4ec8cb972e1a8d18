//! openraft's type parameters for this group. Code outside `raft` uses the types of the domain instead.

use openraft::impls::leader_id_std;
use serde::{Deserialize, Serialize};
use strongroom_store::decision::Decision;
use strongroom_values::ids::NodeId;
use uuid::Uuid;

/// Addresses of a member, as stored in the membership configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Host and port of its peer service.
    pub peer_address: String,
    /// Host and port of its API.
    pub api_address: String,
    /// Its site or availability zone.
    pub zone: String,
    /// Identity of its data directory. A node that comes back under its id with another disk has forgotten
    /// its vote, and must not be treated as the same node.
    pub storage: Uuid,
}

openraft::declare_raft_types!(
    /// The types of Strongroom's Raft group. There is one leader per term, as in the Raft paper, so
    /// `(term, index)` identifies a log entry.
    pub TypeConfig:
        D = Decision,
        R = (),
        NodeId = NodeId,
        Node = Member,
        Term = u64,
        LeaderId = leader_id_std::LeaderId<u64, NodeId>,
);

/// Term and index of a log entry.
pub type LogId = openraft::alias::LogIdOf<TypeConfig>;

/// A vote in this group.
pub type Vote = openraft::alias::VoteOf<TypeConfig>;

/// Last log entry and membership that a snapshot contains.
pub type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;

/// A snapshot file and its metadata.
pub type Snapshot = openraft::alias::SnapshotOf<TypeConfig, strongroom_store::snapshot::SnapshotFile>;

/// openraft's handle for this group.
pub type Raft = openraft::Raft<TypeConfig, super::storage::state_machine::StateMachine>;
