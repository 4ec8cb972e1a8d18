//! Stores many recovery keys in one log entry, so that an import needs one round of consensus for all of them.
//!
//! The escrows are applied one by one, in order (see [`escrow`]). One that is refused, or is sealed under an old data
//! key, does not hold up the others. Each has its own request id, so a conflict is audited once even if the retry comes
//! in another batch.

use serde::{Deserialize, Serialize};
use strongroom_values::deposit::RowNotes;
use strongroom_values::ids::{Invalid, RequestId, Timestamp};
use strongroom_values::key_state::KeyState;
use strongroom_values::refusal::Refusal;
use strongroom_values::sealed;

use crate::callers::Operation;
use crate::computers::keys::batch::{self, BatchNotes};
use crate::context::{ApplyError, Context, check_count};
use crate::escrow::{self, Escrow, Escrowed, Offer, Outcome};
use crate::import_log;
use crate::keys::SEALED_PER_ENTRY_MAX_BYTES;
use crate::state::StateError;

/// Most escrows in one command. More would gain little, and later commands have to wait for all of them.
pub const ESCROWS_PER_ENTRY_MAX: usize = 256;

/// One of many recovery keys from another system.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedKey {
    /// The id of this escrow, the same for every retry in whatever batch: a contradiction leaves one audit record.
    pub request: RequestId,
    /// The key.
    pub escrow: Escrow,
    /// The domain of the machine, if the source gives it in a field of its own; otherwise empty.
    pub domain: String,
    /// When the key was made, if the source says so.
    pub made_at: Option<Timestamp>,
}

/// The outcome for one of many escrows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EscrowAnswer {
    /// The key is stored, now or since an earlier entry.
    Escrowed(Escrowed),
    /// The secret is not sealed as it must be: the caller seals this one again.
    OldDataKey {
        /// The current version of the data key.
        current: u32,
    },
    /// Refused. The other escrows are not affected.
    Refused(Refusal),
    /// No more keys can move in this entry: the caller sends this one again.
    Unfinished,
    /// Nothing was changed: the row may mean a rename, and comes again at the end of its import.
    Deferred,
}

pub(crate) fn apply(
    context: &mut Context<'_>,
    keys: &[(ImportedKey, RowNotes)],
) -> Result<Vec<EscrowAnswer>, ApplyError> {
    check(context, keys)?;
    import_log::begin(context)?;
    let answers: Vec<EscrowAnswer> = batch::run(context, |context| {
        let apply = |(key, notes): &(ImportedKey, RowNotes)| {
            let answer = apply_one(context, key, *notes)?;
            let kept =
                if let EscrowAnswer::Escrowed(kept) = &answer { kept.key_id } else { key.escrow.key_id };
            context.notes_mut::<BatchNotes>().changed_keys.insert(kept);
            Ok(answer)
        };
        keys.iter().map(apply).collect::<Result<_, StateError>>()
    })?;
    let is_new =
        |answer: &&EscrowAnswer| matches!(answer, EscrowAnswer::Escrowed(key) if !key.already_escrowed);
    import_log::count(context, answers.iter().filter(is_new).count(), 0)?;
    Ok(answers)
}

fn check(context: &Context<'_>, keys: &[(ImportedKey, RowNotes)]) -> Result<(), ApplyError> {
    context.check_role(Operation::EscrowMany, "import keys and machines")?;
    check_count("escrows", keys.len(), ESCROWS_PER_ENTRY_MAX)?;
    let bytes: usize = keys
        .iter()
        .map(|(key, _)| sealed::sealed_bytes(&key.escrow.sealed, &key.escrow.sealed_package))
        .sum();
    if bytes > SEALED_PER_ENTRY_MAX_BYTES {
        let expected = format!(
            "The keys are too large for one request ({bytes} bytes when encrypted; the limit is \
             {SEALED_PER_ENTRY_MAX_BYTES}). Send fewer keys at once."
        );
        return Err(Invalid::new("escrows", expected).into());
    }
    Ok(())
}

/// Applies one escrow as if it had come in a command of its own.
fn apply_one(
    context: &mut Context<'_>,
    &ImportedKey { request, ref escrow, ref domain, made_at }: &ImportedKey,
    notes: RowNotes,
) -> Result<EscrowAnswer, StateError> {
    let import = Some(context.request);
    let offer = Offer { request, escrow, state: KeyState::Active, import, domain, made_at, notes };
    Ok(match escrow::apply(context, &offer) {
        Ok(Outcome::Stored(escrowed)) => EscrowAnswer::Escrowed(escrowed),
        Ok(Outcome::Deferred) => EscrowAnswer::Deferred,
        Err(ApplyError::Unfinished) => EscrowAnswer::Unfinished,
        Err(ApplyError::OldDataKey { current }) => EscrowAnswer::OldDataKey { current },
        Err(error) => EscrowAnswer::Refused(error.into_refusal()?),
    })
}
