//! The end of a machine's life: it is retired, lost, or both, and finally purged.

use serde::{Deserialize, Serialize};

use super::MachineAccess;
use super::assignments::{Assignment, EndCause};
use super::releases::recorded_since;
use super::rights::Rights;
use crate::state::{Rows, StateError};
use crate::values::ids::{Identity, Timestamp};
use crate::values::named::named;
use crate::values::tally::DAY_MS;

/// Most retirements that are remembered of a machine, for reports on the past.
const RETIREMENTS_MAX: usize = 8;
/// How long a request to purge waits for the second officer.
pub const PURGE_REQUEST_DAYS: u64 = crate::values::tally::REQUEST_DAYS;

/// The end of a machine's life.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineLife {
    /// Its retirements, the newest last.
    pub retirements: Vec<Retirement>,
    /// Its loss. Only an officer ends that: a thief may start the computer.
    pub loss: Option<Loss>,
    /// The source of an import has it as deleted or disabled. Repeating that does not retire it again.
    pub is_retired_in_source: bool,
    /// The officer who asked to purge it, and when.
    pub purge_request: Option<(Identity, Timestamp)>,
    /// When it last got a key while it was retired. The wait for a purge begins again then.
    pub last_key_at: Timestamp,
}

/// A time in which a machine is out of use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retirement {
    /// Its beginning.
    pub since: Timestamp,
    /// Its end.
    pub until: Option<Timestamp>,
    /// What began it.
    pub cause: RetiredBy,
    /// The reason that an officer gave.
    pub reason: String,
}

/// What retired a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RetiredBy {
    /// An officer.
    Officer,
    /// An import, whose source has deleted or disabled it.
    Import,
    /// The only imports that named it were undone.
    Undo,
}

named!(RetiredBy:
    Officer = "officer",
    Import = "import",
    Undo = "undo",
);

/// The loss of a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// When it was lost.
    pub at: Timestamp,
    /// The reason that the officer gave.
    pub reason: String,
    /// The time of its last report before that, and whether all its fixed volumes were encrypted and protected. This is
    /// kept here because old reports are dropped.
    pub last_report: Option<(Timestamp, bool)>,
}

impl MachineLife {
    /// The current retirement, if the machine is retired.
    pub fn retirement(&self) -> Option<&Retirement> {
        self.retirements.last().filter(|last| last.until.is_none())
    }

    /// Whether the machine was retired at the time `at`.
    pub fn was_retired(&self, at: Timestamp) -> bool {
        self.retirements.iter().any(|old| old.since <= at && old.until.is_none_or(|until| at < until))
    }

    /// The time from which it may be purged, if it is retired.
    pub fn purge_from(&self, days: u32) -> Option<Timestamp> {
        let since = self.retirement()?.since.max(self.last_key_at);
        Some(Timestamp(since.0.saturating_add(u64::from(days) * DAY_MS)))
    }

    /// The officer whose request to purge it is open at the time `at`.
    pub fn purge_asked_by(&self, at: Timestamp) -> Option<&Identity> {
        let (officer, asked_at) = self.purge_request.as_ref()?;
        (at.0 < asked_at.0.saturating_add(PURGE_REQUEST_DAYS * DAY_MS)).then_some(officer)
    }

    /// Restarts the wait for a purge, because the machine has got a key. Otherwise a key could be moved to a machine
    /// whose wait is over, and be purged at once.
    pub(crate) fn restart_purge_wait(&mut self, now: Timestamp) {
        if self.retirement().is_some() {
            (self.last_key_at, self.purge_request) = (now, None);
        }
    }

    pub(crate) fn retire(&mut self, cause: RetiredBy, reason: &str, now: Timestamp) {
        self.retirements.push(Retirement { since: now, until: None, cause, reason: reason.to_owned() });
        self.retirements.drain(..self.retirements.len().saturating_sub(RETIREMENTS_MAX));
    }
}

impl MachineAccess {
    /// Ends the retirement. `was_mistake` also brings back the assignments that it ended.
    pub(crate) fn end_retirement(&mut self, was_mistake: bool, now: Timestamp) {
        let Some(last) = self.life.retirements.last_mut().filter(|last| last.until.is_none()) else { return };
        (last.until, self.life.purge_request) = (Some(now), None);
        for assignment in self.assignments.iter_mut().filter(|_| was_mistake) {
            assignment.end.take_if(|(at, cause)| *cause == EndCause::Retired && *at >= last.since);
        }
    }
}

impl Rights {
    /// Whether an import began the current retirement, and its source still says so. An officer may have confirmed it.
    pub(crate) fn is_retired_by_import<R: Rows>(&self, rows: &R) -> Result<bool, StateError> {
        let Some(own) = self.life.retirement().filter(|_| self.life.is_retired_in_source) else {
            return Ok(false);
        };
        // Level 12 has stored only these signs. From level 13 on, the cause may come from a salvage.
        let seems_so = own.cause == RetiredBy::Import || self.imports.iter().any(|row| row.at == own.since);
        Ok(self.usage.retired_by_import_at == Some(own.since)
            || (seems_so && own.since <= recorded_since(rows)?))
    }

    /// Notes that an import began the current retirement.
    pub(crate) fn note_retired_by_import(&mut self) {
        self.usage.retired_by_import_at =
            self.life.retirement().filter(|_| !self.is_by_name).map(|own| own.since);
    }

    /// Ends the assignments that have come back from a retirement, although an import or a revocation would have ended them
    /// meanwhile. Returns whether there were any.
    pub(crate) fn catch_up_on_retirement(&mut self, now: Timestamp) -> bool {
        if self.is_by_name {
            return false;
        }
        let since = self.life.retirements.last().map(|last| last.since);
        let is_revoked = |own: &&Assignment| {
            let device = own.source.device().and_then(|id| self.usage.of(Some(id)));
            Some(own.rights_from) <= since && device.is_some_and(|device| device.is_revoked)
        };
        let (revoked, before) =
            (Vec::from_iter(self.current().filter(is_revoked).cloned()), self.current().count());
        self.end(now, EndCause::DeviceGone, |own| revoked.contains(own));
        self.end_replaced_users(now);
        self.current().count() < before
    }
}
