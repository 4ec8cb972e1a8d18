//! The two policies, with the settings of releases after 0.2.0.

use serde::{Deserialize, Serialize};

use crate::compliance;
use crate::features::FeatureLevel;
use crate::growth::{AddedSettings, Document, WithSettings};
use crate::ids::Invalid;
use crate::policy::document;

/// The policy of reveals.
pub type Policy = WithSettings<document::Policy, RevealSettings>;
/// The compliance policy.
pub type CompliancePolicy = WithSettings<compliance::CompliancePolicy, ComplianceSettings>;

/// Added to the policy of reveals.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RevealSettings {}

impl AddedSettings for RevealSettings {
    const SETTINGS: &[(&str, FeatureLevel)] = &[];
}

/// Added to the compliance policy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ComplianceSettings {
    #[cfg(test)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub example_days: Option<u32>,
}

impl AddedSettings for ComplianceSettings {
    const SETTINGS: &[(&str, FeatureLevel)] = &[
        #[cfg(test)]
        ("example_days", FeatureLevel::VERSION_0_3),
    ];
}

impl Document for document::Policy {
    const MAX_BYTES: usize = document::POLICY_MAX_BYTES;

    fn check(&self) -> Result<(), Invalid> {
        self.check()
    }
}

impl Document for compliance::CompliancePolicy {
    const MAX_BYTES: usize = compliance::policy::POLICY_MAX_BYTES;

    fn check(&self) -> Result<(), Invalid> {
        self.check()
    }
}
