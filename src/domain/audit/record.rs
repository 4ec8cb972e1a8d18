//! An audit record.

use serde::{Deserialize, Serialize};
use strongroom_trail::ChainHead;
use strongroom_values::ids::{Identity, LogPosition, Timestamp};

use super::AuditEvent;
use super::kind::EventKind;
use super::lookup::AUDIT_PAGE_MAX;
use crate::access::credentials::source::RecordedSource;
use crate::access::disclosure::DenialCause;
use crate::access::records::denial::Denial;
use crate::state::keyed::KeyedRow;
use crate::state::rows::{number_key, row};
use crate::state::{Rows, RowsExt as _, StateError, Table};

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

    /// The cause, if this is a denied reveal.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn denial_cause(&self, rows: &dyn Rows) -> Result<Option<DenialCause>, StateError> {
        if self.event.kind() != EventKind::KeysDenied {
            return Ok(None);
        }
        let denial = AuditedDenial::read(rows, &number_key(self.sequence))?.and_then(|fields| fields.denial);
        Ok(denial.map_or_else(|| self.cause_in_text(), Denial::cause))
    }

    /// The cause of a denied reveal that was stored without its rule.
    fn cause_in_text(&self) -> Option<DenialCause> {
        match &self.event {
            AuditEvent::Reveal { denied, .. } => DenialCause::of(denied.as_ref()?),
            AuditEvent::RevealReconciled { reveal, .. } => {
                DenialCause::of(&reveal.denied.as_ref()?.to_string())
            }
            _ => None,
        }
    }
}

/// Belongs to an [`AuditRecord`]. The chain does not cover it, so it only restates what the record says.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AuditedDenial {
    /// The rule that denied a reveal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub denial: Option<Denial>,
}

impl KeyedRow for AuditedDenial {
    const TABLE: Table = Table::AuditedDenial;
}

impl crate::state::Unscoped for AuditRecord {}

row!(AuditRecord, Audit, |record| number_key(record.sequence));
