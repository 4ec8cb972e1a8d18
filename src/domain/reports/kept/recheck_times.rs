//! The times at which the verdict on a machine may change, although none of its rows has changed.
//!
//! Every comparison with the time in [`JudgedMachine`](crate::reports::judged::JudgedMachine) needs a line here,
//! whether it concerns the present or the past. An unnecessary time only costs one more verdict.

use strongroom_values::ids::Timestamp;
use strongroom_values::tally::DAY_MS;

use crate::access::computer::keys::counts_as_clone_until;
use crate::compliance::agent_record::AgentRecord;
use crate::compliance::{CompliancePolicy, Exemption};
use crate::machines::reported::ComplianceChange;
use crate::reports::Bundle;

/// The times, in any order. `policy` is that of the machine's group.
pub(super) fn recheck_times(bundle: &Bundle, policy: &CompliancePolicy) -> Vec<Timestamp> {
    let Bundle { machine, access, contact, inventory: _, compliance, exemption, keys, changes, agent } =
        bundle;
    let after = |at: Timestamp, days: u32| Timestamp(at.0.saturating_add(u64::from(days) * DAY_MS));
    let longer_than = |at: Timestamp, days: u32| Timestamp(after(at, days).0.saturating_add(1));
    let stale = |at| longer_than(at, policy.stale_days);
    let first_seen = machine.first_seen;

    let mut times = vec![first_seen, after(first_seen, policy.grace_days)];
    times.extend(contact.as_ref().map_or([stale(first_seen); 2], |contact| [contact.at, stale(contact.at)]));
    times.extend(compliance.as_ref().map(|record| stale(record.at)));
    for run in changes {
        times.push(run.at);
        times.extend((run.at < first_seen).then(|| after(run.at, policy.grace_days)));
    }
    let mut reports = changes.iter().flat_map(ComplianceChange::report_times).map(|time| time.at).peekable();
    while let Some(report) = reports.next() {
        match reports.peek() {
            Some(next) if *next < stale(report) => {}
            next => times.extend([stale(report)].iter().chain(next)),
        }
    }
    times.extend(
        machine
            .rotation_owed_since
            .iter()
            .flat_map(|since| [*since, longer_than(*since, policy.rotation_days)]),
    );
    times.extend(agent.as_ref().and_then(AgentRecord::finding).map(|period| period.end));
    times.extend(agent.as_ref().and_then(AgentRecord::refusal).map(|period| period.end));
    times.extend(agent.iter().flat_map(|agent| &agent.other_reports).map(|other| stale(other.at)));
    if let Some(doubt) = agent.as_ref().and_then(|agent| agent.doubt) {
        times.extend([doubt.since].into_iter().chain(doubt.until));
    }
    for known in keys {
        times.extend([known.key.escrowed_at].iter().chain(&known.history.retired_at));
    }
    if let Some(Exemption { machine: _, request, grant, rejection, ended }) = exemption {
        times.extend(
            request.iter().map(|request| request.at).chain(rejection.iter().map(|rejection| rejection.at)),
        );
        for grant in grant.iter().chain(ended.iter().map(|ended| &ended.grant)) {
            times.extend([grant.at].iter().chain(&grant.until));
        }
        times.extend(ended.iter().map(|ended| ended.at));
    }
    if let Some(access) = access {
        times.extend(access.life.retirements.iter().flat_map(|old| [old.since].into_iter().chain(old.until)));
        times.extend(access.used_again.iter().map(|(_, heard)| counts_as_clone_until(*heard)));
    }
    times
}
