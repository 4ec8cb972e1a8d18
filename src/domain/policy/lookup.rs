//! Reads the rows of the policy. Each function fails only if the storage does.

use super::document::Policy;
use super::{PolicyRecord, latest};
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, StateError};

/// The policy of reveals as an officer set it, if one did.
pub fn policy_record<S: Rows>(rows: &S) -> Result<Option<PolicyRecord>, StateError> {
    rows.row(ONLY_ROW)
}

/// The version of the policy of reveals; 0 for the one that every cluster begins with.
pub fn policy_version<S: Rows>(rows: &S) -> Result<u64, StateError> {
    Ok(policy_record(rows)?.map_or(0, |record| record.version))
}

/// The policy of reveals in force.
pub fn policy<S: Rows>(rows: &S) -> Result<Policy, StateError> {
    Ok(latest::Policy::in_force(rows)?.released)
}
