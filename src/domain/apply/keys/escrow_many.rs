//! Stores many recovery keys in one log entry, so that an import needs one round of consensus for all of them.
//!
//! The escrows are applied one by one, in order (see [`escrow`]). One that is refused, or is sealed under an old data
//! key, does not hold up the others. Each has its own request id, so a conflict is audited once even if the retry comes
//! in another batch.

use strongroom_values::deposit::RowNotes;
use strongroom_values::ids::Invalid;
use strongroom_values::key_state::KeyState;
use strongroom_values::refusal::Refusal;
use strongroom_values::sealed;

use super::batch;
use super::escrow::{self, Offer};
use crate::apply::machines::imports;
use crate::apply::{ApplyContext, ApplyError, check_count};
use crate::command::{Action, Command, EscrowAnswer, ImportedKey, Reply};
use crate::policy::Operation;
use crate::state::StateError;

/// Most escrows in one command. More would gain little, and later commands have to wait for all of them.
pub const ESCROWS_PER_ENTRY_MAX: usize = 256;
/// Most sealed bytes of one command: enough for the largest secret with its package, and a quarter of the
/// largest command.
pub const ESCROWS_PER_ENTRY_MAX_BYTES: usize = 512 * 1024;

pub(crate) fn apply(
    context: &mut ApplyContext<'_>,
    keys: &[(ImportedKey, RowNotes)],
) -> Result<Reply, ApplyError> {
    check(context, keys)?;
    imports::begin(context)?;
    let answers: Vec<EscrowAnswer> = batch::run(context, |context| {
        let apply = |(key, notes): &(ImportedKey, RowNotes)| {
            let answer = apply_one(context, key, *notes)?;
            let kept =
                if let EscrowAnswer::Escrowed(kept) = &answer { kept.key_id } else { key.escrow.key_id };
            context.batch.changed_keys.insert(kept);
            Ok(answer)
        };
        keys.iter().map(apply).collect::<Result<_, StateError>>()
    })?;
    let is_new =
        |answer: &&EscrowAnswer| matches!(answer, EscrowAnswer::Escrowed(key) if !key.already_escrowed);
    imports::count(context, answers.iter().filter(is_new).count(), 0)?;
    Ok(Reply::EscrowedMany(answers))
}

fn check(context: &ApplyContext<'_>, keys: &[(ImportedKey, RowNotes)]) -> Result<(), ApplyError> {
    context.check_role(Operation::EscrowMany, "import keys and machines")?;
    check_count("escrows", keys.len(), ESCROWS_PER_ENTRY_MAX)?;
    let bytes: usize = keys
        .iter()
        .map(|(key, _)| sealed::sealed_bytes(&key.escrow.sealed, &key.escrow.sealed_package))
        .sum();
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
    &ImportedKey { request, ref escrow, ref domain, made_at }: &ImportedKey,
    notes: RowNotes,
) -> Result<EscrowAnswer, StateError> {
    let offer = Offer {
        escrow,
        state: KeyState::Active,
        import: Some(context.command.request),
        domain,
        made_at,
        notes,
    };
    let command = Command {
        request,
        at: context.at,
        by: context.command.by.clone(),
        source: context.command.source.clone(),
        action: Action::Escrow(escrow.clone()),
    };
    let mut single = ApplyContext {
        state: &mut *context.state,
        command: &command,
        position: context.position,
        at: context.at,
        heads: context.heads.clone(),
        heads_before: context.heads_before.clone(),
        sealer: context.sealer,
        import: context.import,
        batch: std::mem::take(&mut context.batch),
        decided: std::mem::take(&mut context.decided),
        imported: std::mem::take(&mut context.imported),
    };
    let reply = escrow::apply(&mut single, &offer);
    (context.heads, context.batch, context.decided) = (single.heads, single.batch, single.decided);
    context.imported = single.imported;
    if matches!(reply, Err(ApplyError::Unfinished)) {
        return Ok(EscrowAnswer::Unfinished);
    }
    Ok(match reply.or_else(ApplyError::into_reply)? {
        Reply::Escrowed(escrowed) => EscrowAnswer::Escrowed(escrowed),
        Reply::OldDataKey { current } => EscrowAnswer::OldDataKey { current },
        Reply::Refused(refusal) => EscrowAnswer::Refused(refusal),
        Reply::Unfinished => EscrowAnswer::Deferred,
        // The request id was used for something else.
        _ => EscrowAnswer::Refused(Refusal::Conflict(format!(
            "the request ID {} was already used for a different request. Use a new ID (or idempotency key) \
             for each new request",
            request
        ))),
    })
}
