//! The audit events about the policy for keys.

use serde::{Deserialize, Serialize};
use strum::VariantNames;

use crate::audit::{Event, EventKind, Facts};

/// An audit event about the policy for keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, VariantNames)]
#[serde(rename = "$named")]
pub enum PolicyEvent {
    /// The policy of reveals was replaced.
    PolicySet {
        /// The new version.
        version: u64,
        /// The whole policy, as JSON.
        policy: String,
    },
}

impl Event for PolicyEvent {
    fn facts(&self) -> Facts<'_> {
        Facts::of(EventKind::Policy).ending_if(true)
    }
}
