//! The audit events about the trail itself.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Timestamp;
use strum::VariantNames;

use crate::audit::{Event, EventKind, Facts};

/// An audit event about the trail itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, VariantNames)]
#[serde(rename = "$named")]
pub enum TrailEvent {
    /// The oldest records expired by the policy. The trail now begins after the one that is named here.
    AuditExpired {
        /// The number of the last expired record.
        last_seq: u64,
        /// Its hash, hexadecimal.
        last_hash: String,
        /// Its time.
        last_at: Timestamp,
        /// The period of the policy.
        audit_days: u32,
    },
}

impl Event for TrailEvent {
    fn facts(&self) -> Facts<'_> {
        Facts::of(EventKind::Cluster)
    }
}
