//! The setting `may_change` of the compliance policy: what agents may change on their computers.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use strongroom_values::ids::Invalid;
use strongroom_values::json;
use strongroom_values::requirements::MayChange;

use super::CompliancePolicy;
use super::groups::{GroupSettings, deciding_group};
use crate::policy::patterns::PatternTargets;

impl CompliancePolicy {
    /// Whether the policy `text` has the setting for all machines, even as `null`.
    pub fn names_may_change(text: &str) -> bool {
        json::read::<BTreeMap<String, IgnoredAny>>("policy", "policy", text)
            .is_ok_and(|all| all.contains_key("may_change"))
    }

    /// What the agent of a machine may change.
    pub fn may_change(&self, targets: &PatternTargets) -> Option<MayChange> {
        self.may_change_in(&self.groups_of(targets))
    }

    pub(super) fn may_change_in(&self, groups: &[&GroupSettings]) -> Option<MayChange> {
        deciding_group(groups).and_then(GroupSettings::may_change).or(self.may_change)
    }

    /// Whether both policies have the same values of `may_change`, for the same groups.
    pub(crate) fn has_may_change_of(&self, other: &Self) -> bool {
        self.may_change == other.may_change && self.group_values().eq(other.group_values())
    }

    /// This policy, in which no agent may change more than in `lost`.
    ///
    /// Patterns cannot be compared. So from the first group in which the two differ, the lowest value that `lost` has from
    /// there on limits all further machines.
    pub(crate) fn restricted_by(&self, lost: &Self) -> Self {
        let pairs = || self.group_values().zip(lost.group_values());
        let shared = pairs().take_while(|((own, _), (lost, _))| own == lost).count();
        let further = lost.group_values().skip(shared).map(|(_, value)| value).chain(lost.may_change);
        let rest = further.min().unwrap_or(MayChange::Everything);
        let limits = lost.group_values().take(shared).map(|(_, value)| value).chain(std::iter::repeat(rest));
        let mut both = self.clone();
        for (own, limit) in both.groups.iter_mut().filter_map(|group| group.may_change.as_mut()).zip(limits) {
            *own = limit.min(*own);
        }
        // Any value overrules an agent's own settings. So where none is set, all but `nothing` would release some agents.
        let stop = (rest == MayChange::Nothing).then_some(rest);
        both.may_change = self.may_change.map(|own| own.min(rest)).or(stop);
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
    /// [`Invalid`] for `policy.may_change` or `policy.groups`, or as [`CompliancePolicy::from_json`].
    pub fn check_successor(&self, text: &str) -> Result<(), Invalid> {
        let next = Self::from_json(text)?;
        let names_all = Self::names_may_change(text);
        let ends_all = names_all && next.may_change.is_none();
        let is_released = |own: &&GroupSettings| {
            let named =
                next.groups.iter().any(|other| other.group == own.group && other.may_change().is_some());
            let limit = own.may_change().filter(|limit| *limit < MayChange::Everything);
            !named && limit.is_some_and(|limit| next.may_change.is_none_or(|all| all > limit))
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
        if names_all || !(self.may_change.is_some() || ends_in_groups) {
            return Ok(());
        }
        let expected = "The current policy has this setting, and the new one omits it. Add it again. To remove it on \
             purpose, write \"may_change\": null, with a program of 0.3.0 or later.";
        Err(Invalid::new("policy.may_change", expected))
    }
}
