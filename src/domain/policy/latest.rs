//! The policy of reveals, with the settings of releases after 0.2.0.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Invalid;

use super::{document, lookup};
use crate::state::growth::{AddedSettings, Document, WithSettings};
use crate::state::{Rows, StateError};

/// The policy of reveals.
pub type Policy = WithSettings<document::Policy, RevealSettings>;

/// Added to the policy of reveals.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RevealSettings {
    /// A limited desk reaches a machine of a group only if these patterns match it too. `salvage` sets them where a lost
    /// policy has narrowed a group whose members must stay for the compliance policy.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub desk_groups: BTreeMap<String, Vec<String>>,
}

impl AddedSettings for RevealSettings {
    const SETTINGS: &[&str] = &["desk_groups"];

    fn check(&self) -> Result<(), Invalid> {
        self.desk_groups.iter().try_for_each(|(name, patterns)| {
            document::Policy::check_group_name("policy.desk_groups", name)?;
            document::check_patterns(&format!("policy.desk_groups.{name}"), patterns)
        })
    }
}

impl Policy {
    /// The policy in force.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn in_force(rows: &dyn Rows) -> Result<Self, StateError> {
        lookup::policy_record(rows)?
            .map_or_else(|| Ok(Self::default()), |record| Self::stored(&record.policy))
    }

    /// Forgets the limits of groups that are gone, so that no later group of that name inherits one.
    pub(crate) fn drop_unused_desk_groups(&mut self) {
        self.added.desk_groups.retain(|name, _| self.released.groups.contains_key(name));
    }
}

impl Document for document::Policy {
    const MAX_BYTES: usize = document::POLICY_MAX_BYTES;

    fn check(&self) -> Result<(), Invalid> {
        self.check()
    }
}
