//! Two reports of machines that need attention: findings, a row each, and silent machines.

use strongroom_values::tally::DAY_MS;
use strongroom_values::words::FindingKind;

use super::judged::JudgedMachine;
use super::row::{Cell, columns};
use crate::compliance::Finding;

columns! {
    /// The columns of the report of findings.
    FINDINGS, finding_row(judged: &JudgedMachine<'_>, finding: &Finding):
    "machine" Text = judged.machine_cell(),
    "computer_name" Text = judged.described(|known| &known.name),
    "domain" Text = judged.described(|known| &known.domain),
    "finding" Text = Cell::Text(finding.kind.to_string()),
    "drive" Text = Cell::text(finding.volume.as_ref()),
    "key_id" Text = Cell::text(finding.key_id),
    "since" Time = Cell::time(finding.since),
    "status" Text = judged.status_cell(),
    "users" List = judged.users_cell(),
    "last_contact" Time = Cell::time(judged.state_at.last_contact),
}

/// A row for each finding of the `wanted` kinds, or for all if there are none.
pub(super) fn findings(judged: &JudgedMachine<'_>, wanted: &[FindingKind]) -> Vec<Vec<Cell>> {
    let is_wanted = |finding: &&Finding| wanted.is_empty() || wanted.contains(&finding.kind);
    judged.findings.iter().filter(is_wanted).map(|finding| finding_row(judged, finding)).collect()
}

columns! {
    /// The columns of the report of silent machines.
    SILENT, silent_row(judged: &JudgedMachine<'_>, silent_ms: u64):
    "machine" Text = judged.machine_cell(),
    "computer_name" Text = judged.described(|known| &known.name),
    "domain" Text = judged.described(|known| &known.domain),
    "last_contact" Time = Cell::time(judged.state_at.last_contact),
    "days_silent" Number = Cell::Number(silent_ms / DAY_MS),
    "status" Text = judged.status_cell(),
    "exemption" Text = judged.exemption().state_cell(),
    "users" List = judged.users_cell(),
    "type" Text = judged.described(|known| known.machine_type.as_str()),
    "reported_at" Time = Cell::time(judged.state_at.reported_at),
    "keys_in_escrow" Number = judged.key_count_cell(),
    "rotation_owed_since" Time = Cell::time(judged.rotation_owed_since),
}

/// The row of a machine that has been silent for more than `days`. A machine without any contact has no
/// last contact, and is silent since the cluster first learned of it.
pub(super) fn silent(judged: &JudgedMachine<'_>, days: u32) -> Option<Vec<Cell>> {
    let since = judged.state_at.silent_since(judged.bundle.machine.first_seen)?;
    let silent_ms = judged.at.0.saturating_sub(since.0);
    (silent_ms > u64::from(days) * DAY_MS).then(|| silent_row(judged, silent_ms))
}
