//! The verdict on a machine with several devices: the worst of their reports counts.

use strongroom_values::ids::DeviceId;
use strongroom_values::words::{FindingKind, ReasonKind, Status};

use super::findings::{Finding, findings_with_errors};
use super::verdict::{Evidence, KeyFacts, Reason, Verdict, verdict};
use crate::computers::Access;
use crate::computers::devices::agent_record::OtherReport;
use crate::computers::reported::{DeviceError, StateAt};

/// The verdict and the findings that reports give. `evidence` has the stored report, whose agent has reported `errors` too.
/// `is_doubted` says that its device is unverified.
pub(crate) fn judge(
    evidence: &Evidence<'_>,
    errors: &[DeviceError],
    access: &Access,
    is_doubted: bool,
    other_reports: &[&OtherReport],
) -> (Verdict, Vec<Finding>) {
    let reporter = access.reporter.and_then(|(device, _)| device);
    let (mut worst, mut findings) = judge_one(evidence, errors, access, reporter);
    if is_doubted {
        findings.extend(unproved(access, reporter));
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
        let (verdict, more) = judge_one(&theirs, &[], access, Some(other.device));
        findings.extend(more.into_iter().chain(unproved(access, Some(other.device))));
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

fn judge_one(
    evidence: &Evidence<'_>,
    errors: &[DeviceError],
    access: &Access,
    device: Option<DeviceId>,
) -> (Verdict, Vec<Finding>) {
    // The key of another device's `C:` is not missing on this one.
    let is_of_other = |key: &KeyFacts| {
        let mut senders = access.devices.iter().filter(|own| own.proved.contains(&key.id)).peekable();
        device.is_some() && senders.peek().is_some() && senders.all(|own| Some(own.id) != device)
    };
    let own = |key: &KeyFacts| KeyFacts { in_use: key.in_use && !is_of_other(key), ..key.clone() };
    let keys = Vec::from_iter(evidence.keys.iter().map(own));
    let evidence = Evidence { keys: &keys, ..*evidence };
    (verdict(&evidence), findings_with_errors(&evidence, errors))
}

fn unproved(access: &Access, device: Option<DeviceId>) -> Option<Finding> {
    let finding = Finding { kind: FindingKind::KeyNotProved, volume: None, key_id: None, since: None };
    (!access.is_authoritative(device) && !access.is_rejected(device)).then_some(finding)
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
