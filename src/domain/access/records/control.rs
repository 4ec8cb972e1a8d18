//! The stored switch for two-person control. `access::approvals` explains what the switch does.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, Timestamp};

use crate::state::keyed::KeyedRow;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, StateError, Table};

/// The switch for two-person control. It is stored apart from the policy, because a script written for an older release
/// replaces the whole policy, and would drop the switch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Control {
    /// Whether the commands that two-person control covers require approval.
    pub is_on: bool,
    /// When it was last switched on or off.
    pub since: Timestamp,
    /// Who switched it.
    pub by: Identity,
}

impl KeyedRow for Control {
    const TABLE: Table = Table::Control;
}

/// Whether two-person control is on.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn is_on(rows: &dyn Rows) -> Result<bool, StateError> {
    Ok(Control::read(rows, ONLY_ROW)?.is_some_and(|control| control.is_on))
}
