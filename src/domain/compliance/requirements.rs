//! What the cluster tells the agent of one machine: the settings of the compliance policy that apply to it.

use serde::{Deserialize, Serialize};

use super::policy::{CompliancePolicy, DriveSetting};
use super::{latest, lookup};
use crate::cluster;
use crate::machines::reported::words::{Cipher, Protector};
use crate::policy::patterns::PatternTargets;
use crate::state::{Rows, StateError};
use crate::values::ids::{MachineId, Timestamp};

/// The requirements for one machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requirements {
    /// Whether the agent makes the machine comply. Otherwise it only escrows keys and reports.
    pub enforce: bool,
    /// The drives that must be encrypted.
    pub required: DriveSetting<bool>,
    /// The weakest accepted cipher, `None` for any.
    pub minimum_cipher: DriveSetting<Option<Cipher>>,
    /// Accepted protectors, of which the operating system's drive must have one; empty for any.
    pub os_protectors: Vec<Protector>,
    /// Grace period of a new machine, in days.
    pub grace_days: u32,
    /// Whether a granted exemption holds.
    pub is_exempt: bool,
    /// The name that dialogs show. Empty only if the cluster has not answered.
    pub organisation: String,
    /// How users reach the help desk; may be empty. It is a setting of the answering node, not of the policy.
    pub help_contact: String,
}

impl Requirements {
    /// The requirements for `machine` at the time `at`, and the group whose settings apply. The machine need not
    /// be known.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read<R: Rows>(
        rows: &R,
        machine: &MachineId,
        at: Timestamp,
    ) -> Result<(Self, Option<String>), StateError> {
        latest::Requirements::read(rows, machine, at).map(|(all, group)| (all.released, group))
    }

    fn of(policy: CompliancePolicy) -> Self {
        let CompliancePolicy {
            enforce,
            required,
            minimum_cipher,
            os_protectors,
            grace_days,
            organisation,
            ..
        } = policy;
        Self {
            enforce,
            required,
            minimum_cipher,
            os_protectors,
            grace_days,
            is_exempt: false,
            organisation,
            help_contact: String::new(),
        }
    }
}

impl latest::Requirements {
    /// As [`Requirements::read`].
    pub fn read<R: Rows>(
        rows: &R,
        machine: &MachineId,
        at: Timestamp,
    ) -> Result<(Self, Option<String>), StateError> {
        Self::by_policy(&latest::CompliancePolicy::in_force(rows)?, rows, machine, at)
    }

    /// The same, for a caller that has read the `policy` in force.
    pub fn by_policy<R: Rows>(
        policy: &latest::CompliancePolicy,
        rows: &R,
        machine: &MachineId,
        at: Timestamp,
    ) -> Result<(Self, Option<String>), StateError> {
        let targets = match policy.groups.is_empty() {
            true => PatternTargets::default(),
            false => PatternTargets::read_without_reports(rows, machine)?,
        };
        let mut released = Requirements::of(policy.for_machine(|| targets.clone()).into_owned());
        let may_change = policy.may_change(&targets);
        released.enforce = may_change.map_or(released.enforce, |may| may == latest::MayChange::Everything);
        released.is_exempt =
            lookup::exemption(rows, machine)?.is_some_and(|known| known.in_force(at).is_some());
        if released.organisation.is_empty() {
            released.organisation =
                cluster::lookup::cluster(rows)?.map(|cluster| cluster.name.to_string()).unwrap_or_default();
        }
        Ok((
            Self { released, may_change },
            policy.group_of(|| targets).map(|settings| settings.group.clone()),
        ))
    }
}

impl Default for Requirements {
    /// The default policy, which is not enforced.
    fn default() -> Self {
        Self::of(CompliancePolicy::default())
    }
}
