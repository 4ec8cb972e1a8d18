//! Settings of the compliance policy for groups of machines. The groups are those of the
//! [policy of reveals](crate::policy::document::Policy::groups).
//!
//! A second person is an extra check, so for approvals any name of a machine counts. Here a group may have
//! weaker settings, or make an agent encrypt a server. So nothing counts that a device reports: not its
//! name, its serial number or its users. Otherwise a rename, or a visitor who signs in, would change the
//! requirements.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Invalid;
use strongroom_values::requirements::MayChange;
use strongroom_values::words::{Cipher, Protector, VolumeKind};

use super::policy::{CompliancePolicy, asks_for_pin, check_cipher, check_days, check_set};
use crate::callers::scope::check_group_name;
use crate::policy::document::Policy;
use crate::policy::patterns::{MachinePatterns, PatternTargets, is_of_people};

/// Most groups with settings of their own.
pub const GROUPS_MAX: usize = 64;

/// The settings for one group. A setting that is left out has the value for all machines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GroupSettings {
    /// The name of a group in the policy of reveals.
    pub group: String,
    /// Overrides [`CompliancePolicy::enforce`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enforce: Option<bool>,
    /// Overrides [`CompliancePolicy::required`] for the listed kinds of drives.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub required: BTreeMap<VolumeKind, bool>,
    /// Overrides [`CompliancePolicy::minimum_cipher`] for the listed kinds of drives.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub minimum_cipher: BTreeMap<VolumeKind, Option<Cipher>>,
    /// Overrides [`CompliancePolicy::os_protectors`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub os_protectors: Option<Vec<Protector>>,
    /// Overrides [`CompliancePolicy::grace_days`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace_days: Option<u32>,
    /// Private, because it is newer than this type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) may_change: Option<MayChange>,
    /// Empty until [`CompliancePolicy::with_members`] has read them.
    #[serde(skip)]
    members: MachinePatterns,
}

impl CompliancePolicy {
    /// Takes the members of each group from the policy of `reveals`. Without this, no machine is in a group.
    #[must_use]
    pub fn with_members(mut self, reveals: &Policy) -> Self {
        for settings in &mut self.groups {
            settings.members =
                MachinePatterns::new(reveals.groups.get(&settings.group).into_iter().flatten());
        }
        self
    }

    /// Checks that `reveals` has every group that this policy names, and that none of them lists people.
    ///
    /// # Errors
    /// [`Invalid`] for `policy.groups`, which is the setting to correct in either policy.
    pub fn check_members(&self, reveals: &Policy) -> Result<(), Invalid> {
        for GroupSettings { group, .. } in &self.groups {
            let expected = match reveals.groups.get(group) {
                None => format!(
                    "The compliance policy has settings for the group {group}, but the access policy does \
                     not define that group. Define it there, or remove its settings first."
                ),
                Some(patterns) if patterns.iter().any(|pattern| is_of_people(pattern)) => format!(
                    "The group {group} has compliance settings, so it cannot select computers by user: a \
                     computer could then choose its own group. List only computer names and OUs in it."
                ),
                Some(_) => continue,
            };
            return Err(Invalid::new("policy.groups", expected));
        }
        Ok(())
    }

    /// The first of the listed groups that has a machine. Its `targets` are asked for only if there are groups.
    pub fn group_of(&self, targets: impl FnOnce() -> PatternTargets) -> Option<&GroupSettings> {
        if self.groups.is_empty() {
            return None;
        }
        self.groups_of(&targets()).first().copied()
    }

    /// The policy for a machine, with the settings of its group. Reports and agents both get it here.
    pub fn for_machine(&self, targets: impl FnOnce() -> PatternTargets) -> Cow<'_, Self> {
        if self.groups.is_empty() {
            return Cow::Borrowed(self);
        }
        Cow::Owned(self.for_groups(&self.groups_of(&targets())))
    }

    /// The listed groups that contain a machine, in their order.
    pub(super) fn groups_of(&self, targets: &PatternTargets) -> Vec<&GroupSettings> {
        self.groups.iter().filter(|settings| settings.members.matches(targets)).collect()
    }

    /// The policy for a machine that is in exactly these `groups`.
    pub(super) fn for_groups(&self, groups: &[&GroupSettings]) -> Self {
        let mut policy = Self {
            os_protectors: self.os_protectors.clone(),
            device_reasons: self.device_reasons.clone(),
            organisation: self.organisation.clone(),
            groups: Vec::new(),
            ..*self
        };
        if let Some(first) = groups.first() {
            first.write_into(&mut policy);
        }
        // An earlier entry must not drop the PIN of the one that lets an agent encrypt.
        let deciding = deciding_group(groups).filter(|own| own.may_change == Some(MayChange::Everything));
        if let Some(own) = deciding.and_then(|own| own.os_protectors.as_ref())
            && asks_for_pin(own)
            && !asks_for_pin(&policy.os_protectors)
        {
            policy.os_protectors.clone_from(own);
        }
        policy
    }
}

/// The first of a machine's groups that sets `may_change`. An entry that is about something else releases no agent.
pub(super) fn deciding_group<'a>(groups: &[&'a GroupSettings]) -> Option<&'a GroupSettings> {
    groups.iter().copied().find(|settings| settings.may_change.is_some())
}

impl GroupSettings {
    /// Overrides what agents may change.
    pub fn may_change(&self) -> Option<MayChange> {
        self.may_change
    }

    /// Whether a pattern of the group is an organisational unit.
    pub(super) fn depends_on_units(&self) -> bool {
        self.members.names_units()
    }

    fn write_into(&self, policy: &mut CompliancePolicy) {
        policy.enforce = self.enforce.unwrap_or(policy.enforce);
        self.required.iter().for_each(|(kind, required)| policy.required.set(*kind, *required));
        self.minimum_cipher.iter().for_each(|(kind, cipher)| policy.minimum_cipher.set(*kind, *cipher));
        if let Some(protectors) = &self.os_protectors {
            policy.os_protectors.clone_from(protectors);
        }
        policy.grace_days = self.grace_days.unwrap_or(policy.grace_days);
    }
}

/// Checks the bounds and the values of the setting `groups`.
pub(super) fn check(groups: &[GroupSettings]) -> Result<(), Invalid> {
    if groups.len() > GROUPS_MAX {
        return Err(Invalid::new(
            "policy.groups",
            format!("The list is too long. Shorten it to at most {GROUPS_MAX} groups."),
        ));
    }
    check_set("groups", &groups.iter().map(|settings| &settings.group).collect::<Vec<_>>())?;
    for (index, settings) in groups.iter().enumerate() {
        let field = |name: &str| format!("groups[{index}].{name}");
        check_group_name(&format!("policy.{}", field("group")), &settings.group)?;
        for (kind, cipher) in &settings.minimum_cipher {
            check_cipher(&field(&format!("minimum_cipher.{kind}")), *cipher)?;
        }
        check_set(&field("os_protectors"), settings.os_protectors.as_deref().unwrap_or_default())?;
        check_days(&field("grace_days"), settings.grace_days.unwrap_or_default(), 0)?;
    }
    Ok(())
}
