//! Findings: conflicts between keys and compliance. Only a system with both the keys and the state of the
//! volumes can see that nobody could open an encrypted disk, or that a key in escrow opens nothing any more.
//!
//! Findings do not depend on exemptions: an exempt machine can lose its data, too.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, Timestamp, VolumeId};
use strongroom_values::key_state::KeyState;
use strongroom_values::words::FindingKind;

use super::verdict::{Evidence, is_longer_than};
use crate::computers::Access;
use crate::computers::reported::DeviceError;
use crate::keys::{KeyRecord, StoredKey};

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
pub(crate) fn findings_with_errors(evidence: &Evidence<'_>, errors: &[DeviceError]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let volumes = evidence.state().map_or(&[][..], |state| &state.volumes);
    let error = evidence.state().and_then(|state| state.error);
    let has_error = |code| error == Some(code) || errors.iter().any(|other| other.code == code);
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

/// The findings about `keys` that need no report: those that an officer settles.
pub fn findings_of_keys(access: &Access, keys: &[StoredKey], at: Timestamp) -> Vec<Finding> {
    let all = || keys.iter().map(|known| &known.key);
    let mut found: Vec<(FindingKind, &KeyRecord)> = all()
        .filter(|key| key.state == KeyState::Disputed)
        .map(|key| (FindingKind::KeyDisputed, key))
        .collect();
    found.extend(access.unproved_keys(keys).into_iter().map(|key| (FindingKind::KeyNotProved, key)));
    found
        .extend(all().filter(|key| access.shared.contains(&key.id)).map(|key| (FindingKind::KeyShared, key)));
    let current = access.current_keys(keys).map(|known| &known.key);
    let on_clones = current.filter(|key| access.used_again(at).any(|id| id == key.id));
    found.extend(on_clones.map(|key| (FindingKind::MachineCloned, key)));
    let finding = |(kind, key): (FindingKind, &KeyRecord)| Finding {
        kind,
        volume: Some(key.volume.clone()),
        key_id: Some(key.id),
        since: (kind == FindingKind::KeyDisputed).then_some(key.escrowed_at),
    };
    found.into_iter().map(finding).collect()
}
