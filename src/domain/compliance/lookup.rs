//! Reads the rows of compliance. Each function fails only if the storage does.

use strongroom_values::ids::MachineId;
use strongroom_values::tally::Slots;

use super::exemption::ExemptionTally;
use super::{CompliancePolicy, CompliancePolicyRecord, Exemption};
use crate::access::disclosure::tallies::DenialTally;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, RowsExt as _, StateError};

/// The exemption of a machine, if one was ever asked for.
pub fn exemption(rows: &dyn Rows, machine: &MachineId) -> Result<Option<Exemption>, StateError> {
    rows.row(&machine.row_key())
}

/// Recent requests of `person` for exemptions.
pub fn exemption_requests(rows: &dyn Rows, person: &str) -> Result<ExemptionTally, StateError> {
    let row = rows.row(&DenialTally::row_key(person))?;
    Ok(row.unwrap_or_else(|| ExemptionTally { person: person.to_owned(), slots: Slots::default() }))
}

/// The policy of compliance as an officer set it, if one did.
pub fn compliance_policy_record(rows: &dyn Rows) -> Result<Option<CompliancePolicyRecord>, StateError> {
    rows.row(ONLY_ROW)
}

/// The policy of compliance in force, with the members of its groups.
pub fn compliance_policy(rows: &dyn Rows) -> Result<CompliancePolicy, StateError> {
    let Some(record) = compliance_policy_record(rows)? else { return Ok(CompliancePolicy::default()) };
    let stored = CompliancePolicy::stored(&record.policy)?;
    Ok(if stored.groups.is_empty() {
        stored
    } else {
        stored.with_members(&crate::policy::lookup::policy(rows)?)
    })
}
