//! The answers about machines and people, read from one view of the state.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use strongroom_domain::callers::reason::{EndCause, Reason};
use strongroom_domain::computers::devices::enrolled::devices_of;
use strongroom_domain::computers::{self, Access, Computer, keys_of, recent_keys_of};
use strongroom_domain::corrections::erase::{self, purge_asked_by};
use strongroom_domain::keys::sources::{KeySources, SecretRecord};
use strongroom_domain::keys::{KeyRecord, StoredKey};
use strongroom_domain::naming::split_records::SplitRecord;
use strongroom_domain::people::leavers::Disabled;
use strongroom_domain::people::{Person, UserNames};
use strongroom_domain::policy;
use strongroom_domain::policy::document::Policy;
use strongroom_domain::policy::patterns::PatternSet;
use strongroom_domain::state::{Rows, StateError};
use strongroom_domain::ties::assignments::{AssignedBy, Assignment};
use strongroom_protocol::proto::{
    AssignmentFacts, Departure, DeviceFacts, KeyFacts, MachineFacts, NameFacts, PersonFacts,
};
use strongroom_values::ids::{MachineId, Timestamp, UserName};
use strongroom_values::key_state::KeyState;
use strongroom_values::order::Order as _;

use super::namesakes::namesakes;
use super::reasons::{self, Assignee};

/// Most keys of a machine, and most machines of a person, in one answer.
const LISTED_MAX: usize = 100;
/// Most machines that are named for a shared secret.
const SHARED_MAX: usize = 8;
/// Machines that one page of a list looks at.
pub(super) const PAGE_MACHINES: usize = 256;

/// `None` if the machine is not known.
pub(in crate::service) fn machine(
    rows: &dyn Rows,
    id: &MachineId,
    at: Timestamp,
) -> Result<Option<MachineFacts>, StateError> {
    let Some(machine) = computers::machine(rows, id)? else { return Ok(None) };
    let (access, policy) = (&machine.access, policy::policy(rows)?);
    let mut keys = recent_keys_of(rows, id)?;
    keys.order_by_key(|known| Reverse(known.key.position));
    let unproved = access.unproved_keys(&keys);
    let people = Assignee::all(access);
    let mut shown_names = BTreeMap::new();
    for person in &people {
        shown_names.extend(person.other_names.iter().map(|other| (other.folded(), person.name)));
        shown_names.insert(person.name.folded(), person.name);
    }
    let key_facts = |known: &StoredKey| -> Result<KeyFacts, StateError> {
        let id = known.key.id;
        let stands_for = KeySources::read(rows, id)?.stands_for;
        let holders = access.holders(rows, &known.key, at)?.into_iter();
        let users: BTreeSet<String> =
            holders.filter_map(|own| shown_names.get(&own.user.folded())).map(ToString::to_string).collect();
        Ok(KeyFacts {
            key_id: known.key.id.to_string(),
            volume: known.key.volume.to_string(),
            kind: known.key.kind.to_string(),
            state: known.key.state.to_string(),
            escrowed_at_ms: known.key.escrowed_at.0,
            users: users.into_iter().collect(),
            unproved: unproved.iter().any(|key| key.id == id),
            stands_for: stands_for.map(|id| id.to_string()).unwrap_or_default(),
            shared_with: if access.shared.contains(&id) {
                other_machines(rows, &known.key)?
            } else {
                Vec::new()
            },
            on_clone: known.key.state != KeyState::Retired && access.used_again(at).any(|key| key == id),
        })
    };
    let (people, problems) = reasons::facts(rows, (access, at), &people, &keys)?;
    let oldest_key = access.current_keys(&keys).map(|known| known.key.escrowed_at).min();
    let guarded = PatternSet::new(policy.approval_patterns());
    let split = SplitRecord::find(rows, id)?;
    let other_name = |name: Option<&MachineId>| name.filter(|name| *name != id).map(ToString::to_string);
    Ok(Some(MachineFacts {
        renamed_from: other_name(split.as_ref().map(|split| &split.old)).unwrap_or_default(),
        renamed_to: other_name(split.as_ref().map(|split| &split.new)).unwrap_or_default(),
        namesakes: namesakes(rows, id, id)?.into_iter().map(String::from).collect(),
        machine: id.to_string(),
        names: access.all_names(rows)?,
        serial: access.serial.clone().map(String::from).unwrap_or_default(),
        tpm: access.known_tpm().unwrap_or_default().to_owned(),
        needs_approval: access.life.loss.is_some()
            || guarded.lists(rows, &policy, access, oldest_key.unwrap_or(at))?,
        devices: devices(rows, access)?,
        assignments: access.assignments.iter().map(|own| assignment(id, own)).collect(),
        keys: keys.iter().take(LISTED_MAX).map(key_facts).collect::<Result<_, _>>()?,
        departure: departure(rows, access, &policy, at)?,
        is_gone: false,
        people,
        problems,
        rotation_owed_since_ms: machine.rotation_owed_since.map(|since| since.0),
    }))
}

/// The other machines that have the secret of `key`.
fn other_machines(rows: &dyn Rows, key: &KeyRecord) -> Result<Vec<String>, StateError> {
    let mut machines = BTreeSet::new();
    for id in SecretRecord::read(rows, key.fingerprint)?.keys.into_iter().rev().take(SHARED_MAX) {
        let copy = computers::key(rows, id)?
            .filter(|copy| copy.machine != key.machine && !copy.state.is_disputed_or_withdrawn());
        machines.extend(copy.map(|copy| copy.machine.to_string()));
    }
    Ok(machines.into_iter().collect())
}

/// `None` for a machine that is neither retired nor lost.
pub(in crate::service) fn departure(
    rows: &dyn Rows,
    access: &Access,
    policy: &Policy,
    at: Timestamp,
) -> Result<Option<Departure>, StateError> {
    let (life, retirement, loss) = (&access.life, access.life.retirement(), access.life.loss.as_ref());
    let last_report = loss.and_then(|loss| loss.last_report);
    if retirement.is_none() && loss.is_none() {
        return Ok(None);
    }
    Ok(Some(Departure {
        machine: access.machine.to_string(),
        retired_at_ms: retirement.map(|retirement| retirement.since.0),
        retired_by: retirement.map(|retirement| retirement.cause.to_string()).unwrap_or_default(),
        retire_reason: retirement.map(|retirement| retirement.reason.clone()).unwrap_or_default(),
        lost_at_ms: loss.map(|loss| loss.at.0),
        loss_reason: loss.map(|loss| loss.reason.clone()).unwrap_or_default(),
        reported_at_ms: last_report.map(|(at, _)| at.0),
        was_encrypted: last_report.map(|(_, was_encrypted)| was_encrypted),
        purge_at_ms: life.purge_from(erase::purge_days(rows, policy)?).map(|from| from.0),
        purge_asked_by: purge_asked_by(rows, access, at)?.map(|by| by.to_string()).unwrap_or_default(),
    }))
}

fn devices(rows: &dyn Rows, access: &Access) -> Result<Vec<DeviceFacts>, StateError> {
    let mut devices = Vec::new();
    for silent in
        devices_of(rows, &access.machine)?.iter().filter(|device| access.device(device.id()).is_none())
    {
        devices.push(DeviceFacts {
            id: silent.id().to_string(),
            name: silent.machine.to_string(),
            standing: if silent.has_access(rows)? { "enrolled" } else { "revoked" }.to_owned(),
            first_seen_at_ms: silent.enrolled_at.0,
            proved_keys: Vec::new(),
        });
    }
    devices.extend(access.devices.iter().map(|device| DeviceFacts {
        id: device.id.to_string(),
        name: device.identity.name.clone(),
        standing: device.standing.to_string(),
        first_seen_at_ms: device.first_seen.0,
        proved_keys: device.proved.iter().map(ToString::to_string).collect(),
    }));
    Ok(devices)
}

pub(super) fn person(rows: &dyn Rows, name: &UserName) -> Result<PersonFacts, StateError> {
    let (person, names) = (Person::named(rows, name)?, UserNames::in_force(rows, name)?);
    let mut machines = BTreeSet::new();
    for name in names.iter() {
        machines.extend(computers::of_user(rows, name, LISTED_MAX + 1)?);
    }
    let mut assignments = Vec::new();
    for id in machines.iter().take(LISTED_MAX) {
        let computer = Access::read(rows, id)?;
        if computer.has_user(&names) {
            assignments
                .extend(computer.current().filter(|own| names.have(own)).map(|own| assignment(id, own)));
        }
    }
    let name_facts = |other: &UserName| {
        let linked = person.iter().flat_map(|person| &person.names).find(|own| own.name == *other);
        let unlinked = if other == name { "" } else { "policy" };
        NameFacts {
            name: other.to_string(),
            source: linked.map_or(unlinked, |own| own.source.as_str()).to_owned(),
            until_ms: linked.and_then(|own| own.until).map(|until| until.0),
        }
    };
    let binding = person.as_ref().and_then(|person| person.binding.as_ref());
    Ok(PersonFacts {
        name: name.to_string(),
        subject: binding.map(|binding| binding.subject.to_string()).unwrap_or_default(),
        acts_as: binding.map(|binding| binding.name.to_string()).unwrap_or_default(),
        bound_at_ms: binding.map(|binding| binding.at.0),
        names: names.iter().map(name_facts).collect(),
        assignments,
        truncated: machines.len() > LISTED_MAX,
        disabled_at_ms: Disabled::of_names(rows, names.iter())?.map(|mark| mark.since.0),
    })
}

/// The users who do not get all current keys of `machine`, although it has named them.
pub(super) fn lapsed(
    rows: &dyn Rows,
    machine: &Computer,
    at: Timestamp,
) -> Result<Vec<AssignmentFacts>, StateError> {
    let mut assignments = Vec::new();
    if machine.access.current().next().is_some() {
        let (computer, keys) = (&machine.access, keys_of(rows, &machine.id)?);
        let keys = Vec::from_iter(computer.current_keys(&keys));
        for person in Assignee::all(computer) {
            let mut own =
                Vec::from_iter(computer.assignments.iter().filter(|own| person.is_called(&own.user)));
            let answers = || person.answers(rows, (computer, at), &keys);
            if own.iter().all(|own| own.end.is_some()) {
                // A visitor never had a key to lose.
                own.retain(|own| {
                    matches!(own.end, Some((_, EndCause::Lapsed)))
                        && !(own.source.is_device() && own.ties.is_empty())
                });
                // Intune's UPN lapses if the agent reports the same person under her account name.
                if !own.is_empty() && answers()?.iter().any(|(_, cause)| cause.gives_key()) {
                    continue;
                }
            } else {
                let is_listed = lacks_key(&answers()?);
                own.retain(|own| is_listed && own.end.is_none());
            }
            assignments.extend(own.into_iter().map(|own| assignment(&machine.id, own)));
        }
    }
    Ok(assignments)
}

/// Whether a current user lacks a key that they may need.
fn lacks_key(answers: &[(&StoredKey, Reason)]) -> bool {
    let has_own = answers.iter().any(|(_, cause)| cause.gives_key());
    answers.iter().any(|(_, cause)| match cause {
        Reason::OtherKey | Reason::OlderKey => !has_own,
        Reason::NeverUser
        | Reason::Disabled
        | Reason::Removable
        | Reason::ManyComputers
        | Reason::TooFewDays => false,
        other => !other.gives_key(),
    })
}

pub(super) fn assignment(machine: &MachineId, assignment: &Assignment) -> AssignmentFacts {
    let Assignment { user, source, first, last, end, .. } = assignment;
    AssignmentFacts {
        machine: machine.to_string(),
        user: user.to_string(),
        source: source.kind().to_owned(),
        by: match source {
            AssignedBy::Officer(officer) => officer.to_string(),
            other => other.device().map(|device| device.to_string()).unwrap_or_default(),
        },
        first_seen_at_ms: first.0,
        last_seen_at_ms: last.0,
        ended_at_ms: end.map(|(at, _)| at.0),
        end_cause: end.map(|(_, cause)| cause.to_string()).unwrap_or_default(),
    }
}
