//! Checks whether a node may join the cluster.

use std::time::Duration;

use strongroom_domain::cluster::{DepartedNode, NodeRecord};
use strongroom_domain::state::features::FeatureLevel;
use strongroom_domain::values::ids::{ClusterId, NodeId};
use strongroom_protocol::proto::peer::DescribeResponse;
use strongroom_protocol::tls::ExpectedPeer;
use tonic::{Code, Status};
use uuid::Uuid;

use super::super::error::NodeError;
use super::super::types::Member;
use super::Membership;
use super::refused::Refused;
use crate::raft::admission::feature_level::supported_by;
use crate::raft::network::peers::describe_at;
use crate::seal::is_recipient;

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

const NEW_ID_HINT: &str = "give it an id never used before and an empty data directory, and keep the old one for `strongroom salvage`";
const EMPTY_DIRECTORY_HINT: &str =
    "give it an empty data directory, and keep the old one for `strongroom salvage`";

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
            "the node does not report its id".to_owned(),
            "check that it runs a compatible release",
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
            format!("node {id} does not report its data directory"),
            "check that it runs a compatible release",
        );
    };
    if register.departed.iter().any(|departed| departed.id == id) {
        return refused(format!("node {id} left the cluster: ids are never used twice"), NEW_ID_HINT);
    }
    let record = register.nodes.iter().find(|node| node.id == id);
    if record.is_some_and(|record| record.storage != storage) {
        return refused(
            format!("node id {id} was used before, on another data directory; ids are never used twice"),
            NEW_ID_HINT,
        );
    }
    if let Some(other) = register.nodes.iter().find(|node| node.id != id && node.storage == storage) {
        return refused(
            format!("node {id} has the data directory of node {}", other.id),
            EMPTY_DIRECTORY_HINT,
        );
    }
    // Only an admitted node can have received its log from this cluster.
    if record.is_none() && status.last_log > 0 {
        return refused(
            format!("node {id} holds a log of its own"),
            "finish its `init` if it is to form its own cluster; otherwise give it an empty data directory, and keep the old one",
        );
    }
    let supported = supported_by(&status);
    if supported < register.level {
        return refused(
            format!(
                "node {id} supports commands up to feature level {supported}, the cluster is at {}",
                register.level
            ),
            "upgrade it to the release that the members run",
        );
    }
    if !is_recipient(&described.recipient) {
        return refused(
            format!("node {id} does not report a key to seal the keyring to"),
            "check that it runs a compatible release",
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
            format!("the node at {address} reported id {id}, then {second_id}"),
            "check which node listens there",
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
            "give the node's peer port: `listen.peer` in its configuration, 7421 unless it says otherwise",
        );
    }
    Refused::unavailable(
        format!(
            "the node at {address} cannot be reached: {}",
            strongroom_protocol::proto::status_text(status)
        ),
        "start it, and check the address and port it advertises to its peers",
    )
}

#[cfg(test)]
mod tests;
