//! The times at which the verdict on a machine may change, although none of its rows has changed.
//!
//! Every comparison with the time in [`JudgedMachine`](crate::reports::judged::JudgedMachine) needs a line here,
//! whether it concerns the present or the past. An unnecessary time only costs one more verdict.

use strongroom_values::ids::Timestamp;
use strongroom_values::tally::DAY_MS;

use crate::compliance::ReportRules;
use crate::compliance::rules::Periods;
use crate::computers::Computer;
use crate::computers::concerns::Concerns;
use crate::computers::exemption::Exemption;
use crate::computers::past::{Fact, FactKind, FormerFact};
use crate::computers::reported::{ComplianceChange, LastContact};
use crate::reports::Bundle;

/// The times, in any order.
pub(super) fn recheck_times(bundle: &Bundle, rules: &ReportRules) -> Vec<Timestamp> {
    let Bundle { machine, contact, exemption, keys, changes, past } = bundle;
    let Computer { access, agent, .. } = machine;
    let mut times = vec![machine.first_seen];
    rules.periods.iter().for_each(|periods| add_ends_of_periods(bundle, *periods, &mut times));
    times.extend(&rules.changes);
    times.extend(contact.iter().flat_map(|contact| contact.first_at.into_iter().chain([contact.at])));
    times.extend(changes.iter().map(|run| run.at));
    add_times_of_concerns(&Concerns::of(machine, keys), rules, &mut times);
    times.extend(agent.iter().flat_map(|agent| &agent.other_reports).map(|other| other.at));
    if let Some(doubt) = agent.as_ref().and_then(|agent| agent.doubt) {
        times.extend([doubt.since].into_iter().chain(doubt.until));
    }
    for known in keys {
        times.extend([known.key.escrowed_at].iter().chain(&known.history.retired_at));
    }
    exemption.iter().for_each(|exemption| add_times_of_exemption(exemption, &mut times));

    times.extend(access.life.retirements.iter().flat_map(|old| [old.since].into_iter().chain(old.until)));

    times.extend(access.life.loss.iter().map(|loss| loss.at));
    times.extend(rules.revoked_keys.revoked_at(access.sender));
    for FormerFact { kind, until, fact, .. } in &past.0 {
        times.extend((*kind != FactKind::Users).then_some(*until));
        match fact {
            Some(Fact::Sender(sender)) => times.extend(rules.revoked_keys.revoked_at(*sender)),
            Some(Fact::Concerns(concerns)) => add_times_of_concerns(concerns, rules, &mut times),
            Some(Fact::Doubt(doubt)) => times.extend([doubt.since].into_iter().chain(doubt.until)),
            Some(Fact::OtherReports(others)) => times.extend(others.iter().map(|other| other.at)),
            Some(Fact::Exemption(exemption)) => add_times_of_exemption(exemption, &mut times),
            Some(Fact::Loss(loss)) => times.push(loss.at),
            Some(Fact::Retirement(old)) => times.extend([old.since].into_iter().chain(old.until)),
            _ => {}
        }
    }
    times
}

/// Adds the times that depend on the policy.
fn add_ends_of_periods(bundle: &Bundle, periods: Periods, times: &mut Vec<Timestamp>) {
    let Bundle { machine, contact, changes, past, .. } = bundle;
    let Computer { report: compliance, agent, .. } = machine;
    let stale = |at| longer_than(at, periods.stale_days);
    let first_seen = machine.first_seen;

    let early_runs = changes.iter().map(|run| run.at).take_while(|at| *at < first_seen);
    times.extend(early_runs.chain([first_seen]).map(|at| after(at, periods.grace_days)));
    times.push(stale(first_seen));
    times.extend(compliance.as_ref().map(|record| stale(record.at)));
    add_gaps(changes.iter().flat_map(ComplianceChange::check_ins), periods, times);
    add_gaps(contact.iter().flat_map(LastContact::times), periods, times);

    let former_others = past.0.iter().filter_map(|row| match &row.fact {
        Some(Fact::OtherReports(others)) => Some(others),
        _ => None,
    });
    let others = former_others.chain(agent.iter().map(|agent| &agent.other_reports)).flatten();
    times.extend(others.map(|other| stale(other.at)));
}

/// Adds the beginning and the end of each silence between `contacts`, which are in order.
fn add_gaps(contacts: impl Iterator<Item = Timestamp>, periods: Periods, times: &mut Vec<Timestamp>) {
    let mut contacts = contacts.peekable();
    times.extend(contacts.peek());
    while let Some(stale) = contacts.next().map(|at| longer_than(at, periods.stale_days)) {
        match contacts.peek() {
            Some(next) if *next < stale => {}
            next => times.extend([stale].iter().chain(next)),
        }
    }
}

fn add_times_of_concerns(concerns: &Concerns, rules: &ReportRules, times: &mut Vec<Timestamp>) {
    times.extend(concerns.times());
    if let Some(since) = concerns.rotation_owed_since {
        times.extend(rules.periods.iter().map(|periods| longer_than(since, periods.rotation_days)));
    }
}

fn after(at: Timestamp, days: u32) -> Timestamp {
    Timestamp(at.0.saturating_add(u64::from(days) * DAY_MS))
}

fn longer_than(at: Timestamp, days: u32) -> Timestamp {
    Timestamp(after(at, days).0.saturating_add(1))
}

fn add_times_of_exemption(exemption: &Exemption, times: &mut Vec<Timestamp>) {
    let Exemption { machine: _, request, grant, rejection, ended } = exemption;
    times.extend(
        request.iter().map(|request| request.at).chain(rejection.iter().map(|rejection| rejection.at)),
    );
    for grant in grant.iter().chain(ended.iter().map(|ended| &ended.grant)) {
        times.extend([grant.at].iter().chain(&grant.until));
    }
    times.extend(ended.iter().map(|ended| ended.at));
}
