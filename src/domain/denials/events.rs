//! The audit events about the limit on denials.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Timestamp;
use strum::VariantNames;

use crate::audit::{Event, EventKind, Facts};

/// An audit event about the limit on denials.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, VariantNames)]
#[serde(rename = "$named")]
pub enum DenialEvent {
    /// Further requests of a person who was denied too often were not looked at. They have no records of
    /// their own. This one is written at the first of them, the tenth, the hundredth and so on.
    DenialsUnrecorded {
        /// How many there were since the last denial on record.
        count: u64,
        /// The time from which requests are looked at again.
        until: Timestamp,
    },
    /// A person who was denied too often may ask again.
    BlockLifted {
        /// That person.
        name: String,
    },
}

impl Event for DenialEvent {
    fn facts(&self) -> Facts<'_> {
        match self {
            Self::DenialsUnrecorded { .. } => Facts::of(EventKind::KeysDenied).denied_if(true),
            Self::BlockLifted { .. } => Facts::of(EventKind::Access),
        }
    }
}
