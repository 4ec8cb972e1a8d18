//! The end of a machine's life: it is retired, lost, or both, and finally purged.

use serde::{Deserialize, Serialize};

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
