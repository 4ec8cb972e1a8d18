//! The clusters that this one was restored from. [`strongroom_values::lineage`] decides which of two related clusters serves.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{NodeId, RequestId};
use strongroom_values::lineage::{Fork, PREDECESSORS_MAX};

use super::lookup;
use crate::state::rows::{ONLY_ROW, row};
use crate::state::{Rows, RowsExt as _, State, StateError, StateExt as _};

/// A cluster that was replaced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Predecessor {
    /// The point at which its successor began.
    pub fork: Fork,
    /// Its members at that point, with their peer addresses.
    pub members: Vec<(NodeId, String)>,
    /// The id of the command that began the successor. It is random and never shown, so only the state of the successor
    /// and of its descendants has it.
    pub token: RequestId,
}

/// The predecessors of this cluster, the oldest first: one row.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage(pub Vec<Predecessor>);

impl Lineage {
    /// The lineage in `rows`. It is empty if the cluster was created by `init`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read(rows: &dyn Rows) -> Result<Self, StateError> {
        Ok(rows.row(ONLY_ROW)?.unwrap_or_default())
    }

    /// Notes that the cluster in `state` is replaced. Call it before its members are changed.
    pub(crate) fn extend(state: &mut dyn State, fork: Fork, token: RequestId) -> Result<(), StateError> {
        let (Self(mut predecessors), departed) = (Self::read(state)?, lookup::departed(state)?);
        let members = lookup::nodes(state)?.into_iter();
        let members = members.filter(|node| departed.iter().all(|gone| gone.id != node.id));
        predecessors.push(Predecessor {
            fork,
            token,
            members: members.map(|node| (node.id, node.peer_address)).collect(),
        });
        predecessors.drain(..predecessors.len().saturating_sub(PREDECESSORS_MAX));
        state.put(&Self(predecessors));
        Ok(())
    }

    /// A secret that proves descent from each cluster: first the predecessors, then this one. The original cluster has
    /// none.
    pub fn tokens(&self) -> Vec<Option<RequestId>> {
        [None].into_iter().chain(self.0.iter().map(|predecessor| Some(predecessor.token))).collect()
    }

    /// The forks of the predecessors.
    pub fn forks(&self) -> Vec<Fork> {
        self.0.iter().map(|predecessor| predecessor.fork).collect()
    }
}

/// Whether `node` may represent a related cluster. A removed node may not, although it still has its certificate and an
/// old keyring. A node that a restore in place left behind may, because nobody removed it.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn may_represent_related_cluster(rows: &dyn Rows, node: NodeId) -> Result<bool, StateError> {
    let Some(departed) = lookup::departed(rows)?.into_iter().find(|gone| gone.id == node) else {
        return Ok(true);
    };
    let was_left_behind = |Predecessor { fork, members, .. }: &Predecessor| {
        fork.at == departed.at && members.iter().any(|(member, _)| *member == node)
    };
    Ok(Lineage::read(rows)?.0.iter().any(was_left_behind))
}

row!(Lineage, Lineage, |_| ONLY_ROW.to_vec());
