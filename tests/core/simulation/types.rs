//! The product's type parameters for openraft, with the simulated runtime. Votes, entries, log ids and snapshots have
//! the same types as in `strongroom_replication::types`.

use openraft::impls::leader_id_std;
use strongroom_replication::types::Member;
use strongroom_store::decision::Decision;
use strongroom_values::ids::NodeId;

use crate::replica::Replica;
use crate::runtime::SimRuntime;

openraft::declare_raft_types!(
    /// The group as `replication::types::TypeConfig` has it, run by [`SimRuntime`].
    pub Simulated:
        D = Decision,
        R = (),
        NodeId = NodeId,
        Node = Member,
        Term = u64,
        LeaderId = leader_id_std::LeaderId<u64, NodeId>,
        AsyncRuntime = SimRuntime,
);

/// The consensus core of a simulated node.
pub type Raft = openraft::Raft<Simulated, Replica>;
/// A log entry.
pub type Entry = openraft::alias::EntryOf<Simulated>;
