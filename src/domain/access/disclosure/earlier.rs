//! Which keys need an approval at feature levels 1 to 11.

use crate::access::names::{names_of, with_domain};
use crate::legacy::{EMPTY_DOMAIN_MATCHES, EXACT_MACHINE_NAMES};
use crate::policy::document::Policy;
use crate::state::features::FeatureLevel;
use crate::state::{Rows, StateError};
use crate::values::ids::MachineId;

/// Whether `policy` requires a second person for the keys of `machine`, under [`APPROVAL_BY_ID`].
pub fn needs_approval<R: Rows>(
    rows: &R,
    (policy, level): (&Policy, FeatureLevel),
    machine: &MachineId,
) -> Result<bool, StateError> {
    if policy.needs_approval(machine) || EXACT_MACHINE_NAMES.holds_at(level) {
        return Ok(policy.needs_approval(machine));
    }
    let mut names = names_of(rows, machine)?;
    if EMPTY_DOMAIN_MATCHES.holds_at(level) && with_domain(rows, machine)?.is_none() {
        names.extend(MachineId::try_from(format!("{}.", machine.parts().0)));
    }
    Ok(names.iter().any(|name| policy.needs_approval(name)))
}
