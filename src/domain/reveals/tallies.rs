//! Counts of recent reveals and denials, which the rate limits are checked against.

use serde::{Deserialize, Serialize};
use strongroom_rows::StateError;
use strongroom_values::tally::Slots;

use crate::state::rows::row;
use crate::state::{Rows, RowsExt as _};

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

row!(RevealTally, RevealTally, |tally| Self::row_key(tally.person.as_deref()));

/// Recent reveals to `person`, or to everybody if that is `None`.
pub fn reveal_tally(rows: &dyn Rows, person: Option<String>) -> Result<RevealTally, StateError> {
    let row = rows.row(&RevealTally::row_key(person.as_deref()))?;
    Ok(row.unwrap_or_else(|| RevealTally::none(person)))
}
