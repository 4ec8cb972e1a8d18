//! Which keys require approval at feature levels 1 to 11. The current rules are in [`need`](super::need).

use strongroom_values::ids::MachineId;

use super::need::{is_lost, opened_by};
use crate::access::names::{names_of, with_domain};
use crate::keys::KeyRecord;
use crate::legacy::{EMPTY_DOMAIN_MATCHES, EXACT_MACHINE_NAMES};
use crate::policy::document::Policy;
use crate::state::features::FeatureLevel;
use crate::state::{Rows, StateError};

/// Whether a reveal of `key` requires approval.
pub(super) fn requires_approval(
    rows: &dyn Rows,
    (policy, level): (&Policy, FeatureLevel),
    key: &KeyRecord,
) -> Result<bool, StateError> {
    for machine in opened_by(rows, key)? {
        if is_listed(rows, (policy, level), &machine.id)? {
            return Ok(true);
        }
    }
    is_lost(rows, key)
}

/// Whether an approval pattern matches the id of `machine` or its host name.
fn is_listed(
    rows: &dyn Rows,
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
