//! Why a replica refuses a peer, or cannot go on.

use strongroom_duties::Failure;
use strongroom_store::StoreError;
use strongroom_store::format::FormatError;
use strongroom_util::error::chain;

use crate::network::PeerError;

/// A failure of a replica. The node adds its advice for people.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaError {
    /// This node takes no part in the group, or not with that peer.
    #[error("{0}")]
    Excluded(String),
    /// openraft has stopped, or a task has panicked.
    #[error("{0}")]
    Fatal(String),
    /// A message of a peer is invalid or incomplete.
    #[error(transparent)]
    Peer(#[from] PeerError),
    /// This node's storage failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

pub(crate) fn fatal(error: impl std::fmt::Display) -> ReplicaError {
    ReplicaError::Fatal(error.to_string())
}

impl From<FormatError> for ReplicaError {
    fn from(error: FormatError) -> Self {
        Self::Peer(error.into())
    }
}

impl From<ReplicaError> for Failure {
    fn from(error: ReplicaError) -> Self {
        match error {
            // These pass by themselves, or the status has a warning for their cause.
            ReplicaError::Excluded(_)
            | ReplicaError::Peer(PeerError::Recovering)
            | ReplicaError::Store(StoreError::Busy | StoreError::Closed) => Self::excused(chain(&error)),
            _ => Self::new(chain(&error)),
        }
    }
}
