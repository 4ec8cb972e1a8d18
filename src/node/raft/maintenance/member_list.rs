//! Keeps the [file with the members](strongroom_replication::disk_loss::member_list) current.

use std::path::PathBuf;
use std::time::Duration;

use strongroom_replication::disk_loss::member_list::{ListedMember, MemberList};
use strongroom_store::directory::DataDir;

use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;

/// Shortest pause between two looks at the members.
const UPDATE_PAUSE: Duration = Duration::from_millis(200);
/// Pause after the list could not be written.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// Writes the list whenever the members change.
pub(super) async fn watch(consensus: Consensus) {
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
