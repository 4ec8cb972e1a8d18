//! The end of a computer's life: it is retired, lost, or both, and finally purged.

pub(crate) mod commands;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, Timestamp};
use strongroom_values::named;
use strongroom_values::tally::DAY_MS;

/// Most retirements in the row of a computer. Earlier ones move to its [past](super::past).
const RETIREMENTS_MAX: usize = 8;
/// How long a request to purge waits for a second officer's approval.
pub const PURGE_REQUEST_DAYS: u64 = strongroom_values::tally::REQUEST_DAYS;

/// Whether a computer is retired or lost, and whether a purge was requested.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineLife {
    /// Its retirements, the newest last.
    pub retirements: Vec<Retirement>,
    /// Set while the computer is reported lost. Only an officer clears this, and a new report does not, because a thief
    /// may have started the computer.
    pub loss: Option<Loss>,
    /// An import's source lists the computer as deleted or disabled. An import that repeats this does not retire the
    /// computer again.
    pub is_retired_in_source: bool,
    /// The officer who asked to purge it, and when.
    pub purge_request: Option<(Identity, Timestamp)>,
    /// When the computer last got a key while it was retired. The waiting period for a purge restarts then.
    pub last_key_at: Timestamp,
}

/// A period in which a computer is out of use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retirement {
    /// When the computer was retired.
    pub since: Timestamp,
    /// When it was reactivated; `None` while it is retired.
    pub until: Option<Timestamp>,
    /// What retired it.
    pub cause: RetiredBy,
    /// The reason that an officer gave.
    pub reason: String,
}

/// What retired a computer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RetiredBy {
    /// An officer.
    Officer,
    /// An import whose source lists the computer as deleted or disabled.
    Import,
    /// The only imports that named the computer were undone.
    Undo,
}

named!(RetiredBy:
    Officer = "officer",
    Import = "import",
    Undo = "undo",
);

/// The loss of a computer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// When it was lost.
    pub at: Timestamp,
    /// The reason that the officer gave.
    pub reason: String,
    /// The time of its last report before the loss, and whether all its fixed volumes were encrypted and protected.
    /// This is stored here because old reports are dropped.
    pub last_report: Option<(Timestamp, bool)>,
}

impl Retirement {
    /// Whether the computer was retired at the time `at`.
    pub fn covers(&self, at: Timestamp) -> bool {
        self.since <= at && self.until.is_none_or(|until| at < until)
    }
}

impl MachineLife {
    /// The current retirement, if the computer is retired.
    pub fn retirement(&self) -> Option<&Retirement> {
        self.retirements.last().filter(|last| last.until.is_none())
    }

    /// The earliest time at which a retired computer may be purged, with a waiting period of `days`.
    pub fn purge_from(&self, days: u32) -> Option<Timestamp> {
        let since = self.retirement()?.since.max(self.last_key_at);
        Some(Timestamp(since.0.saturating_add(u64::from(days) * DAY_MS)))
    }

    /// The officer whose request to purge the computer is open at the time `at`.
    pub fn purge_asked_by(&self, at: Timestamp) -> Option<&Identity> {
        let (officer, asked_at) = self.purge_request.as_ref()?;
        (at.0 < asked_at.0.saturating_add(PURGE_REQUEST_DAYS * DAY_MS)).then_some(officer)
    }

    /// Restarts the waiting period for a purge, because the computer has got a key. Otherwise a key could be moved to a
    /// computer whose waiting period is over, and be purged at once.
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
