//! Errors caused by messages from peers.

use strongroom_store::format::FormatError;
use strongroom_values::ids::NodeId;

/// An invalid or incomplete message from a peer.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum PeerError {
    #[error("{}", decode_text(.0))]
    Decode(FormatError),
    /// What a node of a replaced cluster has did not reach the successor. The node tries again.
    #[error(
        "this node could not send its keys to the restored cluster that replaces its own: {0}. Leave the \
         node running, because it retries automatically"
    )]
    Handover(String),
    #[error(
        "node {caller} sent a message in the name of node {named}. Check that node_id and the certificate \
         of node {caller} match"
    )]
    Imposter { caller: NodeId, named: NodeId },
    /// This node may have forgotten entries that it acknowledged, so it takes no part in elections or writes.
    #[error(
        "this node has lost recent changes, for example because its disk was restored from an image. Leave \
         it running until it has caught up, and use another node meanwhile"
    )]
    Recovering,
    #[error(
        "the request is too large: it has {bytes} bytes, and the limit is {limit}. Send fewer \
         records at a time"
    )]
    TooLarge { bytes: usize, limit: usize },
    /// A snapshot did not arrive whole. The old state stays.
    #[error(
        "the database could not be copied from one node to another: {0}. Run `strongroom status`, and check \
         the network between the nodes"
    )]
    Transfer(String),
}

// Not derived: as the error's source, its advice about "this host" would be shown on the other node too.
impl From<FormatError> for PeerError {
    fn from(error: FormatError) -> Self {
        Self::Decode(error)
    }
}

fn decode_text(error: &FormatError) -> String {
    match error {
        FormatError::Newer { .. } => {
            "a message from another node cannot be read, because the sender runs a newer release than the \
             receiver. Find the older node with `strongroom status`, and upgrade it"
                .to_owned()
        }
        error => format!(
            "a message from another node cannot be read: {error}. Check with `strongroom status` that all \
             nodes run the same release. If they do, report this bug with the logs of both nodes"
        ),
    }
}
