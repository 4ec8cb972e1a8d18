//! Reads the rows of compliance. Each function fails only if the storage does.

use super::{CompliancePolicy, CompliancePolicyRecord};
use crate::policy;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, RowsExt as _, StateError};

/// The policy of compliance as an officer set it, if one did.
pub fn compliance_policy_record(rows: &dyn Rows) -> Result<Option<CompliancePolicyRecord>, StateError> {
    rows.row(ONLY_ROW)
}

/// The policy of compliance in force, with the members of its groups.
pub fn compliance_policy(rows: &dyn Rows) -> Result<CompliancePolicy, StateError> {
    let Some(record) = compliance_policy_record(rows)? else { return Ok(CompliancePolicy::default()) };
    let stored = CompliancePolicy::stored(&record.policy)?;
    Ok(if stored.groups.is_empty() { stored } else { stored.with_members(&policy::policy(rows)?) })
}
