//! An audit record.

use serde::{Deserialize, Serialize};
use strongroom_trail::ChainHead;
use strongroom_values::ids::{Identity, LogPosition, Timestamp};

use super::lookup::AUDIT_PAGE_MAX;
use crate::callers::denial::{Denial, DenialCause};
use crate::callers::source::RecordedSource;
use crate::state::rows::{number_key, row};
use crate::state::{self, Rows, RowsExt as _, StateError};
use crate::trail::AuditEvent;

/// One link of the audit chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRecord<E = AuditEvent> {
    /// Counts from 1 without gaps.
    pub sequence: u64,
    /// Hash of the record before (zeros for the first).
    #[serde(with = "serde_bytes")]
    pub previous: [u8; 32],
    /// The time, by the stamp of the command.
    pub at: Timestamp,
    /// The caller.
    pub by: Identity,
    /// The node and the network address that the request came from.
    pub source: RecordedSource,
    /// The log entry that holds the command.
    pub position: LogPosition,
    /// What happened.
    pub event: E,
    /// The rule that denied a reveal. The chain does not cover it, so it only restates what the event says.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub denial: Option<Denial>,
    /// The line of a record that the upgrade has copied. It is what is exported and what the chain covers. The other
    /// fields then only say what it means today, for filters and reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copied: Option<String>,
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

    /// The cause, if this is a denied reveal. A journal has only the text of its denials.
    pub fn denial_cause(&self) -> Option<DenialCause> {
        if let Some(denial) = self.denial {
            return denial.cause();
        }
        match &self.event {
            AuditEvent::Reveal { denied, .. } => DenialCause::of(denied.as_ref()?),
            AuditEvent::RevealReconciled { reveal, .. } => {
                DenialCause::of(&reveal.denied.as_ref()?.to_string())
            }
            _ => None,
        }
    }
}

impl state::Unscoped for AuditRecord {}

row!(AuditRecord, Audit, |record| number_key(record.sequence));
