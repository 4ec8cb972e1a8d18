//! The computer report: one machine, with a row for each of its volumes. It has the columns of MBAM's report
//! of that name, and the keys in escrow for each volume.

use strongroom_values::ids::VolumeId;
use strongroom_values::key_state::KeyState;
use strongroom_values::words::VolumeKind;

use super::judged::{JudgedMachine, short_reason};
use super::row::{Cell, Column, columns};
use crate::compliance::Reason;
use crate::computers::reported::VolumeState;

columns! {
    /// The columns that describe the machine.
    MACHINE, machine_row(judged: &JudgedMachine<'_>):
    "machine" Text = judged.machine_cell(),
    "computer_name" Text = judged.described(|known| &known.name),
    "domain" Text = judged.described(|known| &known.domain),
    "type" Text = judged.described(|known| known.machine_type.as_str()),
    "os" Text = judged.described(|known| &known.os),
    "manufacturer" Text = judged.described(|known| &known.make),
    "model" Text = judged.described(|known| &known.model),
    "agent" Text = Cell::text(judged.agent()),
    "users" List = judged.users_cell(),
    "status" Text = judged.status_cell(),
    "status_until" Time = Cell::time(judged.verdict.until),
    "reasons" List = machine_reasons(judged),
    "os_drive" Text = judged.drives_cell(VolumeKind::Os),
    "fixed_drives" Text = judged.drives_cell(VolumeKind::Fixed),
    "exemption" Text = judged.exemption().state_cell(),
    "exempt_since" Time = Cell::time(judged.exemption().since),
    "exempt_until" Time = Cell::time(judged.exemption().until),
    "exempt_by" Text = Cell::text(judged.grant().map(|grant| &grant.by)),
    "exempt_reason" Text = Cell::text(judged.grant().map(|grant| &grant.request.reason)),
    "policy_enforcement" Text = judged.enforcement_cell(),
    "policy_cipher" Text = judged.policy_cell(|policy| policy.cipher),
    "policy_os_drive" Text = judged.policy_cell(|policy| Some(policy.os)),
    "policy_os_protector" Text = judged.policy_cell(|policy| policy.os_protector),
    "policy_fixed_drives" Text = judged.policy_cell(|policy| Some(policy.fixed)),
    "policy_removable_drives" Text = judged.policy_cell(|policy| Some(policy.removable)),
    "error" Text = error_cell(judged),
    "last_contact" Time = Cell::time(judged.state_at.last_contact),
    "reported_at" Time = Cell::time(judged.state_at.reported_at),
    "clock_ahead" Text = judged.clock_ahead_cell(),
    "state_since" Time = Cell::time(judged.state_at.since),
    "told_later" Text = judged.told_later_cell(),
    "rotation_owed_since" Time = Cell::time(judged.rotation_owed_since),
    "findings" List = judged.findings_cell(),
}

columns! {
    /// The columns that describe a volume.
    VOLUME, volume_row(judged: &JudgedMachine<'_>, volume: &VolumeState):
    "drive" Text = Cell::Text(volume.volume.to_string()),
    "drive_kind" Text = Cell::Text(volume.kind.to_string()),
    "label" Text = Cell::Text(judged.reported(&volume.volume).map(|reported| reported.label.clone()).unwrap_or_default()),
    "volume_status" Text = Cell::Text(judged.volume_status(&volume.volume).to_owned()),
    "volume_details" List = Cell::list(judged.reasons_of(&volume.volume).map(long_reason)),
    "cipher" Text = Cell::Text(volume.method.to_string()),
    "protectors" List = Cell::list(&volume.protectors),
    "protector_state" Text = Cell::Text(volume.protection.to_string()),
    "encryption_state" Text = Cell::Text(volume.conversion.to_string()),
    "percent" Number = Cell::number(judged.reported(&volume.volume).and_then(|reported| reported.percent)),
    "auto_unlock" Text = Cell::flag(volume.auto_unlock),
    "recovery_keys" List = Cell::list(volume.recovery_keys.iter().flatten()),
    "keys_in_escrow" List = keys_in_escrow(judged, &volume.volume),
    "seen_at" Time = Cell::time(judged.reported(&volume.volume).and_then(|reported| reported.seen_at)),
}

/// All columns: those of the machine, then those of the volume.
pub const COLUMNS: &[Column] = &{
    let mut columns = [VOLUME[0]; MACHINE.len() + VOLUME.len()];
    let mut place = 0;
    while place < columns.len() {
        columns[place] = if place < MACHINE.len() {
            Column { of_machine: true, ..MACHINE[place] }
        } else {
            VOLUME[place - MACHINE.len()]
        };
        place += 1;
    }
    columns
};

/// The rows of a machine. If it reported no volumes, there is one row without a drive.
pub(super) fn rows(judged: &JudgedMachine<'_>) -> Vec<Vec<Cell>> {
    let machine = machine_row(judged);
    let volumes = judged.state().map_or(&[][..], |state| &state.volumes);
    if volumes.is_empty() {
        return vec![[machine, vec![Cell::Absent; VOLUME.len()]].concat()];
    }
    volumes.iter().map(|volume| [machine.clone(), volume_row(judged, volume)].concat()).collect()
}

/// Reasons that concern the machine as a whole.
fn machine_reasons(judged: &JudgedMachine<'_>) -> Cell {
    Cell::list(judged.verdict.reasons.iter().filter(|reason| reason.volume.is_none()).map(short_reason))
}

/// `5: the TPM is locked out`.
fn error_cell(judged: &JudgedMachine<'_>) -> Cell {
    Cell::text(judged.error_code().map(|code| match judged.error_text() {
        Some(text) => format!("{code}: {text}"),
        None => code.to_string(),
    }))
}

/// The keys of a volume with their states, without those that were replaced.
fn keys_in_escrow(judged: &JudgedMachine<'_>, volume: &VolumeId) -> Cell {
    let keys = judged.bundle.keys.iter().filter(|known| known.key.volume == *volume);
    Cell::list(keys.filter_map(|known| {
        let state = judged
            .query
            .key_state(known)
            .filter(|state| *state != KeyState::Retired && !state.is_disputed_or_withdrawn())?;
        Some(format!("{} {state}", known.key.id))
    }))
}

/// `not-encrypted: the volume must be encrypted and is not (code 1)`.
fn long_reason(reason: &Reason) -> String {
    match reason.code {
        Some(code) => format!("{}: {} (code {})", reason.kind, code.text(), code.number()),
        None => reason.kind.to_string(),
    }
}
