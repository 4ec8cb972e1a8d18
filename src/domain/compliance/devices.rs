//! The verdict on a machine with several devices: the worst of their reports counts.

use strongroom_values::words::{FindingKind, ReasonKind, Status};

use super::findings::{Finding, findings_with_errors};
use super::verdict::{Evidence, KeyFacts, Reason, Verdict, verdict};
use crate::computers::concerns::{Concerns, DeviceConcerns};
use crate::computers::devices::agent_record::OtherReport;
use crate::computers::reported::StateAt;

/// The verdict and the findings that reports give. `evidence` has the stored report, and `is_doubted` says that its device is
/// unverified.
pub(crate) fn judge(
    evidence: &Evidence<'_>,
    concerns: &Concerns,
    is_doubted: bool,
    other_reports: &[&OtherReport],
) -> (Verdict, Vec<Finding>) {
    let (mut worst, mut findings) = judge_one(evidence, &concerns.errors, &concerns.reporter);
    if is_doubted {
        findings.extend(unproved(&concerns.reporter));
        worst = doubted(worst);
    }
    for other in other_reports {
        let state_at = StateAt {
            state: Some(other.report.state()),
            reported_at: Some(other.at),
            ..evidence.state_at.clone()
        };
        let theirs = Evidence {
            state_at: &state_at,
            has_own_agent: other.report.is_from_own_agent(),
            is_revoked: false,
            ..*evidence
        };
        if theirs.is_stale() {
            continue;
        }
        let device = concerns.others.iter().find(|(id, _)| *id == other.device);
        let device = device.map(|(_, own)| own.clone()).unwrap_or_default();
        let (verdict, more) = judge_one(&theirs, &[], &device);
        findings.extend(more.into_iter().chain(unproved(&device)));
        if severity(verdict.status) > severity(worst.status) {
            worst = verdict;
        }
    }
    findings.sort();
    findings.dedup();
    (worst, findings)
}

/// The verdict on a report whose device has only its own word that it is this machine.
fn doubted(mut verdict: Verdict) -> Verdict {
    if matches!(verdict.status, Status::Compliant | Status::NotEnforced) {
        (verdict.status, verdict.until) = (Status::Unknown, None);
        verdict.reasons.insert(0, Reason { volume: None, kind: ReasonKind::StateUnknown, code: None });
    }
    verdict
}

fn judge_one(evidence: &Evidence<'_>, errors: &[u32], device: &DeviceConcerns) -> (Verdict, Vec<Finding>) {
    let own = |key: &KeyFacts| KeyFacts {
        in_use: key.in_use && !device.keys_of_others.contains(&key.id),
        ..key.clone()
    };
    let keys = Vec::from_iter(evidence.keys.iter().map(own));
    let evidence = Evidence { keys: &keys, ..*evidence };
    (verdict(&evidence), findings_with_errors(&evidence, errors))
}

fn unproved(device: &DeviceConcerns) -> Option<Finding> {
    let finding = Finding { kind: FindingKind::KeyNotProved, volume: None, key_id: None, since: None };
    device.is_unproved.then_some(finding)
}

/// An exemption holds for all devices alike.
fn severity(status: Status) -> u8 {
    match status {
        Status::Compliant | Status::Exempt | Status::TemporarilyExempt => 0,
        Status::NotEnforced => 1,
        Status::Unknown => 2,
        Status::NonCompliant => 3,
    }
}
