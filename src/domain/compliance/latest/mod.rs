//! The compliance policy and the requirements, with the settings of releases after 0.2.0.

mod agent;
mod agent_record;
mod mode;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Invalid;
use strongroom_values::requirements::MayChange;

pub use self::agent::{AgentReport, HardwareTest, SecureBootBinding};
pub(crate) use self::agent_record::Noted;
pub use self::agent_record::{AgentRecord, Doubt, OtherReport, Recovery, RecoveryCause};
pub use self::mode::{AgentMode, ModeDecision, ModeSubject};
use super::groups::{GroupSettings, deciding_group};
use super::lookup;
use crate::compliance;
use crate::policy::patterns::PatternTargets;
use crate::policy::{self, document};
use crate::state::growth::{AddedSettings, Document, WithSettings};
use crate::state::{Rows, StateError};

/// The compliance policy.
pub type CompliancePolicy = WithSettings<compliance::CompliancePolicy, ComplianceSettings>;

/// Added to the compliance policy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ComplianceSettings {
    /// What agents may change, unless the group of their machine has its own value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub may_change: Option<MayChange>,
    /// An added setting for tests.
    #[cfg(test)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub example_days: Option<u32>,
}

impl AddedSettings for ComplianceSettings {
    const SETTINGS: &[&str] = &[
        "may_change",
        #[cfg(test)]
        "example_days",
    ];
}

impl CompliancePolicy {
    /// The policy in force, with the members of its groups.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn in_force(rows: &dyn Rows) -> Result<Self, StateError> {
        let Some(record) = lookup::compliance_policy_record(rows)? else { return Ok(Self::default()) };
        let stored = Self::stored(&record.policy)?;
        Ok(if stored.groups.is_empty() {
            stored
        } else {
            stored.with_members(&policy::lookup::policy(rows)?)
        })
    }

    /// As [`compliance::CompliancePolicy::with_members`].
    #[must_use]
    pub fn with_members(self, reveals: &document::Policy) -> Self {
        Self { released: self.released.with_members(reveals), ..self }
    }

    /// What the agent of a machine may change.
    pub fn may_change(&self, targets: &PatternTargets) -> Option<MayChange> {
        self.may_change_in(&self.groups_of(targets))
    }

    fn may_change_in(&self, groups: &[&GroupSettings]) -> Option<MayChange> {
        deciding_group(groups).and_then(GroupSettings::may_change).or(self.added.may_change)
    }

    /// Whether both policies have the same values of `may_change`, for the same groups.
    pub(crate) fn has_may_change_of(&self, other: &Self) -> bool {
        self.added.may_change == other.added.may_change && self.group_values().eq(other.group_values())
    }

    /// This policy, in which no agent may change more than in `lost`.
    ///
    /// Patterns cannot be compared. So from the first group in which the two differ, the lowest value that `lost` has from
    /// there on limits all further machines.
    pub(crate) fn restricted_by(&self, lost: &Self) -> Self {
        let pairs = || self.group_values().zip(lost.group_values());
        let shared = pairs().take_while(|((own, _), (lost, _))| own == lost).count();
        let further = lost.group_values().skip(shared).map(|(_, value)| value).chain(lost.added.may_change);
        let rest = further.min().unwrap_or(MayChange::Everything);
        let limits = lost.group_values().take(shared).map(|(_, value)| value).chain(std::iter::repeat(rest));
        let mut both = self.clone();
        for (own, limit) in both.groups.iter_mut().filter_map(|group| group.may_change.as_mut()).zip(limits) {
            *own = limit.min(*own);
        }
        // Any value overrules an agent's own settings. So where none is set, all but `nothing` would release some agents.
        let stop = (rest == MayChange::Nothing).then_some(rest);
        both.added.may_change = self.added.may_change.map(|own| own.min(rest)).or(stop);
        both
    }

    /// The groups that set `may_change`, in their order.
    fn group_values(&self) -> impl Iterator<Item = (&str, MayChange)> {
        self.groups.iter().filter_map(|settings| Some((settings.group.as_str(), settings.may_change?)))
    }

    /// Checks that the policy `text` does not end `may_change` only by leaving it out, as an older file or program would.
    /// That would release agents which an officer has stopped.
    ///
    /// # Errors
    /// [`Invalid`] for `policy.may_change` or `policy.groups`, or as [`WithSettings::from_json`].
    pub fn check_successor(&self, text: &str) -> Result<(), Invalid> {
        let next = Self::from_json(text)?;
        let names_all = Self::names(text, "may_change");
        let ends_all = names_all && next.added.may_change.is_none();
        let is_released = |own: &&GroupSettings| {
            let named =
                next.groups.iter().any(|other| other.group == own.group && other.may_change().is_some());
            let limit = own.may_change().filter(|limit| *limit < MayChange::Everything);
            !named && limit.is_some_and(|limit| next.added.may_change.is_none_or(|all| all > limit))
        };
        if let Some(GroupSettings { group, .. }) = self.groups.iter().find(is_released).filter(|_| !ends_all)
        {
            let expected = format!(
                "The new policy would silently remove the limit on what agents may change in the group \
                 {group}. To proceed, give that group a value, or write \"may_change\": null for all \
                 machines."
            );
            return Err(Invalid::new("policy.groups", expected));
        }
        let has_group_setting =
            |policy: &Self| policy.groups.iter().any(|group| group.may_change().is_some());
        let ends_in_groups = has_group_setting(self) && !has_group_setting(&next);
        if names_all || !(self.added.may_change.is_some() || ends_in_groups) {
            return Ok(());
        }
        let expected = "The current policy has this setting, and the new one omits it. Add it again. To remove it on \
             purpose, write \"may_change\": null, with a program of 0.3.0 or later.";
        Err(Invalid::new("policy.may_change", expected))
    }
}

impl Document for compliance::CompliancePolicy {
    const MAX_BYTES: usize = compliance::policy::POLICY_MAX_BYTES;

    fn check(&self) -> Result<(), Invalid> {
        self.check()
    }
}
