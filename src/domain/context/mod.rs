//! What every command is applied with: the rows, the time, the caller and the place in the log.
//!
//! | file | contents |
//! |---|---|
//! | `error` | why a command ends early |
//! | [`requests`] | the remembered answers that make a retry safe |

mod error;
pub mod requests;

use std::any::Any;

use strongroom_values::ids::{Identity, Invalid, LogPosition, RequestId, Timestamp};
use strongroom_values::refusal::Refusal;

pub(crate) use self::error::ApplyError;
use crate::audit::decisions::Decided;
use crate::audit::{self, Event, Heads, Record};
use crate::callers::denial::Denial;
use crate::callers::roles::role_refusal;
use crate::callers::source::Source;
use crate::callers::{Operation, allows, is_second, shared_profile_refusal};
use crate::keys::sealer::{NoSealer, Sealer};
use crate::state::{State, StateError, StateExt as _};

/// One command while it is applied.
pub(crate) struct Context<'a> {
    pub state: &'a mut dyn State,
    /// The place of the command's entry in the log.
    pub position: LogPosition,
    /// The time at which the command takes effect, which is never earlier than that of the previous command.
    pub at: Timestamp,
    /// The time by the clock of the node that has received the request.
    pub stamp: Timestamp,
    pub request: RequestId,
    by: &'a Identity,
    pub source: &'a Source,
    /// The caller is a node that is a member of the cluster.
    pub is_member: bool,
    /// Two-person control is on, and the caller uses the profile that `setup` has left, which several people may have.
    pub is_by_setup: bool,
    pub sealer: &'a dyn Sealer,
    pub heads: Heads,
    pub heads_before: Heads,
    /// See [`Context::notes`].
    notes: Vec<Box<dyn Any>>,
}

impl<'a> Context<'a> {
    /// A context for the request of `by`, who so far has only the rights of their role.
    pub fn new(
        state: &'a mut dyn State,
        position: LogPosition,
        (request, stamp): (RequestId, Timestamp),
        (by, source): (&'a Identity, &'a Source),
    ) -> Result<Self, StateError> {
        let heads = audit::heads(state)?;
        Ok(Self {
            state,
            position,
            at: stamp.max(heads.last_stamp),
            stamp,
            request,
            by,
            source,
            is_member: false,
            is_by_setup: false,
            sealer: &NoSealer,
            heads_before: heads.clone(),
            heads,
            notes: Vec::new(),
        })
    }

    /// Stores the time and the head of the audit chain.
    pub fn end(mut self) {
        self.heads.last_stamp = self.at;
        // Initialisation writes the first audit record. A command that is refused before that must store nothing.
        let initialized = self.heads.audit.sequence > 0;
        if initialized && self.heads != self.heads_before {
            self.state.put(&self.heads);
        }
    }

    pub fn by(&self) -> &'a Identity {
        self.by
    }

    /// What a topic has noted during this command, under a type of its own. Notes are work that is put off until the
    /// command ends, and are never stored.
    pub fn notes<T: Any>(&self) -> Option<&T> {
        self.notes.iter().find_map(|notes| notes.downcast_ref())
    }

    /// As [`Context::notes`], which begin empty.
    pub fn notes_mut<T: Any + Default>(&mut self) -> &mut T {
        if self.notes::<T>().is_none() {
            self.notes.push(Box::<T>::default());
        }
        self.notes.iter_mut().find_map(|notes| notes.downcast_mut()).expect("they were just added")
    }

    /// Removes the [notes](Context::notes) of a type.
    pub fn take_notes<T: Any + Default>(&mut self) -> T {
        self.notes.iter_mut().find_map(|notes| notes.downcast_mut()).map(std::mem::take).unwrap_or_default()
    }

    /// Appends to the audit chain and returns the sequence of the new record.
    pub fn audit(&mut self, event: impl Event) -> u64 {
        self.audit_denial(event, None)
    }

    /// As [`Context::audit`], with the rule behind a `denial`.
    pub fn audit_denial(&mut self, event: impl Event, denial: Option<Denial>) -> u64 {
        let (subjects, ends_right) = (event.decides(self.by.role), event.facts().ends_right);
        if ends_right || !subjects.is_empty() {
            self.notes_mut::<Decided>().add(&subjects, ends_right);
        }
        let record = Record {
            sequence: self.heads.audit.sequence + 1,
            previous: self.heads.audit.hash,
            at: self.at,
            by: self.by.clone(),
            source: self.source.recorded(),
            position: self.position,
            event,
            denial,
            copied: None,
        };
        self.state.put_new(&record);
        self.heads.audit = record.head();
        record.sequence
    }

    /// Refuses a caller whose role does not allow `operation`. `action` completes the refusal, as in
    /// "the role agent may not import people".
    pub fn check_role(&self, operation: Operation, action: &str) -> Result<(), Refusal> {
        if allows(self.by.role, operation) { Ok(()) } else { Err(role_refusal(self.by.role, action)) }
    }

    /// Like [`Context::check_role`], but also allows a member node. That grants nothing new, because root on a
    /// node's host could invite an operator anyway.
    pub fn check_role_or_member(&self, operation: Operation, action: &str) -> Result<(), Refusal> {
        if self.is_member { Ok(()) } else { self.check_role(operation, action) }
    }

    /// Checks that the caller may act as the second person for `first`. `why_not` is the text of the refusal if both are
    /// the same person.
    pub fn check_second(&self, first: &str, why_not: &str) -> Result<(), Refusal> {
        if !is_second(self.by, first) {
            return Err(Refusal::Denied(why_not.to_owned()));
        }
        if self.is_by_setup { Err(shared_profile_refusal()) } else { Ok(()) }
    }
}

/// Checks that a command has between 1 and `max` items.
pub(crate) fn check_count(field: &str, count: usize, max: usize) -> Result<(), Invalid> {
    if (1..=max).contains(&count) {
        return Ok(());
    }
    Err(Invalid::new(field, format!("The list has {count} entries. Send 1 to {max} in one request.")))
}
