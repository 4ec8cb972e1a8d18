//! TODO

use serde::{Deserialize, Serialize};

use crate::state::growth::AddedRow;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, StateError};
use crate::values::ids::{Identity, Timestamp};

/// The switch. It is no part of the policy, which a script of an older release would replace whole.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Control {
    /// Whether guarded commands need a second person.
    pub is_on: bool,
    /// When it was last switched.
    pub since: Timestamp,
    /// Who did that.
    pub by: Identity,
}

impl AddedRow for Control {
    const TABLE: u8 = 160;
}

/// Whether two-person control is on.
///
/// # Errors
/// [`StateError`] if the storage fails; the same holds for all functions of this module and those below it.
pub fn is_on<R: Rows>(rows: &R) -> Result<bool, StateError> {
    Ok(Control::read(rows, ONLY_ROW)?.is_some_and(|control| control.is_on))
}
