//! Brings the keys and reveals of a replaced cluster to its successor.
//!
//! An old node sends every key, every reveal in its audit trail, and its journal. The successor commits those that it
//! lacks before it answers. Both steps can be repeated, so after any failure the old node begins again. Keys stay sealed
//! on the way: the old keyring goes along, sealed to the receiver.
//!
//! Users, policies, approvals and corrections of the old cluster stay behind, so the successor may know only a former
//! user of a machine. It therefore withholds each key from users, like every salvaged key. A reveal that comes this way
//! cannot be repeated.

mod receiver;
mod sender;

pub(super) use self::sender::watch;
use crate::raft::error::NodeError;
use crate::raft::network::PeerError;

/// Most audit records, and most journal entries, in one request.
const REVEALS_MAX: usize = 256;

fn failed(why: String) -> NodeError {
    PeerError::Handover(why).into()
}
