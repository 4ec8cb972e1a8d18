//! The compliance report of a Windows computer.

use std::collections::BTreeSet;

use strongroom_domain::computers::reported::agent::AgentReport;
use strongroom_domain::computers::reported::facts::RECOVERY_KEYS_MAX;
use strongroom_domain::computers::reported::{Code, DevicePolicy, VolumeReport};
use strongroom_values::words::{
    Conversion, DriveRule, Enforcement, Protection, Protector, TpmState, VolumeKind,
};

use super::Cluster;
use super::policy::{Policies, has_mbam_client};
use super::round::Round;
use super::volume::{Facts, WITH_TPM};
use crate::AgentState;
use crate::report::Description;

pub(super) fn description<C: Cluster>(round: &Round<'_, C>, state: &AgentState) -> Description {
    let (policies, tpm) = (round.policies(), round.windows.tpm());
    let is_system_protected = round.is_system_protected();
    let volumes = round.drives.iter().filter_map(|drive| {
        let entry = state.volumes.iter().find(|known| known.volume == drive.id)?;
        let facts = round.volume(drive).facts().unwrap_or(Facts::UNKNOWN);
        let mut passwords = facts.passwords();
        passwords.truncate(RECOVERY_KEYS_MAX);
        // An empty list would say that there are none.
        let is_read = facts.conversion != Conversion::Unknown || !passwords.is_empty();
        Some(VolumeReport {
            volume: entry.id(),
            kind: drive.kind,
            label: entry.device.display().to_string(),
            protection: facts.protection,
            conversion: facts.conversion,
            percent: facts.percent,
            method: facts.method,
            protectors: Vec::from_iter(BTreeSet::from_iter(facts.protectors.iter().map(|(_, kind)| *kind))),
            auto_unlock: facts.auto_unlock,
            recovery_keys: is_read.then_some(passwords),
            reasons: reasons(policies, drive.kind, &facts, tpm, is_system_protected),
            seen_at: None,
        })
    });
    let is_managing = round.limit.is_none();
    let is_enforced = |kind| match is_managing {
        true => policies.rule(kind) == DriveRule::Required,
        false => has_mbam_client(round.windows) && policies.mbam_rule(kind) == DriveRule::Required,
    };
    let is_enforced = VolumeKind::ALL.into_iter().any(is_enforced);
    let system = round.drives.iter().find(|drive| drive.kind == VolumeKind::Os);
    let system_entry = system.and_then(|drive| state.volumes.iter().find(|known| known.volume == drive.id));
    Description {
        facts: round.windows.facts(),
        tpm,
        policy: DevicePolicy {
            enforcement: if is_enforced { Enforcement::Enforced } else { Enforcement::NotEnforced },
            cipher: policies.windows_cipher(VolumeKind::Os),
            os: policies.rule(VolumeKind::Os),
            os_protector: policies.wants_pin(|_| false).then_some(Protector::TpmPin),
            fixed: policies.rule(VolumeKind::Fixed),
            removable: policies.rule(VolumeKind::Removable),
        },
        volumes: volumes.collect(),
        error_code: round.notes.borrow().codes.first().copied().flatten(),
        agent_report: AgentReport {
            would_do: round.notes.borrow().would_do.clone(),
            secure_boot_binding: system
                .map(|drive| round.volume(drive).secure_boot_binding())
                .unwrap_or_default(),
            hardware_test: system_entry
                .and_then(|known| known.bitlocker.as_ref())
                .map(|stored| stored.hardware_test)
                .unwrap_or_default(),
            ..AgentReport::default()
        },
    }
}

/// MBAM's reasons for non-compliance that the cluster cannot derive from the rest of the report.
fn reasons(
    policies: Policies<'_>,
    kind: VolumeKind,
    facts: &Facts,
    tpm: TpmState,
    is_system_protected: bool,
) -> Vec<Code> {
    let (is_system, rule) = (kind == VolumeKind::Os, policies.rule(kind));
    let lacks_pin = is_system && policies.wants_pin(|types| facts.has(types));
    let is_plain = facts.conversion == Conversion::Decrypted;
    let ciphers = policies.windows_cipher(kind).zip(policies.cluster.minimum_cipher.of(kind));
    let is_cipher_weak =
        ciphers.is_some_and(|(named, minimum)| !named.reaches(minimum) && !facts.method.reaches(minimum));
    let is_contradicted = (rule == DriveRule::Forbidden && is_plain) || is_cipher_weak;
    let is_tpm_missing = matches!(tpm, TpmState::Absent | TpmState::Off);
    let reasons = [
        (Code::PolicyConflict, policies.is_enforced_by_cluster(kind) && is_contradicted),
        (Code::PolicyConflict, lacks_pin && !policies.allows_pin()),
        (Code::NoTpmPin, lacks_pin),
        (Code::TpmNotVisible, is_system && is_tpm_missing && facts.has(&WITH_TPM)),
        (Code::MachineWithoutTpm, is_system && is_tpm_missing && is_plain && rule == DriveRule::Required),
        (Code::Suspended, facts.conversion == Conversion::Encrypted && facts.protection == Protection::Off),
        (Code::AutoUnlockUnsafe, facts.auto_unlock && !is_system_protected),
    ];
    reasons.into_iter().filter_map(|(code, holds)| holds.then_some(code)).collect()
}
