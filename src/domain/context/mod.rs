mod error;
pub mod requests;

use strongroom_rows::StateError;
use strongroom_values::ids::{Identity, Invalid, LogPosition, RequestId, Timestamp};
use strongroom_values::refusal::Refusal;

pub(crate) use self::error::ApplyError;
use crate::audit::{AuditRecord, Heads};
use crate::callers::denial::Denial;
use crate::callers::roles::role_refusal;
use crate::callers::{Operation, allows, is_second};
use crate::cluster;
use crate::computers::keys::batch;
use crate::dispatch::Command;
use crate::import_log::totals;
use crate::keys::sealer::{NoSealer, Sealer};
use crate::people::setup;
use crate::salvage::decisions;
use crate::state::rows::ONLY_ROW;
use crate::state::{RowsExt as _, State, StateExt as _};
use crate::trail::AuditEvent;

/// The state and the working data of the command that is being applied.
pub(crate) struct Context<'a> {
    pub state: &'a mut dyn State,
    pub command: &'a Command,
    pub position: LogPosition,
    /// The effective time of the command, which is never earlier than that of the previous command.
    pub at: Timestamp,
    pub heads: Heads,
    pub heads_before: Heads,
    pub sealer: &'a dyn Sealer,
    /// The import that the command is part of, or undoes.
    pub import: Option<RequestId>,
    pub batch: batch::BatchNotes,
    pub decided: decisions::Decided,
    pub imported: totals::ImportedUsers,
}

impl<'a> Context<'a> {
    pub(crate) fn new(
        state: &'a mut dyn State,
        position: LogPosition,
        command: &'a Command,
    ) -> Result<Self, StateError> {
        let heads: Heads = state.row(ONLY_ROW)?.unwrap_or_default();
        Ok(Self {
            state,
            command,
            position,
            at: command.at.max(heads.last_stamp),
            heads_before: heads.clone(),
            heads,
            sealer: &NoSealer,
            import: None,
            batch: batch::BatchNotes::default(),
            decided: decisions::Decided::default(),
            imported: totals::ImportedUsers::default(),
        })
    }

    pub(crate) fn end(mut self) {
        self.heads.last_stamp = self.at;
        // Initialisation writes the first audit record. A command that is refused before that must store nothing.
        let initialized = self.heads.audit.sequence > 0;
        if initialized && self.heads != self.heads_before {
            self.state.put(&self.heads);
        }
    }

    /// Appends to the audit chain and returns the sequence of the new record.
    pub(crate) fn audit(&mut self, event: AuditEvent) -> u64 {
        self.audit_denial(event, None)
    }

    /// As [`ApplyContext::audit`](Context::audit), with the rule behind a `denial`.
    pub(crate) fn audit_denial(&mut self, event: AuditEvent, denial: Option<Denial>) -> u64 {
        let record = AuditRecord {
            sequence: self.heads.audit.sequence + 1,
            previous: self.heads.audit.hash,
            at: self.at,
            by: self.command.by.clone(),
            source: self.command.source.recorded(),
            position: self.position,
            event,
            denial,
            copied: None,
        };
        self.state.put_new(&record);
        self.decided.note(&record);
        self.heads.audit = record.head();
        record.sequence
    }

    pub(crate) fn by(&self) -> &'a Identity {
        &self.command.by
    }

    /// Refuses a caller whose role does not allow `operation`. `action` completes the refusal, as in
    /// "the role agent may not import people".
    pub(crate) fn check_role(&self, operation: Operation, action: &str) -> Result<(), Refusal> {
        let role = self.by().role;
        if allows(role, operation) { Ok(()) } else { Err(role_refusal(role, action)) }
    }

    /// Checks that the caller may approve a request that `requester` has made. `self_approval_refusal` is the text of
    /// the refusal if both are the same person.
    pub(crate) fn check_second(
        &self,
        requester: &Identity,
        self_approval_refusal: &str,
    ) -> Result<(), ApplyError> {
        if !is_second(self.by(), &requester.person()) {
            return Err(Refusal::Denied(self_approval_refusal.to_owned()).into());
        }
        Ok(setup::check_credential(self.state, &self.command.source)??)
    }

    /// Like [`ApplyContext::check_role`](Context::check_role), but also allows a member node. That grants nothing new, because root on a
    /// node's host could invite an operator anyway.
    pub(crate) fn check_role_or_member(&self, operation: Operation, action: &str) -> Result<(), ApplyError> {
        if let Some(id) = self.by().node_id()
            && cluster::node(self.state, id)?.is_some()
            && !cluster::has_departed(self.state, id)?
        {
            return Ok(());
        }
        Ok(self.check_role(operation, action)?)
    }
}

/// Checks that a command has between 1 and `max` items.
pub(crate) fn check_count(field: &str, count: usize, max: usize) -> Result<(), Invalid> {
    if (1..=max).contains(&count) {
        return Ok(());
    }
    Err(Invalid::new(field, format!("The list has {count} entries. Send 1 to {max} in one request.")))
}
