//! The audit events about notifications.

use serde::{Deserialize, Serialize};
use strum::VariantNames;

use crate::audit::{Event, EventKind, Facts};

/// An audit event about notifications.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, VariantNames)]
#[serde(rename = "$named")]
pub enum NotifyEvent {
    /// Somebody deleted the position of a receiver of notifications.
    ReceiverForgotten {
        /// Its name.
        receiver: String,
        /// The last record that it was done with.
        position: u64,
    },
}

impl Event for NotifyEvent {
    fn facts(&self) -> Facts<'_> {
        Facts::of(EventKind::Cluster)
    }
}
