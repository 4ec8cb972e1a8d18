//! Reads the rows of the cluster. Each function fails only if the storage does.

use strongroom_values::ids::NodeId;

use super::{ClusterRecord, DepartedNode, NodeRecord, ResealRecord};
use crate::keys::KeyringRecord;
use crate::state::rows::{ONLY_ROW, number_key};
use crate::state::{Rows, RowsExt as _, StateError};

/// The cluster, once it is initialised.
pub fn cluster(rows: &dyn Rows) -> Result<Option<ClusterRecord>, StateError> {
    rows.row(ONLY_ROW)
}

/// The sealed keyring, once the cluster is initialised.
pub fn keyring(rows: &dyn Rows) -> Result<Option<KeyringRecord>, StateError> {
    rows.row(ONLY_ROW)
}

/// The node with this id, whether it left or not.
pub fn node(rows: &dyn Rows, id: NodeId) -> Result<Option<NodeRecord>, StateError> {
    rows.row(&number_key(id))
}

/// Every node that was ever registered, by id.
pub fn nodes(rows: &dyn Rows) -> Result<Vec<NodeRecord>, StateError> {
    rows.rows(&[], None, super::NODES_MAX)
}

/// The nodes that left, by id.
pub fn departed(rows: &dyn Rows) -> Result<Vec<DepartedNode>, StateError> {
    rows.rows(&[], None, super::NODES_MAX)
}

/// Whether the node with this id left. A node that left never comes back.
pub fn has_departed(rows: &dyn Rows, id: NodeId) -> Result<bool, StateError> {
    let departed: Option<DepartedNode> = rows.row(&number_key(id))?;
    Ok(departed.is_some())
}

/// The progress of resealing, unless it never began.
pub fn resealing(rows: &dyn Rows) -> Result<Option<ResealRecord>, StateError> {
    rows.row(ONLY_ROW)
}

/// Whether the node `id` was admitted and has not departed.
pub fn is_member(rows: &dyn Rows, id: NodeId) -> Result<bool, StateError> {
    Ok(node(rows, id)?.is_some() && !has_departed(rows, id)?)
}
