//! The compliance verdict: the status of a machine, and the reasons. It depends on the state of the machine,
//! the policy, its keys, its exemption and a given time, and on nothing else. So every node gives the same
//! verdict, and a verdict on the past uses the state and the keys of that time.
//!
//! The first rule that applies decides:
//!
//! 1. an exemption is in force: exempt, or temporarily exempt;
//! 2. there is no report, the last one is older than the policy's `stale_days`, or its device is revoked: unknown;
//! 3. the device's own management does not enforce a policy, and is not our agent: not enforced;
//! 4. there is no reason against the machine: compliant;
//! 5. the only reasons are states that the device cannot report, as of locked drives: unknown;
//! 6. the machine was first seen less than `grace_days` ago: not enforced;
//! 7. otherwise: non-compliant.
//!
//! The reasons are listed whichever rule decides, so that an auditor sees what an exempt machine lacks.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, Timestamp, VolumeId};
use strongroom_values::key_state::KeyState;
use strongroom_values::tally::DAY_MS;
use strongroom_values::words::{
    Cipher, Conversion, Enforcement, Protection, Protector, ReasonKind, Status, VolumeKind,
};

use super::policy::{CompliancePolicy, asks_for_pin};
use crate::computers::exemption::Exemption;
use crate::computers::reported::codes::Code;
use crate::computers::reported::{MachineState, StateAt, VolumeState};
use crate::keys::KeyRecord;

/// Everything that a verdict or a finding depends on.
#[derive(Debug, Clone, Copy)]
pub struct Evidence<'a> {
    /// The time of the verdict.
    pub at: Timestamp,
    /// The policy.
    pub policy: &'a CompliancePolicy,
    /// The state of the machine at that time.
    pub state_at: &'a StateAt,
    /// Whether the machine [runs our agent](crate::computers::reported::MachineReport::is_from_own_agent).
    pub has_own_agent: bool,
    /// Whether the device that sent the report is revoked.
    pub is_revoked: bool,
    /// When the cluster first learned of the machine.
    pub first_seen: Timestamp,
    /// Since when the machine owed a rotation. One that was owed then and done since is not known any more.
    pub rotation_owed_since: Option<Timestamp>,
    /// The keys in escrow at that time, in any order.
    pub keys: &'a [KeyFacts],
    /// The exemption, if one was ever requested.
    pub exemption: Option<&'a Exemption>,
}

/// The part of a key in escrow that matters for compliance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyFacts {
    /// The id.
    pub id: KeyId,
    /// The volume that it opens.
    pub volume: VolumeId,
    /// The key should open the volume now: it is active, or disclosed and not replaced.
    pub in_use: bool,
    /// The key may open the volume: it is in use, or waits to be confirmed.
    pub may_open: bool,
}

impl KeyFacts {
    /// The facts of `key` while it is in `state`. `None` if it does not open a volume by itself, or is disputed or
    /// withdrawn.
    pub fn of(key: &KeyRecord, state: KeyState) -> Option<Self> {
        let in_use = matches!(state, KeyState::Active | KeyState::Disclosed);
        let may_open = in_use || state == KeyState::Pending;
        (key.kind.opens_volume() && !state.is_disputed_or_withdrawn()).then(|| Self {
            id: key.id,
            volume: key.volume.clone(),
            in_use,
            may_open,
        })
    }
}

impl<'a> Evidence<'a> {
    /// The state of the machine, if it is known.
    pub fn state(&self) -> Option<&'a MachineState> {
        self.state_at.state.as_ref()
    }

    /// Whether the last report is older than the policy's `stale_days`. Other contacts do not count: an
    /// escrow says nothing of the state of the volumes.
    pub fn is_stale(&self) -> bool {
        self.state_at.reported_at.is_some_and(|last| is_longer_than(self.policy.stale_days, last, self.at))
    }

    /// Since when the machine has been silent, if that is longer than the policy's `stale_days`.
    pub fn silent_since(&self) -> Option<Timestamp> {
        let silent = self.state_at.silent_since(self.first_seen);
        silent.filter(|since| is_longer_than(self.policy.stale_days, *since, self.at))
    }

    /// The enforcement that counts. Our agent has no policy of its own, so the cluster's applies whether or not
    /// the agent enforces it.
    fn enforcement(&self, state: &MachineState) -> Enforcement {
        if self.has_own_agent { Enforcement::Enforced } else { state.enforcement }
    }

    /// The end of the grace period of a new machine. For a time before the cluster learned of the machine,
    /// which late reports may cover, the period begins with the state.
    fn grace_ends(&self) -> Timestamp {
        let note_late_report = self.state_at.since.filter(|_| self.at < self.first_seen);
        let from = note_late_report.unwrap_or(self.first_seen);
        match self.policy.grace_days {
            0 => Timestamp(0),
            days => Timestamp(from.0.saturating_add(u64::from(days) * DAY_MS)),
        }
    }

    /// Whether a key in escrow opens `volume`: a key that the device reports on the volume, or if it does not
    /// report them, a key that may be on it.
    pub fn is_recoverable(&self, volume: &VolumeState) -> bool {
        self.keys.iter().any(|key| match &volume.recovery_keys {
            Some(on_it) => on_it.contains(&key.id),
            None => key.volume == volume.volume && key.may_open,
        })
    }
}

/// Whether more than `days` passed between two times.
pub(super) fn is_longer_than(days: u32, from: Timestamp, to: Timestamp) -> bool {
    to.0.saturating_sub(from.0) > u64::from(days) * DAY_MS
}

/// The verdict on a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// The status.
    pub status: Status,
    /// The reasons against compliance: those of the machine, then those of each volume in the order of their
    /// ids.
    pub reasons: Vec<Reason>,
    /// The latest end of the status, if it is known: that of the exemption or of the grace period.
    pub until: Option<Timestamp>,
}

/// A reason against compliance.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reason {
    /// The volume; absent if the reason concerns the machine.
    pub volume: Option<VolumeId>,
    /// The kind.
    pub kind: ReasonKind,
    /// MBAM's code, if there is one.
    pub code: Option<Code>,
}

/// Judges a machine.
pub fn verdict(evidence: &Evidence<'_>) -> Verdict {
    let reasons = reasons(evidence);
    let (status, until) = status(evidence, &reasons);
    Verdict { status, reasons, until }
}

/// The verdict for a past time whose policy or facts are no longer known. Only an exemption does not depend on them.
pub(crate) fn verdict_without_facts(evidence: &Evidence<'_>) -> Verdict {
    verdict(&Evidence { state_at: &StateAt { is_dropped: true, ..StateAt::default() }, ..*evidence })
}

fn status(evidence: &Evidence<'_>, reasons: &[Reason]) -> (Status, Option<Timestamp>) {
    if let Some(grant) = evidence.exemption.and_then(|exemption| exemption.in_force(evidence.at)) {
        let status = if grant.until.is_some() { Status::TemporarilyExempt } else { Status::Exempt };
        return (status, grant.until);
    }
    let Some(state) = evidence.state().filter(|_| !evidence.is_stale() && !evidence.is_revoked) else {
        return (Status::Unknown, None);
    };
    if evidence.enforcement(state) != Enforcement::Enforced {
        return (Status::NotEnforced, None);
    }
    if reasons.is_empty() {
        return (Status::Compliant, None);
    }
    if reasons.iter().all(|reason| reason.kind == ReasonKind::StateUnknown) {
        return (Status::Unknown, None);
    }
    let grace_ends = evidence.grace_ends();
    if evidence.at < grace_ends {
        return (Status::NotEnforced, Some(grace_ends));
    }
    (Status::NonCompliant, None)
}

/// All reasons against a machine, whether or not the policy applies to it.
fn reasons(evidence: &Evidence<'_>) -> Vec<Reason> {
    let mut reasons = Vec::new();
    let machine = |kind| Reason { volume: None, kind, code: None };
    let Some(state) = evidence.state() else {
        let kind =
            if evidence.state_at.is_dropped { ReasonKind::ReportDropped } else { ReasonKind::NoReport };
        return vec![machine(kind)];
    };
    if evidence.is_revoked {
        reasons.push(machine(ReasonKind::DeviceRevoked));
    }
    if evidence.is_stale() {
        reasons.push(machine(ReasonKind::Stale));
    }
    match evidence.enforcement(state) {
        Enforcement::Enforced => {}
        Enforcement::NotEnforced => reasons.push(machine(ReasonKind::NotEnforced)),
        Enforcement::Exempt => reasons.push(machine(ReasonKind::ExemptByDevice)),
    }
    let has_os = state.volumes.iter().any(|volume| volume.kind == VolumeKind::Os);
    if evidence.policy.required.os && !has_os {
        reasons.push(machine(ReasonKind::NoOsVolume));
    }
    for volume in &state.volumes {
        add_volume_reasons(evidence, volume, &mut reasons);
    }
    reasons
}

fn add_volume_reasons(evidence: &Evidence<'_>, volume: &VolumeState, reasons: &mut Vec<Reason>) {
    let policy = evidence.policy;
    let mut add = |kind, code| {
        reasons.push(Reason { volume: Some(volume.volume.clone()), kind, code });
    };
    if policy.required.of(volume.kind) {
        match volume.conversion {
            Conversion::Encrypted => {}
            Conversion::Unknown => add(ReasonKind::StateUnknown, None),
            _ => add(ReasonKind::NotEncrypted, Some(Code::NotEncrypted)),
        }
        if volume.conversion == Conversion::Encrypted {
            match volume.protection {
                Protection::On => {}
                Protection::Off => add(ReasonKind::ProtectionOff, Some(Code::Suspended)),
                Protection::Unknown => add(ReasonKind::StateUnknown, None),
            }
            if let Some(minimum) = policy.minimum_cipher.of(volume.kind)
                && !volume.method.reaches(minimum)
            {
                add(ReasonKind::WeakCipher, weaker_than(minimum));
            }
            let wanted = &policy.os_protectors;
            let has_one = wanted.is_empty() || volume.protectors.iter().any(|one| wanted.contains(one));
            if volume.kind == VolumeKind::Os && !has_one {
                add(ReasonKind::ProtectorMissing, none_of(wanted));
            }
        }
        if policy.recovery_key && volume.needs_recovery_key() && !evidence.is_recoverable(volume) {
            add(ReasonKind::RecoveryKeyMissing, None);
        }
    }
    for code in volume.reasons.iter().filter(|code| policy.device_reasons.contains(code)) {
        add(ReasonKind::DeviceReason, Some(*code));
    }
}

/// MBAM's code for a cipher that does not reach `minimum`.
fn weaker_than(minimum: Cipher) -> Option<Code> {
    match minimum {
        Cipher::Aes256 | Cipher::Aes256Diffuser => Some(Code::NotAes256),
        Cipher::XtsAes128 => Some(Code::WeakerThanXts128),
        Cipher::XtsAes256 => Some(Code::WeakerThanXts256),
        _ => None,
    }
}

/// MBAM's code for a volume without any of these protectors, if one of MBAM's policies demands them.
fn none_of(wanted: &[Protector]) -> Option<Code> {
    let only = |some: &[Protector]| wanted.iter().all(|one| some.contains(one));
    // The portal's mode with a PIN also accepts the passphrase of other systems.
    if only(&[Protector::TpmPin, Protector::TpmPinStartupKey])
        || (asks_for_pin(wanted) && only(&[Protector::TpmPin, Protector::Password]))
    {
        Some(Code::NoTpmPin)
    } else if only(&[
        Protector::Tpm,
        Protector::TpmPin,
        Protector::TpmStartupKey,
        Protector::TpmPinStartupKey,
        Protector::NetworkUnlock,
    ]) {
        Some(Code::NoTpm)
    } else if only(&[Protector::Password]) {
        Some(Code::NoPassword)
    } else {
        None
    }
}
