//! Computes the [`Requirements`] of one machine from the compliance policy.

use strongroom_values::ids::{MachineId, Timestamp};
use strongroom_values::requirements::{MayChange, Requirements};

use super::lookup;
use super::policy::CompliancePolicy;
use crate::policy::patterns::PatternTargets;
use crate::state::{Rows, StateError};
use crate::{cluster, computers};

impl CompliancePolicy {
    /// The requirements for `machine` at the time `at`, and the group whose settings apply. The machine need not
    /// be known.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn requirements(
        &self,
        rows: &dyn Rows,
        machine: &MachineId,
        at: Timestamp,
    ) -> Result<(Requirements, Option<String>), StateError> {
        let targets = match self.groups.is_empty() {
            true => PatternTargets::default(),
            false => PatternTargets::read_without_reports(rows, machine)?,
        };
        let CompliancePolicy {
            enforce,
            required,
            minimum_cipher,
            os_protectors,
            grace_days,
            mut organisation,
            ..
        } = self.for_machine(|| targets.clone()).into_owned();
        let may_change = self.may_change(&targets);
        let is_exempt =
            computers::exemption(rows, machine)?.is_some_and(|known| known.in_force(at).is_some());
        if organisation.is_empty() {
            organisation =
                cluster::cluster(rows)?.map(|cluster| cluster.name.to_string()).unwrap_or_default();
        }
        let requirements = Requirements {
            enforce: may_change.map_or(enforce, |may| may == MayChange::Everything),
            required,
            minimum_cipher,
            os_protectors,
            grace_days,
            is_exempt,
            organisation,
            help_contact: String::new(),
            may_change,
            encrypt_virtual_machines: self.encrypt_virtual_machines,
        };
        Ok((requirements, self.group_of(|| targets).map(|settings| settings.group.clone())))
    }
}

/// As [`CompliancePolicy::requirements`], by the policy in force.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn of(
    rows: &dyn Rows,
    machine: &MachineId,
    at: Timestamp,
) -> Result<(Requirements, Option<String>), StateError> {
    lookup::compliance_policy(rows)?.requirements(rows, machine, at)
}
