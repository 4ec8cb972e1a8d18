//! Limits the audit records that one person's denied requests can leave.
//!
//! Up to an hourly limit of denials, each request is evaluated and its denial is audited. Beyond the limit, the person
//! is blocked: requests are refused without being evaluated, all with the same answer, and none is remembered for
//! retries. Only their count is audited, at the first one, the tenth, the hundredth and so on. So the audit trail shows
//! roughly how many there were, even if the person then stops.

mod events;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Timestamp, person_of};
use strongroom_values::refusal::Refusal;
use strongroom_values::tally::{HOUR_MS, Slots};

pub use self::events::DenialEvent;
use crate::audit::Event;
use crate::callers::Operation;
use crate::callers::denial::{DENIALS_PER_HOUR_MAX, Denial};
use crate::context::{ApplyError, Context};
use crate::state::rows::row;
use crate::state::{Row as _, Rows, RowsExt as _, StateError, StateExt as _};

/// Recent denials of one person: see [`DENIALS_PER_HOUR_MAX`].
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

/// Refuses the request if its caller was denied too often within the last hour.
pub(crate) fn check_not_blocked(context: &mut Context<'_>) -> Result<(), ApplyError> {
    let tally = tally(context.state, &context.by().person())?;
    let Err(denial) = limit_denials(&tally.slots, context.at) else { return Ok(()) };
    count_unrecorded(context, tally);
    Err(denial.into())
}

/// Unblocks the person called `name` by clearing their count of denials. Nobody can unblock themselves.
pub(crate) fn lift(context: &mut Context<'_>, name: &str) -> Result<(), ApplyError> {
    context.check_role_or_member(Operation::ManageAccess, "lift blocks")?;
    let name = person_of(&name.trim().replace('\\', "/"));
    context.check_second(&name, "you cannot unblock your own account. Ask another officer")?;
    let tally = tally(context.state, &name)?;
    if limit_denials(&tally.slots, context.at).is_ok() {
        return Err(Refusal::NotFound(
            "no account with that name is blocked. Check the name; the block may also have expired"
                .to_owned(),
        )
        .into());
    }
    context.state.delete::<DenialTally>(&tally.key());
    context.audit(DenialEvent::BlockLifted { name });
    Ok(())
}

/// Audits `event` and counts it as a denial, unless the caller was denied too often within the last hour. Returns
/// whether it was audited.
pub(crate) fn record(context: &mut Context<'_>, event: impl Event) -> Result<bool, StateError> {
    let tally = tally(context.state, &context.by().person())?;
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
pub(crate) fn count_unavoidable(context: &mut Context<'_>) -> Result<bool, StateError> {
    // This key cannot collide with a person's name, which never contains a space.
    let person = format!("{} without fault", context.by().person());
    let mut tally = tally(context.state, &person)?;
    let is_within_limit = limit_denials(&tally.slots, context.at).is_ok();
    if is_within_limit {
        tally.slots.count(context.at);
        context.state.put(&tally);
    }
    Ok(is_within_limit)
}

/// Counts a denial that was audited.
pub(crate) fn count(context: &mut Context<'_>) -> Result<(), StateError> {
    let mut tally = tally(context.state, &context.by().person())?;
    tally.slots.count(context.at);
    tally.unrecorded = 0;
    context.state.put(&tally);
    Ok(())
}

fn count_unrecorded(context: &mut Context<'_>, tally: DenialTally) {
    let count = tally.unrecorded + 1;
    if is_power_of_ten(count) {
        let until = tally.slots.free_at(HOUR_MS, context.at, DENIALS_PER_HOUR_MAX);
        context.audit(DenialEvent::DenialsUnrecorded { count, until });
    }
    context.state.put(&DenialTally { unrecorded: count, ..tally });
}

/// Whether `count` is 1, 10, 100 and so on. Events that a caller can repeat indefinitely are audited only at these
/// counts.
pub(crate) fn is_power_of_ten(count: u64) -> bool {
    count.checked_ilog10().is_some_and(|digits| 10_u64.pow(digits) == count)
}

/// Recent denials of `person`.
pub fn tally(rows: &dyn Rows, person: &str) -> Result<DenialTally, StateError> {
    let row = rows.row(&DenialTally::row_key(person))?;
    let none = || DenialTally { person: person.to_owned(), slots: Slots::default(), unrecorded: 0 };
    Ok(row.unwrap_or_else(none))
}

/// Checks that a person was not denied too often within the last hour. Beyond that limit, right and wrong requests get
/// the same answer.
pub(crate) fn limit_denials(denied: &Slots, at: Timestamp) -> Result<(), Denial> {
    if denied.within(HOUR_MS, at) < u64::from(DENIALS_PER_HOUR_MAX) {
        return Ok(());
    }
    let again = denied.free_at(HOUR_MS, at, DENIALS_PER_HOUR_MAX);
    Err(Denial::TooManyDenials { again })
}

row!(DenialTally, DenialTally, |tally| Self::row_key(&tally.person));
