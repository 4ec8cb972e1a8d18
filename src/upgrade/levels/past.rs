//! Fills in what reports of a time before the upgrade need, as far as the old data knows it. The audit trail has the former
//! policies and the revocations of enrolment keys, and the assignments have the former users. Nothing has the former OUs.

use std::collections::BTreeSet;

use strongroom_domain::audit::{self, Event as _};
use strongroom_domain::compliance::rules::{FormerPolicy, StoredPolicy};
use strongroom_domain::compliance::{self, ComplianceEvent};
use strongroom_domain::computers::concerns::Concerns;
use strongroom_domain::computers::devices::Sender;
use strongroom_domain::computers::devices::enrolled::EnrolmentKeyRecord;
use strongroom_domain::computers::past::{self, Fact, Users};
use strongroom_domain::computers::{self, Access, Computer};
use strongroom_domain::enrolment::{EnrolmentEvent, RevokedKeys};
use strongroom_domain::policy::document::Policy;
use strongroom_domain::policy::{self, PolicyEvent};
use strongroom_domain::state::{Rows, RowsExt as _, State, StateError};
use strongroom_domain::trail::query::{Filter, Window};
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_values::ids::Timestamp;

/// Stores the former policies and the revoked enrolment keys, for an upgrade at the time `at`.
pub(super) fn store_rules(state: &mut dyn State, at: Timestamp) -> Result<(), StateError> {
    let records = changes_of_rules(state)?;
    store_policies(state, &records, at)?;
    for key in
        state.rows::<EnrolmentKeyRecord>(&[], None, usize::MAX)?.iter().filter(|key| key.revokes_devices)
    {
        let event = AuditEvent::Enrolment(EnrolmentEvent::EnrolmentKeyRevoked {
            enrolment_key: key.id,
            with_devices: true,
        });
        // If its record has expired, the key may have been revoked at any time.
        let since =
            records.iter().find(|record| record.event == event).map_or(Timestamp(0), |record| record.at);
        RevokedKeys::add(state, key.id, since)?;
    }
    Ok(())
}

fn changes_of_rules(rows: &dyn Rows) -> Result<Vec<AuditRecord>, StateError> {
    use audit::EventKind::{Enrolment, Policy};
    let filter = Filter { kinds: vec![Policy, Enrolment], ..Filter::default() };
    let mut window = Window { after: 0, to: audit::heads(rows)?.audit.sequence }.within(rows, &filter)?;
    let mut records = Vec::new();
    while !window.is_empty() {
        let page = window.next_records(rows, &filter, false)?.into_iter();
        let is_wanted = |event: &AuditEvent| {
            event.kind() == Policy
                || matches!(event, AuditEvent::Enrolment(EnrolmentEvent::EnrolmentKeyRevoked { .. }))
        };
        records.extend(page.filter(|record| is_wanted(&record.event)));
    }
    Ok(records)
}

fn store_policies(state: &mut dyn State, records: &[AuditRecord], at: Timestamp) -> Result<(), StateError> {
    let (present, default) = (StoredPolicy::read(state)?, StoredPolicy::of(None, &Policy::default()));
    // Before its first record that has not expired, a policy is known only if that record has its first version.
    let first_compliance = records.iter().find_map(|record| match record.event {
        AuditEvent::Compliance(ComplianceEvent::CompliancePolicySet { version, .. }) => Some(version),
        _ => None,
    });
    let first_access = records.iter().find_map(|record| match record.event {
        AuditEvent::Policy(PolicyEvent::PolicySet { version, .. }) => Some(version),
        _ => None,
    });
    let mut compliance = match first_compliance {
        Some(version) => (version <= 1).then_some((0, default.policy)),
        None => Some((present.version, present.policy.clone())),
    };
    let mut groups =
        first_access.map_or(Some(present.groups.clone()), |version| (version <= 1).then_some(default.groups));
    let mut periods = Vec::new();
    // A policy without such a record is known from the time at which it was set.
    let set_at = [
        compliance::compliance_policy_record(state)?
            .filter(|_| first_compliance.is_none())
            .map(|record| record.set_at),
        policy::policy_record(state)?.filter(|_| first_access.is_none()).map(|record| record.set_at),
    ];
    periods.extend(set_at.into_iter().flatten().max().map(|until| (until, None)));
    for record in records {
        let known = compliance.clone().zip(groups.clone());
        match &record.event {
            AuditEvent::Compliance(ComplianceEvent::CompliancePolicySet { version, policy }) => {
                compliance = Some((*version, policy.clone()))
            }
            AuditEvent::Policy(PolicyEvent::PolicySet { policy, .. }) => {
                groups = Policy::stored(policy).ok().map(|set| StoredPolicy::groups_in(&set))
            }
            _ => continue,
        }
        periods.push((
            record.at,
            known.map(|((version, policy), groups)| StoredPolicy { version, policy, groups }),
        ));
    }
    periods.push((at, Some(present.clone())));
    let without_units = |(until, stored): (_, Option<StoredPolicy>)| FormerPolicy {
        until,
        // A policy that today's rules cannot read counts as unknown.
        stored: stored.and_then(|stored| stored.without_units().ok()?),
    };
    let mut rows = Vec::from_iter(periods.into_iter().map(without_units));
    rows.pop_if(|last| last.stored.as_ref() == Some(&present));
    rows.into_iter().try_for_each(|row| row.append(state))
}

/// Stores the past of a computer whose rows have just been converted.
pub(super) fn store_facts(
    state: &mut dyn State,
    machine: &Computer,
    now: Timestamp,
) -> Result<(), StateError> {
    // The conversion has recorded its own changes, as if the old rows had been true at all times.
    past::delete(state, &machine.id)?;
    let Some(access) = computers::access(state, &machine.id)? else { return Ok(()) };
    let ends = access.assignments.iter().filter_map(|own| own.end.map(|(at, _)| at));
    for until in access.assignments.iter().map(|own| own.first).chain(ends).collect::<BTreeSet<_>>() {
        past::note(state, &machine.id, Fact::Users(users_before(&access, until)), until)?;
    }
    if let Some(concerns) = Concerns::read(state, &machine.id)?.filter(|all| all.dated() != *all) {
        past::note(state, &machine.id, Fact::Concerns(Box::new(concerns.dated())), now)?;
    }
    // The time of a revocation is not stored, but the device had access at its last check-in.
    if access.sender.is_revoked
        && let Some((_, reported_at)) = access.reporter
    {
        let sender = Sender { is_revoked: false, ..access.sender };
        past::note(state, &machine.id, Fact::Sender(sender), Timestamp(reported_at.0.saturating_add(1)))?;
    }
    Ok(())
}

fn users_before(access: &Access, until: Timestamp) -> Users {
    let mut then = access.clone();
    then.assignments.retain(|own| own.first < until && own.end.is_none_or(|(at, _)| at >= until));
    then.assignments.iter_mut().for_each(|own| own.end = None);
    Users::of(&then)
}
