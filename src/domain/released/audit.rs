//! The audit record of 0.2.0. It cannot hold an added event. Where a chain must stay whole, such a record has a stand-in: the most
//! harmless released event, with a position that no trail reaches, and the real event as JSON. Hashes and lines are of the real event.

use serde::{Deserialize, Serialize};

use crate::access::credentials::source::Source;
use crate::audit::context::{PolicyVersion, approver_of};
use crate::audit::evidence::PeriodRecords;
use crate::audit::query::{Filter, Window};
use crate::audit::{AuditEvent, BrokenChain, ChainHead, expiry, line};
use crate::latest;
use crate::reports::AuditedRequest;
use crate::state::growth::Grown;
use crate::state::rows::{number_key, row};
use crate::state::{LogPosition, Rows, StateError};
use crate::values::ids::{Identity, Invalid, Timestamp};

const STAND_IN_POSITION: u64 = u64::MAX;

/// One link of the audit chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRecord {
    /// Counts from 1 without gaps.
    pub sequence: u64,
    /// Hash of the record before (zeros for the first).
    pub previous: [u8; 32],
    /// The time, by the stamp of the command.
    pub at: Timestamp,
    /// The caller.
    pub by: Identity,
    /// The node and the network address that the request came from.
    pub source: Source,
    /// The log entry that holds the command.
    pub position: LogPosition,
    /// What happened.
    pub event: AuditEvent,
}

/// A record as read from a line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatedRecord {
    /// The record.
    pub record: AuditRecord,
    /// The hash in the line.
    pub hash: [u8; 32],
    /// Whether the line is what the record is written as, including its true hash.
    pub genuine: bool,
}

impl AuditRecord {
    /// Today's form.
    pub fn to_latest(&self) -> latest::AuditRecord {
        let Self { sequence, previous, at, by, source, position, event } = self.clone();
        let added = match &event {
            AuditEvent::ReceiverForgotten { receiver, position: STAND_IN_POSITION } => {
                serde_json::from_str(receiver).ok()
            }
            _ => None,
        };
        let event = added.map_or_else(|| event.into(), Grown::Added);
        latest::AuditRecord { sequence, previous, at, by, source, position, event }
    }
}

impl latest::AuditRecord {
    fn into_released(self) -> AuditRecord {
        let Self { sequence, previous, at, by, source, position, event } = self;
        let event = match event {
            Grown::Released(event) => event,
            Grown::Added(added) => AuditEvent::ReceiverForgotten {
                receiver: serde_json::to_string(&added).expect("names and numbers, and no I/O"),
                position: STAND_IN_POSITION,
            },
        };
        AuditRecord { sequence, previous, at, by, source, position, event }
    }
}

/// The audit records after `sequence` (0 for all), in order; at most `limit` and
/// [`AUDIT_PAGE_MAX`](crate::reports::lookup::AUDIT_PAGE_MAX) of them. An event that [`AuditEvent`] lacks comes as JSON in the
/// `receiver` of a [`AuditEvent::ReceiverForgotten`] with the highest position, so that [`follow`] finds no gap.
pub fn audit<S: Rows>(rows: &S, sequence: u64, limit: usize) -> Result<Vec<AuditRecord>, StateError> {
    let page = latest::AuditRecord::after(rows, sequence, limit)?;
    Ok(page.into_iter().map(latest::AuditRecord::into_released).collect())
}

/// The SHA-256 hash of a record. It covers the hash of the record before it.
pub fn record_hash(record: &AuditRecord) -> [u8; 32] {
    record.to_latest().hash()
}

/// Follows `records` from the head `from` and returns the head they lead to. A long chain can be followed in
/// parts. A change or loss of the last record shows only if the head was stored elsewhere.
///
/// # Errors
/// [`BrokenChain`] at the first record that does not follow the one before it.
pub fn follow<'a>(
    records: impl IntoIterator<Item = &'a AuditRecord>,
    from: ChainHead,
) -> Result<ChainHead, BrokenChain> {
    records.into_iter().try_fold(from, |head, record| record.to_latest().follow(head))
}

/// The line for a record, without the line end.
pub fn render(record: &AuditRecord) -> String {
    record.to_latest().line()
}

/// Reads a record from a line.
///
/// # Errors
/// [`Invalid`] if the line holds none, or an event that this release does not know. [`line::link`] checks any record.
pub fn parse(line: &str) -> Result<StatedRecord, Invalid> {
    let (record, hash) = line::read(line)?;
    let genuine = record.line() == line;
    Ok(StatedRecord { record: record.into_released(), hash, genuine })
}

/// The identity of the person who approved the reveal in `record`, or
/// [`APPROVER_UNKNOWN`](crate::audit::context::APPROVER_UNKNOWN). `None` if no key was shown, or it needed no approval.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn approver<S: Rows>(rows: &S, record: &AuditRecord) -> Result<Option<String>, StateError> {
    approver_of(rows, &record.to_latest())
}

/// The last record that expires at `now`, and the period in days. `None` if no record does.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn due<S: Rows>(rows: &S, now: Timestamp) -> Result<Option<(AuditRecord, u32)>, StateError> {
    Ok(expiry::last_due(rows, now)?.map(|(record, days)| (record.into_released(), days)))
}

impl ChainHead {
    /// The head once `record` is appended.
    pub fn of(record: &AuditRecord) -> Self {
        record.to_latest().head()
    }
}

impl Filter {
    /// Whether `record` matches.
    pub fn matches(&self, record: &AuditRecord) -> bool {
        self.selects(&record.to_latest())
    }
}

impl Window {
    /// Reads the next page of at most [`PAGE_RECORDS_MAX`](crate::audit::query::PAGE_RECORDS_MAX) records and removes it
    /// from the window. Returns those that match, in the order asked for.
    pub fn next_page<S: Rows>(
        &mut self,
        rows: &S,
        filter: &Filter,
        newest_first: bool,
    ) -> Result<Vec<AuditRecord>, StateError> {
        let page = self.next_records(rows, filter, newest_first)?;
        Ok(page.into_iter().map(latest::AuditRecord::into_released).collect())
    }
}

impl PolicyVersion {
    /// Its JSON, if one of `records` sets it or it is version 0.
    pub fn find_in(self, records: &[AuditRecord]) -> Option<String> {
        self.find_among(&records.iter().map(AuditRecord::to_latest).collect::<Vec<_>>())
    }
}

impl PeriodRecords {
    /// Adds the next record of the period. `policy_before` is the JSON of the policy that it replaced.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn add<S: Rows>(
        &mut self,
        rows: &S,
        record: &AuditRecord,
        policy_before: Option<&str>,
    ) -> Result<(), StateError> {
        self.include(rows, &record.to_latest(), policy_before)
    }
}

impl<'a> AuditedRequest<'a> {
    /// The request in `record`, if that is one.
    pub fn of(record: &'a AuditRecord) -> Option<Self> {
        Self::in_event(&record.event, record.sequence, record.at, &record.by, &record.source)
    }
}

row!(AuditRecord, Audit, |record| number_key(record.sequence));
