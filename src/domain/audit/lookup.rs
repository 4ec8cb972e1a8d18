//! Reads the rows of the audit trail. Each function fails only if the storage does.

use super::Heads;
use super::expiry::AuditExpiry;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, RowsExt as _, StateError};

/// Most audit records read at once.
pub const AUDIT_PAGE_MAX: usize = 1_000;

/// The last stamp and the head of the audit chain.
pub fn heads(rows: &dyn Rows) -> Result<Heads, StateError> {
    Ok(rows.row(ONLY_ROW)?.unwrap_or_default())
}

/// How far the audit trail has expired.
pub fn audit_expiry(rows: &dyn Rows) -> Result<AuditExpiry, StateError> {
    Ok(rows.row(ONLY_ROW)?.unwrap_or_default())
}
