//! Reads the rows of the policy. Each function fails only if the storage does.

use std::sync::Arc;

use super::document::Policy;
use super::{PolicyRecord, in_force};
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, RowsExt as _, StateError};

/// The policy of reveals as an officer set it, if one did.
pub fn policy_record(rows: &dyn Rows) -> Result<Option<PolicyRecord>, StateError> {
    rows.row(ONLY_ROW)
}

/// The version of the policy of reveals; 0 for the one that every cluster begins with.
pub fn policy_version(rows: &dyn Rows) -> Result<u64, StateError> {
    Ok(policy_record(rows)?.map_or(0, |record| record.version))
}

/// The policy of reveals in force.
pub fn policy(rows: &dyn Rows) -> Result<Policy, StateError> {
    in_force::in_force(rows).map(Arc::unwrap_or_clone)
}
