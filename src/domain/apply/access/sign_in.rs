//! Audits sign-ins to the portal, and limits how many audit records one person can cause by signing in.

use strongroom_values::ids::Role;
use strongroom_values::tally::HOUR_MS;

use super::denials::is_power_of_ten;
use crate::apply::{ApplyContext, ApplyError, check_count, requests};
use crate::audit::AuditEvent;
use crate::command::{NoteSignIn, Reply};
use crate::policy::Operation;
use crate::reports::lookup;
use crate::state::StateExt as _;

/// Most sign-ins per person and hour that are each audited. Beyond the limit, only the first, the tenth, the hundredth
/// and so on are audited.
pub const SIGN_INS_PER_HOUR_MAX: u64 = 30;

pub(crate) fn apply(context: &mut ApplyContext<'_>, note: &NoteSignIn) -> Result<Reply, ApplyError> {
    // Every role for people may look up keys, and no role for programs may, so this check admits exactly the people.
    context.check_role(Operation::Find, "sign in")?;
    check_count("roles", note.roles.len(), Role::ALL.len())?;
    if let Some(reply) = requests::answered(context)? {
        return Ok(reply);
    }
    // Sign-ins have a separate counter, so that they never block the person's requests. Its key cannot collide with a
    // person's name, which never contains a space.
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
