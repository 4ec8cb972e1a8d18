//! The enterprise report: how many machines have each status, and the details of each machine. It has the
//! columns of MBAM's report of that name, and those that need the keys.

use std::collections::BTreeMap;

use strongroom_values::words::{Status, VolumeKind};

use super::judged::JudgedMachine;
use super::row::{Cell, columns};

columns! {
    /// The columns of the overview.
    OVERVIEW, overview_row(status: Status, count: u64, total: u64):
    "status" Text = Cell::Text(status.to_string()),
    "machines" Number = Cell::Number(count),
    "percent" Number = Cell::Tenths(tenths(count, total)),
}

columns! {
    /// The columns of the details.
    DETAILS, details_row(judged: &JudgedMachine<'_>):
    "machine" Text = judged.machine_cell(),
    "computer_name" Text = judged.described(|known| &known.name),
    "domain" Text = judged.described(|known| &known.domain),
    "status" Text = judged.status_cell(),
    "reasons" List = judged.reasons_cell(),
    "status_until" Time = Cell::time(judged.verdict.until),
    "exemption" Text = judged.exemption().state_cell(),
    "exempt_since" Time = Cell::time(judged.exemption().since),
    "exempt_until" Time = Cell::time(judged.exemption().until),
    "users" List = judged.users_cell(),
    "os_drive" Text = judged.drives_cell(VolumeKind::Os),
    "fixed_drives" Text = judged.drives_cell(VolumeKind::Fixed),
    "removable_drives" Text = judged.drives_cell(VolumeKind::Removable),
    "policy_enforcement" Text = judged.enforcement_cell(),
    "policy_cipher" Text = judged.policy_cell(|policy| policy.cipher),
    "policy_os_drive" Text = judged.policy_cell(|policy| Some(policy.os)),
    "policy_os_protector" Text = judged.policy_cell(|policy| policy.os_protector),
    "policy_fixed_drives" Text = judged.policy_cell(|policy| Some(policy.fixed)),
    "policy_removable_drives" Text = judged.policy_cell(|policy| Some(policy.removable)),
    "manufacturer" Text = judged.described(|known| &known.make),
    "model" Text = judged.described(|known| &known.model),
    "type" Text = judged.described(|known| known.machine_type.as_str()),
    "os" Text = judged.described(|known| &known.os),
    "error_code" Number = Cell::number(judged.error_code()),
    "error" Text = Cell::text(judged.error_text()),
    "last_contact" Time = Cell::time(judged.state_at.last_contact),
    "reported_at" Time = Cell::time(judged.state_at.reported_at),
    "clock_ahead" Text = judged.clock_ahead_cell(),
    "state_since" Time = Cell::time(judged.state_at.since),
    "told_later" Text = judged.told_later_cell(),
    "keys_in_escrow" Number = judged.key_count_cell(),
    "rotation_owed_since" Time = Cell::time(judged.rotation_owed_since),
    "findings" List = judged.findings_cell(),
}

/// How many machines have each status.
#[derive(Debug, Default)]
pub(super) struct Overview {
    counts: [u64; Status::ALL.len()],
}

impl Overview {
    pub fn of(counts: &BTreeMap<Status, u64>) -> Self {
        Self { counts: Status::ALL.map(|status| counts.get(&status).copied().unwrap_or(0)) }
    }

    pub fn count(&mut self, judged: &JudgedMachine<'_>) {
        let place = Status::ALL.iter().position(|status| *status == judged.verdict.status);
        if let Some(place) = place {
            self.counts[place] += 1;
        }
    }

    pub fn rows(&self) -> Vec<Vec<Cell>> {
        let total = self.counts.iter().sum();
        let counts = Status::ALL.iter().zip(self.counts);
        counts.map(|(status, count)| overview_row(*status, count, total)).collect()
    }
}

/// `part` as a percentage of `whole`, in tenths of a percent, rounded.
fn tenths(part: u64, whole: u64) -> u64 {
    if whole == 0 {
        return 0;
    }
    let rounded = (u128::from(part) * 2_000 + u128::from(whole)) / (u128::from(whole) * 2);
    u64::try_from(rounded).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentages_are_rounded_and_zero_if_there_are_no_machines() {
        assert_eq!([tenths(0, 0), tenths(1, 3), tenths(2, 3), tenths(3, 3)], [0, 333, 667, 1_000]);
        assert_eq!(tenths(u64::MAX, u64::MAX), 1_000);
    }
}
