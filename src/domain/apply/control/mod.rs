//! Applies [two-person control](crate::access::control).
//!
//! | module | contents |
//! |---|---|
//! | `consent` | asking for a second person, their decision, and the use of their consent |
//! | `endings` | what ends a consent |
//! | `leave` | how much one person's imports may change in a day |
//! | `many` | requests for many keys, and their pages |
//! | `names` | the names, units and links in imports |
//! | `need` | how a key keeps its need for approval |
//! | `upgrade` | the requests of level 12 |
//! | `users` | the users in imports |

pub(super) mod consent;
pub(super) mod endings;
pub(super) mod leave;
pub(super) mod many;
pub(super) mod names;
pub(super) mod need;
pub(super) mod upgrade;
pub(super) mod users;

use super::{ApplyContext, ApplyError, requests};
use crate::access::control::{self, Control, Deed};
use crate::command::Reply;
use crate::latest::AddedEvent;
use crate::policy::Operation;
use crate::state::growth::{AddedRow as _, Grown};
use crate::state::rows::ONLY_ROW;
use crate::state::{State, StateError};

/// Switches the control on or off.
pub(super) fn switch<S: State>(context: &mut ApplyContext<'_, S>, is_on: bool) -> Result<Reply, ApplyError> {
    context.check_role_or_member(Operation::SetPolicy, "does not switch two-person control")?;
    if let Some(reply) = requests::answered(context)? {
        return Ok(reply);
    }
    if !is_on {
        consent::guard(context, Deed::EndControl, None)?;
    }
    set(context, is_on)?;
    requests::remember(context, Reply::Noted)
}

pub(in crate::apply) fn set<S: State>(
    context: &mut ApplyContext<'_, S>,
    is_on: bool,
) -> Result<(), StateError> {
    if control::is_on(context.state)? != is_on {
        // What was agreed under one set of rules is not carried out under the other.
        endings::end_requests(context, |_| true)?;
        Control { is_on, since: context.at, by: context.by().clone() }.put(context.state, ONLY_ROW);
        context.audit(Grown::Added(AddedEvent::ControlSwitched { is_on }));
    }
    Ok(())
}
