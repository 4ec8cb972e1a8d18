//! Replicates rows with Raft. It does not know what they mean: a leader hands it a
//! [decision](strongroom_store::decision), and it has every replica write those rows.
//!
//! | module | what it does |
//! |---|---|
//! | [`replica`] | one member of the group: starts openraft, answers its peers, knows the members |
//! | [`sequencer`] | appends a decision directly behind the entry on which it was made |
//! | [`group_commit`] | batches requests that arrive while others are in flight |
//! | [`disk_loss`] | handles disks that come back with less data than they had |
//! | [`digest_vote`] | finds the replica whose state differs from a majority |
//! | [`storage`] | implements openraft's storage on the store |
//! | [`network`] | implements openraft's network on the peer service |
//! | [`quorum`] | how long ago a quorum was in contact |
//! | [`types`] | openraft's type parameters |

pub mod digest_vote;
pub mod disk_loss;
mod error;
pub mod group_commit;
pub mod network;
mod options;
pub mod quorum;
pub mod replica;
pub mod sequencer;
pub mod storage;
pub mod types;

pub use self::error::ReplicaError;
pub use self::options::ReplicaOptions;
pub use self::replica::Replica;

#[cfg(test)]
mod tests;
