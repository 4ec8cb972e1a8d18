//! Limits the audit records that one person's denied requests can leave.
//!
//! Up to an hourly limit of denials, each request is evaluated and its denial is audited. Beyond the limit, the person
//! is blocked: requests are refused without being evaluated, all with the same answer, and none is remembered for
//! retries. Only their count is audited, at the first one, the tenth, the hundredth and so on. So the audit trail shows
//! roughly how many there were, even if the person then stops.

use strongroom_values::ids::person_of;
use strongroom_values::refusal::Refusal;
use strongroom_values::tally::HOUR_MS;

use crate::access::approvals::second;
use crate::access::disclosure::tallies::DenialTally;
use crate::access::disclosure::{DENIALS_PER_HOUR_MAX, limit_denials};
use crate::apply::{ApplyContext, ApplyError, requests};
use crate::audit::AuditEvent;
use crate::command::Reply;
use crate::policy::{Operation, is_second};
use crate::reports::lookup;
use crate::state::{Row as _, StateError, StateExt as _};

/// Refuses the request if its caller was denied too often within the last hour.
pub(crate) fn check_not_blocked(context: &mut ApplyContext<'_>) -> Result<(), ApplyError> {
    let tally = lookup::denials(context.state, &context.by().person())?;
    let Err(denial) = limit_denials(&tally.slots, context.at) else { return Ok(()) };
    count_unrecorded(context, tally);
    Err(denial.into())
}

/// Unblocks the person called `name` by clearing their count of denials. Nobody can unblock themselves.
pub(crate) fn lift(context: &mut ApplyContext<'_>, name: &str) -> Result<Reply, ApplyError> {
    context.check_role_or_member(Operation::ManageAccess, "lift blocks")?;
    if let Some(reply) = requests::answered(context)? {
        return Ok(reply);
    }
    let name = person_of(&name.trim().replace('\\', "/"));
    if !is_second(context.by(), &name) {
        return Err(
            Refusal::Denied("you cannot unblock your own account. Ask another officer".to_owned()).into()
        );
    }
    second::check_credential(context.state, &context.command.source)??;
    let tally = lookup::denials(context.state, &name)?;
    if limit_denials(&tally.slots, context.at).is_ok() {
        return Err(Refusal::NotFound(
            "no account with that name is blocked. Check the name; the block may also have expired"
                .to_owned(),
        )
        .into());
    }
    context.state.delete::<DenialTally>(&tally.key());
    context.audit(AuditEvent::BlockLifted { name });
    requests::remember(context, Reply::Noted)
}

/// Audits `event` and counts it as a denial, unless the caller was denied too often within the last hour. Returns
/// whether it was audited.
pub(crate) fn record(context: &mut ApplyContext<'_>, event: AuditEvent) -> Result<bool, StateError> {
    let tally = lookup::denials(context.state, &context.by().person())?;
    if limit_denials(&tally.slots, context.at).is_err() {
        count_unrecorded(context, tally);
        return Ok(false);
    }
    context.audit(event);
    count(context)?;
    Ok(true)
}

/// Counts a denial that the caller could not avoid. Such denials have a separate counter, so that they block no other
/// request. Returns whether the denial is within the limit and should be audited.
pub(crate) fn count_unavoidable(context: &mut ApplyContext<'_>) -> Result<bool, StateError> {
    // This key cannot collide with a person's name, which never contains a space.
    let person = format!("{} without fault", context.by().person());
    let mut tally = lookup::denials(context.state, &person)?;
    let is_within_limit = limit_denials(&tally.slots, context.at).is_ok();
    if is_within_limit {
        tally.slots.count(context.at);
        context.state.put(&tally);
    }
    Ok(is_within_limit)
}

/// Counts a denial that was audited.
pub(crate) fn count(context: &mut ApplyContext<'_>) -> Result<(), StateError> {
    let mut tally = lookup::denials(context.state, &context.by().person())?;
    tally.slots.count(context.at);
    tally.unrecorded = 0;
    context.state.put(&tally);
    Ok(())
}

fn count_unrecorded(context: &mut ApplyContext<'_>, tally: DenialTally) {
    let count = tally.unrecorded + 1;
    if is_power_of_ten(count) {
        let until = tally.slots.free_at(HOUR_MS, context.at, DENIALS_PER_HOUR_MAX);
        context.audit(AuditEvent::DenialsUnrecorded { count, until });
    }
    context.state.put(&DenialTally { unrecorded: count, ..tally });
}

/// Whether `count` is 1, 10, 100 and so on. Events that a caller can repeat indefinitely are audited only at these
/// counts.
pub(crate) fn is_power_of_ten(count: u64) -> bool {
    count.checked_ilog10().is_some_and(|digits| 10_u64.pow(digits) == count)
}
