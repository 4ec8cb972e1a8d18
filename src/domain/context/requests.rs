//! The remembered answers to requests that must not be applied twice.

use serde::{Deserialize, Serialize};
use strongroom_rows::StateError;
use strongroom_values::ids::RequestId;
use strongroom_values::refusal::Refusal;

use super::{ApplyError, Context};
use crate::callers::denial::Denial;
use crate::dispatch::retries::digest;
use crate::dispatch::{Command, Reply};
use crate::state::rows::{number_key, row};
use crate::state::{RowsExt as _, StateExt as _};

/// Most requests remembered. A retry that comes after this many other requests counts as a new one. At a
/// hundred reveals a minute that takes more than two hours, when no client retries any more.
pub const REQUESTS_MAX: u64 = 16_384;

/// The answer to a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestRow {
    /// The request.
    pub request: RequestId,
    /// A digest of the caller and the request. Another request under the same id is refused.
    #[serde(with = "serde_bytes")]
    pub digest: [u8; 32],
    /// The answer.
    pub reply: Reply,
    /// The rule that denied the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub denial: Option<Denial>,
    /// A second person has allowed the reveal for a user who does not get the key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_for_other_user: bool,
}

/// A slot of the ring that bounds how many requests are remembered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestSlot {
    /// The slot, below [`REQUESTS_MAX`].
    pub slot: u64,
    /// The request it holds.
    pub request: RequestId,
}

row!(RequestRow, Request, |row| row.request.row_key());
row!(RequestSlot, RequestSlot, |row| number_key(row.slot));

/// The answer to this request, if it is remembered.
///
/// # Errors
/// [`Refusal::Conflict`] if the id was used for a different request. The digest includes the caller, so nobody gets an
/// answer that was given to someone else. A [remembered denial](remember_denial) is returned as an error again.
pub(crate) fn answered(context: &Context<'_>) -> Result<Option<Reply>, ApplyError> {
    let request = context.command.request;
    let Some(row) = context.state.row::<RequestRow>(&request.row_key())? else { return Ok(None) };
    if row.digest != digest(context.command) {
        let why = format!(
            "the request ID {request} was already used for a different request. Use a new ID (or \
             idempotency key) for each new request"
        );
        return Err(Refusal::Conflict(why).into());
    }
    row.denial.map_or(Ok(Some(row.reply)), |denial| Err(denial.into()))
}

/// The remembered answer to `command`, which is not the one being applied.
pub(crate) fn remembered(context: &Context<'_>, command: &Command) -> Result<Option<Reply>, StateError> {
    let row = context.state.row::<RequestRow>(&command.request.row_key())?;
    Ok(row.filter(|row| row.digest == digest(command)).map(|row| row.reply))
}

/// Remembers the answer to this request.
pub(crate) fn remember(context: &mut Context<'_>, reply: Reply) -> Result<Reply, ApplyError> {
    put(context, &row_of(context.command, reply.clone()))?;
    Ok(reply)
}

/// Remembers that this request is denied, and returns that error.
pub(crate) fn remember_denial(context: &mut Context<'_>, denial: Denial) -> Result<Reply, ApplyError> {
    put(
        context,
        &RequestRow { denial: Some(denial), ..row_of(context.command, Reply::Refused(denial.into())) },
    )?;
    Err(denial.into())
}

/// Remembers an answer to `command`, which is not the one being applied, unless its request id already has an answer.
pub(crate) fn remember_as(
    context: &mut Context<'_>,
    command: &Command,
    reply: Reply,
) -> Result<(), StateError> {
    match context.state.row::<RequestRow>(&command.request.row_key())? {
        Some(row) if !is_note(&row.reply) => Ok(()),
        _ => put(context, &row_of(command, reply)),
    }
}

/// Whether `reply` is only a placeholder, which says that a node without a quorum has denied this reveal and that the
/// denial is audited. If the same request is committed later, it is decided again, but no second denial is audited.
pub(crate) fn is_note(reply: &Reply) -> bool {
    matches!(reply, Reply::Reconciled { .. })
}

/// The row that remembers `reply` as the answer to `command`.
pub(crate) fn row_of(command: &Command, reply: Reply) -> RequestRow {
    RequestRow {
        request: command.request,
        digest: digest(command),
        reply,
        denial: None,
        is_for_other_user: false,
    }
}

/// Remembers an answer. If there are too many, the oldest is forgotten.
pub(crate) fn put(context: &mut Context<'_>, row: &RequestRow) -> Result<(), StateError> {
    let request = row.request;
    // The answer replaces an earlier one, such as a placeholder (see `is_note`), and reuses its slot.
    if context.state.row::<RequestRow>(&request.row_key())?.is_some() {
        context.state.put(row);
        return Ok(());
    }
    let slot = context.heads.requests % REQUESTS_MAX;
    if let Some(old) = context.state.row::<RequestSlot>(&number_key(slot))? {
        context.state.delete::<RequestRow>(&old.request.row_key());
    }
    context.state.put(&RequestSlot { slot, request });
    context.state.put(row);
    context.heads.requests += 1;
    Ok(())
}
