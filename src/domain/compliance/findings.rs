//! Findings: conflicts between keys and compliance. Only a system with both the keys and the state of the
//! volumes can see that nobody could open an encrypted disk, or that a key in escrow opens nothing any more.
//!
//! Findings do not depend on exemptions: an exempt machine can lose its data, too.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, Timestamp, VolumeId};
use strongroom_values::words::FindingKind;

use super::verdict::{Evidence, is_longer_than};
use crate::computers::concerns::{Concerns, KeyConcern};
use crate::computers::reported::DeviceError;
use crate::keys::StoredKey;

/// A finding.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Finding {
    /// The kind.
    pub kind: FindingKind,
    /// The volume, if it concerns one.
    pub volume: Option<VolumeId>,
    /// The key, if it concerns one.
    pub key_id: Option<KeyId>,
    /// The beginning, if it is known.
    pub since: Option<Timestamp>,
}

/// The findings of a machine, sorted by kind, volume and key.
pub fn findings(evidence: &Evidence<'_>) -> Vec<Finding> {
    findings_with_errors(evidence, &[])
}

/// As [`findings`], for a device that has reported `errors` beside the one in its state.
pub(crate) fn findings_with_errors(evidence: &Evidence<'_>, errors: &[u32]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let volumes = evidence.state().map_or(&[][..], |state| &state.volumes);
    let error = evidence.state().and_then(|state| state.error);
    let has_error = |code| error == Some(code) || errors.contains(&code);
    let failed_test = has_error(DeviceError::KEY_DOES_NOT_OPEN);
    for volume in volumes.iter().filter(|volume| volume.needs_recovery_key()) {
        let about = |kind, key_id| Finding { kind, volume: Some(volume.volume.clone()), key_id, since: None };
        if !evidence.is_recoverable(volume) {
            findings.push(about(FindingKind::RecoveryKeyMissing, None));
        }
        if volume.asks_for_recovery() {
            findings.push(about(FindingKind::RecoveryAtNextStart, None));
        }
        let Some(on_it) = &volume.recovery_keys else { continue };
        let in_use = evidence.keys.iter().filter(|key| key.in_use && key.volume == volume.volume);
        for key in in_use.filter(|key| !on_it.contains(&key.id)) {
            findings.push(about(FindingKind::RecoveryKeyMismatch, Some(key.id)));
            if failed_test && !evidence.is_recoverable(volume) {
                findings.push(about(FindingKind::RecoveryKeyDoesNotOpen, Some(key.id)));
            }
        }
    }
    let machine = |kind, since| Finding { kind, volume: None, key_id: None, since };
    if has_error(DeviceError::TPM_DOES_NOT_OPEN) {
        findings.push(machine(FindingKind::TpmDoesNotOpen, None));
    }
    if has_error(DeviceError::OTHER_HARDWARE) {
        findings.push(machine(FindingKind::OtherHardware, None));
    }
    if let Some(since) = evidence.rotation_owed_since
        && is_longer_than(evidence.policy.rotation_days, since, evidence.at)
    {
        findings.push(machine(FindingKind::RotationOverdue, Some(since)));
    }
    if let Some(since) = evidence.silent_since() {
        findings.push(machine(FindingKind::MachineSilent, Some(since)));
    }
    findings.sort();
    findings
}

/// The findings at the time `at` that need no report. `keys` are in the order of their ids.
pub(crate) fn findings_of_concerns(
    concerns: &Concerns,
    keys: &[StoredKey],
    is_lost: bool,
    at: Timestamp,
) -> Vec<Finding> {
    let of_key = |&KeyConcern { kind, key, until }: &KeyConcern| {
        let key = &keys[keys.binary_search_by_key(&key, |stored| stored.key.id).ok()?].key;
        until.is_none_or(|until| at < until).then(|| Finding {
            kind,
            volume: Some(key.volume.clone()),
            key_id: Some(key.id),
            since: (kind == FindingKind::KeyDisputed).then_some(key.escrowed_at),
        })
    };
    let periods = [
        (FindingKind::UnusualRecovery, concerns.unusual_recovery),
        (FindingKind::DeviceRefused, concerns.refusal.filter(|_| !is_lost)),
    ];
    let of_agent = periods.into_iter().filter_map(|(kind, period)| {
        let since = Some(period.filter(|(_, end)| at < *end)?.0);
        Some(Finding { kind, volume: None, key_id: None, since })
    });
    concerns.keys.iter().filter_map(of_key).chain(of_agent).collect()
}
