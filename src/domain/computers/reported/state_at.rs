//! The state of a machine at a time: now by its newest report, in the past by its history.
//!
//! For a time in the past, all reports of that time count, whenever they arrived: a laptop that was away
//! brings its reports later. But whoever has the laptop by then can let it report anything. So
//! [`StateAt::told_later`] says whether all of these reports came too late.

use strongroom_values::ids::Timestamp;

use super::history::{around, as_of, is_too_old};
use super::{ComplianceChange, ComplianceRecord, LastContact, MachineState};

/// The state of a machine at a time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StateAt {
    /// The state, if it is known.
    pub state: Option<MachineState>,
    /// The beginning of the state.
    pub since: Option<Timestamp>,
    /// The last report by then.
    pub reported_at: Option<Timestamp>,
    /// The time is in the past, and every report of it arrived later.
    pub told_later: bool,
    /// The reports of that time were dropped.
    pub is_dropped: bool,
    /// The machine is still in that state.
    pub is_newest: bool,
    /// The last known contact by then.
    pub last_contact: Option<Timestamp>,
    /// There had been no contact by then: the machine was known from imports alone.
    pub never_contacted: bool,
}

impl StateAt {
    /// The newest state.
    pub fn now(record: Option<&ComplianceRecord>, contact: Option<&LastContact>) -> Self {
        Self {
            state: record.map(|record| record.report.state()),
            since: record.map(|record| record.since),
            reported_at: record.map(|record| record.at),
            told_later: false,
            is_dropped: false,
            is_newest: true,
            last_contact: contact.map(|contact| contact.at),
            never_contacted: contact.is_none(),
        }
    }

    /// Since when the machine has been silent, if that is known. A machine without any contact has been
    /// silent since the cluster first learned of it, at `first_seen`.
    pub fn silent_since(&self, first_seen: Timestamp) -> Option<Timestamp> {
        self.last_contact.or(self.never_contacted.then_some(first_seen))
    }

    /// The state at `at`, by the machine's changes of state, oldest first.
    pub fn then(changes: &[ComplianceChange], contact: Option<&LastContact>, at: Timestamp) -> Self {
        let last_contact = contact.and_then(|contact| contact.last_by(at));
        let last = contact.and_then(|contact| contact.said.as_ref());
        let around = around(changes, at);
        // Confirmations make a run too old before its row is deleted.
        let is_too_old = last.is_some_and(|last| is_too_old(around, last.at));
        let Some(run) = as_of(around, at).filter(|_| !is_too_old) else {
            let is_dropped = is_too_old || last.is_some_and(|last| last.dropped.is_some());
            let never_contacted = contact.is_none_or(|contact| contact.first_at > Some(at));
            return Self { is_dropped, last_contact, never_contacted, ..Self::default() };
        };
        let reported_at = run.last_report_by(at);
        Self {
            state: Some(run.state.clone()),
            since: Some(run.at),
            reported_at,
            told_later: !run.report_times().any(|time| time.is_known_by(at)),
            is_dropped: false,
            is_newest: last.is_some_and(|last| last.run == run.moment()),
            last_contact: last_contact.max(reported_at),
            never_contacted: false,
        }
    }
}
