//! The audit events about revocation lists.

use serde::{Deserialize, Serialize};
use strum::VariantNames;

use crate::audit::{Event, EventKind, Facts};

/// An audit event about revocation lists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, VariantNames)]
#[serde(rename = "$named")]
pub enum RevocationEvent {
    /// A node got a newer revocation list, and the cluster has stored it for all.
    RevocationListStored {
        /// Its issuer, number and time.
        list: String,
        /// How many certificates it names.
        entries: u64,
    },
}

impl Event for RevocationEvent {
    fn facts(&self) -> Facts<'_> {
        Facts::of(EventKind::Cluster).ending_if(true)
    }
}
