//! A file with the addresses of the members. They are also in the log and the state, but a node that has lost
//! those must still find the others.

use serde::{Deserialize, Serialize};
use strongroom_store::directory::DataDir;
use strongroom_values::ids::{ClusterId, NodeId};

use crate::types::Member;

/// The members of the cluster, as this node last knew them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberList {
    /// Their cluster.
    pub cluster: ClusterId,
    /// Voters and learners.
    pub members: Vec<ListedMember>,
}

/// One of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedMember {
    /// Its node id.
    pub id: NodeId,
    /// Where it is reached.
    pub member: Member,
    /// Whether it votes.
    pub voter: bool,
}

/// The members in the list in `directory`; none if there is no list or it cannot be read.
pub fn listed_members(directory: &DataDir) -> Vec<(NodeId, Member)> {
    let list = DataDir::read_file::<MemberList>(&directory.members()).ok().flatten();
    list.into_iter().flat_map(|list| list.members).map(|listed| (listed.id, listed.member)).collect()
}
