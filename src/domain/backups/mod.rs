//! What the cluster records about its backups, and how a new history begins on old data. The files themselves belong to
//! the node's module `backup`.
//!
//! | file | contents |
//! |---|---|
//! | `commands` | records backups and drills, and restores a backup |
//! | `recover` | goes on with one node after the quorum is lost for ever |

pub mod commands;
mod events;
pub mod recover;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{ClusterId, NodeId, Timestamp};

pub use self::events::BackupEvent;
use crate::cluster::{self, NODES_MAX, NodeRecord};
use crate::keys::KeyringRecord;
use crate::state::rows::{number_key, row};
use crate::state::{Rows, RowsExt as _, StateError};

/// Most characters that are stored of the reason why a drill failed.
pub const FAULT_MAX_CHARS: usize = 500;

/// The state in a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPoint {
    /// The last entry in it.
    pub index: u64,
    /// When the backup began.
    pub at: Timestamp,
}

/// The result of a drill.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillOutcome {
    /// The last entry in the backup; 0 if the file does not tell.
    pub backup_index: u64,
    /// Keys that were opened, and found to be those of the running cluster.
    pub keys_opened: u64,
    /// Why the drill failed; `None` if it passed.
    pub fault: Option<String>,
}

/// The beginning of a cluster that is restored from a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreCluster {
    /// The id of the new cluster.
    pub cluster: ClusterId,
    /// The backup.
    pub backup: BackupPoint,
    /// The only member.
    pub node: NodeRecord,
    /// The keyring with a new data key, sealed to that member and the offline recipients.
    pub keyring: KeyringRecord,
    /// The people whose profiles are revoked before the cluster serves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revoked: Vec<String>,
}

/// The backups of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRecord {
    /// The node.
    pub node: NodeId,
    /// Its last verified backup that a quorum confirmed as current.
    pub verified: Option<BackupPoint>,
    /// Time and result of its last drill.
    pub drill: Option<(Timestamp, DrillOutcome)>,
}

/// The records of all members that have one. The folder of a node that left is gone with it.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn backup_records(rows: &dyn Rows) -> Result<Vec<BackupRecord>, StateError> {
    let (mut records, departed): (Vec<BackupRecord>, _) =
        (rows.rows(&[], None, NODES_MAX)?, cluster::departed(rows)?);
    records.retain(|record| departed.iter().all(|node| node.id != record.node));
    Ok(records)
}

row!(BackupRecord, Backup, |record| number_key(record.node));
