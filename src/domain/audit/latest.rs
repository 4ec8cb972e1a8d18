//! An audit record, whose event may be of a release after 0.2.0.

use serde::{Deserialize, Serialize};
use strongroom_trail::ChainHead;
use strongroom_values::ids::{Identity, LogPosition, RequestId, Timestamp};

use super::AuditEvent;
use super::facts::{AuditOutcome, Facts};
use super::kind::EventKind;
use super::lookup::AUDIT_PAGE_MAX;
use crate::access::approvals::request::Listed;
use crate::access::credentials::source::Source;
use crate::access::disclosure::DenialCause;
use crate::access::records::denial::Denial;
use crate::compliance::latest::RecoveryCause;
use crate::state::growth::{AddedRow, Grown};
use crate::state::rows::{number_key, row};
use crate::state::{Rows, RowsExt as _, StateError, Table};

/// One link of the audit chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRecord<E = Event> {
    /// Counts from 1 without gaps.
    pub sequence: u64,
    /// Hash of the record before (zeros for the first).
    pub previous: [u8; 32],
    /// The time, by the stamp of the command.
    pub at: Timestamp,
    /// The caller.
    pub by: Identity,
    /// The node and the network address that the request came from. It is hashed, so it keeps its released form.
    pub source: Source,
    /// The log entry that holds the command.
    pub position: LogPosition,
    /// What happened.
    pub event: E,
}

/// What an audit record is about.
pub type Event = Grown<AuditEvent, AddedEvent>;

/// The events of releases after 0.2.0. Their names differ from those of [`AuditEvent`], and their fields have names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum AddedEvent {
    /// A member has new addresses or a new zone.
    NodeMoved {
        /// The member.
        node: strongroom_values::ids::NodeId,
        /// Host and port of its peer service.
        peer_address: String,
        /// Host and port of its API.
        api_address: String,
        /// Its zone.
        zone: String,
    },
    /// A change that the cluster had lost has come back. The records of its effects are just before this one.
    ChangeSalvaged {
        /// Its kind, such as `access-revoked`.
        kind: String,
        /// Whom or what it is about.
        about: String,
        /// Its machine, if it has one.
        machine: Option<strongroom_values::ids::MachineId>,
        /// When it was first made, as its source says.
        made_at: Timestamp,
        /// Who made it, as its source says.
        made_by: Option<Identity>,
        /// What a person must still do.
        to_do: Option<String>,
    },
    /// A machine was recovered soon after its agent had changed it, or twice in a week.
    UnusualRecovery {
        /// The machine.
        machine: strongroom_values::ids::MachineId,
        /// Which of the two.
        cause: RecoveryCause,
        /// When the first key of this recovery was shown.
        recovered_at: Timestamp,
        /// The group whose compliance settings the machine has.
        group: Option<String>,
    },
    /// An agent has changed how a drive is protected or unlocked, as by a new passphrase or PIN.
    DriveChanged {
        /// Its machine.
        machine: strongroom_values::ids::MachineId,
        /// When it did that.
        changed_at: Timestamp,
    },
    /// Two-person control was switched.
    ControlSwitched {
        /// Its new state.
        is_on: bool,
    },
    /// A command waits for a second person.
    RequestMade {
        /// Its request. The last eight digits change when its list grows.
        request: RequestId,
        /// Its kind, such as `set-policy`.
        kind: String,
        /// What would happen.
        what: String,
        /// The first person.
        asked_by: Identity,
    },
    /// A second person has granted or rejected a request.
    RequestDecided {
        /// The request.
        request: RequestId,
        /// Its kind.
        kind: String,
        /// What would happen.
        what: String,
        /// How many machines it lists.
        machines: u64,
        /// The first person.
        asked_by: Identity,
        /// The decision.
        granted: bool,
    },
    /// An importer has changed the users of machines.
    UsersImported {
        /// The import, unless it was a single key or a report.
        import: Option<RequestId>,
        /// The changes.
        machines: Vec<Listed>,
    },
    /// A person who was denied too often may ask again.
    BlockLifted {
        /// That person.
        name: String,
    },
    /// An import has called the account of a person disabled or expired, or enabled again.
    AccountSwitched {
        /// Its first name in that import.
        name: strongroom_values::ids::UserName,
        /// Its new state.
        is_enabled: bool,
    },
    /// The cluster goes on with the data that one node has converted from release 0.4.0 or earlier.
    ClusterUpgraded {
        /// The feature level of the old data.
        from_level: u32,
        /// How many entries of the old log that node has executed by the new rules.
        executed_again: u64,
    },
    /// Shows that every reader of the trail takes an added event.
    #[cfg(test)]
    ExampleNoted {
        /// Any machine.
        machine: strongroom_values::ids::MachineId,
    },
}

impl<E> AuditRecord<E> {
    /// Takes the event out of the record.
    pub(super) fn split(self) -> (AuditRecord<()>, E) {
        let Self { sequence, previous, at, by, source, position, event } = self;
        (AuditRecord { sequence, previous, at, by, source, position, event: () }, event)
    }

    /// The same record with another event.
    pub(super) fn with_event(self, event: Event) -> AuditRecord {
        let Self { sequence, previous, at, by, source, position, .. } = self;
        AuditRecord { sequence, previous, at, by, source, position, event }
    }
}

impl AuditRecord {
    /// The records after `sequence` (0 for all), in order; at most `limit` and [`AUDIT_PAGE_MAX`] of them.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn after(rows: &dyn Rows, sequence: u64, limit: usize) -> Result<Vec<Self>, StateError> {
        rows.rows(&[], Some(&number_key(sequence)), limit.min(AUDIT_PAGE_MAX))
    }

    /// The head of the chain once this record is appended.
    pub fn head(&self) -> ChainHead {
        ChainHead { sequence: self.sequence, hash: self.hash() }
    }

    /// The cause, if this is a denied reveal.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn denial_cause(&self, rows: &dyn Rows) -> Result<Option<DenialCause>, StateError> {
        if self.event.kind() != EventKind::KeysDenied {
            return Ok(None);
        }
        let denial = AuditFields::read(rows, &number_key(self.sequence))?.and_then(|fields| fields.denial);
        Ok(denial.map_or_else(|| self.cause_in_text(), Denial::cause))
    }

    /// The cause of a denied reveal that was stored without its rule.
    fn cause_in_text(&self) -> Option<DenialCause> {
        match self.event.released()? {
            AuditEvent::Reveal { denied, .. } => DenialCause::of(denied.as_ref()?),
            AuditEvent::RevealReconciled { reveal, .. } => {
                DenialCause::of(&reveal.denied.as_ref()?.to_string())
            }
            _ => None,
        }
    }
}

impl Event {
    /// What it says about machines, keys, users and its outcome.
    pub fn facts(&self) -> Facts<'_> {
        match self {
            Self::Released(event) => Facts::of(event),
            Self::Added(added) => match *added {
                AddedEvent::NodeMoved { .. }
                | AddedEvent::ClusterUpgraded { .. }
                | AddedEvent::ControlSwitched { .. }
                | AddedEvent::RequestMade { .. }
                | AddedEvent::RequestDecided { granted: true, .. }
                | AddedEvent::BlockLifted { .. } => Facts::about(None, None, None),
                AddedEvent::RequestDecided { .. } => {
                    Facts { outcome: AuditOutcome::Denied, ..Facts::about(None, None, None) }
                }
                AddedEvent::UsersImported { ref machines, .. } => Facts::about(
                    machines.first().filter(|_| machines.len() == 1).map(|only| &only.machine),
                    None,
                    None,
                ),
                AddedEvent::UnusualRecovery { ref machine, .. }
                | AddedEvent::DriveChanged { ref machine, .. } => Facts::about(Some(machine), None, None),
                AddedEvent::AccountSwitched { ref name, .. } => Facts::about(None, None, Some(name)),
                AddedEvent::ChangeSalvaged { ref machine, .. } => Facts::about(machine.as_ref(), None, None),
                #[cfg(test)]
                AddedEvent::ExampleNoted { ref machine } => Facts::about(Some(machine), None, None),
            },
        }
    }

    /// Its kind.
    pub fn kind(&self) -> EventKind {
        match self {
            Self::Released(event) => EventKind::of(event),
            Self::Added(added) => match *added {
                AddedEvent::NodeMoved { .. } | AddedEvent::ClusterUpgraded { .. } => EventKind::Cluster,
                // Readers expect a policy in every record of the kind `Policy`, and the switch has none.
                AddedEvent::ChangeSalvaged { .. }
                | AddedEvent::BlockLifted { .. }
                | AddedEvent::ControlSwitched { .. } => EventKind::Access,
                AddedEvent::RequestMade { .. } | AddedEvent::RequestDecided { .. } => EventKind::Approvals,
                // As changes of access, the records of one import would fill that list of the evidence.
                AddedEvent::UsersImported { .. }
                | AddedEvent::AccountSwitched { .. }
                | AddedEvent::UnusualRecovery { .. }
                | AddedEvent::DriveChanged { .. } => EventKind::Machines,
                #[cfg(test)]
                AddedEvent::ExampleNoted { .. } => EventKind::Machines,
            },
        }
    }
}

/// Added to an [`AuditRecord`]. The chain does not cover these fields, so they may only restate what
/// the record says. New evidence needs an [added event](super::latest::AddedEvent).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AuditFields {
    /// The rule that denied a reveal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub denial: Option<Denial>,
}

impl AddedRow for AuditFields {
    const TABLE: u8 = Table::Audit as u8;
}

row!(AuditRecord, Audit, |record| number_key(record.sequence));
