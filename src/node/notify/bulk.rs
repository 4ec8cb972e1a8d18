//! Bulk actions: which audit records belong to one, and the summary that people get instead of a message for each.
//!
//! A bulk action runs the operation for a single computer many times, so the trail does not mark it. Its records are
//! recognised as on the Approvals page: the same person did the same thing, for the same reason. Only the events that
//! are listed here are summarised, so a new event gets its own message until somebody decides otherwise.

use std::collections::BTreeSet;
use std::time::Duration;

use strongroom_domain::approvals::{ApprovalEvent, Request, RequestedAction};
use strongroom_domain::audit::{Event as _, EventKind};
use strongroom_domain::backups::BackupEvent;
use strongroom_domain::compliance::ComplianceEvent;
use strongroom_domain::computers::ComputerEvent;
use strongroom_domain::computers::exemption::ExemptionRuling;
use strongroom_domain::enrolment::EnrolmentEvent;
use strongroom_domain::filing::KeyEvent;
use strongroom_domain::import_log::ImportEvent;
use strongroom_domain::people::PersonEvent;
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::reveals::many::wave::Wave;
use strongroom_domain::state::{Rows, StateError};
use strongroom_domain::ties::TieEvent;
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_values::ids::{RequestId, Timestamp};
use strongroom_values::key_state::KeyState;

use super::message::{Link, Message, person, plain};

/// A bulk action counts as finished after a pause of this length.
pub(super) const QUIET: Duration = Duration::from_secs(10);
/// How many names a message lists.
const NAMES_SHOWN_MAX: usize = 10;
/// Roughly the memory that one name takes in a set.
const NAME_BYTES: usize = 64;
/// The label of the list of a request. More computers can be added to it after the message was sent.
pub(super) const LISTED: &str = "Computers listed so far";

/// The records of one bulk action that have been read so far.
#[derive(Debug, Clone)]
pub(super) struct Bulk {
    /// Records belong together only if this is equal.
    pub key: String,
    /// Who did what. The names, or their number, complete the sentence.
    sentence: String,
    subjects: Subjects,
    /// The users whom the action has assigned to its computers, or removed from them.
    users: BTreeSet<String>,
    kind: EventKind,
    records: u64,
    /// Commands that run at the same time are not always recorded in the order of their times.
    earliest_at: Timestamp,
    last_sequence: u64,
    last_at: Timestamp,
}

/// What the records are about. Each is counted once, even if it has several records.
#[derive(Debug, Clone)]
enum Subjects {
    Computers(BTreeSet<String>),
    People(BTreeSet<String>),
    /// Each record is about another computer, but does not name it.
    Unnamed,
}

impl Bulk {
    /// The action that `record` may be a part of. `None` for records that always get their own message at once.
    pub fn of(rows: &dyn Rows, record: &AuditRecord) -> Result<Option<Self>, StateError> {
        let described = match request_for_many_keys(rows, record)? {
            Some(request)
                if matches!(record.event, AuditEvent::Reveals(RevealEvent::ApprovalUsed { .. })) =>
            {
                Some(("used an approval for", request.to_string()))
            }
            Some(request) => Some(("revealed the recovery keys of", request.to_string())),
            None => action(&record.event),
        };
        let facts = record.event.facts();
        let actor = facts.actor.unwrap_or(&record.by);
        let user = match &record.event {
            AuditEvent::Ties(TieEvent::UserAdded { user, .. })
            | AuditEvent::Ties(TieEvent::UserRemoved { user, .. }) => Some(user),
            _ => None,
        };
        Ok(described.map(|(action, shared)| Self {
            key: format!("{actor}\n{action}\n{:?}\n{shared}", facts.source),
            sentence: format!("{} {action}", plain(&person(actor))),
            subjects: Subjects::of(&record.event),
            users: user.into_iter().map(ToString::to_string).collect(),
            kind: record.event.kind(),
            records: 1,
            earliest_at: record.at,
            last_sequence: record.sequence,
            last_at: record.at,
        }))
    }

    /// Whether `next`, which has the same key, was recorded soon enough to be a part of this action.
    pub fn is_continued_by(&self, next: &Self) -> bool {
        Duration::from_millis(next.last_at.0.saturating_sub(self.last_at.0)) <= QUIET
    }

    pub fn add(&mut self, next: Self) {
        self.records += next.records;
        self.users.extend(next.users);
        self.earliest_at = self.earliest_at.min(next.earliest_at);
        (self.last_sequence, self.last_at) = (next.last_sequence, next.last_at);
        if let Subjects::Computers(names) | Subjects::People(names) = &mut self.subjects
            && let Subjects::Computers(more) | Subjects::People(more) = next.subjects
        {
            names.extend(more);
        }
    }

    pub fn last_sequence(&self) -> u64 {
        self.last_sequence
    }

    /// Roughly the memory that its names take.
    pub fn bytes(&self) -> usize {
        (self.subjects.names().map_or(0, BTreeSet::len) + self.users.len()) * NAME_BYTES
    }

    /// Turns the message of the first record into the summary. The subject still begins with the same words.
    pub fn summarise(&self, message: &mut Message) {
        let (label, unit) = match self.subjects {
            Subjects::People(_) => ("Users", "users"),
            Subjects::Computers(_) | Subjects::Unnamed => ("Computers", "computers"),
        };
        // A single user remains among the facts that all records share.
        if self.users.len() > 1 {
            let users = first_names(self.users.iter().map(String::as_str), self.users.len() as u64);
            message.facts.insert(0, ("Users", users));
        }
        let names = self.subjects.names();
        let count = names.map_or(self.records, |names| names.len() as u64);
        let object = if count > 1 {
            message.headline = format!("{}: {count} {unit}", message.headline);
            message.facts.retain(|(own, _)| *own != label);
            if let Some(names) = names {
                message.facts.insert(0, (label, first_names(names.iter().map(String::as_str), count)));
            }
            Some(format!("{count} {unit}"))
        } else {
            names.and_then(BTreeSet::first).map(|name| plain(name))
        };
        if self.records > 1 {
            // Mail servers drop a mail whose ID they know, so a summary of other records needs another ID.
            message.id = format!("{}_to_{}", message.id, self.last_sequence);
        }
        if message.is_for_user {
            message.opening =
                (count > 1).then(|| format!("The recovery keys of {count} of your computers were shown"));
            return;
        }
        message.opening = object.map(|object| format!("{} {object}", self.sentence));
        if self.records > 1 {
            let (first, last) = (message.sequence, self.last_sequence);
            message
                .facts
                .push(("Audit records", format!("{}, with numbers from {first} to {last}", self.records)));
            let path = format!("/audit?event={}&since={}&to={last}", self.kind, self.earliest_at);
            message.links.push(Link { label: "Open the audit trail (auditors only)", path });
        }
    }
}

impl Subjects {
    fn of(event: &AuditEvent) -> Self {
        let facts = event.facts();
        match (event, facts.machine, facts.user) {
            (AuditEvent::Imports(ImportEvent::UsersImported { machines, .. }), ..) => {
                Self::Computers(machines.iter().map(|listed| listed.machine.to_string()).collect())
            }
            (AuditEvent::People(PersonEvent::PeopleImported { people }), ..) => {
                Self::People(people.iter().filter_map(|names| Some(names.first()?.to_string())).collect())
            }
            (_, Some(machine), _) => Self::Computers(BTreeSet::from([machine.to_string()])),
            (_, None, Some(user)) => Self::People(BTreeSet::from([user.to_string()])),
            (_, None, None) => Self::Unnamed,
        }
    }

    fn names(&self) -> Option<&BTreeSet<String>> {
        match self {
            Self::Computers(names) | Self::People(names) => Some(names),
            Self::Unnamed => None,
        }
    }
}

/// The number and the first names of the computers in each of these `requests`, if it is open and has any.
///
/// A request has one audit record however long its list is, so only the state knows them.
pub(super) fn lists(
    rows: &dyn Rows,
    requests: &[RequestId],
    at: Timestamp,
) -> Result<Vec<(RequestId, String)>, StateError> {
    let mut lists = Vec::new();
    for open in Request::queue(rows, at)?.into_iter().filter(|open| open.machines > 0) {
        if let Some(id) = requests.iter().find(|id| open.has_had_id(**id)) {
            let first = open.listed(rows, None, NAMES_SHOWN_MAX)?;
            let names = first_names(first.iter().map(|listed| listed.machine.as_str()), open.machines);
            lists.push((*id, format!("{} ({names})", open.machines)));
        }
    }
    Ok(lists)
}

/// What was done, and what else the records of one bulk action have in common.
fn action(event: &AuditEvent) -> Option<(&'static str, String)> {
    use AuditEvent::*;
    let action = match event {
        Compliance(ComplianceEvent::ExemptionRequested { .. }) => "requested an exemption for",
        Compliance(ComplianceEvent::ExemptionDecided { decision, .. }) => match decision {
            ExemptionRuling::Grant { .. } => "approved the exemption of",
            ExemptionRuling::Reject => "rejected the exemption of",
            ExemptionRuling::Revoke => "revoked the exemption of",
        },
        Computers(ComputerEvent::MachineRetired { .. }) => "retired",
        Computers(ComputerEvent::MachineLost { .. }) => "reported the loss or theft of",
        Computers(ComputerEvent::MachineReactivated { .. }) => "reactivated",
        Computers(ComputerEvent::MachineReleased { .. }) => "released the name of",
        Computers(ComputerEvent::MachineRenamed { .. }) => "renamed",
        Computers(ComputerEvent::MachinesJoined { .. }) => "merged the duplicate records of",
        Keys(KeyEvent::RotationRequested { .. }) => "requested key rotation for",
        Computers(ComputerEvent::PurgeRequested { .. }) => "asked to purge",
        Computers(ComputerEvent::MachinePurged { .. }) => "purged",
        Ties(TieEvent::UserAdded { .. }) => "assigned users to",
        Ties(TieEvent::UserRemoved { .. }) => "removed users from",
        Ties(TieEvent::UsersRestored { .. }) => "restored the previous users of",
        Computers(ComputerEvent::DeviceSettled { accepted: true, .. }) => "accepted the agent of",
        Computers(ComputerEvent::DeviceSettled { .. }) => "rejected the agent of",
        Enrolment(EnrolmentEvent::DeviceRevoked { .. }) => "revoked the agent of",
        Keys(KeyEvent::EscrowConflict { .. }) => "tried to overwrite escrowed keys of",
        Keys(KeyEvent::KeyStateChanged { state: KeyState::Disputed, .. }) => "marked keys as conflicting on",
        Keys(KeyEvent::KeyStateChanged { state: KeyState::Withdrawn, .. }) => "withdrew keys of",
        Keys(KeyEvent::KeyStateChanged { .. }) => "put keys into use on",
        Keys(KeyEvent::KeyMoved { .. }) => "moved keys to",
        Keys(KeyEvent::KeySalvaged { .. }) => "salvaged keys of",
        People(PersonEvent::PeopleImported { .. }) => "imported the names of",
        People(PersonEvent::PersonReleased { .. }) => "offboarded",
        People(PersonEvent::PersonForgotten { .. }) => "erased",
        Imports(ImportEvent::UsersImported { .. }) => "imported the users of",
        People(PersonEvent::AccountSwitched { is_enabled: true, .. }) => "enabled the account of",
        People(PersonEvent::AccountSwitched { .. }) => "disabled the account of",
        Backups(BackupEvent::ChangeSalvaged { machine: Some(_), .. }) => "salvaged changes to",
        Approvals(ApprovalEvent::RequestDecided { kind, granted: true, .. }) if has_growing_list(kind) => {
            "approved a change to"
        }
        _ => return None,
    };
    let shared = match event {
        Compliance(ComplianceEvent::ExemptionRequested { reason, until, .. }) => {
            format!("{until:?} {reason}")
        }
        Keys(KeyEvent::KeyStateChanged { import: Some(import), .. })
        | Keys(KeyEvent::KeyMoved { import: Some(import), .. })
        | Ties(TieEvent::UsersRestored { import, .. }) => import.to_string(),
        Keys(KeyEvent::KeyStateChanged { reason, .. })
        | Computers(ComputerEvent::MachineLost { reason, .. })
        | Computers(ComputerEvent::MachineRetired { reason, .. }) => reason.clone(),
        Imports(ImportEvent::UsersImported { import, .. }) => format!("{import:?}"),
        Backups(BackupEvent::ChangeSalvaged { kind, .. }) => kind.clone(),
        // An approver who runs the requester's command for the same list leaves one decision for each computer. The
        // last 32 bits of the ID are a revision number.
        Approvals(ApprovalEvent::RequestDecided { request, .. }) => {
            (request.0.as_u128() >> u32::BITS).to_string()
        }
        _ => String::new(),
    };
    Some((action, shared))
}

/// Whether computers are added to a request of this `kind` one by one, after its audit record was written.
pub(super) fn has_growing_list(kind: &str) -> bool {
    use RequestedAction::{EndLoss, ImportUsers, Purge};
    [EndLoss, ImportUsers, Purge].iter().any(|action| action.kind() == kind)
}

/// The request for many keys under which `record` reveals a key or uses an approval. `None` for any other reveal.
fn request_for_many_keys(rows: &dyn Rows, record: &AuditRecord) -> Result<Option<RequestId>, StateError> {
    let approval =
        match &record.event {
            AuditEvent::Reveals(RevealEvent::RevealReconciled { reveal, .. }) if reveal.is_one_of_many() => {
                return Ok(reveal.approval);
            }
            AuditEvent::Reveals(RevealEvent::ApprovalUsed { approval, .. }) => *approval,
            AuditEvent::Reveals(RevealEvent::Reveal { key_id, user: None, denied: None, .. }) => {
                // The approval of a reveal is in the record just before it.
                let before = AuditRecord::after(rows, record.sequence.saturating_sub(2), 1)?.pop();
                match before.map(|before| before.event) {
                    Some(AuditEvent::Reveals(RevealEvent::ApprovalUsed {
                        approval, key_id: used, ..
                    })) if used == *key_id => approval,
                    _ => return Ok(None),
                }
            }
            _ => return Ok(None),
        };
    Ok(Wave::of(rows)?.grants.iter().any(|(id, _)| *id == approval).then_some(approval))
}

/// `PC-1, PC-2 and 298 more`, for `count` names in all.
fn first_names<'a>(names: impl Iterator<Item = &'a str>, count: u64) -> String {
    let shown = Vec::from_iter(names.take(NAMES_SHOWN_MAX));
    match (plain(&shown.join(", ")), count.saturating_sub(shown.len() as u64)) {
        (names, 0) => names,
        (names, more) => format!("{names} and {more} more"),
    }
}
