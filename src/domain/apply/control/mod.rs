//! Applies [two-person control](crate::access::approvals).
//!
//! | module | contents |
//! |---|---|
//! | `consent` | requesting an approval, granting or rejecting it, and using it |
//! | `endings` | the events that invalidate a request or an approval |
//! | `import_limit` | the daily limit on changes by one person's imports |
//! | `many` | requests for many keys, and their pages |
//! | `names` | imported names, OUs and name links that count against that limit |
//! | `need` | how a key keeps its need for approval |
//! | `users` | imported changes to the users of a computer |

pub(super) mod consent;
pub(super) mod endings;
pub(super) mod import_limit;
pub(super) mod many;
pub(super) mod names;
pub(super) mod need;
pub(super) mod users;

use super::{ApplyContext, ApplyError, requests};
use crate::access::approvals;
use crate::access::approvals::request::RequestedAction;
use crate::access::records::control::Control;
use crate::audit::AuditEvent;
use crate::command::Reply;
use crate::policy::Operation;
use crate::state::StateError;
use crate::state::keyed::KeyedRow as _;
use crate::state::rows::ONLY_ROW;

/// Switches two-person control on or off. Switching it off requires approval.
pub(super) fn switch(context: &mut ApplyContext<'_>, is_on: bool) -> Result<Reply, ApplyError> {
    context.check_role_or_member(Operation::SetPolicy, "switch two-person control")?;
    if let Some(reply) = requests::answered(context)? {
        return Ok(reply);
    }
    if !is_on {
        consent::require_approval(context, RequestedAction::EndControl, None)?;
    }
    set(context, is_on)?;
    requests::remember(context, Reply::Noted)
}

pub(in crate::apply) fn set(context: &mut ApplyContext<'_>, is_on: bool) -> Result<(), StateError> {
    if approvals::is_on(context.state)? != is_on {
        // Requests and approvals from before the switch must not be used under the new rules.
        endings::end_requests(context, |_| true)?;
        Control { is_on, since: context.at, by: context.by().clone() }.put(context.state, ONLY_ROW);
        context.audit(AuditEvent::ControlSwitched { is_on });
    }
    Ok(())
}
