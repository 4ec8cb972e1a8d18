//! Creates the cluster, and adds, moves and removes nodes.
//!
//! A removed node can still open everything that was sealed until its removal. So the keyring that excludes it must
//! have a new data key.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{ClusterId, ClusterName, Invalid, NodeId, Role, Timestamp};
use strongroom_values::refusal::Refusal;

use super::keyring::{check_follows, check_keyring, check_rotates};
use super::{ClusterRecord, DepartedNode, NODES_MAX, NodeRecord, lookup};
use crate::approvals::{RequestedAction, consent, endings};
use crate::callers::{Operation, roles};
use crate::cluster::ClusterEvent;
use crate::context::{ApplyError, Context};
use crate::keys::KeyringRecord;
use crate::policy;
use crate::policy::document::{Policy, REVEALS_PER_DAY};
use crate::state::features::{FeatureLevel, FeatureLevelRecord, ReviewRecord};
use crate::state::rows::ONLY_ROW;
use crate::state::{RowsExt as _, StateExt as _};

/// Longest address of a node, in bytes: a DNS name, a colon and a port.
pub const NODE_ADDRESS_MAX_BYTES: usize = 259;
/// Longest name of a zone, in bytes.
pub const ZONE_MAX_BYTES: usize = 63;
/// Longest age recipient, in bytes. An X25519 recipient has 62.
pub const RECIPIENT_MAX_BYTES: usize = 256;

/// The first entry of a new cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Initialize {
    /// The identity of the new history.
    pub cluster: ClusterId,
    /// The trust domain.
    pub name: ClusterName,
    /// The organisation's offline recovery recipient.
    pub offline_recipient: String,
    /// The first node; its `admitted_at` is set by apply.
    pub node: NodeRecord,
    /// The first keyring.
    pub keyring: KeyringRecord,
    /// Whether the first policy limits each person's reveals. The logs of releases before 0.5.0 lack this field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub limits_reveals: bool,
    /// Whether `dev` or `demo` creates the cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_trial: bool,
}

/// A node to register.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdmitNode {
    /// The node; its `admitted_at` is set by apply.
    pub node: NodeRecord,
    /// The keyring, sealed to this node as well. It must directly follow the stored generation.
    pub keyring: KeyringRecord,
}

/// A node that leaves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveNode {
    /// The node.
    pub node: NodeId,
    /// The keyring with a new data key, no longer sealed to the node. It must directly follow the stored
    /// generation.
    pub keyring: KeyringRecord,
    /// Since when it may have revealed keys that are not on record; `None` if it has handed over its journal.
    #[serde(default)]
    pub journal_missing_since: Option<Timestamp>,
}

/// Where a node runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodePlace {
    /// The node.
    pub node: NodeId,
    /// Host and port of its peer service.
    pub peer_address: String,
    /// Host and port of its API.
    pub api_address: String,
    /// Its site or availability zone.
    pub zone: String,
}

/// Applies the first log entry of a new cluster.
pub(crate) fn initialize(context: &mut Context<'_>, initialize: &Initialize) -> Result<(), ApplyError> {
    context.check_role(Operation::Initialize, "initialise clusters")?;
    let Initialize { cluster, name, offline_recipient, node, keyring, limits_reveals, is_trial } = initialize;
    if let Some(stored) = lookup::cluster(context.state)? {
        // A retry changes nothing. The log of a different cluster must not be merged into this one.
        if stored.id == *cluster {
            return Ok(());
        }
        return Err(Refusal::Conflict(format!(
            "the cluster is already initialised (its ID is {}). To add a node, use `strongroom member \
             invite`",
            stored.id
        ))
        .into());
    }
    check_text("offline_recipient", offline_recipient, 1, RECIPIENT_MAX_BYTES)?;
    check_node(node)?;
    check_keyring(keyring)?;
    context.state.put(&ClusterRecord {
        id: *cluster,
        name: name.clone(),
        created_at: context.at,
        offline_recipient: offline_recipient.clone(),
        is_trial: *is_trial,
    });
    context.state.put(&NodeRecord { admitted_at: context.at, ..node.clone() });
    context.state.put(keyring);
    context.state.put(&FeatureLevelRecord {
        level: FeatureLevel::FIRST,
        raised_at: context.at,
        proofs_since: None,
    });
    // There are no computers to review yet.
    context.state.put(&ReviewRecord { done_at: context.at });
    context.audit(ClusterEvent::ClusterInitialized);
    if *limits_reveals {
        let mut first = Policy::default();
        first.limits.person_per_day = Some(REVEALS_PER_DAY);
        // No officer has set it, so it has version 0, and `salvage` takes any lost policy for a later one.
        policy::commands::replace(context, &first, 0, Timestamp(0))?;
    }
    Ok(())
}

/// Registers a node and stores the keyring that is sealed to it. The caller is the operator who asked for it, not the
/// node, so that the audit record names a person or their tool. A member may only admit a new identity (private key) of
/// a node that is already registered.
pub(crate) fn admit(
    context: &mut Context<'_>,
    admit: &AdmitNode,
    is_invited: bool,
) -> Result<(), ApplyError> {
    let AdmitNode { node, keyring } = admit;
    let differs_only_in_identity =
        |stored: NodeRecord| NodeRecord { recipient: node.recipient.clone(), ..stored } == *node;
    if lookup::node(context.state, node.id)?.is_some_and(differs_only_in_identity) {
        context.check_role_or_member(Operation::ChangeMembership, "add members")?;
    } else {
        context.check_role(Operation::ChangeMembership, "add members")?;
    }
    check_node(node)?;
    check_keyring(keyring)?;
    check_follows(&context.state.required(ONLY_ROW)?, keyring)?;
    // A registered node with the same disk comes back, perhaps at another address.
    let stored = registered(context, node)?;
    // An invited node needs no approval here, because its key was approved when it enrolled.
    if stored.is_none() && !is_invited {
        let NodeRecord { id, peer_address, recipient, .. } = node.clone();
        consent::require_approval(
            context,
            RequestedAction::AddMember { node: id, peer_address, recipient },
            None,
        )?;
    }
    // Two members may admit a new identity at once.
    let is_repeated = context.by().role == Role::Node
        && stored.as_ref().is_some_and(|stored| stored.recipient == node.recipient);
    let admitted_at = stored.map_or(context.at, |stored| stored.admitted_at);
    context.state.put(&NodeRecord { admitted_at, ..node.clone() });
    context.state.put(keyring);
    if !is_repeated {
        context.audit(ClusterEvent::NodeAdmitted { node: node.id });
    }
    Ok(())
}

/// Records the new addresses and zone of a member. Its disk and its key stay those that an operator has admitted.
pub(crate) fn relocate(context: &mut Context<'_>, place: &NodePlace) -> Result<(), ApplyError> {
    let role = context.by().role;
    if role != Role::Node {
        return Err(roles::role_refusal(role, "move nodes").into());
    }
    let NodePlace { node, peer_address, api_address, zone } = place.clone();
    let Some(stored) = lookup::node(context.state, node)? else {
        return Err(Refusal::NotFound(format!(
            "node {node} has never been a member of the cluster. `strongroom member list` shows the members"
        ))
        .into());
    };
    check_has_not_departed(context, node)?;
    let moved = NodeRecord { peer_address, api_address, zone, ..stored.clone() };
    check_node(&moved)?;
    if moved != stored {
        context.state.put(&moved);
        let NodeRecord { peer_address, api_address, zone, .. } = moved;
        context.audit(ClusterEvent::NodeMoved { node, peer_address, api_address, zone });
    }
    Ok(())
}

/// Records that a node has left, and stores the keyring that excludes it.
pub(crate) fn remove(context: &mut Context<'_>, remove: &RemoveNode) -> Result<(), ApplyError> {
    context.check_role(Operation::ChangeMembership, "remove members")?;
    let RemoveNode { node, keyring, journal_missing_since } = remove;
    check_keyring(keyring)?;
    if lookup::node(context.state, *node)?.is_none() {
        return Err(Refusal::NotFound(format!(
            "node {node} has never been a member of the cluster. `strongroom member list` shows the members"
        ))
        .into());
    }
    if !lookup::has_departed(context.state, *node)? {
        check_rotates(&context.state.required(ONLY_ROW)?, keyring)?;
        depart(context, *node, *journal_missing_since);
        context.state.put(keyring);
        context.audit(ClusterEvent::NodeRemoved { node: *node });
        endings::end_consents(context, &|by| by.node_id() == Some(*node))?;
    }
    Ok(())
}

/// Marks `node` as departed. If its journal is missing since some time, the audit trail says that it may lack reveals.
pub(crate) fn depart(context: &mut Context<'_>, node: NodeId, journal_missing_since: Option<Timestamp>) {
    let journal_missing_since = journal_missing_since.map(|since| since.min(context.at));
    context.state.put(&DepartedNode { id: node, at: context.at, journal_missing_since });
    if let Some(since) = journal_missing_since {
        context.audit(ClusterEvent::JournalMissing { node, since });
    }
}

/// The stored record of `node`, if it is registered.
///
/// A node is identified by its id and its disk together. A wiped disk has forgotten its votes, so under its old id it
/// could vote twice in one term. A copied disk under another id would count one voter twice.
fn registered(context: &Context<'_>, node: &NodeRecord) -> Result<Option<NodeRecord>, ApplyError> {
    let nodes = lookup::nodes(context.state)?;
    if let Some(other) = nodes.iter().find(|other| other.id != node.id && other.storage == node.storage) {
        let why = format!(
            "this data directory (storage {}) belongs to node {}, not to node {}. Correct the node ID in \
             the configuration, or use an empty directory",
            node.storage, other.id, node.id
        );
        return Err(Refusal::Conflict(why).into());
    }
    check_has_not_departed(context, node.id)?;
    let stored = lookup::node(context.state, node.id)?;
    match &stored {
        Some(stored) if stored.storage != node.storage => {
            let why = format!(
                "node {0} is registered with another data directory (storage {1}). A node with a new or \
                 emptied disk must join under a new ID: get a token for it with `strongroom member invite \
                 --replace {0}`",
                node.id, stored.storage
            );
            Err(Refusal::Conflict(why).into())
        }
        None if nodes.len() >= NODES_MAX => Err(Refusal::Conflict(format!(
            "the cluster has had {NODES_MAX} nodes, which is the limit, so this node was not added. \
                 Report this as a bug if you need more"
        ))
        .into()),
        _ => Ok(stored),
    }
}

pub(crate) fn check_has_not_departed(context: &Context<'_>, id: NodeId) -> Result<(), ApplyError> {
    if lookup::has_departed(context.state, id)? {
        let why = format!(
            "node {id} was removed from the cluster, and node IDs cannot be reused. Choose a new ID \
             (node_id in node.toml), and use a new data directory. Keep the old one until `strongroom \
             salvage` has checked it for keys"
        );
        return Err(Refusal::Conflict(why).into());
    }
    Ok(())
}

pub(crate) fn check_node(node: &NodeRecord) -> Result<(), Invalid> {
    if node.id == 0 {
        return Err(Invalid::new("node", "a whole number from 1"));
    }
    check_text("peer_address", &node.peer_address, 1, NODE_ADDRESS_MAX_BYTES)?;
    check_text("api_address", &node.api_address, 1, NODE_ADDRESS_MAX_BYTES)?;
    check_text("zone", &node.zone, 0, ZONE_MAX_BYTES)?;
    check_text("recipient", &node.recipient, 1, RECIPIENT_MAX_BYTES)
}

pub(crate) fn check_text(field: &str, text: &str, min: usize, max: usize) -> Result<(), Invalid> {
    if (min..=max).contains(&text.len()) && !text.chars().any(char::is_control) {
        return Ok(());
    }
    Err(Invalid::new(field, format!("{min} to {max} bytes without control characters")))
}
