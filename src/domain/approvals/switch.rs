//! The stored switch for two-person control.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, Timestamp};

use super::{RequestedAction, consent, endings};
use crate::approvals::ApprovalEvent;
use crate::callers::Operation;
use crate::context::{ApplyError, Context};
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

/// Switches two-person control on or off. Switching it off requires approval.
pub(crate) fn switch(context: &mut Context<'_>, is_on: bool) -> Result<(), ApplyError> {
    context.check_role_or_member(Operation::SetPolicy, "switch two-person control")?;
    if !is_on {
        consent::require_approval(context, RequestedAction::EndControl, None)?;
    }
    set(context, is_on)?;
    Ok(())
}

pub(crate) fn set(context: &mut Context<'_>, on: bool) -> Result<(), StateError> {
    if is_on(context.state)? != on {
        // Requests and approvals from before the switch must not be used under the new rules.
        endings::end_requests(context, |_| true)?;
        Control { is_on: on, since: context.at, by: context.by().clone() }.put(context.state, ONLY_ROW);
        context.audit(ApprovalEvent::ControlSwitched { is_on: on });
    }
    Ok(())
}
