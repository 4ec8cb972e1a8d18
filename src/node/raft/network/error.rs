//! Errors caused by messages from peers.

use strongroom_domain::values::ids::NodeId;
use strongroom_store::format::FormatError;

use crate::raft::leader::COMMAND_MAX_BYTES;

/// An invalid or incomplete message from a peer.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum PeerError {
    #[error("decoding a peer's message: {0}")]
    Decode(#[from] FormatError),
    /// What a node of a replaced cluster has did not reach the successor. The node tries again.
    #[error("handing over to the successor: {0}")]
    Handover(String),
    #[error("node {caller} sent a message in the name of node {named}")]
    Imposter { caller: NodeId, named: NodeId },
    /// This node may have forgotten entries that it acknowledged, so it takes no part in elections or writes.
    #[error("this node is in doubt: its log came back with less than it had acknowledged")]
    Recovering,
    #[error("a command of {bytes} bytes; at most {COMMAND_MAX_BYTES} are accepted")]
    TooLarge { bytes: usize },
    /// A snapshot did not arrive whole. The old state stays.
    #[error("receiving a snapshot: {0}")]
    Transfer(String),
}
