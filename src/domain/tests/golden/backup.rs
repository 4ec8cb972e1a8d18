//! The commands of the script `backup`.

use goldenscript::ArgumentConsumer;
use strongroom_values::ids::{ClusterId, Timestamp};
use uuid::Uuid;

use super::{Outcome, keyring, node, optional, required};
use crate::backups::commands::BackupAction;
use crate::backups::{BackupPoint, DrillOutcome, RestoreCluster, backup_records};
use crate::dispatch::Action;
use crate::state::memory::Memory;

pub(super) fn action(args: &mut ArgumentConsumer<'_>) -> Outcome<Action> {
    let backup = BackupPoint { index: 5, at: Timestamp(7) };
    Ok(Action::Backup(match required::<String>(args, "do")?.as_str() {
        "verified" => BackupAction::Verified(backup),
        "export" => BackupAction::Export,
        "drill" => BackupAction::Drilled(DrillOutcome {
            backup_index: 5,
            keys_opened: 1,
            fault: optional(args, "fault")?,
        }),
        "restore" => {
            let (id, cluster) = (required(args, "node")?, ClusterId(Uuid::from_u128(0xd)));
            BackupAction::Restore(Box::new(RestoreCluster {
                cluster,
                revoked: Vec::new(),
                backup,
                node: node(args, id)?,
                keyring: keyring(args, 5)?,
            }))
        }
        other => return Err(format!("do={other} is unknown").into()),
    }))
}

pub(super) fn records(state: &Memory) -> Outcome {
    Ok(serde_json::to_string(&backup_records(state)?)?)
}
