//! Brings what a paused node has to the cluster that serves in its place.
//!
//! The old node reads its own disk as `strongroom salvage` would, and changes nothing on it: it may go on in its own cluster
//! later. It sends every key and every [change](strongroom_domain::salvage). The successor commits those that it lacks before it
//! answers. Both steps can be repeated, so after any failure the old node begins again. Keys stay sealed on the way: the old
//! keyring goes along, sealed to the receiver.
//!
//! The old node may be a stolen one. So it gives nobody a right, and all old nodes together have a
//! [quota](strongroom_domain::salvage::HANDED_OVER_MAX).

mod receiver;
mod sender;

pub(super) use self::sender::watch;
use crate::raft::error::NodeError;
use strongroom_replication::network::PeerError;

fn failed(why: String) -> NodeError {
    PeerError::Handover(why).into()
}
