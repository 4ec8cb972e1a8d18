//! Checks whether a node may join the cluster.

use std::time::Duration;

use strongroom_domain::cluster::{DepartedNode, NodeRecord};
use strongroom_domain::state::features::FeatureLevel;
use strongroom_protocol::proto::peer::DescribeResponse;
use strongroom_protocol::tls::ExpectedPeer;
use strongroom_values::ids::{ClusterId, NodeId};
use tonic::{Code, Status};
use uuid::Uuid;

use super::super::error::NodeError;
use super::Membership;
use super::refused::Refused;
use crate::seal::is_recipient;
use strongroom_replication::network::peers::describe_at;
use strongroom_replication::types::Member;

/// Longest a node may take to describe itself.
pub(super) const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(5);

/// A node that may join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Candidate {
    /// Node id.
    pub(super) id: NodeId,
    /// Addresses and data directory.
    pub(super) member: Member,
    /// Public key that the keyring is sealed to for this node.
    pub(super) recipient: String,
}

/// What this replica knows about nodes.
#[derive(Debug, Clone)]
pub(super) struct NodeRegister {
    /// Id of the cluster.
    pub(super) cluster: ClusterId,
    /// Feature level of the cluster.
    pub(super) level: FeatureLevel,
    /// Every node that was ever admitted.
    pub(super) nodes: Vec<NodeRecord>,
    /// Nodes that were removed.
    pub(super) departed: Vec<DepartedNode>,
}

const NEW_ID_HINT: &str = "give the new node an unused node_id and an empty data directory. Keep the old \
    directory, because `strongroom salvage` can recover keys from it";
const EMPTY_DIRECTORY_HINT: &str = "give the new node an empty data directory. Keep the old directory, \
    because `strongroom salvage` can recover keys from it";

/// Checks the description that a node gave of itself.
///
/// # Errors
/// [`Refused`], with what to do instead.
pub(super) fn check_candidate(
    described: &DescribeResponse,
    register: &NodeRegister,
) -> Result<Candidate, Refused> {
    let refused = |why: String, instead: &str| Err(Refused::conflict(why, instead));
    let status = described.status.clone().unwrap_or_default();
    let id = status.id;
    if id == 0 {
        return refused(
            "the new node does not report its ID".to_owned(),
            "install the same release on the new node as on the other nodes",
        );
    }
    if !described.cluster.is_empty() && described.cluster != register.cluster.to_string() {
        return refused(
            format!("node {id} belongs to another cluster ({})", described.cluster),
            EMPTY_DIRECTORY_HINT,
        );
    }
    let Ok(storage) = described.storage.parse::<Uuid>() else {
        return refused(
            format!("node {id} does not report the ID of its data directory"),
            "install the same release on the new node as on the other nodes",
        );
    };
    if register.departed.iter().any(|departed| departed.id == id) {
        return refused(
            format!("node {id} was removed from the cluster, and node IDs are never used twice"),
            NEW_ID_HINT,
        );
    }
    let record = register.nodes.iter().find(|node| node.id == id);
    if record.is_some_and(|record| record.storage != storage) {
        return refused(
            format!(
                "node ID {id} was used before with another data directory, and node IDs are never used twice"
            ),
            NEW_ID_HINT,
        );
    }
    if let Some(other) = register.nodes.iter().find(|node| node.id != id && node.storage == storage) {
        return refused(
            format!("node {id} uses the data directory of node {}, or a copy of it", other.id),
            EMPTY_DIRECTORY_HINT,
        );
    }
    // Only an admitted node can have received its log from this cluster.
    if record.is_none() && status.last_log > 0 {
        return refused(
            format!("node {id} cannot join, because its data directory already contains data from elsewhere"),
            "to add the node to this cluster, give it an empty data directory and keep the old one. To \
             create a separate cluster on it, run `strongroom init` there again",
        );
    }
    let supported = FeatureLevel(status.feature_level);
    if supported < register.level {
        return refused(
            format!(
                "node {id} is too old to join: its release lacks features that the cluster uses (it \
                 supports feature level {supported}, and the cluster is at level {})",
                register.level
            ),
            "upgrade the new node to the release that the other nodes run",
        );
    }
    if !is_recipient(&described.recipient) {
        return refused(
            format!(
                "node {id} does not report a valid public key, which the cluster needs to share its \
                 encryption keys with it"
            ),
            "install the same release on the new node as on the other nodes",
        );
    }
    let member = Member {
        peer_address: status.peer_address,
        api_address: status.api_address,
        zone: status.zone,
        storage,
    };
    Ok(Candidate { id, member, recipient: described.recipient.clone() })
}

impl Membership {
    /// Asks the node at `address` to describe itself. Asks again at the address that the node advertises to
    /// its peers, over a connection that accepts only a node with this id: a node that only the operator
    /// can reach would never catch up.
    ///
    /// # Errors
    /// [`Refused`] if the node does not answer, or two different nodes do.
    pub(super) async fn describe(&self, address: &str) -> Result<DescribeResponse, Refused> {
        let claimed = self.describe_as(address, ExpectedPeer::AnyNode).await?;
        let status = claimed.status.unwrap_or_default();
        let id = status.id;
        let advertised = if status.peer_address.is_empty() { address } else { &status.peer_address };
        let described = self.describe_as(advertised, ExpectedPeer::Node(id)).await?;
        let second_id = described.status.as_ref().map_or(0, |status| status.id);
        if id == second_id {
            return Ok(described);
        }
        Err(Refused::conflict(
            format!(
                "the address {address} led to two different nodes: first node {id}, then node {second_id}"
            ),
            "check advertise.peer on the new node, and that its name resolves to that host only",
        ))
    }

    async fn describe_as(&self, address: &str, expected: ExpectedPeer) -> Result<DescribeResponse, Refused> {
        let mut client = self.consensus.peer_clients().stranger(address, expected);
        let described = describe_at(address, &mut client, DESCRIBE_TIMEOUT).await;
        described.map_err(|status| describe_error(address, &status))
    }

    /// The node at `address`, if it may join.
    ///
    /// # Errors
    /// [`NodeError::Change`] if it may not; [`NodeError::State`] if the replica cannot be read.
    pub(super) async fn candidate(&self, address: &str) -> Result<Candidate, NodeError> {
        let described = self.describe(address).await?;
        Ok(check_candidate(&described, &self.register()?)?)
    }
}

/// Explains why the node at `address` could not be asked.
fn describe_error(address: &str, status: &Status) -> Refused {
    // The peer port of every node has this service. A server that speaks gRPC
    // without it is a node's API port.
    if status.code() == Code::Unimplemented {
        return Refused::conflict(
            format!("{address} is the API port of a node, not its peer port"),
            "use the peer port, which is listen.peer in the node's configuration (7421 by default)",
        );
    }
    Refused::unavailable(
        format!(
            "the node at {address} cannot be reached: {}",
            strongroom_protocol::proto::status_text(status)
        ),
        "start the node, and check its setting advertise.peer and the firewall",
    )
}

#[cfg(test)]
mod tests;
