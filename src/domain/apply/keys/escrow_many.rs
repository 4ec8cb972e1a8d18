//! Stores many recovery keys in one log entry, so that an import needs one round of consensus for all of them.
//!
//! The escrows are applied one by one, in order (see [`escrow`]). One that is refused, or is sealed under an old data
//! key, does not hold up the others. Each has its own request id, so a conflict is audited once even if the retry comes
//! in another batch.

use strongroom_values::deposit::RowNotes;
use strongroom_values::ids::{Invalid, RequestId};
use strongroom_values::key_state::KeyState;
use strongroom_values::refusal::Refusal;
use strongroom_values::sealed;

use super::batch;
use super::escrow::{self, Offer};
use crate::apply::machines::imports;
use crate::apply::{ApplyContext, ApplyError, check_count};
use crate::command::filing::SealingRequest;
use crate::command::{Action, BatchedEscrow, Command, Escrow, EscrowAnswer, ImportedKey, Reply};
use crate::policy::Operation;
use crate::state::StateError;

/// Most escrows in one command. More would gain little, and later commands have to wait for all of them.
pub const ESCROWS_PER_ENTRY_MAX: usize = 256;
/// Most sealed bytes of one command: enough for the largest secret with its package, and a quarter of the
/// largest command.
pub const ESCROWS_PER_ENTRY_MAX_BYTES: usize = 512 * 1024;

pub(crate) fn apply(context: &mut ApplyContext<'_>, escrows: &[BatchedEscrow]) -> Result<Reply, ApplyError> {
    check(context, escrows.iter().map(|batched| &batched.escrow))?;
    imports::begin(context)?;
    let import = Some(context.command.request);
    let offers = escrows.iter().map(|BatchedEscrow { request, escrow }| {
        (*request, Offer { import, ..Offer::direct(escrow, KeyState::Active) })
    });
    apply_all(context, offers)
}

pub(crate) fn apply_imported<'k>(
    context: &mut ApplyContext<'_>,
    keys: impl ExactSizeIterator<Item = (&'k ImportedKey, RowNotes)> + Clone,
) -> Result<Reply, ApplyError> {
    check(context, keys.clone().map(|(key, _)| &key.escrow))?;
    imports::begin(context)?;
    let import = Some(context.command.request);
    let offers = keys.map(|(ImportedKey { request, escrow, domain, made_at }, notes)| {
        (*request, Offer { escrow, state: KeyState::Active, import, domain, made_at: *made_at, notes })
    });
    apply_all(context, offers)
}

fn apply_all<'k>(
    context: &mut ApplyContext<'_>,
    offers: impl Iterator<Item = (RequestId, Offer<'k>)>,
) -> Result<Reply, ApplyError> {
    let answers = batch::run(context, |context| {
        offers.map(|(request, offer)| apply_one(context, request, &offer)).collect::<Result<_, StateError>>()
    })?;
    reply(context, answers)
}

/// Counts the new keys, and builds the reply. The reply asks for no more sealings than the next command can hold.
fn reply(context: &mut ApplyContext<'_>, mut answers: Vec<EscrowAnswer>) -> Result<Reply, ApplyError> {
    let (mut new_keys, mut bytes) = (0, 0);
    for answer in &mut answers {
        match answer {
            EscrowAnswer::Escrowed(escrowed) => new_keys += usize::from(!escrowed.already_escrowed),
            EscrowAnswer::NeedsSealing(requests) => {
                let is_first = bytes == 0;
                bytes += requests.iter().map(SealingRequest::bytes).sum::<usize>();
                requests.retain(|_| is_first || bytes <= ESCROWS_PER_ENTRY_MAX_BYTES);
            }
            _ => {}
        }
    }
    imports::count(context, new_keys, 0)?;
    Ok(Reply::EscrowedMany(answers))
}

fn check<'a>(
    context: &ApplyContext<'_>,
    escrows: impl ExactSizeIterator<Item = &'a Escrow>,
) -> Result<(), ApplyError> {
    context.check_role(Operation::EscrowMany, "import keys and machines")?;
    check_count("escrows", escrows.len(), ESCROWS_PER_ENTRY_MAX)?;
    let size = |escrow: &Escrow| sealed::sealed_bytes(&escrow.sealed, &escrow.sealed_package);
    let bytes: usize = escrows.map(size).sum();
    if bytes > ESCROWS_PER_ENTRY_MAX_BYTES {
        let expected = format!(
            "The keys are too large for one request ({bytes} bytes when encrypted; the limit is \
             {ESCROWS_PER_ENTRY_MAX_BYTES}). Send fewer keys at once."
        );
        return Err(Invalid::new("escrows", expected).into());
    }
    Ok(())
}

/// Applies one escrow as if it had come in a command of its own.
fn apply_one(
    context: &mut ApplyContext<'_>,
    request: RequestId,
    offer: &Offer<'_>,
) -> Result<EscrowAnswer, StateError> {
    let command = Command {
        request,
        at: context.at,
        by: context.command.by.clone(),
        source: context.command.source.clone(),
        action: Action::Escrow(offer.escrow.clone()),
    };
    let mut single = ApplyContext {
        state: &mut *context.state,
        command: &command,
        position: context.position,
        at: context.at,
        heads: context.heads.clone(),
        heads_before: context.heads_before.clone(),
        sealings: context.sealings,
        import: context.import,
        batch: std::mem::take(&mut context.batch),
        decided: std::mem::take(&mut context.decided),
        imported: std::mem::take(&mut context.imported),
    };
    let reply = escrow::apply(&mut single, offer).or_else(ApplyError::into_reply)?;
    (context.heads, context.batch, context.decided) = (single.heads, single.batch, single.decided);
    context.imported = single.imported;
    Ok(match reply {
        Reply::Escrowed(escrowed) => EscrowAnswer::Escrowed(escrowed),
        Reply::OldDataKey { current } => EscrowAnswer::OldDataKey { current },
        Reply::Refused(refusal) => EscrowAnswer::Refused(refusal),
        Reply::NeedsSealing(requests) => EscrowAnswer::NeedsSealing(requests),
        Reply::Unfinished => EscrowAnswer::Deferred,
        // The request id was used for something else.
        _ => EscrowAnswer::Refused(Refusal::Conflict(format!(
            "the request ID {} was already used for a different request. Use a new ID (or idempotency key) \
             for each new request",
            request
        ))),
    })
}
