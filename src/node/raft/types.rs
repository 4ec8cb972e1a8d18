//! openraft's type parameters for this group. Code outside `raft` uses the types of the domain instead.

use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;
use openraft::impls::leader_id_std;
use serde::{Deserialize, Serialize};
use strongroom_domain::command::Command;
use strongroom_domain::latest::Answer;
use strongroom_domain::state::features::FeatureLevel;
use strongroom_store::format::{self, Payload};
use strongroom_values::ids::NodeId;
use uuid::Uuid;

/// The [`Command`]s of a log entry. Each one is encoded once, by the node that received it, and decoded when
/// it is applied (see `store::format`).
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncodedCommands(pub Vec<Bytes>);

impl EncodedCommands {
    /// An entry with a single command, for a cluster at `level`.
    pub fn at_level(command: &Command, level: FeatureLevel) -> Self {
        Self(vec![format::encode(&command.stored(level)).into()])
    }

    /// An entry with a single command, for a cluster whose members all run this release.
    pub fn one<'a>(command: impl Into<Cow<'a, Command>>) -> Self {
        Self::at_level(&command.into(), FeatureLevel::SUPPORTED)
    }

    /// The payload to store in the log.
    pub(super) fn payload(&self) -> Payload<'_> {
        Payload::Commands(self.0.iter().map(|command| &command[..]).collect())
    }
}

impl fmt::Debug for EncodedCommands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes: usize = self.0.iter().map(Bytes::len).sum();
        write!(f, "EncodedCommands({} of {bytes} bytes)", self.0.len())
    }
}

impl fmt::Display for EncodedCommands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The replies of apply to the commands of an entry, in order. Empty for blank
/// entries and membership changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replies(pub Vec<Answer>);

impl fmt::Display for Replies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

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
        D = EncodedCommands,
        R = Replies,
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
