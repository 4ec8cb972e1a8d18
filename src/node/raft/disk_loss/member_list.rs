//! A file with the addresses of the members. They are also in the log and the state, but a node that has lost
//! those must still find the others.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strongroom_store::directory::DataDir;
use strongroom_values::ids::{ClusterId, NodeId};

use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::types::Member;

/// Shortest pause between two looks at the members.
const UPDATE_PAUSE: Duration = Duration::from_millis(200);
/// Pause after the list could not be written.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// The members of the cluster, as this node last knew them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::raft) struct MemberList {
    pub cluster: ClusterId,
    pub members: Vec<ListedMember>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::raft) struct ListedMember {
    pub id: NodeId,
    pub member: Member,
    pub voter: bool,
}

/// Writes the list whenever the members change.
pub(in crate::raft) async fn watch(consensus: Consensus) {
    let mut file = MemberListFile { path: consensus.directory().members(), written: None };
    let mut schedule = consensus.on_change(UPDATE_PAUSE).retry_after(RETRY_AFTER);
    while schedule.run(async { file.update(&consensus) }).await {}
}

/// The file with the list of members.
struct MemberListFile {
    path: PathBuf,
    written: Option<MemberList>,
}

impl MemberListFile {
    /// Writes the list if the members have changed. If that fails, the older list may still be good enough.
    fn update(&mut self, consensus: &Consensus) -> Result<(), NodeError> {
        // Reading the cluster record fills in the id that is needed below.
        drop(consensus.cluster());
        let Some(cluster) = consensus.cluster_id() else { return Ok(()) };
        let members = consensus.members().into_iter();
        let members: Vec<_> =
            members.map(|(id, (member, voter))| ListedMember { id, member, voter }).collect();
        let list = MemberList { cluster, members };
        if list.members.is_empty() || self.written.as_ref() == Some(&list) {
            return Ok(());
        }
        DataDir::write_file(&self.path, &list)
            .inspect_err(|error| tracing::warn!(%error, "the list of members could not be written"))?;
        self.written = Some(list);
        Ok(())
    }
}

/// The members in the list in `directory`; none if there is no list or it cannot be read.
pub(in crate::raft) fn listed_members(directory: &DataDir) -> Vec<(NodeId, Member)> {
    let list = DataDir::read_file::<MemberList>(&directory.members()).ok().flatten();
    list.into_iter().flat_map(|list| list.members).map(|listed| (listed.id, listed.member)).collect()
}
