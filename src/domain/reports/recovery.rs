//! The recovery audit: requests for keys, from the audit trail, with the columns of MBAM's report of that
//! name. A reveal without a quorum appears once the audit trail has it, with the time of the reveal.

use strongroom_values::ids::{Identity, KeyId, MachineId, NodeId, RequestId, Role, Timestamp, UserName};
use strongroom_values::secrets::SecretKind;

use super::query::RecoveryFilter;
use super::row::{Cell, columns};
use crate::audit::Event as _;
use crate::audit::facts::AnsweredBy;
use crate::reveals::RevealEvent;
use crate::state::{Rows, StateError};
use crate::trail::query::is_named;
use crate::trail::whereabouts::machines_of_key;
use crate::trail::{AuditEvent, AuditRecord};

columns! {
    /// The columns of the report.
    COLUMNS, request_row(request: &AuditedRequest<'_>, kind: Option<SecretKind>):
    "time" Time = Cell::Time(request.at),
    "source" Text = Cell::Text(request.by.role.to_string()),
    "status" Text = Cell::Text(request.status.to_owned()),
    "helpdesk_user" Text = Cell::text(Some(&request.by.name).filter(|_| request.by.role != Role::SelfService)),
    "end_user" Text = Cell::text(request.end_user()),
    "computer" Text = Cell::text(request.machine),
    "key_type" Text = Cell::text(kind),
    "reason" Text = Cell::Text(request.reason.to_owned()),
    "details" Text = Cell::Text(request.details.clone()),
    "key_id" Text = Cell::Text(request.key_id.to_string()),
    "decided" Text = Cell::Text(request.decided.as_str().to_owned()),
    "node" Number = Cell::Number(request.node),
    "sequence" Number = Cell::Number(request.sequence),
}

/// A request for a key, from its audit record.
pub struct AuditedRequest<'a> {
    at: Timestamp,
    by: &'a Identity,
    node: NodeId,
    /// The key.
    pub key_id: KeyId,
    machine: Option<&'a MachineId>,
    user: Option<&'a UserName>,
    reason: &'a str,
    status: &'static str,
    details: String,
    decided: AnsweredBy,
    sequence: u64,
}

impl<'a> AuditedRequest<'a> {
    /// The request in `record`, if that is one.
    pub fn in_record(record: &'a AuditRecord) -> Option<Self> {
        let AuditRecord { sequence, at, ref by, ref source, ref event, .. } = *record;
        let (reason, (status, details)) = match event {
            AuditEvent::Reveals(RevealEvent::Reveal { reason, denied, .. }) => {
                (reason, outcome(denied.as_ref()))
            }
            AuditEvent::Reveals(RevealEvent::ApprovalAsked { reason, approval, expires_at, .. }) => {
                (reason, waiting(*approval, *expires_at))
            }
            AuditEvent::Reveals(RevealEvent::RevealReconciled { reveal, .. }) => {
                (&reveal.reason, outcome(reveal.denied.as_ref()))
            }
            AuditEvent::Reveals(RevealEvent::ApprovalAskReconciled { ask, .. }) => {
                (&ask.reason, waiting(ask.approval, ask.expires_at))
            }
            _ => return None,
        };
        let facts = event.facts();
        Some(Self {
            at: facts.decided_at.unwrap_or(at),
            by: facts.actor.unwrap_or(by),
            node: facts.came_in.unwrap_or(source).node,
            key_id: facts.key_id?,
            machine: facts.machine,
            user: facts.user,
            reason,
            status,
            details,
            decided: facts.source,
            sequence,
        })
    }

    /// Whether the request passes the filter, by the machine that its record names.
    pub fn matches(&self, filter: &RecoveryFilter) -> bool {
        let machine = filter.machine.as_ref();
        self.matches_on_any_machine(filter)
            && machine.is_none_or(|pattern| self.machine.is_some_and(|id| pattern.matches(id.as_str())))
    }

    /// Whether the request passes the filter, by any machine that its key has belonged to.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn passes(&self, rows: &dyn Rows, filter: &RecoveryFilter) -> Result<bool, StateError> {
        let matches = self.matches(filter);
        match &filter.machine {
            Some(pattern) if !matches && self.matches_on_any_machine(filter) => {
                let machines = machines_of_key(rows, self.key_id, self.machine)?;
                Ok(machines.iter().any(|id| pattern.matches(id.as_str())))
            }
            _ => Ok(matches),
        }
    }

    fn matches_on_any_machine(&self, filter: &RecoveryFilter) -> bool {
        let RecoveryFilter { since, until, actor, machine: _, user } = filter;
        since.is_none_or(|since| self.at >= since)
            && until.is_none_or(|until| self.at < until)
            && actor.as_ref().is_none_or(|actor| is_named(self.by, actor))
            && user.as_ref().is_none_or(|user| self.end_user().as_ref() == Some(user))
    }

    /// The user of the machine. A user of self-service asks for themselves.
    fn end_user(&self) -> Option<UserName> {
        self.by.user().or_else(|| self.user.cloned())
    }

    /// The row. `kind` is that of the key, if the key exists.
    pub fn row(&self, kind: Option<SecretKind>) -> Vec<Cell> {
        request_row(self, kind)
    }
}

fn outcome(denied: Option<impl ToString>) -> (&'static str, String) {
    match denied {
        Some(reason) => ("denied", reason.to_string()),
        None => ("shown", String::new()),
    }
}

fn waiting(approval: RequestId, expires_at: Timestamp) -> (&'static str, String) {
    ("waits-for-approval", format!("approval {approval} until {expires_at}"))
}
