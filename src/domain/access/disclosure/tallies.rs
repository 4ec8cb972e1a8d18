//! Counts of recent reveals and denials, which the rate limits are checked against.

use serde::{Deserialize, Serialize};
use strongroom_values::tally::Slots;

use crate::state::rows::row;

/// Recent reveals to one person, or to everybody.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevealTally {
    /// The person; `None` for everybody.
    pub person: Option<String>,
    /// How many there were, by time.
    pub slots: Slots,
}

impl RevealTally {
    /// A tally without reveals.
    pub fn none(person: Option<String>) -> Self {
        Self { person, slots: Slots::default() }
    }

    /// The row key for `person`, or for everybody.
    pub fn row_key(person: Option<&str>) -> Vec<u8> {
        person.unwrap_or_default().as_bytes().to_vec()
    }
}

/// Recent denials of one person: see [`DENIALS_PER_HOUR_MAX`](super::DENIALS_PER_HOUR_MAX).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DenialTally {
    /// The person.
    pub person: String,
    /// How many were audited, by time.
    pub slots: Slots,
    /// How many further denials exceeded the limit and were not audited.
    pub unrecorded: u64,
}

impl DenialTally {
    /// The row key for `person`.
    pub fn row_key(person: &str) -> Vec<u8> {
        person.as_bytes().to_vec()
    }
}

row!(DenialTally, DenialTally, |tally| Self::row_key(&tally.person));

row!(RevealTally, RevealTally, |tally| Self::row_key(tally.person.as_deref()));
