//! What an audit record says about machines, keys, users and its outcome, whatever its event.

use strongroom_values::ids::{Identity, KeyId, MachineId, Timestamp, UserName};
use strongroom_values::named;

use super::EventKind;
use crate::callers::source::RecordedSource;

/// The outcome of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuditOutcome {
    /// It was done.
    Allowed,
    /// It was refused.
    Denied,
}

named!(AuditOutcome, "outcome":
    Allowed = "allowed",
    Denied = "denied",
);

/// Whether a quorum decided, or one node alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnsweredBy {
    /// One node decided, and the decision went on record once there was a quorum again.
    Degraded,
    /// A quorum committed the log entry.
    Quorum,
}

named!(AnsweredBy, "source":
    Degraded = "degraded",
    Quorum = "quorum",
);

/// What a record is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Facts<'a> {
    /// The kind of its event.
    pub kind: EventKind,
    /// The outcome.
    pub outcome: AuditOutcome,
    /// Whether a quorum decided.
    pub source: AnsweredBy,
    /// The caller, if somebody else put it on record.
    pub actor: Option<&'a Identity>,
    /// The node and the network address of the caller, if it was recorded elsewhere.
    pub came_in: Option<&'a RecordedSource>,
    /// When it was decided, by the clock of the deciding node, if it was recorded later.
    pub decided_at: Option<Timestamp>,
    /// The machine, if any.
    pub machine: Option<&'a MachineId>,
    /// The key, if any.
    pub key_id: Option<KeyId>,
    /// Other keys that the event is about.
    pub other_keys: &'a [KeyId],
    /// The user of the machine, if any.
    pub user: Option<&'a UserName>,
    /// It ends a right, so it must survive a restore.
    pub ends_right: bool,
}

impl<'a> Facts<'a> {
    /// Those of something that a quorum has allowed, and that is about no machine, key or user.
    pub(crate) fn of(kind: EventKind) -> Self {
        Self {
            kind,
            outcome: AuditOutcome::Allowed,
            source: AnsweredBy::Quorum,
            actor: None,
            came_in: None,
            decided_at: None,
            machine: None,
            key_id: None,
            other_keys: &[],
            user: None,
            ends_right: false,
        }
    }

    pub(crate) fn machine(self, machine: impl Into<Option<&'a MachineId>>) -> Self {
        Self { machine: machine.into(), ..self }
    }

    pub(crate) fn key(self, key_id: impl Into<Option<KeyId>>) -> Self {
        Self { key_id: key_id.into(), ..self }
    }

    pub(crate) fn other_keys(self, other_keys: &'a [KeyId]) -> Self {
        Self { other_keys, ..self }
    }

    pub(crate) fn user(self, user: impl Into<Option<&'a UserName>>) -> Self {
        Self { user: user.into(), ..self }
    }

    pub(crate) fn denied_if(self, is_denied: bool) -> Self {
        Self { outcome: if is_denied { AuditOutcome::Denied } else { AuditOutcome::Allowed }, ..self }
    }

    pub(crate) fn ending_if(self, ends_right: bool) -> Self {
        Self { ends_right, ..self }
    }

    /// Adds the caller of a decision without a quorum. Its record is by the node that proposed it.
    pub(crate) fn degraded(self, by: &'a Identity, source: &'a RecordedSource, at: Timestamp) -> Self {
        let (actor, came_in, decided_at) = (Some(by), Some(source), Some(at));
        Self { source: AnsweredBy::Degraded, actor, came_in, decided_at, ..self }
    }
}
