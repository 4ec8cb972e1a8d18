//! What a restore from a backup or a disk brings back, and what it loses.

use strongroom_config::Config;
use strongroom_node::backup::BackupContents;
use strongroom_node::server::restore::{OldMember, RestorePlan};
use strongroom_values::ids::{MachineId, NodeId};

use crate::host::backup::BackupReport;
use crate::output::wrapped;

/// Most machines that the text names.
const NAMED_MAX: usize = 10;

/// The plan of a restore, for a person.
pub(super) struct RestoreReport {
    backup: BackupReport,
    node: NodeId,
    data_dir: String,
    pub(super) lost: Vec<String>,
    is_copy: bool,
}

impl RestoreReport {
    pub(super) fn new(config: &Config, contents: &BackupContents, plan: &RestorePlan, is_copy: bool) -> Self {
        let backup = BackupReport::of(contents);
        let mut lost = vec![
            format!(
                "Keys and reports after log entry {}. Agents escrow their keys again automatically, and \
                 `salvage` reads old disks.",
                backup.index
            ),
            format!(
                "Audit records after number {}, and the pending rotations of keys revealed since then.",
                contents.audit.sequence
            ),
            "Later revocations, enrolments, exemptions and policies, and all open approvals.".to_owned(),
            "Later changes of user assignments: a user who was removed since can get the keys again."
                .to_owned(),
            "Later changes of the offline identities: one that was removed since can decrypt new backups \
             again."
                .to_owned(),
        ];
        if plan.rotations_owed > 0 {
            let named: Vec<_> = plan.machines_owing.iter().take(NAMED_MAX).map(MachineId::as_str).collect();
            let more = plan.rotations_owed - named.len() as u64;
            let more = if more > 0 { format!(" and {more} more") } else { String::new() };
            lost.push(format!(
                "The new keys of these computers, if they have rotated since the backup: {}{more}.",
                named.join(", ")
            ));
        }
        if let Some(OldMember { node, entries_ahead }) =
            plan.survivors.iter().max_by_key(|old| old.entries_ahead).filter(|_| !is_copy)
        {
            lost.push(format!(
                "Node {node} of the old cluster IS STILL RUNNING (log entries after the backup: \
                 {entries_ahead}). If that cluster has lost its quorum, run `strongroom restore` on that \
                 node's host instead, which keeps these entries."
            ));
        }
        let data_dir = config.data_dir.display().to_string();
        Self { backup, node: config.node_id, data_dir, lost, is_copy }
    }

    pub(super) fn facts(&self) -> Vec<(&'static str, String)> {
        let mut pairs = self.backup.facts();
        let what = if self.is_copy { "a copy: an unrelated cluster" } else { "a new cluster" };
        pairs.push(("becomes", format!("{what} of node {} alone\nin {}", self.node, self.data_dir)));
        pairs
    }

    /// A copy loses nothing, because the original goes on.
    pub(super) fn losses_text(&self) -> String {
        if self.is_copy {
            let index = self.backup.index;
            let text = format!(
                "The copy has the data up to log entry {index}. It does not pause any node of the original \
                 cluster."
            );
            return wrapped("", &text);
        }
        let lost: Vec<_> = self.lost.iter().map(|lost| wrapped("  - ", lost)).collect();
        format!("lost:\n{}", lost.join("\n"))
    }
}
