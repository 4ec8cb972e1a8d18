//! Requests, grants, rejects and revokes exemptions from the compliance policy. Each step leaves an audit record, so an
//! hourly limit on requests bounds how many records one person can cause.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, Invalid, MachineId, RequestId, Timestamp, is_plain};
use strongroom_values::refusal::Refusal;
use strongroom_values::tally::{HOUR_MS, Slots};

use crate::approvals::endings::PAGE_ROWS;
use crate::callers::Operation;
use crate::computers::exemption::{Exemption, ExemptionGrant, ExemptionRejection, ExemptionRequest, ExemptionRuling};
use crate::computers::past::{Fact, self};
use crate::computers;
use crate::context::{ApplyError, Context, requests};
use crate::denials::DenialTally;
use crate::dispatch::Reply;
use crate::policy::reason::{REASON_MAX_BYTES, self};
use crate::state::keyed::KeyedRow as _;
use crate::state::rows::row;
use crate::state::{Row, Rows, RowsExt as _, StateError, StateExt as _};
use crate::trail::AuditEvent;

/// The maximum number of exemptions that one person may request within an hour. It leaves room for a list of computers.
pub const EXEMPTION_REQUESTS_PER_HOUR_MAX: u32 = 2_000;

/// Stores a request for an officer to decide. It replaces a pending request, but an existing grant stays in force.
pub(crate) fn apply(context: &mut Context<'_>, asked: &RequestExemption) -> Result<Reply, ApplyError> {
    context.check_role(Operation::RequestExemption, "request exemptions")?;
    let reason = check_reason(&asked.reason)?;
    if let Some(reply) = requests::answered(context)? {
        return Ok(reply);
    }
    check_until(context, asked.until)?;
    let members = context.command.source.members(context.state)?;
    if computers::machine(&members.over(context.state), &asked.machine)?.is_none() {
        return Err(Refusal::unknown_machine(&asked.machine).into());
    }
    count_request(context)?;
    let before = computers::exemption(context.state, &asked.machine)?;
    let before = before.unwrap_or_else(|| Exemption::none(asked.machine.clone()));
    let id = context.command.request;
    context.audit(AuditEvent::ExemptionRequested {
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
    requests::remember(context, Reply::ExemptionRequested { exemption: id })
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
pub(crate) fn apply_decision(
    context: &mut Context<'_>,
    decide: &DecideExemption,
) -> Result<Reply, ApplyError> {
    context.check_role_or_member(Operation::DecideExemption, "decide about exemptions")?;
    if let Some(reply) = requests::answered(context)? {
        return Ok(reply);
    }
    let before = computers::exemption(context.state, &decide.machine)?;
    let before = before.unwrap_or_else(|| Exemption::none(decide.machine.clone()));
    let (request, after) = match decide.decision {
        ExemptionRuling::Grant { until } => granted(context, decide, until, before)?,
        ExemptionRuling::Reject => rejected(context, decide, before)?,
        ExemptionRuling::Revoke => revoked(context, decide, before)?,
    };
    context.audit(AuditEvent::ExemptionDecided {
        exemption: request.id,
        machine: decide.machine.clone(),
        asked_by: request.by,
        decision: decide.decision,
    });
    store(context, &after)?;
    requests::remember(context, Reply::ExemptionDecided)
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
        &request.by,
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

/// Cancels requests for exemptions. This is a separate step because a restore keeps them: an exemption gives access to
/// no key.
pub(crate) fn end_exemption_requests(
    context: &mut Context<'_>,
    has_lost_access: &dyn Fn(&Identity) -> bool,
) -> Result<bool, StateError> {
    let (mut after, mut has_ended) = (None, false);
    while let page = context.state.rows::<Exemption>(&[], after.as_deref(), PAGE_ROWS)?
        && let Some(last) = page.last()
    {
        after = Some(last.key());
        for exemption in page.into_iter().filter(|exemption| {
            exemption.request.as_ref().is_some_and(|request| has_lost_access(&request.by))
        }) {
            store(context, &Exemption { request: None, ..exemption })?;
            has_ended = true;
        }
    }
    Ok(has_ended)
}

/// Recent requests of one person for exemptions: see
/// [`EXEMPTION_REQUESTS_PER_HOUR_MAX`](EXEMPTION_REQUESTS_PER_HOUR_MAX).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExemptionTally {
    /// The person.
    pub person: String,
    /// How many there were, by time.
    pub slots: Slots,
}
row!(ExemptionTally, ExemptionTally, |tally| DenialTally::row_key(&tally.person));

/// Recent requests of `person` for exemptions.
pub fn exemption_requests(rows: &dyn Rows, person: &str) -> Result<ExemptionTally, StateError> {
    let row = rows.row(&DenialTally::row_key(person))?;
    Ok(row.unwrap_or_else(|| ExemptionTally { person: person.to_owned(), slots: Slots::default() }))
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
