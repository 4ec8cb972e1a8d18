//! Records sign-ins at the portal, and limits how many records one person can cause that way.

use super::denials::is_power_of_ten;
use crate::apply::{ApplyContext, ApplyError, check_count, requests};
use crate::audit::AuditEvent;
use crate::command::{NoteSignIn, Reply};
use crate::policy::Operation;
use crate::reports::lookup;
use crate::state::State;
use crate::values::ids::Role;
use crate::values::tally::HOUR_MS;

/// Most sign-ins of one person in an hour that each get a record. Of further ones, the first, the tenth, the hundredth
/// and so on get one.
pub const SIGN_INS_PER_HOUR_MAX: u64 = 30;

pub(crate) fn apply<S: State>(
    context: &mut ApplyContext<'_, S>,
    note: &NoteSignIn,
) -> Result<Reply, ApplyError> {
    // Every role of a person may look keys up, and no role of a machine may. So this admits exactly the people.
    context.check_role(Operation::Find, "does not sign in")?;
    check_count("roles", note.roles.len(), Role::ALL.len())?;
    if let Some(reply) = requests::answered(context)? {
        return Ok(reply);
    }
    // A tally of its own, so that sign-ins block no request. The name of a person has no space.
    let mut tally = lookup::denials(context.state, &format!("{} signing in", context.by().person()))?;
    let is_within_limit = tally.slots.within(HOUR_MS, context.at) < SIGN_INS_PER_HOUR_MAX;
    tally.unrecorded += u64::from(!is_within_limit);
    if is_within_limit || is_power_of_ten(tally.unrecorded) {
        let NoteSignIn { way, roles, at } = note.clone();
        context.audit(AuditEvent::SignedIn { way, roles, signed_in_at: at, over_limit: tally.unrecorded });
    }
    if is_within_limit {
        tally.slots.count(context.at);
        tally.unrecorded = 0;
    }
    context.state.put(&tally);
    requests::remember(context, Reply::Noted)
}
