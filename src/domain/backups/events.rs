//! The audit events about backups and restores.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{ClusterId, Identity, MachineId, NodeId, Timestamp};
use strum::VariantNames;

use crate::audit::{Event, EventKind, Facts};

/// An audit event about backups and restores.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, VariantNames)]
#[serde(rename = "$named")]
pub enum BackupEvent {
    /// An operator asked a node for a backup.
    BackupExported,
    /// A node tried to restore its newest backup.
    BackupDrilled {
        /// The last entry in the backup; 0 if the file does not tell.
        backup_index: u64,
        /// Keys that were opened and compared.
        keys_opened: u64,
        /// Why the drill failed; `None` if it passed.
        fault: Option<String>,
    },
    /// This cluster was restored from a backup. Records that the old one wrote after the backup are lost.
    ClusterRestored {
        /// The old cluster.
        previous: ClusterId,
        /// The last entry in the backup.
        backup_index: u64,
        /// When the backup began.
        backup_at: Timestamp,
    },
    /// The quorum was lost for ever, and a new history began on what one node had.
    ClusterRecovered {
        /// The node that went on.
        survivor: NodeId,
        /// The members that were left behind.
        lost: Vec<NodeId>,
        /// The identity of the history that ended.
        previous: ClusterId,
    },
    /// A change that the cluster had lost has come back. The records of its effects are just before this one.
    ChangeSalvaged {
        /// Its kind, such as `access-revoked`.
        kind: String,
        /// Whom or what it is about.
        about: String,
        /// Its machine, if it has one.
        machine: Option<MachineId>,
        /// When it was first made, as its source says.
        made_at: Timestamp,
        /// Who made it, as its source says.
        made_by: Option<Identity>,
        /// What a person must still do.
        to_do: Option<String>,
    },
}

impl Event for BackupEvent {
    fn facts(&self) -> Facts<'_> {
        match self {
            Self::BackupExported
            | Self::BackupDrilled { .. }
            | Self::ClusterRestored { .. }
            | Self::ClusterRecovered { .. } => Facts::of(EventKind::Backups),
            Self::ChangeSalvaged { machine, .. } => {
                Facts::of(EventKind::Access).machine(machine).ending_if(true)
            }
        }
    }
}
