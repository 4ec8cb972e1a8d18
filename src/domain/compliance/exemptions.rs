//! Requests, grants, rejects and revokes exemptions from the compliance policy. Each step leaves an audit record, so an
//! hourly limit on requests bounds how many records one person can cause.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Invalid, MachineId, RequestId, Role, Timestamp, is_plain, person_of};
use strongroom_values::refusal::Refusal;
use strongroom_values::tally::{HOUR_MS, Slots};

use crate::approvals::endings::Leavers;
use crate::callers::Operation;
use crate::compliance::ComplianceEvent;
use crate::computers::exemption::{
    Exemption, ExemptionGrant, ExemptionRejection, ExemptionRequest, ExemptionRuling,
};
use crate::computers::past::{self, Fact};
use crate::computers::{self};
use crate::context::{ApplyError, Context};
use crate::denials::DenialTally;
use crate::policy::reason::{self, REASON_MAX_BYTES};
use crate::state::rows::row;
use crate::state::{Row, Rows, RowsExt as _, StateError, StateExt as _};

/// The maximum number of exemptions that one person may request within an hour. It leaves room for a list of computers.
pub const EXEMPTION_REQUESTS_PER_HOUR_MAX: u32 = 2_000;
/// The number of exemptions that are read at once.
const PAGE_ROWS: usize = 1_024;

/// Recent requests of one person for exemptions: see
/// [`EXEMPTION_REQUESTS_PER_HOUR_MAX`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExemptionTally {
    /// The person.
    pub person: String,
    /// How many there were, by time.
    pub slots: Slots,
}

/// An exemption to ask for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestExemption {
    /// The machine.
    pub machine: MachineId,
    /// The reason; not blank.
    pub reason: String,
    /// Until when; `None` for good.
    pub until: Option<Timestamp>,
}

/// The decision of an officer about an exemption.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecideExemption {
    /// The machine.
    pub machine: MachineId,
    /// The request that the officer looked at, or the one that led to the grant that is to end. Nothing else
    /// is decided by this.
    pub exemption: RequestId,
    /// The decision.
    pub decision: ExemptionRuling,
}

/// Stores a request for an officer to decide. It replaces a pending request, but an existing grant stays in force.
pub(crate) fn apply(context: &mut Context<'_>, asked: &RequestExemption) -> Result<(), ApplyError> {
    context.check_role(Operation::RequestExemption, "request exemptions")?;
    let reason = check_reason(&asked.reason)?;
    check_until(context, asked.until)?;
    let members = context.source.members(context.state)?;
    if computers::machine(&members.over(context.state), &asked.machine)?.is_none() {
        return Err(Refusal::unknown_machine(&asked.machine).into());
    }
    count_request(context)?;
    let before = computers::exemption(context.state, &asked.machine)?;
    let before = before.unwrap_or_else(|| Exemption::none(asked.machine.clone()));
    let id = context.request;
    context.audit(ComplianceEvent::ExemptionRequested {
        exemption: id,
        machine: asked.machine.clone(),
        reason: reason.to_owned(),
        until: asked.until,
    });
    let request = ExemptionRequest {
        id,
        by: context.by().clone(),
        at: context.at,
        reason: reason.to_owned(),
        until: asked.until,
    };
    store(context, &Exemption { request: Some(request), rejection: None, ..before })?;
    Ok(())
}

/// Counts a request against the caller's hourly limit, and refuses it if the limit is reached.
fn count_request(context: &mut Context<'_>) -> Result<(), ApplyError> {
    let person = context.by().person();
    let mut tally = exemption_requests(context.state, &person)?;
    let limit = EXEMPTION_REQUESTS_PER_HOUR_MAX;
    if tally.slots.within(HOUR_MS, context.at) >= u64::from(limit) {
        let free_at = tally.slots.free_at(HOUR_MS, context.at, limit).minute();
        let why = format!(
            "you have requested {limit} exemptions within an hour, which is the limit. Try again after \
             {free_at}"
        );
        return Err(Refusal::Denied(why).into());
    }
    tally.slots.count(context.at);
    context.state.put(&tally);
    Ok(())
}

/// Grants or rejects a request, or revokes a grant.
pub(crate) fn apply_decision(context: &mut Context<'_>, decide: &DecideExemption) -> Result<(), ApplyError> {
    context.check_role_or_member(Operation::DecideExemption, "decide about exemptions")?;
    let before = computers::exemption(context.state, &decide.machine)?;
    let before = before.unwrap_or_else(|| Exemption::none(decide.machine.clone()));
    let (request, after) = match decide.decision {
        ExemptionRuling::Grant { until } => granted(context, decide, until, before)?,
        ExemptionRuling::Reject => rejected(context, decide, before)?,
        ExemptionRuling::Revoke => revoked(context, decide, before)?,
    };
    context.audit(ComplianceEvent::ExemptionDecided {
        exemption: request.id,
        machine: decide.machine.clone(),
        asked_by: request.by,
        decision: decide.decision,
    });
    store(context, &after)?;
    Ok(())
}

/// Writes a computer's exemption row, or deletes the row if it is empty.
pub(crate) fn store(context: &mut Context<'_>, exemption: &Exemption) -> Result<(), StateError> {
    let none = Exemption::none(exemption.machine.clone());
    let before = computers::exemption(context.state, &exemption.machine)?.unwrap_or_else(|| none.clone());
    past::note(context.state, &exemption.machine, Fact::Exemption(Box::new(before)), context.at)?;
    if *exemption == none {
        context.state.delete::<Exemption>(&exemption.key());
    } else {
        context.state.put(exemption);
    }
    Ok(())
}

/// The pending request that `decide` refers to. Refuses a caller who made that request.
fn pending_request(
    context: &Context<'_>,
    decide: &DecideExemption,
    before: &Exemption,
) -> Result<ExemptionRequest, ApplyError> {
    let Some(request) = before.request.clone().filter(|request| request.id == decide.exemption) else {
        return Err(not_found(decide).into());
    };
    context.check_second(
        &request.by.person(),
        "you cannot decide on an exemption that you requested. Ask another officer",
    )?;
    Ok(request)
}

fn granted(
    context: &Context<'_>,
    decide: &DecideExemption,
    until: Option<Timestamp>,
    before: Exemption,
) -> Result<(ExemptionRequest, Exemption), ApplyError> {
    let request = pending_request(context, decide, &before)?;
    check_until(context, until)?;
    let grant = ExemptionGrant { request: request.clone(), by: context.by().clone(), at: context.at, until };
    let after =
        Exemption { request: None, grant: Some(grant), rejection: None, ..before.without_grant(context.at) };
    Ok((request, after))
}

fn rejected(
    context: &Context<'_>,
    decide: &DecideExemption,
    before: Exemption,
) -> Result<(ExemptionRequest, Exemption), ApplyError> {
    let request = pending_request(context, decide, &before)?;
    let rejection = ExemptionRejection { request: request.clone(), by: context.by().clone(), at: context.at };
    Ok((request, Exemption { request: None, rejection: Some(rejection), ..before }))
}

fn revoked(
    context: &Context<'_>,
    decide: &DecideExemption,
    before: Exemption,
) -> Result<(ExemptionRequest, Exemption), ApplyError> {
    let in_force = before.in_force(context.at).filter(|grant| grant.request.id == decide.exemption);
    let Some(grant) = in_force.cloned() else { return Err(not_found(decide).into()) };
    Ok((grant.request, before.without_grant(context.at)))
}

fn check_reason(reason: &str) -> Result<&str, Invalid> {
    reason::check_reason(reason).ok().filter(|reason| is_plain(reason)).ok_or_else(|| {
        let problem = format!(
            "The reason is missing, too long or has a line break. Say why the computer needs an exemption, in one line \
             of at most {REASON_MAX_BYTES} bytes."
        );
        Invalid::new("reason", problem)
    })
}

fn check_until(context: &Context<'_>, until: Option<Timestamp>) -> Result<(), Invalid> {
    match until {
        Some(until) if until <= context.at => Err(Invalid::new(
            "until",
            format!(
                "The end of the exemption is in the past. Give a time after {}, or no time for a permanent \
                 exemption.",
                context.at.minute()
            ),
        )),
        _ => Ok(()),
    }
}

fn not_found(decide: &DecideExemption) -> Refusal {
    let DecideExemption { machine, exemption, decision } = decide;
    Refusal::NotFound(match decision {
        ExemptionRuling::Revoke => {
            format!(
                "exemption {exemption} of {machine} has expired, or was revoked or replaced. `strongroom \
                 compliance exempt list` shows the current ones"
            )
        }
        _ => format!(
            "exemption {exemption} of {machine} was already decided, or replaced by a newer request. \
             `strongroom compliance exempt list` shows the current ones"
        ),
    })
}

/// Ends the requests of those who have lost their access during this command.
pub(crate) fn end_requests_of_leavers(context: &mut Context<'_>) -> Result<(), StateError> {
    let Leavers(people) = context.take_notes();
    for exemption in requested_by(context.state, &people)? {
        store(context, &Exemption { request: None, ..exemption })?;
    }
    Ok(())
}

/// Whether the person with the account `name` waits for an exemption.
pub(crate) fn has_requests(rows: &dyn Rows, name: &str) -> Result<bool, StateError> {
    Ok(!requested_by(rows, &[person_of(name)].into())?.is_empty())
}

fn requested_by(rows: &dyn Rows, people: &BTreeSet<String>) -> Result<Vec<Exemption>, StateError> {
    let is_theirs =
        |request: &ExemptionRequest| request.by.role != Role::Node && people.contains(&request.by.person());
    let (mut after, mut found) = (None, Vec::new());
    while !people.is_empty()
        && let page = rows.rows::<Exemption>(&[], after.as_deref(), PAGE_ROWS)?
        && let Some(last) = page.last()
    {
        after = Some(last.key());
        found.extend(page.into_iter().filter(|exemption| exemption.request.as_ref().is_some_and(is_theirs)));
    }
    Ok(found)
}

/// Recent requests of `person` for exemptions.
pub fn exemption_requests(rows: &dyn Rows, person: &str) -> Result<ExemptionTally, StateError> {
    let row = rows.row(&DenialTally::row_key(person))?;
    Ok(row.unwrap_or_else(|| ExemptionTally { person: person.to_owned(), slots: Slots::default() }))
}

row!(ExemptionTally, ExemptionTally, |tally| DenialTally::row_key(&tally.person));
