//! Everything that a report depends on apart from the computers: the compliance policy and the groups, as they are and as
//! they were, and the revoked enrolment keys.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Timestamp;

use super::lookup::compliance_policy_record;
use super::{CompliancePolicy, CompliancePolicyRecord};
use crate::enrolment::RevokedKeys;
use crate::policy;
use crate::policy::document::Policy;
use crate::policy::patterns::{MachinePatterns, PatternTargets, is_of_people};
use crate::state::rows::{number_key, row};
use crate::state::{Row as _, Rows, RowsExt as _, State, StateError, StateExt as _};

/// Most former policies that are kept: more than two for each day of a computer's history.
pub const FORMER_POLICIES_MAX: usize = 1_024;

/// The policy and the groups from the previous row until a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerPolicy {
    /// When one of them was replaced.
    pub until: Timestamp,
    /// `None` if they are not known.
    pub stored: Option<StoredPolicy>,
}

/// A version of the compliance policy, with the groups of computers that it was applied to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredPolicy {
    /// The version; 0 if none was set.
    pub version: u64,
    /// The policy as JSON.
    pub policy: String,
    /// The patterns for computers in each group of the access policy.
    pub groups: BTreeMap<String, Vec<String>>,
}

/// A [`StoredPolicy`], ready to judge computers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PolicyInForce {
    /// The version; 0 if none was set.
    pub version: u64,
    /// The policy, with the members of its groups.
    pub policy: CompliancePolicy,
    groups: Vec<(String, MachinePatterns)>,
}

/// The rules of reports. The default is the default policy at all times.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReportRules {
    /// The present policy.
    pub present: PolicyInForce,
    /// Each former one with its end, the oldest first.
    former: Vec<(Timestamp, Option<PolicyInForce>)>,
    pub(crate) revoked_keys: RevokedKeys,
    /// When a policy was replaced by one that may judge differently.
    pub(crate) changes: Vec<Timestamp>,
    /// The periods of all those policies, and of their groups.
    pub(crate) periods: BTreeSet<Periods>,
}

/// The settings of a policy that make a verdict depend on the time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Periods {
    pub grace_days: u32,
    pub stale_days: u32,
    pub rotation_days: u32,
}

impl ReportRules {
    /// Reads the rules for all times.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails or a policy does not decode; the same holds below.
    pub fn read(rows: &dyn Rows) -> Result<Self, StateError> {
        Self::new(&StoredPolicy::read(rows)?, &FormerPolicy::all(rows)?, RevokedKeys::read(rows)?)
    }

    /// Reads the rules for a report of the time `past`, or only those for the present.
    pub fn read_for(rows: &dyn Rows, past: Option<Timestamp>) -> Result<Self, StateError> {
        let former: Vec<FormerPolicy> = match past {
            Some(past) => rows.rows(&[], Some(&number_key(past.0)), 1)?,
            None => Vec::new(),
        };
        Self::new(&StoredPolicy::read(rows)?, &former, RevokedKeys::read(rows)?)
    }

    /// The rules with these rows. The `former` policies are in order.
    pub fn new(
        present: &StoredPolicy,
        former: &[FormerPolicy],
        revoked_keys: RevokedKeys,
    ) -> Result<Self, StateError> {
        let mut rules = Self { present: present.prepare()?, revoked_keys, ..Self::default() };
        for FormerPolicy { until, stored } in former {
            rules.former.push((*until, stored.as_ref().map(StoredPolicy::prepare).transpose()?));
        }
        let policy_at = |at| rules.at(Some(at)).map(|then| &then.policy);
        let differs =
            |until: &Timestamp| policy_at(Timestamp(until.0.saturating_sub(1))) != policy_at(*until);
        let changes = former.iter().map(|row| row.until).filter(differs).collect();
        let periods = rules.all().flat_map(|own| Periods::of(&own.policy)).collect();
        Ok(Self { changes, periods, ..rules })
    }

    /// The policy at the time `past`, or else the present one. `None` if it is not known.
    pub fn at(&self, past: Option<Timestamp>) -> Option<&PolicyInForce> {
        let former =
            past.and_then(|past| self.former.get(self.former.partition_point(|(until, _)| *until <= past)));
        former.map_or(Some(&self.present), |(_, then)| then.as_ref())
    }

    /// When the groups were last changed.
    pub(crate) fn regrouped_at(&self) -> Option<Timestamp> {
        let differs = |then: &Option<PolicyInForce>| {
            then.as_ref().map_or(&[][..], |then| &then.groups) != self.present.groups
        };
        self.former.iter().rfind(|(_, then)| differs(then)).map(|(until, _)| *until)
    }

    fn all(&self) -> impl Iterator<Item = &PolicyInForce> {
        self.former.iter().filter_map(|(_, then)| then.as_ref()).chain([&self.present])
    }
}

impl PolicyInForce {
    /// The group of computers that had this name, in any case.
    pub fn group_called(&self, name: &str) -> Option<&str> {
        self.groups.iter().map(|(own, _)| own.as_str()).find(|own| own.eq_ignore_ascii_case(name))
    }

    pub(crate) fn has_groups(&self) -> bool {
        !self.groups.is_empty()
    }

    /// The groups that have the computer with these `targets`.
    pub(crate) fn groups_of(&self, targets: &PatternTargets) -> Vec<String> {
        self.groups
            .iter()
            .filter(|(_, patterns)| patterns.matches(targets))
            .map(|(name, _)| name.clone())
            .collect()
    }
}

impl StoredPolicy {
    /// The policy in `record`, with the groups of the `access` policy.
    pub fn of(record: Option<&CompliancePolicyRecord>, access: &Policy) -> Self {
        let policy = record.map_or_else(|| "{}".to_owned(), |record| record.policy.clone());
        Self { version: record.map_or(0, |record| record.version), policy, groups: Self::groups_in(access) }
    }

    /// The patterns for computers in the groups of `access`. Those for people are left out, so that no name stays here after
    /// its person is erased.
    pub fn groups_in(access: &Policy) -> BTreeMap<String, Vec<String>> {
        let of_machines =
            |patterns: &[String]| patterns.iter().filter(|own| !is_of_people(own)).cloned().collect();
        access.machine_groups().map(|(name, patterns)| (name.clone(), of_machines(patterns))).collect()
    }

    /// Leaves out the groups that depend on an OU, for a time whose OUs are not known. `None` if the policy has settings for one.
    pub fn without_units(mut self) -> Result<Option<Self>, StateError> {
        let needs_units = self.prepare()?.policy.groups.iter().any(|settings| settings.depends_on_units());
        self.groups.retain(|_, patterns| !MachinePatterns::new(patterns.iter()).names_units());
        Ok((!needs_units).then_some(self))
    }

    /// Reads the present one.
    pub fn read(rows: &dyn Rows) -> Result<Self, StateError> {
        Ok(Self::of(compliance_policy_record(rows)?.as_ref(), &*policy::in_force(rows)?))
    }

    fn prepare(&self) -> Result<PolicyInForce, StateError> {
        let access = Policy { groups: self.groups.clone(), ..Policy::default() };
        let prepared =
            |(name, patterns): (&String, &Vec<String>)| (name.clone(), MachinePatterns::new(patterns.iter()));
        Ok(PolicyInForce {
            version: self.version,
            policy: CompliancePolicy::stored(&self.policy)?.with_members(&access),
            groups: self.groups.iter().map(prepared).collect(),
        })
    }
}

impl FormerPolicy {
    /// Keeps the groups of the `replaced` policy for keys, if the one in force has others.
    pub(crate) fn keep_groups(
        state: &mut dyn State,
        replaced: &Policy,
        now: Timestamp,
    ) -> Result<(), StateError> {
        if StoredPolicy::groups_in(replaced) == StoredPolicy::groups_in(&*policy::in_force(state)?) {
            return Ok(());
        }
        let stored = StoredPolicy::of(compliance_policy_record(state)?.as_ref(), replaced);
        Self { until: now, stored: Some(stored) }.append(state)
    }

    /// Keeps the present policy and groups, of which one is about to be replaced at the time `now`.
    pub(crate) fn keep_present(state: &mut dyn State, now: Timestamp) -> Result<(), StateError> {
        Self { until: now, stored: Some(StoredPolicy::read(state)?) }.append(state)
    }

    /// Stores the newest row. Beyond [`FORMER_POLICIES_MAX`], the oldest period becomes unknown.
    pub fn append(self, state: &mut dyn State) -> Result<(), StateError> {
        // The policy before the first of several changes at one time is the one that a report has seen.
        if state.shared::<Self>(&self.key())?.is_some() {
            return Ok(());
        }
        let all = Self::all(state)?;
        if all.len() >= FORMER_POLICIES_MAX {
            state.delete::<Self>(&all[0].key());
            state.put(&Self { until: all[1].until, stored: None });
        }
        state.put(&self);
        Ok(())
    }

    fn all(rows: &dyn Rows) -> Result<Vec<Self>, StateError> {
        rows.rows(&[], None, FORMER_POLICIES_MAX)
    }
}

impl Periods {
    fn of(policy: &CompliancePolicy) -> impl Iterator<Item = Self> {
        let CompliancePolicy { grace_days, stale_days, rotation_days, .. } = *policy;
        let of_groups = policy.groups.iter().filter_map(|settings| settings.grace_days);
        of_groups.chain([grace_days]).map(move |grace_days| Self { grace_days, stale_days, rotation_days })
    }
}

row!(FormerPolicy, FormerPolicy, |row| number_key(row.until.0));
