//! Decides who is told about a record: by its event, by the groups of its machine, and by that machine's users.

use std::collections::BTreeSet;

use strongroom_config::{Channel, EVERY_EVENT, ReceiverSettings, WebhookFormat};
use strongroom_domain::audit::Event as _;
use strongroom_domain::audit::facts::{AuditOutcome, Facts};
use strongroom_domain::computers::{self, Access};
use strongroom_domain::people::UserNames;
use strongroom_domain::policy::document::Policy;
use strongroom_domain::policy::patterns::PatternSet;
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::state::{Rows, StateError};
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_values::ids::Timestamp;

use super::bulk::Bulk;
use super::message::Message;

/// The messages that the receiver with `settings` gets for `record`.
pub(super) fn messages(
    rows: &dyn Rows,
    policy: &Policy,
    settings: &ReceiverSettings,
    record: &AuditRecord,
) -> Result<Vec<Message>, StateError> {
    let (mut message, facts) = (Message::of(record), record.event.facts());
    let is_wanted = settings.events.iter().any(|event| event == EVERY_EVENT || message.is_about(event));
    let is_for_users = !settings.user_domains.is_empty()
        && facts.outcome == AuditOutcome::Allowed
        && matches!(
            record.event,
            AuditEvent::Reveals(RevealEvent::Reveal { .. })
                | AuditEvent::Reveals(RevealEvent::RevealReconciled { .. })
        );
    let needs_machine = is_for_users || (is_wanted && !settings.groups.is_empty());
    let machine = if needs_machine { machine_of(rows, &facts)? } else { None };
    if !is_in_groups(rows, policy, &settings.groups, machine.as_ref())? {
        return Ok(Vec::new());
    }
    if (is_wanted || is_for_users) && is_for_people(settings) {
        message.bulk = Bulk::of(rows, record)?;
    }
    let mut messages = Vec::new();
    if is_wanted {
        message.explain(rows, policy, record)?;
        messages
            .extend(mailboxes(settings).into_iter().map(|mailbox| Message { mailbox, ..message.clone() }));
    }
    if let Some(machine) = machine.filter(|_| is_for_users) {
        let users = user_addresses(rows, policy, settings, &machine, facts.decided_at.unwrap_or(record.at))?;
        messages.extend(users.into_iter().map(|address| message.for_user(address)));
    }
    Ok(messages)
}

/// Whether people read the messages of this receiver. Otherwise a program gets each record, in order.
pub(super) fn is_for_people(settings: &ReceiverSettings) -> bool {
    matches!(settings.channel, Channel::Smtp(_) | Channel::Smtps(_))
        || matches!(settings.format, Some(WebhookFormat::Slack | WebhookFormat::Teams))
}

/// The mailboxes of a test message. It never goes to users.
pub(super) fn of_test(settings: &ReceiverSettings) -> Vec<Option<String>> {
    if settings.to.is_empty() { vec![settings.from.clone()] } else { mailboxes(settings) }
}

/// One for each message about an event. Only mail has addresses.
fn mailboxes(settings: &ReceiverSettings) -> Vec<Option<String>> {
    match settings.channel {
        Channel::Smtp(_) | Channel::Smtps(_) => settings.to.iter().cloned().map(Some).collect(),
        Channel::Syslog(_) | Channel::Webhook => vec![None],
    }
}

fn machine_of(rows: &dyn Rows, facts: &Facts<'_>) -> Result<Option<Access>, StateError> {
    if let Some(machine) = facts.machine.map(|id| computers::machine(rows, id)).transpose()?.flatten() {
        return Ok(Some(machine.access.clone()));
    }
    // The machine was renamed since, or the record names only the key.
    let key = facts.key_id.map(|id| computers::key(rows, id)).transpose()?.flatten();
    match key.map(|key| computers::machine(rows, &key.machine)).transpose()?.flatten() {
        Some(machine) => Ok(Some(machine.access.clone())),
        None => Ok(facts.machine.cloned().map(Access::none)),
    }
}

/// A group has the same machines here as for approvals, so that its approvers hear of every request.
fn is_in_groups(
    rows: &dyn Rows,
    policy: &Policy,
    groups: &[String],
    machine: Option<&Access>,
) -> Result<bool, StateError> {
    let Some(machine) = machine.filter(|_| !groups.is_empty()) else { return Ok(groups.is_empty()) };
    let patterns = PatternSet::new(groups.iter().filter_map(|group| policy.groups.get(group)).flatten());
    patterns.lists(rows, policy, machine, Timestamp(0))
}

/// One address for each user who had the machine at the time `at`, or has it now.
fn user_addresses(
    rows: &dyn Rows,
    policy: &Policy,
    settings: &ReceiverSettings,
    machine: &Access,
    at: Timestamp,
) -> Result<BTreeSet<String>, StateError> {
    let mut addresses = BTreeSet::new();
    for assignment in machine.assignments.iter() {
        // A stranger's device can claim any machine and name any user.
        if assignment.end.is_some_and(|(end, _)| end < at)
            || !machine.is_authoritative(assignment.source.device())
        {
            continue;
        }
        let names = UserNames::of(rows, &policy.domains, &assignment.user)?;
        // A former name of the person may be somebody else's by now.
        let linked = names.current().filter(|_| names.have(assignment));
        let mut candidates =
            linked.chain(assignment.names().filter(|name| !names.have(assignment) || !names.contains(name)));
        addresses.extend(candidates.find_map(|user| settings.address_of(user.domain(), user.name())));
    }
    Ok(addresses)
}
