//! The fields that released rows have gained. Each type is stored under the key of its row, once a field is set.

use serde::{Deserialize, Serialize};

use super::Denial;
use crate::state::Table;
use crate::state::growth::AddedRow;
use crate::values::ids::Timestamp;

/// Added to an [`AuditRecord`](crate::latest::AuditRecord). The chain does not cover these fields, so they may only restate what
/// the record says. New evidence needs an [added event](crate::latest::AddedEvent).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AuditFields {
    /// The rule that denied a reveal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub denial: Option<Denial>,
}

impl AddedRow for AuditFields {
    const TABLE: u8 = Table::Audit as u8;
}

/// Added to the [`FeatureLevelRecord`](crate::state::records::FeatureLevelRecord).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LevelFields {
    /// Since when the cluster records which device has sent a key. Without this row, that began at the last raise.
    pub proofs_since: Timestamp,
}

impl AddedRow for LevelFields {
    const TABLE: u8 = Table::FeatureLevel as u8;
}

/// Added to a [`RequestRow`](crate::state::rows::RequestRow).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RequestFields {
    /// The rule that denied the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub denial: Option<Denial>,
}

impl AddedRow for RequestFields {
    const TABLE: u8 = Table::Request as u8;
}
